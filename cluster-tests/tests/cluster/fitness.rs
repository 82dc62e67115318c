//! A node without its data, with a wrong clock or without the key is not ready, does not lead and makes no attempts.
//! The other nodes stay ready, and every node names it. `clock_faults` has more about clocks.

use std::collections::BTreeSet;
use std::fs;
use std::time::Duration;

use campanile_cluster_tests::api::{Api, ApiResponse};
use campanile_cluster_tests::binary::CommandOutput;
use campanile_cluster_tests::cluster::{Cluster, Options};
use campanile_cluster_tests::receiver::Receiver;
use campanile_cluster_tests::wait::wait_for;
use campanile_testkit::seed::Seed;
use serde_json::{Value, json};
use tempfile::TempDir;
use tokio::task::JoinSet;

use super::put;

const WITHIN: Duration = Duration::from_secs(60);
const OLD_KEY: &str = "MDEyMzQ1Njc4OWFiY2RlZjAxMjM0NTY3ODlhYmNkZWY=";
const NEW_KEY: &str = "AAECAwQFBgcICQoLDA0ODxAREhMUFRYXGBkaGxwdHh8=";
const SECRET: &str = "whsec_HxAeHRwbGhkYFxYVFBMSERAPDg0MCwoJCAcGBQQDAgE=";
/// Enough schedules that each node prefers some of them.
const SCHEDULES: usize = 24;

/// A cluster with a key, a secret, and schedules whose only attempt is signed with it.
struct Site {
    cluster: Cluster,
    receiver: Receiver,
    keys: TempDir,
}

impl Site {
    async fn start() -> Self {
        let options = Options { movable_clocks: true, ..Options::new(Seed::from_environment()) };
        let (cluster, receiver) = (Cluster::prepare(options).await, Receiver::start().await);
        let mut site = Self { cluster, receiver, keys: tempfile::tempdir().unwrap() };
        (1..=3).for_each(|node| site.start_with_keys(node, &[OLD_KEY]));
        site.cluster.wait_ready().await;
        let api = site.cluster.api(1);
        put(&api, "/v1/secrets/sign", &json!({"secret": SECRET})).await;
        let target = json!({"webhook": {"url": site.receiver.url("/"), "secret_ref": "sign"}});
        let signed = json!({"specs": [], "target": target, "retry": {"max_attempts": 1}});
        for number in 0..SCHEDULES {
            put(&api, &format!("/v1/schedules/a/s{number}"), &signed).await;
        }
        site
    }

    fn start_with_keys(&mut self, node: usize, keys: &[&str]) {
        let file = self.keys.path().join(node.to_string());
        self.cluster.kill(node);
        fs::write(&file, keys.join("\n")).unwrap();
        self.cluster.configure(node, &format!("secrets.key_file = {file:?}").parse().unwrap());
        self.cluster.spawn(node);
    }

    /// Runs every schedule once, and returns the nodes that have sent the webhooks.
    async fn senders(&self, through: usize) -> BTreeSet<String> {
        self.receiver.forget();
        for number in 0..SCHEDULES {
            let path = format!("/v1/schedules/a/s{number}/trigger");
            assert!(self.cluster.api(through).post(&path, &json!({})).await.unwrap().is_success());
        }
        let arrived = async || Some(self.receiver.calls()).filter(|calls| calls.len() >= SCHEDULES);
        wait_for("all webhooks", WITHIN, arrived).await.into_iter().map(|call| call.node).collect()
    }

    /// Checks all that follows from one unfit node. It gets the leadership first.
    async fn assert_unfit(&mut self, odd: usize, kind: &str) {
        let id = named_by_all(&self.cluster, odd, |node| node["unfit"]["kind"] == kind).await;
        let fit = odd % 3 + 1;
        let term = async |cluster: &Cluster| cluster.wait_status(fit).await["term"].as_u64();
        let before = term(&self.cluster).await;
        wait_for("the node to lead", WITHIN, async || {
            self.cluster.api(fit).post("/v1/cluster/transfer", &json!({"to": id})).await.ok()?;
            (term(&self.cluster).await > before).then_some(())
        })
        .await;
        wait_for("another leader", WITHIN, async || self.cluster.leader_now().await.filter(|it| *it != odd))
            .await;

        let refused = ready(&self.cluster, odd, "").await;
        assert!(refused.status == 503 && refused.body.to_string().contains("not ready"), "{}", refused.body);
        for node in (1..=3).filter(|node| *node != odd) {
            self.cluster.wait_ready_of(node).await;
        }
        assert!(!self.senders(fit).await.contains(&id.to_string()), "node {id} has made an attempt");
        // The last transfer can arrive after the node has stepped down by itself. It then leads once more, until its
        // pause ends.
        let warning = format!("warning: node {id} is not ready");
        let warns = |status: &CommandOutput| status.code == Some(0) && status.stdout.contains(&warning);
        let status = self.cluster.wait_for_command(&["cluster", "status"], warns).await;
        assert!(status.stdout.contains(" unfit "), "{status}");
        logs(&self.cluster, odd, "this node is not ready").await;
    }
}

async fn ready(cluster: &Cluster, node: usize, query: &str) -> ApiResponse {
    cluster.api(node).get(&format!("/readyz{query}")).await.unwrap()
}

async fn logs(cluster: &Cluster, node: usize, text: &str) {
    wait_for(text, WITHIN, async || cluster.log_since_last_start(node).contains(text).then_some(())).await;
}

async fn status_where(cluster: &Cluster, node: usize, what: &str, holds: impl Fn(&Value) -> bool) -> Value {
    let view = async || Some(cluster.api(node).get("/v1/cluster?consistency=stale").await.ok()?.body);
    wait_for(&format!("node {node} to report {what}"), WITHIN, async || {
        view().await.filter(|view| view["nodes"].is_array() && holds(view))
    })
    .await
}

/// Waits until the status of every node says something about `odd`, and about no other node. Returns its id.
async fn named_by_all(cluster: &Cluster, odd: usize, is_named: impl Fn(&Value) -> bool) -> u64 {
    let id = status_where(cluster, odd, "its id", |_| true).await["node"].as_u64().unwrap();
    for node in cluster.node_numbers() {
        status_where(cluster, node, &format!("node {id}"), |view| {
            let named = view["nodes"].as_array().unwrap().iter().filter(|node| is_named(node));
            named.map(|node| node["id"].as_u64()).eq([Some(id)])
        })
        .await;
    }
    id
}

#[tokio::test(flavor = "multi_thread")]
async fn a_wiped_node_is_not_ready_until_it_has_the_data() {
    let extra = "raft.snapshot_entries = 1000".parse().unwrap();
    let mut cluster = Cluster::start(Options { extra, ..Options::new(Seed::from_environment()) }).await;
    let leader = cluster.leader().await;
    let api = cluster.api(leader);
    // The log keeps 5,000 entries before a snapshot. After these writes the wiped node needs a snapshot, but does not
    // lag by enough entries to be unfit for that reason alone.
    let write = |api: Api| async move {
        for limit in 1..=110 {
            put(&api, "/v1/queues/q", &json!({"max_in_flight": limit})).await;
        }
    };
    (0..64).map(|_| write(api.clone())).collect::<JoinSet<_>>().join_all().await;
    put(&api, "/v1/schedules/a/last", &json!({"specs": [], "target": {"queue": {"name": "q"}}})).await;

    // On a busy machine, the writes can have caused an election.
    let leader = cluster.leader().await;
    let wiped = leader % 3 + 1;
    cluster.wipe(wiped);
    // A file blocks the path of the directory in which the node stores the ledger of a snapshot.
    let obstacle = cluster.data(wiped).join("ledger.ready");
    fs::create_dir(cluster.data(wiped)).unwrap();
    fs::write(&obstacle, "").unwrap();
    cluster.spawn(wiped);
    logs(&cluster, wiped, "refused a snapshot from the leader").await;
    logs(&cluster, wiped, "this node is not ready: it does not vote yet").await;
    logs(&cluster, leader, "a node has not taken its snapshot").await;
    for query in ["", "?for=clients"] {
        let refused = ready(&cluster, wiped, query).await;
        assert_eq!(refused.status, 503);
        assert!(refused.body.to_string().contains("has refused its last snapshot"), "{}", refused.body);
    }
    for node in cluster.node_numbers() {
        status_where(&cluster, node, "the snapshot", |view| {
            view["warnings"].to_string().contains("last snapshot")
        })
        .await;
    }
    cluster.wait_ready_of(leader).await;

    fs::remove_file(obstacle).unwrap();
    cluster.wait_ready_of(wiped).await;
    let read = cluster.api(wiped).get("/v1/schedules/a/last?consistency=stale").await.unwrap();
    assert_eq!(read.status, 200, "{}", read.body);
    let view = status_where(&cluster, wiped, "its role", |_| true).await;
    let own = view["nodes"].as_array().unwrap().iter().find(|node| node["id"] == view["node"]);
    assert_ne!(own.unwrap()["role"], "learner");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_with_a_wrong_clock_leaves_its_work_to_the_others() {
    let mut site = Site::start().await;
    for (odd, offset) in [(1, -600_000), (2, 600_000)] {
        site.cluster.set_both_clocks(odd, offset);
        site.assert_unfit(odd, "clock").await;
        assert_eq!(ready(&site.cluster, odd, "?for=clients").await.status, 200);
        site.cluster.set_both_clocks(odd, 0);
        site.cluster.wait_ready().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn of_two_running_nodes_the_one_that_is_behind_the_log_steps_down() {
    let mut site = Site::start().await;
    let odd = site.cluster.leader().await;
    let (down, fit) = (odd % 3 + 1, (odd + 1) % 3 + 1);
    site.cluster.kill(down);
    site.cluster.set_clock(odd, -600_000);
    // The last reading of the third clock counts for 10 seconds.
    let view = status_where(&site.cluster, fit, "the log's time", |view| {
        view["nodes"].to_string().contains("log_time")
    })
    .await;
    // After a stall, either node can win the election.
    wait_for(&format!("node {fit} to lead: {view}"), WITHIN, async || {
        site.cluster.leader_now().await.filter(|leader| *leader == fit)
    })
    .await;
    site.cluster.wait_ready_of(fit).await;
    assert_eq!(site.senders(odd).await, [view["node"].to_string()].into());
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_with_another_key_leaves_its_work_to_the_others() {
    let mut site = Site::start().await;
    let (api, odd) = (site.cluster.api(1), 3);
    site.cluster.id().await;
    put(&api, "/v1/schedules/a/watched", &json!({"specs": [], "target": {"ping": {}}})).await;
    let url = api.post("/v1/schedules/a/watched/ping_url", &json!({})).await.unwrap().body;
    site.start_with_keys(odd, &[NEW_KEY]);
    site.assert_unfit(odd, "secrets_key").await;
    named_by_all(&site.cluster, odd, |node| node["differing_settings"] == json!(["secrets.key_file"])).await;

    let without_key = site.cluster.api(odd);
    let ping = without_key.get(url["path"].as_str().unwrap()).await.unwrap();
    let lease = without_key.post("/v1/queues/q/lease", &json!({"worker": "w"})).await.unwrap();
    for refused in [ping, lease, ready(&site.cluster, odd, "?for=clients").await] {
        assert_eq!((refused.status, refused.code()), (503, "not_ready"), "{}", refused.body);
    }
    put(&without_key, "/v1/secrets/later", &json!({"secret": SECRET})).await;
    site.start_with_keys(odd, &[OLD_KEY]);
    site.cluster.wait_ready().await;
    for node in site.cluster.node_numbers() {
        status_where(&site.cluster, node, "no warning", |view| view["warnings"] == json!([])).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_leader_stores_no_secret_with_a_key_that_only_it_has() {
    let mut site = Site::start().await;
    site.start_with_keys(1, &[NEW_KEY, OLD_KEY]);
    site.cluster.wait_ready().await;
    let (api, id) = (site.cluster.api(1), site.cluster.id_of(1).await);
    wait_for("the node to lead", WITHIN, async || {
        api.post("/v1/cluster/transfer", &json!({"to": id})).await.ok()?;
        site.cluster.leader_now().await.filter(|leader| *leader == 1)
    })
    .await;
    let refused = api.put("/v1/secrets/later", &json!({"secret": SECRET})).await.unwrap();
    assert_eq!(refused.status, 503, "{}", refused.body);
    assert!(refused.body.to_string().contains("use the same secrets.key_file"), "{}", refused.body);
}

#[tokio::test(flavor = "multi_thread")]
async fn no_node_becomes_unfit_while_the_key_is_replaced() {
    let mut site = Site::start().await;
    for keys in [&[OLD_KEY, NEW_KEY][..], &[NEW_KEY, OLD_KEY], &[NEW_KEY]] {
        for node in 1..=3 {
            site.start_with_keys(node, keys);
            site.cluster.wait_ready().await;
            put(
                &site.cluster.api(node),
                &format!("/v1/secrets/of-{node}"),
                &json!({"secret": keys.join(" ")}),
            )
            .await;
            let view = status_where(&site.cluster, node, "its status", |_| true).await;
            assert!(!view["nodes"].to_string().contains("secrets_key"), "{view}");
        }
        status_where(&site.cluster, 1, "no warning", |view| view["warnings"] == json!([])).await;
    }
    site.senders(1).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_cluster_that_has_lost_its_key_runs_other_jobs_and_can_be_repaired() {
    let mut site = Site::start().await;
    site.cluster.kill_all();
    (1..=3).for_each(|node| site.start_with_keys(node, &[NEW_KEY]));
    site.cluster.wait_ready().await;
    let api = site.cluster.api(1);
    let is_lost =
        |view: &Value| view["warnings"].to_string().contains("no running node has the key of 1 secrets");
    status_where(&site.cluster, 1, "the lost key", is_lost).await;
    let unsigned = json!({"specs": [], "target": {"webhook": {"url": site.receiver.url("/")}}});
    put(&api, "/v1/schedules/a/unsigned", &unsigned).await;
    api.post("/v1/schedules/a/unsigned/trigger", &json!({})).await.unwrap();
    wait_for("the webhook", WITHIN, async || (site.receiver.count() > 0).then_some(())).await;

    put(&api, "/v1/secrets/sign", &json!({"secret": SECRET})).await;
    status_where(&site.cluster, 1, "no lost key", |view| !is_lost(view)).await;
    site.senders(1).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn every_node_names_the_node_and_the_settings_that_differ() {
    let mut cluster = Cluster::start(Options::new(Seed::from_environment())).await;
    let added = toml::toml! {
        notify = [{ slack = "https://hooks.example.com/planted-4f9c" }]
        smtp = { host = "localhost", from = "campanile@example.com" }
        egress = { deny = ["example.com"] }
        timers = { max_size = "1GiB" }
    };
    for node in [1, 2] {
        cluster.configure(node, &added);
        cluster.kill(node);
        cluster.spawn(node);
        cluster.wait_ready().await;
    }
    let settings = ["egress.deny", "notify", "smtp.from", "smtp.host", "timers.max_size"];
    let id = named_by_all(&cluster, 3, |node| node["differing_settings"] == json!(settings)).await;
    let warning = format!("the configuration of node {id} differs in {}", settings.join(", "));
    for node in cluster.node_numbers() {
        let view = cluster.wait_status(node).await.to_string();
        assert!(view.contains(&warning) && !view.contains("planted"), "{view}");
        logs(&cluster, node, &warning).await;
    }
    cluster.wait_ready().await;
}
