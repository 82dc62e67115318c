//! A node with a full disk exits with the reason, and the others keep working. All acknowledged writes exist once there
//! is space again.

use std::time::Duration;

use campanile_cluster_tests::schedule_fixtures;

use crate::cluster::disk_damage::harness::{Harness, SOON};

/// The reason that the node logs.
const WHY: &str = "no space left while ";
/// A write without a quorum is answered within the node's own deadline.
const ANSWERED_WITHIN: Duration = Duration::from_secs(40);

#[tokio::test(flavor = "multi_thread")]
async fn full_disk_stops_the_node_and_loses_no_write() {
    let mut harness = Harness::begin(200).await;
    for leads in [true, false] {
        harness.wait_written(40).await;
        let node = harness.choose(leads).await;
        harness.fill(node).await;
        harness.wait_written(40).await;
        let leader = harness.cluster.leader().await;
        assert_ne!(leader, node, "a node with a full disk must not lead");
        harness.cluster.spawn(node);
        harness.cluster.wait_ready_of(node).await;
    }
    without_a_majority(&mut harness).await;
    harness.check().await;
}

/// Fills the disks of two of three nodes. No write is acknowledged, and none is half applied afterwards.
async fn without_a_majority(harness: &mut Harness) {
    harness.wait_written(40).await;
    let leader = harness.cluster.leader().await;
    let others: Vec<usize> = harness.cluster.node_numbers().filter(|node| *node != leader).collect();
    for node in &others {
        harness.fill(*node).await;
    }
    let refused = schedule_fixtures::cron("refused/now", "0 4 1 1 *", &harness.receiver.url("/never"));
    let api = harness.cluster.api(leader);
    let response = tokio::time::timeout(ANSWERED_WITHIN, api.put(&refused.path(), &refused.body)).await;
    let response = response.expect("a response in time").unwrap();
    let clear = [(503, "no_quorum"), (503, "not_ready"), (504, "unknown_outcome")];
    assert!(clear.contains(&(response.status, response.code())), "{} {}", response.status, response.body);
    eprintln!("a write without a majority: {}", response.body);
    for node in &others {
        harness.cluster.spawn(*node);
    }
    harness.cluster.wait_ready().await;
    let mut there = Vec::new();
    for node in harness.cluster.node_numbers() {
        let reply = harness.cluster.api(node).get(&refused.path()).await.unwrap();
        assert!([200, 404].contains(&reply.status), "node {node}: {} {}", reply.status, reply.body);
        there.push((reply.status, reply.body["uid"].clone(), reply.body["revision"].clone()));
    }
    assert!(
        there.iter().all(|found| *found == there[0]),
        "the write must exist on all nodes or on none: {there:?}"
    );
    harness.wait_written(20).await;
}

impl Harness {
    /// Fills the disk of a node and waits until it exits with the reason.
    async fn fill(&mut self, node: usize) {
        self.cluster.fill_disk(node, 16 << 10);
        let ended = self.cluster.wait_end(node, SOON).await;
        let log = self.cluster.log_since_last_start(node);
        assert_eq!(ended.code(), Some(1), "node {node}:\n{log}");
        let last = log.lines().last().unwrap_or_default();
        assert!(last.starts_with("error: this node stopped: ") && last.contains(WHY), "node {node}:\n{log}");
        eprintln!("node {node}: {last}");
    }
}
