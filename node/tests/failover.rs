//! Tests the main promise with three real nodes and a worker: a job runs once for each scheduled time, although the
//! leader is killed.

use std::fs;
use std::time::Duration;

use campanile_api::cluster::Cluster;
use campanile_cli::ExitStatus;
use campanile_core::primitives::time::{Span, Timestamp};
use campanile_core::recurrence::cron::parse_timestamp;
use campanile_server::clock::Clock;
use campanile_testkit::ports::free_address;
use campanile_testkit::process::Process;
use campanile_testkit::wait::blocking::wait_for;
use serde_json::{Value, json};
use tempfile::TempDir;

use crate::cli::real_node::start_in;
use crate::cli_support::{cli, cli_reading};

const SECOND: Span = Span::from_secs(1);
const WITHIN: Duration = Duration::from_secs(180);

struct Node {
    url: String,
    _process: Process,
}

impl Node {
    fn status(&self) -> Option<Cluster> {
        serde_json::from_str(&cli(&["cluster", "status", "-o", "json", "--endpoint", &self.url]).out).ok()
    }

    fn is_leader(&self) -> bool {
        self.status().is_some_and(|cluster| cluster.leader == Some(cluster.node))
    }

    fn is_idle(&self) -> bool {
        self.status().is_some_and(|cluster| cluster.live_firings == 0)
    }
}

fn start_nodes(folder: &TempDir) -> Vec<Node> {
    let peers = [(); 3].map(|()| free_address().to_string());
    let start = |(number, peer)| {
        let api = free_address();
        let file = format!("node-{number}.toml");
        let settings = format!(
            "data_dir = 'node-{number}'\napi.listen = '{api}'\npeer.listen = '{peer}'\ncluster.peers = {peers:?}\n"
        );
        fs::write(folder.path().join(&file), settings).unwrap();
        Node { url: format!("http://{api}"), _process: start_in(["serve", "--config", &file], folder) }
    };
    peers.iter().enumerate().map(start).collect()
}

#[test]
fn each_scheduled_time_runs_once_although_the_leader_is_killed() {
    let folder = TempDir::new().unwrap();
    let mut nodes = start_nodes(&folder);
    let endpoints = nodes.iter().map(|node| node.url.as_str()).collect::<Vec<_>>().join(",");
    let run = |args: &[&str], input: &str| {
        let ran = cli_reading(&[args, &["--endpoint", &endpoints, "--timeout", "2m"]].concat(), input);
        assert_eq!(ran.exit, ExitStatus::Done, "{args:?}: {}", ran.err);
        ran.out
    };
    run(&["health", "--wait", "2m"], "");
    let _worker = start_in(["worker", "--endpoint", &endpoints], &folder);

    // The job itself records its runs, so the test does not rely on what the cluster reports about them.
    let record = folder.path().join("runs");
    let runs = || -> Vec<Timestamp> {
        let text = fs::read_to_string(&record).unwrap_or_default();
        text.lines().map(|line| parse_timestamp(line).unwrap()).collect()
    };
    let schedule = json!({
        "name": "job", "specs": [{"cron": "* * * * * *"}], "overlap": "allow", "catch_up": {"mode": "all"},
        "target": {"command": {"run": format!("echo $CAMPANILE_SCHEDULED_AT >> '{}'", record.display())}},
    });
    run(&["schedule", "put", "-f", "-"], &schedule.to_string());
    wait_for("runs before the kill", WITHIN, || (runs().len() >= 2).then_some(()));

    let leader = wait_for("a leader", WITHIN, || nodes.iter().position(Node::is_leader));
    drop(nodes.remove(leader));
    let killed_at = Clock::system().now();
    wait_for("runs after the kill", WITHIN, || runs().into_iter().filter(|at| *at > killed_at).nth(2));

    run(&["schedule", "pause", "job"], "");
    wait_for("the end of all runs", WITHIN, || nodes.iter().all(Node::is_idle).then_some(()));
    let stored: Value = serde_json::from_str(&run(&["schedule", "get", "job", "-o", "json"], "")).unwrap();
    let created_at = parse_timestamp(stored["created_at"].as_str().unwrap()).unwrap();
    let mut runs = runs();
    runs.sort();
    assert!(runs[0] <= created_at + SECOND, "the first run is missing: {runs:?}");
    assert!(
        runs.windows(2).all(|pair| pair[0] + SECOND == pair[1]),
        "a run is missing or repeated: {runs:?}"
    );
}
