//! Tests the commands for secrets, and that no output contains a secret.

use campanile_cli::ExitStatus;
use serde_json::{Value, json};

use super::{AT, output};
use crate::cli_support::{
    CommandOutput, Node, ReceivedRequest, cli_reading, complete, json_response, problem,
};

const TEXT: &str = "whsec_MfKQ9r8GKYqrTwjUPD8ILPZIo2LaLaSw";

/// A node that accepts every secret, and returns one that is being rotated.
fn secrets() -> Node {
    Node::start(|request: &ReceivedRequest| {
        let secret = json!({
            "name": "hook", "created_at": AT, "rotated_at": "2026-12-02T00:00:00Z", "previous_until": "2026-12-03T00:00:00Z",
            "users": 4, "updated_by": "admin",
        });
        match (request.method.as_str(), request.path.as_str()) {
            ("GET", _) => json_response(200, json!({"items": [secret]})),
            ("PUT", "/v1/secrets/new") => json_response(
                201,
                complete("Secret", json!({"name": "new", "previous_until": null, "users": 0})),
            ),
            ("PUT", _) => json_response(200, secret),
            ("DELETE", "/v1/secrets/used") => {
                problem(409, "in_use", "used is in use; the first are shop/x, shop/y")
            }
            _ => json_response(204, Value::Null),
        }
    })
}

/// Returns true if the output does not contain the secret.
fn hides_secret(ran: &CommandOutput) -> bool {
    !ran.out.contains("whsec_MfKQ") && !ran.err.contains("whsec_MfKQ")
}

#[test]
fn a_secret_is_put_from_standard_input_without_its_newline() {
    let node = secrets();
    let put = |input: &str, more: &[&str]| {
        let url = node.url();
        let put = ["secret", "put", "--from-file", "-", "--endpoint", &url];
        let ran = cli_reading(&[put.as_slice(), more].concat(), input);
        assert!(hides_secret(&ran), "{ran:?}");
        ran
    };
    for input in [TEXT.to_owned(), format!("{TEXT}\n"), format!("{TEXT}\r\n")] {
        assert_eq!(put(&input, &["new"]).out, "created new\n");
        assert_eq!(node.requests().last().unwrap().body, json!({"secret": TEXT}));
    }
    let rotated = put(TEXT, &["hook", "--keep-previous", "48h"]);
    assert_eq!(rotated.out, "put hook; the previous value also signs until 2026-12-03T00:00:00Z\n");
    assert_eq!(node.requests().last().unwrap().body, json!({"secret": TEXT, "keep_previous": "2d"}));
    let sent = node.requests().len();
    for bad in [
        String::new(),
        "\n".into(),
        format!("{TEXT}\n{TEXT}\n"),
        format!("{TEXT}\n\n"),
        "x".repeat(8 * 1024 + 1),
    ] {
        let ran = put(&bad, &["new"]);
        assert_eq!(ran.exit, ExitStatus::Usage, "{}", ran.err);
        assert!(ran.err.contains("standard input"), "{}", ran.err);
    }
    assert_eq!(node.requests().len(), sent, "an invalid secret is not sent");
}

#[test]
fn a_value_of_several_lines_is_sent_byte_for_byte() {
    let node = secrets();
    for (input, warning) in [
        ("one\ntwo\n", ""),
        ("one\ntwo", ""),
        ("\n one\n\ntwo\n\n", "an empty line"),
        ("one\r\ntwo\r\n", "Windows line ends"),
        ("\u{feff}one\ntwo\n", "byte order mark"),
    ] {
        let ran = cli_reading(&["secret", "put", "new", "-f", "-", "--endpoint", &node.url()], input);
        assert_eq!(node.requests().last().unwrap().body, json!({ "secret": input }));
        assert!(
            ran.err.contains(warning) && ran.err.is_empty() == warning.is_empty(),
            "{input:?}: {}",
            ran.err
        );
    }
}

#[test]
fn a_secret_that_is_given_instead_of_a_file_is_not_printed() {
    let node = secrets();
    let ran = node.cli(&["secret", "put", "new", "--from-file", TEXT]);
    assert_eq!(ran.exit, ExitStatus::Usage);
    assert!(hides_secret(&ran) && ran.err.contains("create a new secret"), "{}", ran.err);
    assert_eq!(node.cli(&["secret", "put", "new"]).exit, ExitStatus::Usage);
    assert_eq!(node.requests().len(), 0);
}

#[cfg(unix)]
#[test]
fn a_secret_file_that_all_users_can_read_causes_a_warning() {
    use std::os::unix::fs::PermissionsExt;
    let node = secrets();
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("hook.key");
    std::fs::write(&file, format!("{TEXT}\n")).unwrap();
    for (mode, warns) in [(0o644, true), (0o640, false), (0o600, false)] {
        std::fs::set_permissions(&file, std::fs::Permissions::from_mode(mode)).unwrap();
        let ran = node.cli(&["secret", "put", "new", "-f", file.to_str().unwrap()]);
        assert_eq!((ran.exit, ran.out.as_str()), (ExitStatus::Done, "created new\n"), "{}", ran.err);
        assert_eq!(ran.err.contains("chmod 600"), warns, "{mode:o}: {}", ran.err);
        assert!(hides_secret(&ran));
    }
    let none = node.cli(&["secret", "put", "new", "-f", folder.path().join("none").to_str().unwrap()]);
    assert_eq!(none.exit, ExitStatus::Usage, "{}", none.err);
}

#[test]
fn secrets_are_listed_and_only_unused_ones_can_be_deleted() {
    let node = secrets();
    let listed = output(&node, &["secret", "ls"]);
    for text in ["hook", "4", "8 h ago", "2026-12-03 00:00"] {
        assert!(listed.contains(text), "{text}: {listed}");
    }
    assert_eq!(output(&node, &["secret", "rm", "old"]), "deleted old\n");
    let used = node.cli(&["secret", "rm", "used"]);
    assert_eq!(used.exit, ExitStatus::Conflict);
    assert!(used.err.contains("shop/x"), "{}", used.err);
}
