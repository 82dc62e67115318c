//! A cluster under load, damage to one of its nodes, and the final checks.

use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use campanile_cluster_tests::cluster::FIRST_ASSIGNED_ID;
use campanile_cluster_tests::cluster::{Cluster, Options};
use campanile_cluster_tests::ledger_reader::{Ledger, Row};
use campanile_cluster_tests::receiver::Receiver;
use campanile_cluster_tests::{binary, schedule_fixtures, wait::wait_for};
use campanile_testkit::seed::Seed;
use serde_json::Value;
use tokio::task::JoinHandle;

use crate::cluster::written_schedules;

/// Each fires every second.
const SCHEDULES: u64 = 10;
/// Interval of each writer. This is the load of a busy day and leaves CPU time for the rest.
const WRITE_EVERY: Duration = Duration::from_millis(25);
/// Timeout for everything except faults.
pub(crate) const SOON: Duration = Duration::from_secs(60);

/// What happens to a node with a damaged data directory.
pub(crate) enum Recovery {
    /// It keeps its id and logs this message.
    Healed(&'static str),
    /// It gets a new id, after it has logged all these messages.
    Rebuilt(&'static [&'static str]),
}

/// A cluster and its acknowledged writes.
pub(crate) struct Harness {
    pub(crate) cluster: Cluster,
    pub(crate) receiver: Receiver,
    acknowledged: Arc<Mutex<Vec<String>>>,
    over: Arc<AtomicBool>,
    writers: Vec<JoinHandle<()>>,
}

impl Harness {
    /// Starts three nodes with small segments and a snapshot after this many entries, and creates schedules and
    /// writers.
    pub(crate) async fn begin(snapshot_every: i64) -> Self {
        let seed = Seed::from_environment();
        let extra = toml::toml! {
            [raft]
            snapshot_entries = snapshot_every
        };
        let options = Options { extra, segment_bytes: Some(20_000), ..Options::new(seed) };
        let (receiver, cluster) = (Receiver::start().await, Cluster::start(options).await);
        let spread = |n: u64| schedule_fixtures::every_second(n * 1000 / SCHEDULES);
        let ticking: Vec<_> = (0..SCHEDULES)
            .map(|n| {
                schedule_fixtures::schedule(&format!("ticking/n{n}"), &spread(n), &receiver.url("/fine"))
            })
            .collect();
        schedule_fixtures::create_all(&cluster.api(1), &ticking).await.unwrap();
        let (acknowledged, over) = (Arc::default(), Arc::default());
        let mut harness = Self { cluster, receiver, acknowledged, over, writers: Vec::new() };
        harness.writers = harness.cluster.node_numbers().map(|node| harness.writer(node)).collect();
        harness
    }

    /// Writes to one node while it runs, and records each write that was answered with 201.
    fn writer(&self, node: usize) -> JoinHandle<()> {
        let (api, url) = (self.cluster.api(node), self.receiver.url("/never"));
        let (acknowledged, over) = (Arc::clone(&self.acknowledged), Arc::clone(&self.over));
        tokio::spawn(async move {
            let mut pace = tokio::time::interval(WRITE_EVERY);
            let mut number = 0;
            while !over.load(Ordering::Relaxed) {
                pace.tick().await;
                number += 1;
                let schedule =
                    schedule_fixtures::cron(&format!("written/by-{node}-n{number}"), "0 4 1 1 *", &url);
                let response = api.put(&schedule.path(), &schedule.body).await;
                // A write without a response, or with an unknown result, may exist or not. Only acknowledged writes are
                // checked.
                if response.is_ok_and(|reply| reply.status == 201) {
                    acknowledged.lock().unwrap().push(schedule.name);
                }
            }
        })
    }

    /// Returns the number of acknowledged writes.
    pub(crate) fn written(&self) -> usize {
        self.acknowledged.lock().unwrap().len()
    }

    /// Waits until this many more writes are acknowledged.
    pub(crate) async fn wait_written(&self, more: usize) {
        let before = self.written();
        wait_for("acknowledged writes", SOON, async || (self.written() >= before + more).then_some(())).await;
    }

    /// Waits until every data directory has enough data to damage.
    pub(crate) async fn wait_data(&self, what: &str, enough: impl Fn(&Path) -> bool) {
        wait_for(what, SOON, async || {
            self.cluster.node_numbers().all(|node| enough(self.cluster.data(node))).then_some(())
        })
        .await;
    }

    /// Returns the leader or a follower.
    pub(crate) async fn choose(&mut self, leads: bool) -> usize {
        let leader = self.cluster.leader().await;
        if leads { leader } else { self.cluster.node_numbers().find(|node| *node != leader).unwrap() }
    }

    /// Kills the leader or a follower, damages its data directory, starts it, and waits for the expected recovery.
    /// Returns the node.
    pub(crate) async fn damage(
        &mut self,
        name: &str,
        leads: bool,
        damage: impl FnOnce(&Path),
        recovery: Recovery,
    ) -> usize {
        self.wait_written(40).await;
        let node = self.choose(leads).await;
        self.damage_node(name, node, damage, recovery).await;
        node
    }

    /// As [`Harness::damage`], for a specific node.
    pub(crate) async fn damage_node(
        &mut self,
        name: &str,
        node: usize,
        damage: impl FnOnce(&Path),
        recovery: Recovery,
    ) {
        let role = if self.cluster.leader().await == node { "the leader" } else { "a follower" };
        let old = self.cluster.id_of(node).await;
        self.cluster.kill(node);
        damage(self.cluster.data(node));
        self.wait_written(20).await;
        self.cluster.spawn(node);
        self.cluster.wait_ready_of(node).await;
        match recovery {
            Recovery::Healed(message) => {
                let id = self.cluster.id_of(node).await;
                let log = self.cluster.log_since_last_start(node);
                assert_eq!(id, old, "{name}: node {node} must recover and keep its id:\n{log}");
                assert!(log.contains(message), "{name}: node {node} does not log {message:?}:\n{log}");
                eprintln!("{name}: {role}, node {node}, healed as {old}");
            }
            Recovery::Rebuilt(messages) => {
                let new = self.wait_rebuilt(name, node, old).await;
                let log = self.cluster.log_since_last_start(node);
                for message in messages.iter().chain(&["moved_to=", "joins again under a new id"]) {
                    assert!(log.contains(message), "{name}: node {node} does not log {message:?}:\n{log}");
                }
                eprintln!("{name}: {role}, node {node}, was {old} and came back as {new}");
            }
        }
    }

    /// Waits until a node with the id `old` votes with a new id. Its old data directory was moved aside.
    pub(crate) async fn wait_rebuilt(&self, name: &str, node: usize, old: u64) -> u64 {
        let what = format!("{name}: node {node} to vote under a new id");
        let new = wait_for(&what, SOON, async || self.cluster.replaced(node, old).await).await;
        assert!(new >= FIRST_ASSIGNED_ID, "{name}: node {node} was {old} and came back as {new}");
        let data = self.cluster.data(node).display().to_string();
        assert!(
            Path::new(&format!("{data}.damaged-1")).is_dir(),
            "{name}: the damaged data directory must be kept"
        );
        new
    }

    /// Checks that every node has all acknowledged writes and that `verify` succeeds, and that all ledgers are equal.
    pub(crate) async fn check(mut self) {
        self.over.store(true, Ordering::Relaxed);
        for writer in self.writers.drain(..) {
            writer.await.unwrap();
        }
        self.cluster.wait_ready().await;
        let acknowledged = self.acknowledged.lock().unwrap().clone();
        assert!(acknowledged.len() > 100, "the run has too few acknowledged writes");
        for node in self.cluster.node_numbers() {
            let there = written_schedules(&self.cluster.api(node)).await;
            let lost: Vec<_> = acknowledged.iter().filter(|name| !there.contains(*name)).collect();
            assert!(lost.is_empty(), "node {node}: {} acknowledged writes are missing: {lost:?}", lost.len());
        }
        self.assert_one_ledger().await;
        for node in self.cluster.node_numbers() {
            let verified = self.verify(node);
            assert_eq!(verified.code, Some(0), "the ledger of node {node}: {verified}");
        }
        eprintln!("{} acknowledged writes, all of them on each node", acknowledged.len());
    }

    /// Runs `campanile verify` for one node.
    pub(crate) fn verify(&self, node: usize) -> binary::CommandOutput {
        binary::run_to_end(self.cluster.command_at(node, &["verify", "--only"]))
    }

    async fn assert_one_ledger(&mut self) {
        let leader = self.cluster.leader().await;
        let mut first = Ledger::default();
        first.read_on(&self.cluster.api(leader)).await.unwrap();
        let end = first.last().unwrap();
        let wanted: Vec<&Value> = first.rows.iter().map(|row| &row.json).collect();
        for node in self.cluster.node_numbers() {
            let (mut ledger, api) = (Ledger::default(), self.cluster.api(node));
            wait_for("a node to have all ledger rows", SOON, async || {
                ledger.read_on(&api).await.unwrap();
                (ledger.last() >= Some(end)).then_some(())
            })
            .await;
            let held: Vec<&Value> = ledger.up_to(end).iter().map(|row: &Row| &row.json).collect();
            let differs = wanted.iter().zip(&held).find(|(wanted, held)| wanted != held);
            assert!(differs.is_none(), "the ledger of node {node}: {differs:?}");
            assert_eq!(held.len(), wanted.len(), "the ledger of node {node} has other rows");
        }
        eprintln!("{} rows up to {}.{}, the same on each node", wanted.len(), end.index, end.n);
    }
}
