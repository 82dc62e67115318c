//! `campanile logs --follow` prints each line of a running job exactly once, also if the leader is killed, or
//! the node that stores the output.

use std::fs;
use std::path::Path;
use std::time::Duration;

use campanile_cluster_tests::cluster::{Cluster, Options};
use campanile_cluster_tests::process::Process;
use campanile_cluster_tests::wait::wait_for;
use campanile_testkit::seed::Seed;
use serde_json::json;

/// Number of new lines before and after each kill.
const BETWEEN: usize = 40;
const WITHIN: Duration = Duration::from_secs(60);

#[tokio::test(flavor = "multi_thread")]
async fn follow_prints_each_line_once_when_nodes_are_killed() {
    let mut cluster = Cluster::start(Options::new(Seed::from_environment())).await;
    let folder = tempfile::tempdir().unwrap();
    let start = |arguments: &[&str], log: &str| {
        Process::start(cluster.command(arguments), &folder.path().join(log)).unwrap()
    };
    let _worker = start(&["worker"], "worker.log");
    let stop = folder.path().join("stop");
    let body = json!({ "specs": [], "target": { "command": { "run": command(&stop) } } });
    let created = cluster.api(1).put("/v1/schedules/default/count", &body).await.unwrap();
    assert_eq!(created.status, 201, "{}", created.body);
    let by_name = start(&["logs", "count", "--follow"], "by-name.log");
    let triggered = cluster.api(1).post("/v1/schedules/default/count/trigger", &json!({})).await.unwrap();
    assert_eq!(triggered.status, 202, "{}", triggered.body);
    let mut by_firing = start(&["logs", triggered.body["id"].as_str().unwrap(), "--follow"], "by-firing.log");

    wait_for_more(&by_firing).await;
    let storing = cluster.node_numbers().find(|node| has_outputs(cluster.data(*node))).unwrap();
    cluster.kill(storing);
    wait_for_more(&by_firing).await;
    cluster.spawn(storing);
    cluster.wait_ready().await;
    let leader = cluster.leader().await;
    cluster.kill(leader);
    wait_for_more(&by_firing).await;
    fs::write(stop, "").unwrap();

    let status = by_firing.wait_for_exit(WITHIN).await;
    assert!(status.is_some_and(|status| status.success()), "{status:?}: {}", by_firing.output());
    let lines = printed(&by_firing);
    eprintln!("{} lines; node {storing} stored the output, node {leader} was the leader", lines.len());
    let expected: Vec<String> = (1..lines.len()).map(|n| n.to_string()).chain(["end".to_owned()]).collect();
    assert_eq!(lines, expected);
    wait_for("the other reader", WITHIN, async || (printed(&by_name).last() == lines.last()).then_some(()))
        .await;
    assert_eq!(printed(&by_name), expected);
}

/// Returns a command that prints a numbered line every 50 ms until a file exists.
fn command(stop: &Path) -> String {
    let stop = stop.display();
    format!("until [ -e {stop} ]; do n=$((n + 1)); echo \"line $n\"; sleep 0.05; done; echo line end")
}

/// Waits until `campanile logs` has printed more lines.
async fn wait_for_more(logs: &Process) {
    let count = printed(logs).len() + BETWEEN;
    let is_printed = async || (printed(logs).len() >= count).then_some(());
    wait_for(&format!("{count} lines of the job"), WITHIN, is_printed).await;
}

/// Returns the lines of the job without their first word. Leaves out the messages of `campanile logs`.
fn printed(logs: &Process) -> Vec<String> {
    logs.output().lines().filter_map(|line| line.strip_prefix("line ")).map(str::to_owned).collect()
}

/// Returns whether a node stores the output of a job.
fn has_outputs(data: &Path) -> bool {
    fs::read_dir(data.join("outputs")).is_ok_and(|mut files| files.next().is_some())
}
