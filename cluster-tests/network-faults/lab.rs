//! A cluster in a network, with schedules that fire every second, and the check of its history.

use std::time::Duration;

use campanile_cluster_tests::binary::{CommandOutput, campanile, run_to_end};
use campanile_cluster_tests::cluster::{Cluster, Options};
use campanile_cluster_tests::collect_history::check_after_delivery;
use campanile_cluster_tests::receiver::{Receiver, now};
use campanile_cluster_tests::schedule_fixtures::{create_all, every};
use campanile_cluster_tests::wait::wait_for;
use campanile_core::primitives::time::Timestamp;
use campanile_testkit::seed::Seed;
use reqwest::Method;

use crate::network::{Network, OWN_IP};

pub(crate) const WITHIN: Duration = Duration::from_secs(60);
/// The number of schedules that fire every second.
const SCHEDULES: usize = 8;

pub(crate) struct Lab {
    pub(crate) cluster: Cluster,
    pub(crate) network: Network,
    pub(crate) receiver: Receiver,
    /// When the measurement began, and the term then.
    began: (Timestamp, u64),
}

pub(crate) async fn wait(seconds: f64) {
    tokio::time::sleep(Duration::from_secs_f64(seconds)).await;
}

/// Waits until this many milliseconds after the next full second.
pub(crate) async fn wait_until_millisecond(millis: i64) {
    wait((1_000 + millis - now().as_millis() % 1_000) as f64 / 1e3).await;
}

impl Lab {
    /// Creates the hosts and the files of the nodes, and starts none.
    pub(crate) async fn prepare(nodes: usize) -> Self {
        let seed = Seed::from_environment();
        let network = Network::new(nodes, seed);
        let extra = "insecure = true\negress.allow = ['10.77.0.254', '10.77.1.254']".parse().unwrap();
        let options = Options { nodes, hosts: network.hosts.clone(), extra, ..Options::as_shipped(seed) };
        let (cluster, receiver) = (Cluster::prepare(options).await, Receiver::start_at(OWN_IP).await);
        Self { cluster, network, receiver, began: (now(), 0) }
    }

    /// Starts three nodes without schedules.
    pub(crate) async fn idle() -> Self {
        let mut lab = Self::prepare(3).await;
        lab.start(&[1, 2, 3]).await;
        lab
    }

    /// Starts three nodes with the load.
    pub(crate) async fn loaded() -> Self {
        let mut lab = Self::idle().await;
        lab.load().await;
        lab
    }

    /// Starts nodes, and waits until they are ready.
    pub(crate) async fn start(&mut self, nodes: &[usize]) {
        nodes.iter().for_each(|node| self.cluster.spawn(*node));
        for node in nodes {
            self.cluster.wait_ready_of(*node).await;
        }
    }

    /// Creates the schedules, and begins to measure when they have fired.
    pub(crate) async fn load(&mut self) {
        let url = self.receiver.url("/load");
        let schedules: Vec<_> = (0..SCHEDULES).map(|n| every(&format!("load/s{n}"), "1s", &url)).collect();
        create_all(&self.cluster.api(1), &schedules).await.unwrap();
        wait_for("firings", WITHIN, async || (self.receiver.count() >= 2 * SCHEDULES).then_some(())).await;
        self.begin().await;
    }

    /// Begins to measure.
    pub(crate) async fn begin(&mut self) {
        self.began = (now(), self.term().await);
    }

    /// Returns the number of terms since the measurement began.
    pub(crate) async fn new_terms(&mut self) -> u64 {
        self.term().await - self.began.1
    }

    async fn term(&mut self) -> u64 {
        let leader = self.cluster.leader().await;
        self.cluster.status(leader).await.unwrap()["term"].as_u64().unwrap()
    }

    /// Returns the leader of three nodes, and its followers.
    pub(crate) async fn roles(&mut self) -> [usize; 3] {
        let leader = self.cluster.leader().await;
        [leader, leader % 3 + 1, (leader + 1) % 3 + 1]
    }

    /// Runs a command against one node.
    pub(crate) fn run_on(&self, node: usize, arguments: &[&str]) -> CommandOutput {
        let mut command = campanile(arguments);
        command
            .args(["--endpoint", &self.cluster.url(node)])
            .env("CAMPANILE_TOKEN_FILE", self.cluster.token_file());
        run_to_end(command)
    }

    /// Returns the longest time from a scheduled time to its first call, in seconds.
    pub(crate) fn latest(&self) -> f64 {
        let mut calls = self.receiver.calls();
        calls.sort_by(|one, other| (&one.firing, one.received_at).cmp(&(&other.firing, other.received_at)));
        calls.dedup_by(|later, first| later.firing == first.firing);
        let late = calls.iter().filter_map(|call| {
            call.scheduled_at
                .filter(|at| *at >= self.began.0)
                .map(|at| call.received_at.since(at).as_millis())
        });
        late.max().unwrap_or_default() as f64 / 1e3
    }

    /// Asserts that no worker has ever sent a request to another node.
    pub(crate) async fn assert_only_node_1_has_clients(&self) {
        for node in 1..=3 {
            let response = self.cluster.api(node).request(Method::GET, "/metrics").send().await.unwrap();
            let metrics = response.text().await.unwrap();
            let has_served = ["/v1/queues/", "/v1/leases/"].iter().any(|route| metrics.contains(route));
            assert_eq!(has_served, node == 1, "requests of workers on node {node}");
        }
    }

    /// Asserts that the ledger accounts for every scheduled time once, and that no node has ended.
    pub(crate) async fn verify(&mut self) {
        assert_eq!(self.cluster.running(), [1, 2, 3]);
        let leader = self.cluster.leader().await;
        self.cluster.wait_ready_of(leader).await;
        let verified = self.run_on(leader, &["verify"]);
        assert_eq!(verified.code, Some(0), "{}{}", verified.stdout, verified.stderr);
    }

    /// Ends all faults, and asserts that each scheduled time was delivered and no node has ended or set its data aside.
    /// Returns the measurements.
    pub(crate) async fn check(mut self) -> String {
        let terms = self.new_terms().await;
        self.network.heal();
        self.cluster.wait_ready().await;
        let result = check_after_delivery(&self.cluster, &self.receiver, now()).await.unwrap();
        result.assert_clean();
        assert!(result.counts.fired > 0 && result.counts.skipped == 0, "{result}");
        assert!(self.cluster.node_numbers().all(|node| !self.cluster.has_set_aside(node)));
        format!("fired={} latest={:.2}s terms={terms}", result.counts.fired, self.latest())
    }
}
