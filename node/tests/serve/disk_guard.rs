//! Tests a node whose disk has less free space than it needs. Uses the real binary and the disk of this machine.

use std::fs;
use std::net::TcpStream;

use campanile_testkit::ports::free_port;
use campanile_testkit::process::Process;
use serde_json::{Value, json};
use tempfile::TempDir;

use crate::serve_support::{config, get, send, serve};

#[test]
fn a_node_with_too_little_disk_space_is_not_ready_and_refuses_writes_but_not_deletes() {
    let dir = TempDir::new().unwrap();
    let api = free_port();
    let path = config(dir.path(), &dir.path().join("data"), api, free_port());
    // No disk has a pebibyte of free space.
    let limit = "[watchdog]\nmin_free_disk = \"1048576GiB\"\n";
    fs::write(&path, fs::read_to_string(&path).unwrap() + limit).unwrap();
    let mut node = Process::silent(&mut serve(&path));
    node.run_until("the node checks its disk", || {
        TcpStream::connect(("127.0.0.1", api)).is_ok()
            && get(api, "/readyz").contains("watchdog.min_free_disk is 1073741824 MiB: no schedules run")
    });
    node.run_until("workers can report their results", || get(api, "/readyz?for=clients") == "ok\n");
    let schedule = json!({
        "specs": [{"cron": "0 0 1 1 *"}],
        "target": {"webhook": {"url": "https://jobs.internal/run"}},
    });
    let refused = send(api, "PUT", "/v1/schedules/a/b", &schedule.to_string());
    let problem: Value = serde_json::from_str(&refused).unwrap();
    assert_eq!(
        (&problem["status"], &problem["code"]),
        (&507.into(), &"insufficient_storage".into()),
        "{problem}"
    );
    assert_eq!(send(api, "DELETE", "/v1/schedules/a/b", ""), "");
    assert!(get(api, "/metrics").contains("campanile_disk_guard 2"));
}
