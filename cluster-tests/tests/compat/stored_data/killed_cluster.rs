//! A cluster that was killed under load opens with everything that it had acknowledged.
//!
//! Its directories store the peer addresses, so the nodes cannot use free ports. They have loopback addresses of their
//! own, which only Linux offers without configuration.

use std::fs;
use std::net::UdpSocket;
use std::path::Path;
use std::time::Duration;

use campanile_cluster_tests::api::Api;
use campanile_cluster_tests::binary::campanile;
use campanile_cluster_tests::cluster::{Cluster, Options};
use campanile_cluster_tests::ledger_reader::Ledger;
use campanile_cluster_tests::receiver;
use campanile_cluster_tests::wait::wait_for;
use campanile_core::primitives::format::FormatVersion;
use campanile_core::recurrence::cron::parse_timestamp;
use campanile_testkit::seed::Seed;
use serde_json::{Value, json};
use tempfile::TempDir;

use super::switch::{assert_switches_first, last_index};
use super::{WITHIN, receive_alerts};
use crate::compat::frozen::{self, Release, VERSION_10, VERSION_11};

/// The cluster that writes the newest format version of its release.
const AT_NEWEST: &str = "killed";
/// The clusters of the releases of versions 10 and 11 that write an older version, because a member has not reported.
const AT_VERSION_4: &str = "killed-at-4";
const AT_VERSION_10: &str = "killed-at-10";
/// How long other tests may use the peer addresses, including their wait for a permit to start a cluster.
const ADDRESSES_WITHIN: Duration = Duration::from_secs(1800);

/// Three nodes with frozen directories, and what the release has acknowledged.
struct Killed {
    cluster: Cluster,
    recorded: Value,
    /// Reserves the peer addresses, also against other processes. It is the last field, so it outlives the nodes.
    _lock: UdpSocket,
}

#[tokio::test]
async fn any_two_nodes_of_version_10_have_everything_and_the_third_catches_up() {
    start_each_pair(VERSION_10, [AT_NEWEST, AT_VERSION_4]).await;
}

#[tokio::test]
async fn any_two_nodes_of_version_11_have_everything_and_the_third_catches_up() {
    start_each_pair(VERSION_11, [AT_NEWEST, AT_VERSION_10]).await;
}

async fn start_each_pair(release: Release, names: [&str; 2]) {
    for name in names {
        for absent in 1..=3 {
            println!("{name} without node {absent}");
            let mut killed = Killed::prepare(release, name).await;
            let present = killed.start_without(absent).await;
            let api = killed.cluster.api(present[0]);
            killed.assert_acknowledged(&api).await;
            killed.continue_work(&api).await;
            killed.catch_up(absent, &api).await;
        }
    }
}

#[tokio::test]
async fn two_nodes_with_older_data_switch_directly_after_the_epoch_without_the_third() {
    for (release, name) in [(VERSION_10, AT_VERSION_4), (VERSION_11, AT_VERSION_10)] {
        let mut killed = Killed::prepare(release, name).await;
        // The node with the longer log wins the election.
        let frozen_end = last_index(killed.cluster.data(1)).max(last_index(killed.cluster.data(3)));
        for node in killed.start_without(2).await {
            assert_eq!(killed.cluster.wait_status(node).await["format_version"], FormatVersion::PREVIOUS.0);
        }
        killed.cluster.kill_all();
        assert_switches_first(killed.cluster.data(1), frozen_end);
    }
}

#[tokio::test]
async fn one_node_with_older_data_is_not_ready_but_its_backup_restores() {
    let folder = TempDir::new().unwrap();
    let [backup, export] = ["backup", "export"].map(|name| folder.path().join(name));
    let mut killed = Killed::prepare(VERSION_10, AT_VERSION_4).await;
    killed.cluster.spawn(1);
    assert_eq!(killed.cluster.wait_status(1).await["format_version"], 4);
    let api = killed.cluster.api(1);
    assert_eq!(api.get("/readyz").await.unwrap().status, 503);
    let rows = ledger(&api).await;
    assert!(!rows.is_empty());
    killed.save(&["backup", "--stale"], &backup);
    killed.save(&["ledger", "export", "-o", "segments"], &export);
    let recorded = killed.recorded.take();
    drop(killed);

    let mut restored = prepare_cluster(1, &recorded).await;
    let mut restore = campanile(["restore", "--no-hold"]);
    restore.arg(&backup).arg("--data").arg(restored.data(1));
    frozen::succeed(restore);
    restored.spawn(1);
    restored.wait_ready().await;
    let api = restored.api(1);
    assert_begins_with(&ledger(&api).await, &rows);
    run_a_job(&api).await;
    assert_verifies(&api).await;
}

impl Killed {
    async fn prepare(release: Release, name: &str) -> Self {
        let recorded = release.json(&format!("{name}.json.xz"));
        let peers = &recorded["peers"];
        let first = peers[0].as_str().unwrap();
        let lock =
            wait_for("the peer addresses", ADDRESSES_WITHIN, async || UdpSocket::bind(first).ok()).await;
        let cluster = prepare_cluster(3, &recorded).await;
        let files = release.unpack(&format!("{name}.tar.xz"));
        for node in cluster.node_numbers() {
            fs::rename(files.path().join(format!("node-{node}")), cluster.data(node)).unwrap();
            let own = &peers[node - 1];
            let addresses =
                json!({ "peer": { "listen": own, "advertise": own }, "cluster": { "peers": peers } });
            cluster.configure(node, &toml::Table::try_from(addresses).unwrap());
        }
        Self { cluster, recorded, _lock: lock }
    }

    /// Starts the other two nodes, and returns their numbers.
    async fn start_without(&mut self, absent: usize) -> Vec<usize> {
        let present: Vec<usize> = self.cluster.node_numbers().filter(|node| *node != absent).collect();
        for node in &present {
            self.cluster.spawn(*node);
        }
        self.cluster.wait_ready().await;
        present
    }

    fn acknowledged(&self, kind: &str) -> &[Value] {
        self.recorded["acknowledged"][kind].as_array().unwrap()
    }

    async fn assert_acknowledged(&self, api: &Api) {
        for (kind, collection) in [
            ("schedules", "/v1/schedules"),
            ("timers", "/v1/schedules/load/timed/timers"),
            ("triggers", "/v1/firings"),
        ] {
            for name in self.acknowledged(kind) {
                get(api, &format!("{collection}/{}", name.as_str().unwrap())).await;
            }
        }
        for firing in self.acknowledged("successes") {
            assert_eq!(state_of(api, firing).await, "succeeded", "{firing}");
        }
        let rows = ledger(api).await;
        assert_begins_with(&rows, self.recorded["ledger"].as_array().unwrap());
        for lease in self.acknowledged("leases") {
            let starts = rows
                .iter()
                .filter(|row| row["type"] == "attempt_started" && row["firing"] == lease["firing"]);
            let tokens: Vec<&Value> = starts.map(|row| &row["fencing_token"]).collect();
            assert_eq!(tokens, [&lease["fencing_token"]], "{lease}");
        }
    }

    /// Reports the leases that the workers of the release still held, and runs another job.
    async fn continue_work(&self, api: &Api) {
        for lease in self.acknowledged("leases") {
            if state_of(api, &lease["firing"]).await != "succeeded" {
                settle(api, lease).await;
            }
        }
        run_a_job(api).await;
    }

    /// Starts the absent node, which must get the ledger of another one without discarding its own data.
    async fn catch_up(&mut self, absent: usize, other: &Api) {
        let rows = ledger(other).await;
        self.cluster.spawn(absent);
        self.cluster.wait_ready_of(absent).await;
        wait_for("the newest format version", WITHIN, async || {
            (self.cluster.status(absent).await?["format_version"] == FormatVersion::NEWEST.0).then_some(())
        })
        .await;
        let api = self.cluster.api(absent);
        assert_verifies(&api).await;
        assert_begins_with(&ledger(&api).await, &rows);
        self.cluster.assert_equal_states().await;
        assert!(!self.cluster.node_numbers().any(|node| self.cluster.has_set_aside(node)));
    }

    /// Runs a command that writes a file with the data of node 1.
    fn save(&self, arguments: &[&str], file: &Path) {
        let mut command = campanile(arguments);
        command.arg(file).arg("--endpoint").arg(self.cluster.url(1));
        command.arg("--token-file").arg(self.cluster.token_file());
        frozen::succeed(command);
    }
}

/// Returns nodes that have not started, with clocks that are a minute after the stop of the release.
async fn prepare_cluster(nodes: usize, recorded: &Value) -> Cluster {
    let (pager, _) = receive_alerts().await;
    let extra = toml::Table::try_from(json!({ "pagerduty": { "url": format!("{pager}/enqueue") } })).unwrap();
    let options = Options { nodes, movable_clocks: true, extra, ..Options::new(Seed::from_environment()) };
    let cluster = Cluster::prepare(options).await;
    let stopped_at = parse_timestamp(recorded["stopped_at"].as_str().unwrap()).unwrap();
    let offset = stopped_at.as_millis() + 60_000 - receiver::now().as_millis();
    for node in cluster.node_numbers() {
        cluster.set_clock(node, offset);
    }
    cluster
}

async fn get(api: &Api, path: &str) -> Value {
    let response = api.get(path).await.unwrap();
    assert!(response.is_success(), "{path}: {}", response.body);
    response.body
}

async fn state_of(api: &Api, firing: &Value) -> Value {
    get(api, &format!("/v1/firings/{}", firing.as_str().unwrap())).await["state"].take()
}

async fn run_a_job(api: &Api) {
    let leased = api.post("/v1/queues/load/lease", &json!({ "worker": "new", "wait": "30s" })).await.unwrap();
    settle(api, &leased.body[0]).await;
}

async fn settle(api: &Api, lease: &Value) {
    let path = format!("/v1/leases/{}/settle", lease["lease"].as_str().unwrap());
    let settled = api.post(&path, &json!({ "outcome": "succeeded" })).await.unwrap().body;
    assert_eq!(settled["state"], "succeeded", "{settled}");
}

async fn assert_verifies(api: &Api) {
    let report = get(api, "/v1/verify").await;
    assert_eq!(report["clean"], true, "{report}");
}

/// Returns the rows of a node's ledger, with their hashes.
async fn ledger(api: &Api) -> Vec<Value> {
    let mut ledger = Ledger::default();
    ledger.read_on(api).await.unwrap();
    ledger.rows.into_iter().map(|row| row.json).collect()
}

fn assert_begins_with(rows: &[Value], expected: &[Value]) {
    let first: Value = rows.iter().take(expected.len()).cloned().collect();
    frozen::assert_compatible(&frozen::changed("ledger", &Value::from(expected.to_vec()), &first));
}
