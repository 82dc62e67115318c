//! Tests files and payloads as users write them, from the command line through a real node to a receiver.

#![allow(clippy::print_stderr)]

use std::path::PathBuf;

use campanile_cli::ExitStatus;
use campanile_client::Token;
use campanile_server::config::{ServeArgs, load_from};
use campanile_testkit::ports::free_port;
use campanile_testkit::seed::Seed;
use campanile_testkit::tls::TestCa;
use campanile_testkit::wait::{TIMEOUT, blocking::wait_for};
use proptest::prelude::*;
use proptest::strategy::ValueTree;
use proptest::test_runner::{Config, RngSeed, TestRunner};
use serde_json::{Value, json};
use tempfile::TempDir;

use crate::cli_support::{CommandOutput, Node as Receiver, cli, json_response};
use crate::serve_support::{Running, config};

/// A node that may call receivers on this machine, and a folder for files.
struct Fixture {
    api: u16,
    _node: Running,
    dir: TempDir,
}

impl Fixture {
    fn start() -> Self {
        Self::with_keys("")
    }

    /// Starts a node with keys above the first section of its configuration.
    fn with_keys(keys: &str) -> Self {
        let (dir, api) = (TempDir::new().unwrap(), free_port());
        let path = config(dir.path(), &dir.path().join("data"), api, free_port());
        let text = std::fs::read_to_string(&path).unwrap();
        std::fs::write(&path, format!("{keys}\n{text}[egress]\nallow = [\"127.0.0.0/8\"]\n")).unwrap();
        Self { api, _node: Running::start(&path, api), dir }
    }

    fn file(&self, name: &str, content: impl AsRef<[u8]>) -> String {
        let path: PathBuf = self.dir.path().join(name);
        std::fs::write(&path, content).unwrap();
        path.display().to_string()
    }

    fn run(&self, args: &[&str]) -> CommandOutput {
        cli(&[args, &["--endpoint", &format!("http://127.0.0.1:{}", self.api)]].concat())
    }

    #[track_caller]
    fn done(&self, args: &[&str]) -> CommandOutput {
        let ran = self.run(args);
        assert_eq!(ran.exit, ExitStatus::Done, "{args:?}: {}", ran.err);
        ran
    }
}

// A payload arrives as it was written.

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
    let seed = Seed::from_environment().0;
    let mut runner = TestRunner::new(Config { rng_seed: RngSeed::Fixed(seed), ..Config::default() });
    let count = std::env::var("PROPTEST_CASES").map_or(150, |count| count.parse().unwrap());
    let payloads: Vec<Value> =
        (0..count).map(|_| payload().new_tree(&mut runner).unwrap().current()).collect();
    let (receiver, first, second) =
        (Receiver::start(|_| json_response(200, json!(""))), Fixture::start(), Fixture::start());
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
        let path = format!("/{n}");
        let arrived = wait_for(&path, TIMEOUT, || receiver.requests().into_iter().find(|it| it.path == path));
        assert_eq!(arrived.text, if payload.is_null() { String::new() } else { payload.to_string() }, "p{n}");
    }
}

#[test]
fn imported_bodies_arrive_with_their_bytes_and_their_type() {
    let (receiver, fixture) = (Receiver::start(|_| json_response(200, json!(""))), Fixture::start());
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
        fixture.done(&["import", "dkron", &fixture.file("jobs.json", job.to_string()), "--apply"]);
        fixture.done(&["schedule", "trigger", "job", "--wait"]);
        let arrived = receiver.requests().pop().unwrap();
        assert_eq!((arrived.text.as_str(), arrived.header("content-type").as_deref()), (body, content_type));
        assert_eq!(arrived.header("content-length"), Some(body.len().to_string()));
    }
}

#[test]
fn what_is_ambiguous_is_refused_with_the_remedy_and_changes_nothing() {
    let fixture = Fixture::start();
    for (fields, remedy) in [
        ("target: {queue: {name: q}}\npayload: {mode: 0755}", "write \"0755\" in quotes"),
        ("target: {command: {run: date, timeout: 300}}", "write 300s"),
        ("target: {webhook: {url: 'http://127.0.0.1:1', content_type: form}}", "such as \"text/plain"),
    ] {
        let ran = fixture.run(&[
            "schedule",
            "apply",
            "-f",
            &fixture.file("a.yaml", format!("name: a\nspecs: []\n{fields}\n")),
        ]);
        assert!(ran.exit != ExitStatus::Done && ran.err.contains(remedy), "{fields}: {}", ran.err);
    }
    assert_eq!(fixture.done(&["schedule", "ls", "-o", "name"]).out, "");
}

// Each reader gives the same result for a file as Windows and old editors save it.

/// Returns a text as it is, with a byte order mark and the line ends of Windows, and that as UTF-16.
fn variants(text: &str) -> [Vec<u8>; 3] {
    let windows = format!("\u{feff}{}", text.replace('\n', "\r\n"));
    [text.into(), windows.clone().into(), windows.encode_utf16().flat_map(u16::to_le_bytes).collect()]
}

#[test]
fn the_command_line_reads_each_format_however_it_is_saved() {
    let fixture = Fixture::start();
    let dkron =
        r#"{"name": "a", "schedule": "@daily", "executor": "shell", "executor_config": {"command": "x"}}"#;
    let schedule = "name: a\nspecs: []\ntarget: {command: {run: ä}}\n";
    for (command, text, has_comments) in [
        ("import crontab --strict", "PATH=/bin\n0 1 * * * backup\n", true),
        ("import k8s --strict", "kind: CronJob\nmetadata: {name: a}\nspec: {schedule: '@daily'}\n", true),
        ("import dkron --strict", dkron, false),
        (
            "import systemd --strict",
            "# /a.timer\n[Timer]\nOnCalendar=daily\n\n# /a.service\n[Service]\nExecStart=x\n",
            true,
        ),
        ("schedule put -o name -f", &schedule.replace('ä', "x"), true),
        ("calendar put off --dry-run -o json -f", "dates: [2130-01-01]\n", true),
        (
            "calendar put off --dry-run -o json -f",
            "BEGIN:VCALENDAR\nBEGIN:VEVENT\nDTSTART:21300101\nEND:VEVENT\nEND:VCALENDAR\n",
            false,
        ),
    ] {
        let latin1 = has_comments.then(|| [text.as_bytes(), b"# f\xfcr\n"].concat());
        let run = |file: Vec<u8>| {
            fixture
                .done(&[&command.split(' ').collect::<Vec<_>>()[..], &[&fixture.file("file", file)]].concat())
                .out
        };
        let outputs: Vec<String> = variants(text).into_iter().chain(latin1).map(run).collect();
        assert!(
            !outputs[0].is_empty() && outputs.iter().all(|output| *output == outputs[0]),
            "{command}: {outputs:#?}"
        );
    }
    let latin1: Vec<u8> = schedule.chars().map(|letter| letter as u8).collect();
    let ran = cli(&["schedule", "apply", "-f", &fixture.file("a.yaml", latin1)]);
    assert!(ran.err.contains("a.yaml: line 3 is not UTF-8 text") && ran.err.contains("iconv"), "{}", ran.err);
}

#[test]
fn configurations_secrets_and_certificates_are_read_however_they_are_saved() {
    let (fixture, ca) = (Fixture::start(), TestCa::new("ca"));
    for variant in 0..3 {
        let file = |name: &str, text: &str| fixture.file(name, &variants(text)[variant]);
        let (token, password, pem) =
            (file("token", "0123456789abcdef\n"), file("password", "a b\n"), file("ca.pem", &ca.pem()));
        let text = format!(
            "data_dir = 'd'\n[api]\ntoken_file = '{token}'\n[dispatch]\nca_file = '{pem}'\n\
             [smtp]\nuser = 'u'\npassword_file = '{password}'\n"
        );
        let args = ServeArgs { config: Some(file("other.toml", &text).into()), ..ServeArgs::default() };
        let config = load_from(Vec::new(), &args).unwrap().config;
        assert_eq!(
            (config.api.token.unwrap().expose(), config.smtp.password.unwrap().expose()),
            ("0123456789abcdef", "a b")
        );
        assert!(Token::from_file(token.as_ref()).is_ok());
    }
    let args = ServeArgs {
        config: Some(fixture.file("other.toml", "data_dir = 'd'\n[api\n").into()),
        ..ServeArgs::default()
    };
    assert_eq!(load_from(Vec::new(), &args).unwrap_err().0.len(), 1, "a syntax error is the only one");
}

// `calendar put` says what a calendar will do, and a failed import changes nothing.

fn calendar(title: &[u8], start: &str) -> Vec<u8> {
    let end = format!("\r\nDTSTART;VALUE=DATE:{start}\r\nEND:VEVENT\r\nEND:VCALENDAR\r\n");
    [b"BEGIN:VCALENDAR\r\nBEGIN:VEVENT\r\nSUMMARY:", title, end.as_bytes()].concat()
}

#[test]
fn the_next_days_are_shown_and_a_file_without_a_usable_event_changes_nothing() {
    let fixture = Fixture::start();
    let put =
        |content: Vec<u8>| fixture.run(&["calendar", "put", "off", "-f", &fixture.file("off.ics", content)]);
    // A title decides nothing, so a letter in Latin-1 is no reason to refuse the days.
    assert_eq!(put(calendar(b"B\xfcro zu", "21300501")).err, "excluded next: 2130-05-01  B\u{fffd}ro zu\n");
    let stored = fixture.done(&["calendar", "get", "off", "-o", "json"]).out;
    for (content, remedy) in [
        (calendar(b"Wrong", "tomorrow"), "line 4: `tomorrow` is not a date"),
        (calendar(&vec![b'x'; 1 << 20], "21300502"), "off.ics is larger than 1 MiB"),
    ] {
        let ran = put(content);
        assert!(ran.exit != ExitStatus::Done && ran.err.contains(remedy), "{}", ran.err);
    }
    assert_eq!(fixture.done(&["calendar", "get", "off", "-o", "json"]).out, stored);

    assert!(put(calendar(b"Past", "20240501")).err.contains("no date or span is in the future"));
    let schedule = "name: a\nspecs: [{every: 1h}]\nexclude: [{calendar: off}]\ntarget: {queue: {name: q}}"
        .replace("off", "'off'");
    let ran = fixture.done(&["schedule", "put", "-f", &fixture.file("a.yaml", schedule)]);
    assert!(ran.err.contains("all of the calendar off is in the past"), "{}", ran.err);
}

// A node uses newer time zone data from a directory.

/// Returns a directory in which Berlin is always five hours ahead of UTC.
fn directory(version: &str) -> TempDir {
    // RFC 8536: one local time type, no transitions.
    let counts = [0_u32, 0, 0, 0, 1, 4].map(u32::to_be_bytes).concat();
    let block = [b"TZif2".as_slice(), &[0; 15], &counts, &18_000_i32.to_be_bytes(), b"\0\0+05\0"].concat();
    let dir = TempDir::new().unwrap();
    std::fs::create_dir(dir.path().join("Europe")).unwrap();
    std::fs::write(dir.path().join("Europe/Berlin"), [&block, &block, b"\n<+05>-5\n".as_slice()].concat())
        .unwrap();
    std::fs::write(dir.path().join("tzdata.zi"), format!("# version {version}\nZ Europe/Berlin 5 - +05\n"))
        .unwrap();
    dir
}

#[test]
fn newer_data_replaces_the_zones_that_it_has_and_older_data_is_ignored() {
    for (version, is_used) in [("2099a", true), ("2020a", false)] {
        let dir = directory(version);
        let fixture = Fixture::with_keys(&format!("tzdata_dir = {:?}", dir.path()));
        for (zone, utc) in
            [("Europe/Berlin", if is_used { "T07:00" } else { "T11:00" }), ("Asia/Tokyo", "T03:00")]
        {
            let name = zone.replace('/', "-");
            fixture.done(&[
                "schedule",
                "create",
                &name,
                "--cron",
                "0 12 15 1 *",
                "--tz",
                zone,
                "--queue",
                "q",
            ]);
            let next = fixture.done(&["schedule", "next", &name, "-o", "json"]).out;
            assert!(next.contains(&format!("-01-15{utc}:00Z")), "{version}: {next}");
        }
        assert_eq!(fixture.done(&["cluster", "status", "-o", "json"]).out.contains(version), is_used);
    }
}
