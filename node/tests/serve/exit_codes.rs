//! Tests that a node which cannot run exits with code 2 and one line that says what to do. Uses the real binary.

use std::fs;
use std::net::TcpListener;
use std::process::Output;

use campanile_testkit::ports::free_port;
use tempfile::TempDir;

use crate::serve_support::{Running, campanile, config, serve};

/// Returns the one error line of a process that exited with code 2.
#[track_caller]
fn error_line(output: &Output) -> String {
    let text = String::from_utf8_lossy(&output.stderr).into_owned();
    assert_eq!(output.status.code(), Some(2), "{text}");
    let lines: Vec<&str> = text.lines().filter(|line| line.starts_with("error: ")).collect();
    assert_eq!(lines.len(), 1, "{text}");
    lines[0].to_owned()
}

#[test]
fn an_unknown_configuration_key_is_reported_with_its_line() {
    let dir = TempDir::new().unwrap();
    let path = dir.path().join("node.toml");
    fs::write(&path, "data_dir = \"d\"\n\n[api]\nlisen = \"127.0.0.1:7700\"\n").unwrap();
    let line = format!("error: {}:4: unknown key api.lisen; did you mean \"listen\"?", path.display());
    assert_eq!(error_line(&serve(&path).output().unwrap()), line);
    let checked = campanile().args(["config", "check"]).arg(&path).output().unwrap();
    assert_eq!(error_line(&checked), line, "`config check` and `serve` report the same error");
}

#[test]
fn config_check_prints_the_complete_configuration() {
    let dir = TempDir::new().unwrap();
    let path = config(dir.path(), &dir.path().join("data"), 7700, 7701);
    let checked = campanile().args(["config", "check"]).arg(&path).output().unwrap();
    assert!(checked.status.success());
    let shown = String::from_utf8(checked.stdout).unwrap();
    assert!(shown.contains("heartbeat = \"50ms\"") && shown.contains("max_in_flight = 256"), "{shown}");
}

#[test]
fn a_missing_configuration_file_is_named() {
    let dir = TempDir::new().unwrap();
    let path = dir.path().join("nothing.toml");
    let line = error_line(&serve(&path).output().unwrap());
    assert!(line.contains("nothing.toml: cannot read the file"), "{line}");
}

#[test]
fn a_port_in_use_is_reported_with_the_option_to_change() {
    let dir = TempDir::new().unwrap();
    let taken = TcpListener::bind("127.0.0.1:0").unwrap();
    let port = taken.local_addr().unwrap().port();
    let path = config(dir.path(), &dir.path().join("data"), port, free_port());
    assert_eq!(
        error_line(&serve(&path).output().unwrap()),
        format!(
            "error: 127.0.0.1:{port} is in use by another process: stop that one, or set api.listen or --listen to a free port"
        )
    );
    let path = config(dir.path(), &dir.path().join("data"), free_port(), port);
    let line = error_line(&serve(&path).output().unwrap());
    assert!(line.contains("peer.listen or --peer-listen"), "{line}");
}

#[test]
fn a_data_directory_that_is_a_file_cannot_be_opened() {
    let dir = TempDir::new().unwrap();
    let data = dir.path().join("data");
    fs::write(&data, "a file").unwrap();
    let line = error_line(&serve(&config(dir.path(), &data, free_port(), free_port())).output().unwrap());
    assert!(line.contains("data: check that it is a directory this user may write to"), "{line}");
}

/// An id belongs to one data directory, so two processes must never use one node id.
#[test]
fn a_data_directory_of_another_process_is_refused() {
    let dir = TempDir::new().unwrap();
    let data = dir.path().join("data");
    let api = free_port();
    let _running = Running::start(&config(dir.path(), &data, api, free_port()), api);
    let line = error_line(&serve(&config(dir.path(), &data, free_port(), free_port())).output().unwrap());
    assert!(line.contains("another process") || line.contains("in use"), "{line}");
}

/// Damage is reported as an error with its position, not as a panic.
#[test]
fn a_node_does_not_start_from_a_damaged_log() {
    let dir = TempDir::new().unwrap();
    let data = dir.path().join("data");
    let api = free_port();
    let path = config(dir.path(), &data, api, free_port());
    drop(Running::start(&path, api));
    fs::remove_file(data.join("log").join("db")).unwrap();
    let line = error_line(&serve(&path).output().unwrap());
    assert!(line.contains("is damaged") && line.contains("move it aside"), "{line}");
}

#[test]
fn a_node_exits_with_code_0_after_sigterm() {
    let dir = TempDir::new().unwrap();
    let api = free_port();
    let mut node = Running::start(&config(dir.path(), &dir.path().join("data"), api, free_port()), api);
    node.0.terminate();
    assert_eq!(node.0.child.wait().unwrap().code(), Some(0));
}
