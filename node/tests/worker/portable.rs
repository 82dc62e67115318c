//! Tests the worker for other systems than Linux. `make test-portable` runs these, and the tests that do not need Linux.

use serde_json::json;

use super::process::{is_running, run_one};

#[test]
fn a_timeout_kills_grandchildren_that_ignore_sigterm_and_have_lost_their_parent() {
    // The second one is in another process group.
    let deaf = "sh -c 'trap \"\" TERM; echo $$; exec sleep 600 > /dev/null 2>&1'";
    let line = format!("({deaf} &); (timeout 600 {deaf} &); sleep 600");
    let (queue, _node, _process) =
        run_one(&["--grace", "1s"], json!({"command": {"run": line, "timeout": "3s"}}));
    let lease = queue.settled(1).remove(0);
    assert_eq!(lease.result(), ("timed_out".to_owned(), "stopped after 3s, its timeout".to_owned()));
    let output = lease.output();
    let pids: Vec<&str> = output.lines().filter(|line| line.parse::<u32>().is_ok()).collect();
    assert!(pids.len() == 2 && pids.iter().all(|pid| !is_running(pid)), "{output}");
}

#[test]
fn what_needs_linux_is_refused_by_its_name_and_does_not_run() {
    let fields = [
        ("user", json!("root")),
        ("max_memory", json!("1GiB")),
        ("max_cpu_time", json!("1m")),
        ("systemd", json!(true)),
    ];
    for (field, value) in fields {
        let (queue, _node, _process) = run_one(&[], json!({"command": {"run": "echo ran", field: value}}));
        let lease = queue.settled(1).remove(0);
        let (outcome, error) = lease.result();
        assert!(
            outcome == "failed" && error.starts_with(&format!("`{field}` needs a worker on Linux")),
            "{error}"
        );
        assert_eq!(lease.output(), "");
    }
    let (_queue, _node, process) = run_one(&["--allow-user", "nobody"], json!({}));
    assert!(process.ended().err.contains("--allow-user needs a worker on Linux"));
}
