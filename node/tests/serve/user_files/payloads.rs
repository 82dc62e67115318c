//! A payload arrives as it was written.

use std::hash::{BuildHasher, RandomState};

use campanile_cli::ExitStatus;
use proptest::prelude::*;
use proptest::strategy::ValueTree;
use proptest::test_runner::{Config, RngSeed, TestRunner};
use serde_json::{Value, json};

use super::Site;
use crate::cli_support::{Node as Receiver, json_response};

/// Texts that YAML can take for something else.
const WORDS: &str = "NO|on|y|Off|null|~|0[0-9]{1,4}|1_000|0x1f|0o7|1e3|1e999|\\.inf|-\\.5|12:30|2026-12-01|<<|=|Number01\\.5|[ -~\n\t]{0,8}|\
                     ( ?[a-z]{1,30} {1,2}){0,9}\n{0,2}";

fn payload() -> impl Strategy<Value = Value> {
    let text = || prop_oneof![WORDS.prop_map(String::from), ".{0,6}".prop_map(String::from)];
    let number = "-?[1-9][0-9]{0,24}(\\.[0-9]{1,22})?(e[+-][0-9]{1,3})?|0|0\\.[0-9]{1,3}|[1-9][0-9]{150}";
    let leaf = prop_oneof![
        Just(Value::Null),
        any::<bool>().prop_map(Value::from),
        number.prop_map(|number| serde_json::from_str(&number).unwrap()),
        text().prop_map(Value::from),
    ];
    leaf.prop_recursive(3, 16, 4, move |inner| {
        prop_oneof![
            prop::collection::vec(inner.clone(), 0..4).prop_map(Value::from),
            prop::collection::vec((text(), inner), 0..4).prop_map(Value::from_iter),
        ]
    })
}

/// Writes JSON that is also YAML, which has fewer printable characters.
fn flow_style(value: &Value) -> String {
    let escape = |letter: char| match letter {
        '\u{7f}'..='\u{9f}' | '\u{2028}' | '\u{2029}' | '\u{feff}' | '\u{fffe}' | '\u{ffff}' => {
            format!("\\u{:04x}", u32::from(letter))
        }
        _ => letter.to_string(),
    };
    value.to_string().chars().map(escape).collect()
}

#[test]
fn any_payload_arrives_after_apply_from_yaml_an_export_and_a_second_apply() {
    let seed =
        std::env::var("SEED").map_or_else(|_| RandomState::new().hash_one(0), |seed| seed.parse().unwrap());
    eprintln!("SEED={seed}");
    let mut runner = TestRunner::new(Config { rng_seed: RngSeed::Fixed(seed), ..Config::default() });
    let count = std::env::var("PROPTEST_CASES").map_or(150, |count| count.parse().unwrap());
    let payloads: Vec<Value> =
        (0..count).map(|_| payload().new_tree(&mut runner).unwrap().current()).collect();
    let (receiver, first, second) =
        (Receiver::start(|_| json_response(200, json!(""))), Site::start(), Site::start());
    let document = |(n, payload): (usize, &Value)| {
        let target = format!("{{webhook: {{url: '{}/{n}'}}}}", receiver.url());
        format!("---\nname: p{n}\nspecs: []\ntarget: {target}\npayload: {}\n", flow_style(payload))
    };
    first.done(&[
        "schedule",
        "apply",
        "-f",
        &first.file("a.yaml", payloads.iter().enumerate().map(document).collect::<String>()),
    ]);
    let export = first.done(&["schedule", "ls", "-o", "yaml"]).out;
    second.done(&["schedule", "apply", "-f", &second.file("b.yaml", &export)]);
    (0..count).for_each(|n| drop(second.done(&["schedule", "trigger", &format!("p{n}")])));
    second.done(&["schedule", "trigger", "p0", "--wait"]);
    for (n, payload) in payloads.iter().enumerate() {
        let deadline = std::time::Instant::now() + std::time::Duration::from_secs(60);
        let arrived = loop {
            if let Some(request) =
                receiver.requests().into_iter().find(|request| request.path == format!("/{n}"))
            {
                break request;
            }
            assert!(std::time::Instant::now() < deadline, "p{n} has not arrived");
            std::thread::yield_now();
        };
        assert_eq!(arrived.text, if payload.is_null() { String::new() } else { payload.to_string() }, "p{n}");
    }
}

#[test]
fn imported_bodies_arrive_with_their_bytes_and_their_type() {
    let (receiver, site) = (Receiver::start(|_| json_response(200, json!(""))), Site::start());
    let form = "application/x-www-form-urlencoded";
    for (body, header, content_type) in [
        ("a=1&b=2", Some(form), Some(form)),
        (r#"{"id": 12345678901234567890123}"#, None, Some("application/json")),
        (r#"{"id":12345678901234567890123}"#, None, Some("application/json")),
        ("null", None, Some("application/json")),
        ("", None, None),
    ] {
        let headers =
            json!(Vec::from_iter(header.map(|header| format!("Content-Type: {header}")))).to_string();
        let config = json!({"method": "POST", "url": receiver.url(), "body": body, "headers": headers});
        let job =
            json!({"name": "job", "schedule": "@manually", "executor": "http", "executor_config": config});
        site.done(&["import", "dkron", &site.file("jobs.json", job.to_string()), "--apply"]);
        site.done(&["schedule", "trigger", "job", "--wait"]);
        let arrived = receiver.requests().pop().unwrap();
        assert_eq!((arrived.text.as_str(), arrived.header("content-type").as_deref()), (body, content_type));
        assert_eq!(arrived.header("content-length"), Some(body.len().to_string()));
    }
}

#[test]
fn what_is_ambiguous_is_refused_with_the_remedy_and_changes_nothing() {
    let site = Site::start();
    for (fields, remedy) in [
        ("target: {queue: {name: q}}\npayload: {mode: 0755}", "write \"0755\" in quotes"),
        ("target: {command: {run: date, timeout: 300}}", "write 300s"),
        ("target: {webhook: {url: 'http://127.0.0.1:1', content_type: form}}", "such as \"text/plain"),
    ] {
        let ran = site.run(&[
            "schedule",
            "apply",
            "-f",
            &site.file("a.yaml", format!("name: a\nspecs: []\n{fields}\n")),
        ]);
        assert!(ran.exit != ExitStatus::Done && ran.err.contains(remedy), "{fields}: {}", ran.err);
    }
    assert_eq!(site.done(&["schedule", "ls", "-o", "name"]).out, "");
}
