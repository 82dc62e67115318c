//! Upgrades a cluster of the previous release under load, one node at a time. `compat/run.sh` builds and starts it.
//!
//! ```text
//!   old old old ─▶ new follower ─▶ back ─▶ new follower ─▶ leader killed, new ─▶ last node down ─▶ new new new
//! ```
//! Its arguments are the binary of the release, its source tree, and its frozen programs.

#![allow(clippy::unwrap_used, clippy::print_stdout)]

mod behavior;
mod clients;
mod format;
mod load;

use std::path::{Path, PathBuf};
use std::time::Duration;

use campanile_cluster_tests::binary;
use campanile_cluster_tests::cluster::{Cluster, Options};
use campanile_cluster_tests::collect_history::collect_history_for;
use campanile_cluster_tests::history_checker::{Expectation, check_history};
use campanile_cluster_tests::receiver;
use campanile_testkit::seed::Seed;

use clients::OldClients;
use load::Load;

const WITHIN: Duration = Duration::from_secs(60);

/// The cluster with everything that uses it.
struct Upgrade {
    load: Load,
    clients: OldClients,
    cluster: Cluster,
    /// The nodes that run the new binary.
    upgraded: Vec<usize>,
}

#[tokio::main]
async fn main() {
    let arguments: Vec<PathBuf> = std::env::args_os().skip(1).map(PathBuf::from).collect();
    let [old, source, programs @ ..] = &arguments[..] else {
        panic!("arguments are missing; run `make compat`")
    };
    let new = binary::path();
    // The timeouts allow for unoptimized binaries on a busy machine.
    let options = Options {
        binary: old.clone(),
        raft: Some(["100ms", "1s", "2s"]),
        ..Options::new(Seed::from_environment())
    };
    let cluster = Cluster::start(options).await;
    format::wait_for_version(&cluster, format::OLD).await;
    let ids = ids_of(&cluster).await;
    let load = Load::start(&cluster).await;
    let clients = OldClients::new(source.clone(), programs.to_vec());
    let mut upgrade = Upgrade { load, clients, cluster, upgraded: Vec::new() };

    let leader = upgrade.cluster.leader().await;
    let (first, last) = (leader % 3 + 1, (leader + 1) % 3 + 1);
    upgrade.load.wait_for_progress().await;
    upgrade.restart(first, new).await;
    upgrade.check_mixed("old-leader", leader).await;

    println!("== node {first} goes back to the release, and is upgraded again");
    upgrade.restart(first, old).await;
    upgrade.restart(first, new).await;

    println!("== node {leader} leads, is killed with SIGKILL, and is upgraded");
    upgrade.cluster.make_leader(leader).await;
    upgrade.cluster.kill(leader);
    upgrade.start(leader, new).await;
    upgrade.check_mixed("new-leader", first).await;

    println!("== node {last}, the last old one, is down");
    assert_eq!(upgrade.cluster.shut_down_node(last).await, Some(0));
    upgrade.load.wait_for_progress().await;
    format::assert_written(&upgrade.cluster, &upgrade.upgraded, format::OLD).await;

    println!("== all nodes are new");
    upgrade.start(last, new).await;
    format::wait_for_version(&upgrade.cluster, format::NEW).await;
    println!("the cluster has the id {}", upgrade.cluster.id().await);
    behavior::check(&upgrade.cluster, "upgraded").await;
    upgrade.clients.run(&upgrade.cluster, "upgraded").await;
    clients::check_newer_backup(&upgrade.cluster);
    assert_eq!(ids_of(&upgrade.cluster).await, ids, "a node has set its data aside and joined again");
    upgrade.check_history(new).await;

    let Upgrade { mut cluster, load, .. } = upgrade;
    drop(load);
    cluster.assert_equal_states().await;
    for node in cluster.node_numbers() {
        assert!(!cluster.output(node).contains("and another differ"), "node {node} has reported a mismatch");
    }
    let raised_at = format::raised_at(&cluster).await;
    format::assert_release_is_refused(&mut cluster, last, old).await;
    cluster.kill_all();
    format::assert_log_changes_version_at(cluster.data(first), raised_at);
    println!("the upgrade from format version {} to {} is compatible", format::OLD, format::NEW);
}

async fn ids_of(cluster: &Cluster) -> [u64; 3] {
    [cluster.id_of(1).await, cluster.id_of(2).await, cluster.id_of(3).await]
}

impl Upgrade {
    async fn restart(&mut self, node: usize, binary: &Path) {
        assert_eq!(self.cluster.shut_down_node(node).await, Some(0));
        self.start(node, binary).await;
    }

    async fn start(&mut self, node: usize, binary: &Path) {
        self.upgraded.retain(|other| *other != node);
        self.upgraded.extend((binary == binary::path()).then_some(node));
        self.cluster.use_binary(node, binary);
        self.cluster.spawn(node);
        self.cluster.wait_ready_of(node).await;
        self.load.wait_for_progress().await;
    }

    async fn check_mixed(&mut self, stage: &str, leader: usize) {
        println!("== {stage}: nodes {:?} are new, node {leader} leads", self.upgraded);
        self.cluster.make_leader(leader).await;
        format::wait_for_reports(&self.cluster, leader, self.upgraded.len()).await;
        behavior::check(&self.cluster, stage).await;
        self.clients.run(&self.cluster, stage).await;
        clients::check_backup(&self.cluster);
        self.load.wait_for_progress().await;
        format::assert_written(&self.cluster, &[1, 2, 3], format::OLD).await;
        format::assert_equal_hashes(&self.cluster).await;
    }

    /// Checks every firing and every write since the start.
    async fn check_history(&mut self, new: &Path) {
        let written = self.load.stop_writing(&self.cluster.api(1)).await;
        // The release cannot verify an export of the new version.
        self.cluster.use_command_line(new);
        let calls = || [self.load.calls(), self.clients.calls()].concat();
        let history = collect_history_for(Expectation::Settled, &self.cluster, &calls, receiver::now());
        let history = history.await.unwrap();
        let result = check_history(&history);
        print!("{result}");
        result.assert_clean();
        assert_eq!(result.counts.skipped, 0, "a scheduled time did not run");
        self.load.assert_complete(&history, &written);
    }
}
