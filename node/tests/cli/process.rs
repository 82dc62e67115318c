//! Tests with the real process: exit codes as a shell receives them, and a pipe whose reader closes.

use std::process::{Command, Output, Stdio};

fn campanile(args: &[&str]) -> Command {
    let mut command = Command::new(env!("CARGO_BIN_EXE_campanile"));
    command
        .args(args)
        .env_remove("CAMPANILE_ENDPOINT")
        .env_remove("CAMPANILE_TOKEN_FILE")
        .env("NO_COLOR", "1");
    command
}

fn output(args: &[&str]) -> Output {
    campanile(args).stdin(Stdio::null()).output().unwrap()
}

#[test]
fn the_process_returns_the_documented_exit_codes() {
    for (args, code) in [
        (["--help"].as_slice(), 0),
        (&["explain", "@daily"], 0),
        (&["explain", "0 24 * * *"], 1),
        (&["schedule"], 2),
        (&["schedule", "ls", "--endpoint", "gopher://x"], 2),
        // Nothing listens on port 1.
        (&["schedule", "ls", "--endpoint", "http://127.0.0.1:1"], 6),
    ] {
        let output = output(args);
        let stderr = String::from_utf8_lossy(&output.stderr).into_owned();
        assert_eq!(output.status.code(), Some(code), "{args:?}: {stderr}");
        assert_eq!(output.stdout.is_empty(), code != 0, "{args:?}");
    }
}

#[test]
fn a_closed_pipe_is_not_an_error() {
    let mut child = campanile(&["explain", "* * * * * *", "-c", "1000", "-o", "json"])
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .unwrap();
    drop(child.stdout.take());
    let output = child.wait_with_output().unwrap();
    let stderr = String::from_utf8_lossy(&output.stderr).into_owned();
    assert!(output.status.success() && !stderr.contains("pipe") && !stderr.contains("panicked"), "{stderr}");
}

#[test]
fn endpoint_flags_override_the_environment() {
    let stderr_of = |command: &mut Command| {
        String::from_utf8_lossy(&command.stdin(Stdio::null()).output().unwrap().stderr).into_owned()
    };
    let both = "http://127.0.0.1:1,http://127.0.0.1:2";
    let stderr = stderr_of(campanile(&["schedule", "ls"]).env("CAMPANILE_ENDPOINT", both));
    assert!(stderr.contains("127.0.0.1:1: ") && stderr.contains("127.0.0.1:2: "), "{stderr}");
    let stderr = stderr_of(
        campanile(&["schedule", "ls", "--endpoint", "127.0.0.1:3"]).env("CAMPANILE_ENDPOINT", both),
    );
    assert!(stderr.contains("127.0.0.1:3: ") && !stderr.contains("127.0.0.1:1: "), "{stderr}");
}
