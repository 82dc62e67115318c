//! Tests with the real process: its exit codes, its pipes, its greeting and its working directory.

use std::io::{BufRead, BufReader};
use std::process::{Command, Output, Stdio};

use campanile_testkit::ports::free_address;

use crate::cli_support::shell_words;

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

#[test]
fn a_test_node_names_its_dashboard_and_the_next_command() {
    let (folder, address) = (tempfile::tempdir().unwrap(), free_address().to_string());
    let mut node = Command::new(env!("CARGO_BIN_EXE_campanile"));
    node.env_clear().current_dir(folder.path()).args(["serve", "--dev", "--listen", &address]);
    let mut node = node.stdin(Stdio::null()).stderr(Stdio::piped()).spawn().unwrap();
    let mut lines = BufReader::new(node.stderr.take().unwrap()).lines().map_while(Result::ok);
    let (send, received) = std::sync::mpsc::sync_channel(1);
    std::thread::spawn(move || lines.try_for_each(|line| send.send(line)));
    let next_line = || received.recv_timeout(std::time::Duration::from_secs(120)).ok();
    let log: Vec<String> =
        std::iter::from_fn(next_line).take_while(|line| !line.starts_with("  campanile worker")).collect();
    node.kill().unwrap();
    node.wait().unwrap();
    assert!(log.iter().all(|line| !line.contains(" INFO ")), "{log:?}");
    let is_greeting = |line: &&String| !line.is_empty() && !line.contains(" WARN ");
    let greeting: Vec<&String> = log.iter().filter(is_greeting).collect();
    let token = std::fs::read_to_string(folder.path().join("campanile-data/admin.token")).unwrap();
    assert_eq!(*greeting[0], format!("Dashboard: http://{address}/#token={}", token.trim()));
    assert_eq!(*greeting[1], format!("Process id: {}", node.id()));
    assert_eq!(*greeting[3], format!("  export CAMPANILE_ENDPOINT=http://{address}"));
    assert!(campanile_cli::command().try_get_matches_from(shell_words(greeting[4])).is_ok(), "{greeting:?}");
}
