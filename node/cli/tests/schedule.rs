//! Tests the requests and the output of the schedule commands.

use std::io::{self, Write};

use crate::cli_support::{Node, cli, cli_reading, complete, exit_of, json_response};
use campanile_cli::ExitStatus;
use serde_json::{Value, json};

fn schedule(name: &str) -> Value {
    json!({
        "namespace": "shop", "name": name, "labels": {"team": "web"},
        "specs": [{"cron": "*/5 * * * *", "time_zone": "UTC"}],
        "target": {"webhook": {"url": "http://h/x", "method": "POST"}}, "payload": {"on": "no"},
        "uid": "7", "revision": 2, "created_at": "2026-11-01T00:00:00Z", "updated_at": "2026-11-02T00:00:00Z",
        "updated_by": "admin",
        "status": {
            "state": "active", "note": null, "next": ["2026-12-01T08:05:00Z", "2026-12-01T08:10:00Z"],
            "text": "Every 5 minutes", "consecutive_failures": 0, "watermark": "2026-12-01T08:00:00Z",
            "fired": 1, "running": 0, "queued": 0, "waiting": 0,
            "last": {"firing": "frg_1", "scheduled_at": "2026-12-01T08:00:00Z", "state": "succeeded", "lateness_ms": 4, "attempts": 1},
        },
    })
}

/// A node with two pages of schedules.
fn listing() -> Node {
    Node::start(|request| {
        if request.query.contains("page_token=more") {
            json_response(200, json!({"items": [schedule("gamma")]}))
        } else {
            json_response(
                200,
                json!({"items": [schedule("alpha"), schedule("beta")], "next_page_token": "more_schedules"}),
            )
        }
    })
}

#[test]
fn schedules_of_all_pages_are_listed_in_each_format() {
    let node = listing();
    let ls = |format: &str| {
        let ran = node.cli(&["schedule", "ls", "-o", format]);
        assert_eq!((ran.exit, ran.err.as_str()), (ExitStatus::Done, ""));
        ran.out
    };
    let rows = ls("table");
    let mut rows = rows
        .lines()
        .map(|line| line.split("  ").map(str::trim).filter(|cell| !cell.is_empty()).collect::<Vec<_>>());
    assert_eq!(rows.next().unwrap(), ["NAME", "STATE", "NEXT (UTC)", "LAST", "RESULT", "WHEN"]);
    assert_eq!(
        rows.next().unwrap(),
        ["shop/alpha", "active", "in 5 min", "now", "succeeded", "Every 5 minutes"]
    );
    assert_eq!(rows.count(), 2);

    assert_eq!(ls("name"), "shop/alpha\nshop/beta\nshop/gamma\n");
    let whole: Vec<Value> = serde_json::from_str(&ls("json")).unwrap();
    assert_eq!(whole, [schedule("alpha"), schedule("beta"), schedule("gamma")]);
    let lines: Vec<Value> = ls("jsonl").lines().map(|line| serde_json::from_str(line).unwrap()).collect();
    assert_eq!(lines, whole);
    assert_eq!(serde_saphyr::from_multiple::<Value>(&ls("yaml")).unwrap(), whole);
}

#[test]
fn list_sends_its_filters_and_its_limit() {
    let node = listing();
    let args = [
        "--namespace",
        "shop",
        "-l",
        "team=web",
        "--state",
        "paused",
        "-q",
        "al",
        "--sort",
        "next",
        "--limit",
        "2",
    ];
    let ran = cli(&[&["schedule", "ls", "-o", "name", "--endpoint", &node.url()], args.as_slice()].concat());
    assert_eq!(ran.out, "shop/alpha\nshop/beta\n");
    let expected = "GET /v1/schedules?namespace=shop&state=paused&q=al&label=team%3Dweb&sort=next&limit=2";
    assert_eq!(node.lines(), [expected]);
}

#[test]
fn an_empty_list_prints_empty_data_and_a_note_on_standard_error() {
    let node = Node::start(|_| json_response(200, json!({"items": []})));
    let ran = node.cli(&["schedule", "ls"]);
    assert_eq!(
        (ran.exit, ran.out.as_str(), ran.err.as_str()),
        (ExitStatus::Done, "", "no schedules found\n")
    );
    assert_eq!(node.cli(&["schedule", "ls", "-o", "json"]).out, "[]\n");
}

#[test]
fn a_deeply_nested_payload_does_not_break_a_list() {
    let deep = (0..126).fold(json!(1), |inner, _| json!([inner]));
    let node = Node::start(move |_| {
        let mut schedule = schedule("alpha");
        schedule["payload"] = deep.clone();
        json_response(200, json!({ "items": [schedule] }))
    });
    for format in ["table", "json", "yaml", "name"] {
        let ran = node.cli(&["schedule", "ls", "-o", format]);
        assert!(ran.exit == ExitStatus::Done && ran.out.contains("alpha"), "{format}: {}", ran.err);
    }
}

#[test]
fn the_output_of_get_is_accepted_by_put() {
    let node = Node::start(|request| match request.path.as_str() {
        "/v1/apply" => json_response(200, complete("ApplyResponse", json!({"changed": ["shop/alpha"]}))),
        _ => json_response(200, schedule("alpha")),
    });
    for format in ["yaml", "json", "jsonl"] {
        let printed = node.cli(&["schedule", "get", "shop/alpha", "-o", format]).out;
        let ran = cli_reading(&["schedule", "put", "-f", "-", "--endpoint", &node.url()], &printed);
        assert_eq!((ran.exit, ran.out.as_str()), (ExitStatus::Done, "changed shop/alpha\n"), "{}", ran.err);
        let request = node.requests().pop().unwrap();
        assert_eq!(request.line(), "POST /v1/apply");
        let mut definition = schedule("alpha");
        for added in ["updated_at", "updated_by", "status"] {
            definition.as_object_mut().unwrap().remove(added);
        }
        assert_eq!(request.body["schedules"], json!([definition]), "{format}");
    }
}

#[test]
fn get_prints_a_readable_summary_of_a_schedule() {
    let node = Node::start(|_| {
        let mut response = json_response(200, schedule("alpha"));
        response.headers.push(("etag", "\"41\"".into()));
        response
    });
    let out = node.cli(&["schedule", "get", "shop/alpha", "-o", "wide"]).out;
    for text in [
        "shop/alpha",
        "Every 5 minutes",
        "2026-12-01T08:05:00Z (in 5 min)",
        "2026-12-01T08:10:00Z (in 10 min)",
        "POST http://h/x",
        "team=web",
        "\"41\"",
    ] {
        assert!(out.contains(text), "{text}: {out}");
    }
    assert!(!out.contains("Note") && !out.contains("Until"), "{out}");
}

/// Returns the YAML of a valid schedule without times.
fn manual(name: &str) -> String {
    format!("name: {name}\nspecs: []\ntarget: {{command: {{run: x}}}}\n")
}

#[test]
fn a_warning_about_many_schedules_is_printed_once() {
    let node = Node::start(|_| {
        let warning =
            |number| json!({"code": "x", "pointer": format!("/schedules/{number}"), "message": "look"});
        json_response(
            200,
            complete("ApplyResponse", json!({"warnings": Vec::from_iter((0..4).map(warning))})),
        )
    });
    let documents: Vec<String> = (0..4).map(|number| manual(&format!("s{number}"))).collect();
    let args = ["schedule", "put", "-f", "-", "--endpoint", &node.url()];
    let ran = cli_reading(&args, &documents.join("---\n"));
    let expected = "warning: standard input, schedule 1 (default/s0) and 3 more: look\n";
    assert_eq!((ran.exit, ran.err.as_str()), (ExitStatus::Done, expected));
}

#[test]
fn put_sends_nothing_if_a_document_is_invalid() {
    let node = Node::start(|_| json_response(201, json!({})));
    for input in ["name: a\n---\nspecs: []\n", "name: a\n---\nb: [", "name: a/b/c\n", "", "text"] {
        let ran = cli_reading(&["schedule", "put", "-f", "-", "--endpoint", &node.url()], input);
        assert_eq!((ran.exit, node.requests().len()), (ExitStatus::Usage, 0), "{input:?}");
        assert!(ran.err.starts_with("error: "), "{}", ran.err);
    }
}

#[test]
fn create_sends_the_flags_and_never_replaces_a_schedule() {
    let node = Node::start(|_| json_response(201, schedule("x")));
    let args = [
        "schedule",
        "create",
        "shop/x",
        "--cron",
        "30 2 * * *",
        "--tz",
        "Europe/Berlin",
        "--every",
        "90s",
        "--at",
        "2026-12-24T18:00:00+01:00",
        "--url",
        "http://h/x",
        "--header",
        "x-env: prod",
        "--attempt-timeout",
        "5s",
        "--payload",
        "{\"a\": 1}",
        "-l",
        "team=web",
        "--overlap",
        "skip",
        "--endpoint",
    ];
    let ran = cli(&[args.as_slice(), &[&node.url()]].concat());
    assert_eq!((ran.exit, ran.out.as_str()), (ExitStatus::Done, "created shop/x\n"), "{}", ran.err);
    let request = node.requests().pop().unwrap();
    assert_eq!(
        (request.line().as_str(), request.header("if-none-match").as_deref()),
        ("PUT /v1/schedules/shop/x", Some("*"))
    );
    assert_eq!(
        request.body,
        json!({
            "namespace": "shop", "name": "x", "labels": {"team": "web"}, "overlap": "skip", "payload": {"a": 1},
            "specs": [
                {"cron": "30 2 * * *", "time_zone": "Europe/Berlin"}, {"every": "1m30s"}, {"at": "2026-12-24T17:00:00Z"},
            ],
            "target": {"webhook": {"url": "http://h/x", "headers": {"x-env": "prod"}, "timeout": "5s"}},
        })
    );
    let printed = cli(&["schedule", "create", "x", "--every", "1m", "--url", "http://h/", "--print"]);
    assert_eq!(
        printed.out,
        "namespace: default\nname: x\nspecs:\n- every: 1m\ntarget:\n  webhook:\n    url: http://h/\n"
    );
    let queued =
        cli(&["schedule", "create", "x", "--every", "1m", "--queue", "batch", "--priority", "-5", "--print"]);
    assert_eq!(
        queued.out,
        "namespace: default\nname: x\nspecs:\n- every: 1m\ntarget:\n  queue:\n    name: batch\n    priority: -5\n"
    );
}

#[test]
fn pause_resume_rm_and_next_send_the_documented_requests() {
    let node = Node::start(|request| match request.path.rsplit('/').next().unwrap() {
        "next" => json_response(
            200,
            json!({"text": "t", "next": [
            {"scheduled_at": "2026-03-29T01:00:00Z", "local": "2026-03-29T03:00:00+02:00", "note": "moved_from_gap"}], "warnings": []}),
        ),
        _ => json_response(200, schedule("x")),
    });
    let url = node.url();
    let run = |args: &[&str]| {
        let ran = cli(&[args, &["--endpoint", &url]].concat());
        assert_eq!(ran.exit, ExitStatus::Done, "{}", ran.err);
        (ran.out, node.requests().pop().unwrap())
    };
    let (out, request) =
        run(&["schedule", "pause", "x", "--note", "holiday", "--until", "2026-12-24T18:00:00+01:00"]);
    assert_eq!(
        (out.as_str(), request.line().as_str()),
        ("paused default/x\n", "POST /v1/schedules/default/x/pause")
    );
    assert_eq!(request.body, json!({"note": "holiday", "until": "2026-12-24T17:00:00Z"}));
    let (_, request) = run(&["schedule", "resume", "x", "--catch-up"]);
    assert_eq!(
        (request.line().as_str(), request.body),
        ("POST /v1/schedules/default/x/resume", json!({"catch_up": true}))
    );
    let (out, request) = run(&["schedule", "rm", "x"]);
    assert_eq!(
        (out.as_str(), request.line().as_str()),
        ("deleted default/x\n", "DELETE /v1/schedules/default/x")
    );
    let earlier = node.lines().len();
    let (out, _) = run(&["schedule", "next", "x", "-c", "1", "--from", "2026-03-28T00:00:00Z"]);
    let next = "GET /v1/schedules/default/x/next?count=1&after=2026-03-27T23%3A59%3A59.999Z";
    assert_eq!(node.lines()[earlier..], [next, "GET /v1/schedules/default/x"]);
    assert!(out.contains("2026-03-29 01:00") && out.contains("2026-03-29T03:00:00+02:00"), "{out}");
    assert!(out.contains("does not exist"), "{out}");
}

#[test]
fn a_closed_output_ends_the_command_without_an_error() {
    struct Closed;
    impl Write for Closed {
        fn write(&mut self, _: &[u8]) -> io::Result<usize> {
            Err(io::ErrorKind::BrokenPipe.into())
        }
        fn flush(&mut self) -> io::Result<()> {
            Ok(())
        }
    }
    let node = listing();
    let mut err = Vec::new();
    let exit =
        exit_of(&["schedule", "ls", "--endpoint", &node.url()], &mut Closed, &mut err, &mut io::empty());
    assert_eq!((exit, err.as_slice(), node.requests().len()), (ExitStatus::Done, b"".as_slice(), 1));
}

#[test]
fn create_refuses_a_timeout_that_would_not_limit_the_job() {
    let node = Node::start(|_| json_response(201, json!({})));
    let create = |flags: &str| {
        let line = format!("schedule create j --every 1h --endpoint {} {flags}", node.url());
        cli(&line.split(' ').collect::<Vec<_>>())
    };
    for (target, flag) in [("--command true", "--attempt-timeout 2h"), ("--queue q", "--deadline 2h")] {
        let refused = create(&format!("--timeout 2h {target}"));
        assert!(refused.err.contains(flag) && node.requests().is_empty(), "{}", refused.err);
    }
    create("--command true --timeout 9s --attempt-timeout 2h");
    create("--command true --request-timeout 9s");
    let limits: Vec<_> =
        node.requests().iter().map(|it| it.body["target"]["command"]["timeout"].clone()).collect();
    assert_eq!(limits, [json!("2h"), json!(null)]);
}

#[test]
fn a_variable_that_only_a_shell_would_expand_gets_a_warning() {
    for (path, has_warning) in [("$PATH:/opt/bin", true), ("~/bin", true), ("/opt/$bin", false)] {
        let file =
            format!("{{name: a, specs: [], target: {{command: {{run: job, env: {{PATH: '{path}'}}}}}}}}");
        let ran = cli_reading(&["schedule", "check", "-", "-o", "json"], &file);
        assert_eq!(ran.out.contains("not_expanded"), has_warning, "{}{}", ran.out, ran.err);
    }
}
