//! Tests `campanile schedule edit` with flags, and with the real process and scripts as editors.

use std::io::Write;
use std::path::{Path, PathBuf};
use std::process::{Command, Output, Stdio};

use super::real_node::RealNode;
use crate::cli_support::{Node, cli, cli_reading, complete, json_response};
use crate::serve_support;
use campanile_cli::ExitStatus;
use serde_json::{Value, json};
use tempfile::TempDir;

/// A node with a schedule that runs at 02:30. It rejects the hour 24.
fn node() -> Node {
    Node::start(|request| {
        let cron = request.body["specs"][0]["cron"].as_str().unwrap_or("30 2 * * *");
        let mut schedule = json!({
            "namespace": "shop", "name": "x", "specs": [{"cron": cron, "time_zone": "UTC"}], "payload": null,
            "target": {"queue": {"name": "batch"}}, "uid": "7", "revision": 2, "status": {"state": "active"},
        });
        if cron.contains("24") {
            let errors = json!([{"pointer": "/specs/0/cron", "column": 3, "detail": "hours end at 23"}]);
            return json_response(
                422,
                json!({"code": "invalid_schedule", "detail": "bad", "errors": errors}),
            );
        }
        if request.query == "dry_run=true" {
            let fields = json!([{"pointer": "/specs/0/cron", "from": "30 2 * * *", "to": cron}]);
            let times = json!({"until": "2026-12-02T00:00:00Z", "added": [], "removed": [], "unchanged": 0});
            let same = cron == "30 2 * * *";
            schedule = json!({"change": if same { "unchanged" } else { "changed" }, "fields": fields, "times": times,
                "text": "At 23:00", "next": [], "warnings": []});
        }
        let mut response = json_response(
            200,
            if request.method == "PUT" { complete("Schedule", schedule) } else { schedule },
        );
        response.headers.push(("etag", "\"41\"".into()));
        response
    })
}

/// Runs the command with a shell script as the editor. `$1` is the edited file.
fn edit(node: &Node, dir: &Path, script: &str, answer: &str) -> Output {
    let editor = dir.join("editor.sh");
    std::fs::write(&editor, script).unwrap();
    let mut child = Command::new(env!("CARGO_BIN_EXE_campanile"))
        .args(["schedule", "edit", "shop/x", "--endpoint", &node.url()])
        .env_remove("CAMPANILE_TOKEN_FILE")
        .env_remove("VISUAL")
        .env("EDITOR", format!("sh {}", editor.display()))
        .env("TMPDIR", dir)
        .env("NO_COLOR", "1")
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .unwrap();
    // The process may have ended without a question.
    let _ = child.stdin.take().unwrap().write_all(answer.as_bytes());
    child.wait_with_output().unwrap()
}

/// Returns the edited files that are left.
fn left(dir: &Path) -> Vec<PathBuf> {
    let files = std::fs::read_dir(dir).unwrap().map(|entry| entry.unwrap().path());
    files.filter(|path| path.extension().is_some_and(|ending| ending == "yaml")).collect()
}

#[test]
fn an_edited_schedule_is_checked_shown_and_stored_with_its_version() {
    let (node, dir) = (node(), TempDir::new().unwrap());
    // The first edit is wrong. The second one corrects it, and replaces the file as some editors do.
    let script = r#"
        if grep -q '^#! error' "$1"; then
            cp "$1" "$(dirname "$1")/second.txt"
            sed 's/cron: 0 24/cron: 0 23/' "$1" > "$1.new" && mv "$1.new" "$1"
        else
            sed 's/cron: 30 2/cron: 0 24/' "$1" > "$1.new" && mv "$1.new" "$1"
        fi"#;
    let ran = edit(&node, dir.path(), script, "y\n");
    let err = String::from_utf8(ran.stderr).unwrap();
    assert!(ran.status.success(), "{err}");
    assert_eq!(String::from_utf8(ran.stdout).unwrap(), "updated shop/x\n");
    assert!(err.contains("~ shop/x changed") && err.contains("continue? [y/N]"), "{err}");
    let second = std::fs::read_to_string(dir.path().join("second.txt")).unwrap();
    assert!(
        second.starts_with("#! error: at /specs/0/cron, column 3: hours end at 23\nnamespace: shop\n"),
        "{second}"
    );
    assert!(!second.contains("revision") && !second.contains("payload"), "{second}");
    let dry_run = "PUT /v1/schedules/shop/x?dry_run=true";
    assert_eq!(node.lines(), ["GET /v1/schedules/shop/x", dry_run, dry_run, "PUT /v1/schedules/shop/x"]);
    let put = node.requests().pop().unwrap();
    assert_eq!(put.header("if-match").as_deref(), Some("\"41\""));
    assert_eq!(put.body["specs"][0]["cron"], "0 23 * * *");
    assert_eq!(left(dir.path()), Vec::<PathBuf>::new());
}

#[test]
fn a_text_that_is_not_stored_stays_in_its_file() {
    let to_23 = "sed 's/cron: 30 2/cron: 0 23/' \"$1\" > \"$1.new\" && mv \"$1.new\" \"$1\"";
    let failing = format!("{to_23}; exit 3");
    for (script, answer) in [(to_23, "n\n"), (to_23, ""), (failing.as_str(), "y\n")] {
        let (node, dir) = (node(), TempDir::new().unwrap());
        let ran = edit(&node, dir.path(), script, answer);
        let err = String::from_utf8(ran.stderr).unwrap();
        assert_eq!(ran.status.code(), Some(1), "{err}");
        let left = left(dir.path());
        assert_eq!(left.len(), 1, "{err}");
        assert!(err.contains(&format!("nothing was stored; your text is in {}", left[0].display())), "{err}");
        assert!(std::fs::read_to_string(&left[0]).unwrap().contains("cron: 0 23 * * *"));
        let is_put = |request: &crate::cli_support::ReceivedRequest| {
            request.method == "PUT" && request.query.is_empty()
        };
        assert!(!node.requests().iter().any(is_put));
    }
}

#[test]
fn an_unchanged_or_empty_file_cancels() {
    for script in ["true", ": > \"$1\"", "echo '# why' >> \"$1\""] {
        let (node, dir) = (node(), TempDir::new().unwrap());
        let ran = edit(&node, dir.path(), script, "");
        let err = String::from_utf8(ran.stderr).unwrap();
        assert_eq!((ran.status.code(), err.as_str()), (Some(0), "nothing was changed\n"), "{script}");
        assert_eq!(left(dir.path()), Vec::<PathBuf>::new());
    }
}

#[test]
fn an_error_that_is_not_corrected_ends_the_edit() {
    let (node, dir) = (node(), TempDir::new().unwrap());
    let syntax = "printf 'name: shop/x\\nspecs: [\\n' > \"$1\"";
    let ran = edit(&node, dir.path(), syntax, "y\n");
    let err = String::from_utf8(ran.stderr).unwrap();
    assert_eq!(ran.status.code(), Some(1), "{err}");
    assert!(err.contains("the text still has the error"), "{err}");
    let lines: Vec<Value> = node.requests().iter().map(|request| request.method.as_str().into()).collect();
    assert_eq!(lines, ["GET"]);
}

/// Runs `schedule` with the words of `line`, in which `_` stands for a space. Returns the only schedule afterwards.
fn after(node: &RealNode, line: &str) -> Value {
    let words: Vec<String> = line.split(' ').map(|word| word.replace('_', " ")).collect();
    // The endpoint comes first, because everything after `--` belongs to the command of the schedule.
    let start = ["schedule", "--endpoint", &node.url];
    let ran = cli(&start.into_iter().chain(words.iter().map(String::as_str)).collect::<Vec<_>>());
    assert_eq!(ran.exit, ExitStatus::Done, "{line}: {}", ran.err);
    let mut schedule = node.schedules().remove(0);
    for field in ["status", "revision", "updated_at"] {
        schedule.as_object_mut().unwrap().remove(field);
    }
    schedule
}

#[test]
fn an_edit_says_that_the_application_of_its_schedule_will_undo_it() {
    let node = RealNode::start();
    let edit = |flag| cli(&["schedule", "--endpoint", &node.url, "edit", "a", "--overlap", flag]).err;
    after(&node, "create a --every 1h --command x");
    assert!(!edit("skip").contains("undoes"));
    after(&node, "edit a -l application=shop");
    let warned = edit("allow");
    assert!(warned.contains("the application \"shop\" declares default/a, and undoes"), "{warned}");
}

#[test]
fn flags_change_what_they_name_and_keep_the_rest() {
    let node = RealNode::start();
    let create = "create a --cron 0_3_*_*_* --tz Europe/Berlin --exclude-weekends --command x --env A=1 \
        --queue night --priority 5 -l team=db --payload {\"a\":1} --on-failure http://127.0.0.1:9/ --paused";
    let mut expected = after(&node, create);
    let retry = json!({"max_attempts": 3, "initial": "1s", "max": "10m", "factor": 2, "until_next": true});
    for (flags, changes) in [
        ("--cron 0_4_*_*_*", json!({"/specs/0/cron": "0 4 * * *"})),
        (
            "--timezone Asia/Tokyo",
            json!({"/specs/0/time_zone": "Asia/Tokyo", "/exclude/0/time_zone": "Asia/Tokyo"}),
        ),
        ("--exclude-weekends", json!({})),
        (
            "--env B=2 --priority 0",
            json!({"/target/command/env": {"A": "1", "B": "2"}, "/target/command/priority": 0}),
        ),
        ("-- y z", json!({"/target/command/run": "y z", "/target/command/shell": false})),
        ("--attempt-timeout 1h", json!({"/target/command/timeout": "1h"})),
        ("-l tier=1", json!({"/labels": {"team": "db", "tier": "1"}})),
        ("--payload {\"b\":null}", json!({"/payload": {"b": null}})),
        ("--retry 3", json!({"/retry": retry, "/retry_on": "any", "/delivery": "at_least_once"})),
        ("--retry-on 2", json!({"/retry_on": [2]})),
        ("--retry 4", json!({"/retry/max_attempts": 4})),
        ("--catch-up none", json!({"/catch_up/mode": "none"})),
        ("--catch-up latest", json!({"/catch_up/mode": "latest"})),
        ("--on-failure other", json!({"/on_failure": {"schedule": "default/other"}})),
        ("--every 1m", json!({"/specs": [{"every": "1m", "anchor": "1970-01-01T00:00:00Z"}]})),
        ("--manual", json!({"/specs": []})),
    ] {
        for (pointer, value) in changes.as_object().unwrap() {
            *expected.pointer_mut(pointer).unwrap() = value.clone();
        }
        assert_eq!(after(&node, &format!("edit a {flags}")), expected, "{flags}");
    }
    let ran = node.run(&["schedule", "edit", "a", "--every", "5m"]);
    assert!(ran.out == "updated default/a\n" && ran.err.contains("\nEvery 5 minutes"), "{ran:?}");
    assert!(ran.err.starts_with("default/a: /specs/0/every: \"5m\" added\n"), "{ran:?}");
    assert_eq!(node.run(&["schedule", "edit", "a", "--every", "5m"]).out, "unchanged default/a\n");
}

#[test]
fn flags_can_replace_the_kind_of_the_target_and_of_the_times() {
    let node = RealNode::start();
    after(&node, "create a --every 1h --command x --queue night --worker-label gpu=yes");
    let queue = &after(&node, "edit a --handler send")["target"]["queue"];
    assert_eq!((&queue["name"], &queue["worker_labels"]), (&json!("night"), &json!({"gpu": "yes"})));
    let called = after(&node, "edit a --url http://127.0.0.1:9/ --header x:y");
    assert_eq!(called["target"]["webhook"]["headers"], json!({"x": "y"}));
    let command = after(&node, "edit a --command y");
    assert_eq!((&command["target"]["command"]["run"], &command["retry_on"]), (&json!("y"), &json!([75])));
    let dependent = after(&node, "edit a --after other --period 1h");
    assert_eq!((&dependent["specs"], &dependent["after"]), (&json!([]), &json!(["default/other"])));
    let timed = after(&node, "edit a --cron @daily");
    assert_eq!((&timed["specs"][0]["time_zone"], &timed["after"]), (&json!("UTC"), &Value::Null));
}

#[test]
fn a_secret_replaces_the_text_of_its_name_and_the_other_way_round() {
    let node = RealNode::start();
    let put =
        cli_reading(&["secret", "put", "default.db", "-f", "-", "--endpoint", &node.url], "a long password");
    assert_eq!(put.exit, ExitStatus::Done, "{}", put.err);
    after(&node, "create a --every 1h --command x --env PW=plain --env pw=other");
    let hidden = &after(&node, "edit a --secret-env PW=default.db")["target"]["command"];
    assert_eq!(
        (&hidden["env"], &hidden["secret_env"]),
        (&json!({"pw": "other"}), &json!({"PW": "default.db"}))
    );
    assert_eq!(after(&node, "edit a --env PW=new")["target"]["command"]["env"]["PW"], "new");

    after(&node, "edit a --url http://127.0.0.1:9/ --header x-key:plain");
    let hidden = after(&node, "edit a --secret-header X-Key=default.db")["target"].to_string();
    assert!(hidden.contains("default.db") && !hidden.contains("plain"), "{hidden}");
}

#[test]
fn retries_that_at_most_once_rules_out_get_a_warning() {
    let node = RealNode::start();
    after(&node, "create a --every 1h --command x");
    for (flags, warns) in [
        ("--delivery at_most_once", false),
        ("--retry 5", true),
        ("--retry 3", true),
        ("--retry 1", false),
        ("--retry 3 --delivery at_least_once", false),
    ] {
        let ran =
            node.run(&["schedule", "edit", "a"].into_iter().chain(flags.split(' ')).collect::<Vec<_>>());
        assert_eq!(ran.err.contains("is not retried"), warns, "{flags}: {}", ran.err);
    }
}

#[test]
fn a_flag_that_does_not_fit_the_schedule_changes_nothing() {
    let node = RealNode::start();
    node.run(&["schedule", "create", "a", "--every", "1h", "--url", "http://127.0.0.1:9/"]);
    for (flags, expected) in [
        ("--env A=1", "--env does not apply to a schedule whose target is a webhook"),
        ("--tz Asia/Tokyo", "--tz needs a schedule with a cron expression"),
        ("--every 1m --timeout 5m", "--timeout does not limit the job"),
        ("--description x --timeout 5m", "--attempt-timeout 5m"),
    ] {
        let line = format!("schedule edit a {flags} --endpoint {}", node.url);
        let ran = cli(&line.split(' ').collect::<Vec<_>>());
        assert!(ran.exit == ExitStatus::Usage && ran.err.contains(expected), "{flags}: {}", ran.err);
    }
    assert_eq!(node.schedules()[0]["revision"], 1);
}

#[test]
fn flags_keep_the_text_of_the_payload() {
    const PAYLOAD: &str = r#"{"z":12345678901234567890123,"a":1.10,"s":"\u00e9"}"#;
    let node = RealNode::start();
    let port = node.url.rsplit(':').next().unwrap().parse().unwrap();
    let body = format!(r#"{{"specs": [], "target": {{"queue": {{"name": "q"}}}}, "payload": {PAYLOAD}}}"#);
    serve_support::send(port, "PUT", "/v1/schedules/default/a", &body);
    node.run(&["schedule", "edit", "a", "--every", "1h"]);
    let stored = serve_support::get(port, "/v1/schedules/default/a");
    assert!(stored.contains(PAYLOAD) && stored.contains("Every hour"), "{stored}");
}

#[test]
fn an_edit_warns_of_kept_exit_codes_and_of_a_retry_beside_a_remote_job() {
    let node = RealNode::start();
    let create =
        ["schedule", "create", "a", "--manual", "--command", "ssh db dump", "--attempt-timeout", "1h"];
    assert!(!node.run(&create).err.contains("ssh -tt"), "a command is not retried after a timeout");
    for (flags, remedy, warns) in [
        ("--retry 2", "ssh -tt", true),
        ("--retry 1 --retry-on 75", "ssh -tt", false),
        ("--retry 3", "--retry-on any", true),
        ("--success-codes 1", "ssh -tt", true),
        ("--delivery at_most_once", "ssh -tt", false),
        ("--command x", "--success-codes 0", true),
        ("--success-codes 0", "success_codes: [1] removed", true),
    ] {
        let ran =
            node.run(&["schedule", "edit", "a"].into_iter().chain(flags.split(' ')).collect::<Vec<_>>());
        assert_eq!(ran.err.contains(remedy), warns, "{flags}: {}", ran.err);
    }
}

#[test]
fn only_get_and_diff_show_the_query_of_a_url_and_the_value_of_a_header() {
    let node = RealNode::start();
    node.run(&["schedule", "create", "a", "--manual", "--url", "http://127.0.0.1:9/?key=old-s3cret"]);
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("a.yaml");
    let text = "name: a\nspecs: []\ntarget: {webhook: {url: 'http://127.0.0.1:9/?key=s3cret', headers: {x-key: s3cret}}}\n\
        on_failure: {webhook: {url: 'http://127.0.0.1:9/failed?key=s3cret'}}\n";
    std::fs::write(&file, text).unwrap();
    for (command, shows) in [
        ("diff -f FILE", true),
        ("apply -f FILE --dry-run", false),
        ("put -f FILE --dry-run", false),
        ("put -f FILE", false),
        ("edit a --url http://127.0.0.1:9/?key=new-s3cret", false),
        ("get a -o json", true),
    ] {
        let line =
            format!("schedule {command} --endpoint {}", node.url).replace("FILE", file.to_str().unwrap());
        let ran = cli(&line.split(' ').collect::<Vec<_>>());
        let printed = format!("{}{}", ran.out, ran.err);
        assert!(
            printed.contains("127.0.0.1:9") && printed.contains("s3cret") == shows,
            "{command}: {printed}"
        );
    }
}
