//! Tests `campanile schedule edit` with the real process and scripts as editors.

use std::io::Write;
use std::path::{Path, PathBuf};
use std::process::{Command, Output, Stdio};

use crate::cli_support::{Node, complete, json_response};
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
    assert_eq!(String::from_utf8(ran.stdout).unwrap(), "put shop/x\n");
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
