//! Several command lines change different fields of one resource at the same time, and no change is lost.

use campanile_testkit::ports::free_port;
use serde_json::{Value, json};
use tempfile::TempDir;

use crate::serve_support::{Running, campanile, config, get};

/// Runs all commands at once. Each must succeed.
fn run_together(api: u16, commands: impl IntoIterator<Item = String>) {
    let endpoint = format!("--endpoint=http://127.0.0.1:{api}");
    let start = |line: String| (campanile().args(line.split(' ')).arg(&endpoint).spawn().unwrap(), line);
    for (child, line) in commands.into_iter().map(start).collect::<Vec<_>>() {
        let output = child.wait_with_output().unwrap();
        assert!(output.status.success(), "{line}: {}", String::from_utf8_lossy(&output.stderr));
    }
}

#[test]
fn eight_clients_lose_no_change_of_a_queue_a_list_of_channels_or_a_schedule() {
    let (dir, api) = (TempDir::new().unwrap(), free_port());
    let config = config(dir.path(), &dir.path().join("data"), api, free_port());
    let smtp = format!("[smtp]\nhost = \"127.0.0.1\"\nport = {}\nfrom = \"jobs@example.com\"\n", free_port());
    std::fs::write(&config, std::fs::read_to_string(&config).unwrap() + &smtp).unwrap();
    let _node = Running::start(&config, api);
    let read = |path: &str| serde_json::from_str::<Value>(&get(api, path)).unwrap();

    let flags = ["--max-in-flight 3", "--per-key 2", "--rate 5/1s", "--order fair", "--namespace a"];
    run_together(api, flags.iter().cycle().take(8).map(|flag| format!("queue put q {flag}")));
    let queue = read("/v1/queues/q");
    let found = ["/max_in_flight", "/max_in_flight_per_key", "/rate/count", "/order", "/namespaces"]
        .map(|at| queue.pointer(at));
    assert_eq!(json!(found), json!([3, 2, 5, "fair", ["a"]]));

    let flags = ["--schedules 10", "--timers 20", "--firings 30"];
    run_together(api, flags.iter().cycle().take(8).map(|flag| format!("namespace limit a {flag}")));
    assert_eq!(
        read("/v1/namespaces")["items"][0]["limits"],
        json!({ "schedules": 10, "timers": 20, "firings": 30 })
    );

    run_together(api, (0..8).map(|n| format!("notify put --email ops{n}@example.com")));
    assert_eq!(get(api, "/v1/recipients").matches("@example.com").count(), 8);

    run_together(api, ["schedule create job --every 1d --command true".to_owned()]);
    run_together(api, (0..8).map(|n| format!("schedule edit job --label key{n}=value")));
    assert_eq!(read("/v1/schedules/default/job")["labels"].as_object().unwrap().len(), 8);
}
