//! A backfill continues after its leader is killed, and every time of its range fires exactly once, by the ledger of
//! every node and by the recorded calls. A cancelled backfill stops.

use std::collections::BTreeMap;
use std::time::Duration;

use campanile_cluster_tests::cluster::{Cluster, Options};
use campanile_cluster_tests::ledger_reader::{Ledger, LedgerEvent};
use campanile_cluster_tests::receiver::{Receiver, now};
use campanile_cluster_tests::{schedule_fixtures, wait::wait_for};
use campanile_core::primitives::time::{Span, Timestamp};
use campanile_core::recurrence::cron::timestamp_text;
use campanile_testkit::seed::Seed;
use reqwest::Method;
use serde_json::{Value, json};

const WITHIN: Duration = Duration::from_secs(90);
/// Number of times in the first backfill.
const INSTANTS: u64 = 300;
/// Minimum interval between two firings, so that the leader can be killed during the backfill.
const PACE: &str = "20ms";
/// Number of calls before the leader is killed.
const BEFORE_THE_KILL: usize = 60;

#[tokio::test(flavor = "multi_thread")]
async fn backfill_survives_a_failover() {
    let seed = Seed::from_environment();
    let receiver = Receiver::start().await;
    let mut cluster = Cluster::start(Options::new(seed)).await;
    // The schedule itself fires only once a minute. The range is before its creation, where nothing has fired.
    let schedule = schedule_fixtures::cron("past/minutely", "* * * * *", &receiver.url("/fine"));
    schedule.create(&cluster.api(1)).await.unwrap();
    let until = now() - Span::from_secs(120);
    let after = until - Span::from_secs(60 * INSTANTS);

    let body = json!({"schedule": schedule.name, "after": timestamp_text(after), "until": timestamp_text(until),
        "pace": PACE, "max_in_flight": 50});
    let counted = create(&cluster, &body, true).await;
    let instants = counted["instants"].as_u64().unwrap();
    assert_eq!((instants, &counted["would_fire"]), (INSTANTS, &json!(INSTANTS)), "{counted}");
    let created = create(&cluster, &body, false).await;
    let path = format!("/v1/backfills/{}", created["id"].as_str().unwrap());

    wait_for("some calls", WITHIN, async || (receiver.count() >= BEFORE_THE_KILL).then_some(())).await;
    let old = cluster.leader().await;
    cluster.kill(old);
    eprintln!("node {old} was killed after {} calls", receiver.count());
    let node = cluster.running()[0];
    let ended = ended(&cluster, node, &path).await;
    assert_eq!(ended["state"], "completed", "{ended}");
    assert_eq!(
        (&ended["fired"], &ended["already_fired"], &ended["failed"]),
        (&json!(INSTANTS), &json!(0), &json!(0)),
        "{ended}"
    );
    cluster.spawn(old);
    cluster.wait_ready().await;

    let wanted = minutes(after, until);
    assert_eq!(wanted.len() as u64, INSTANTS);
    for node in cluster.node_numbers() {
        assert_eq!(fired(&cluster, node).await, wanted, "node {node}: each instant fired once");
    }
    let mut delivered: BTreeMap<Timestamp, Vec<String>> = BTreeMap::new();
    for call in receiver.calls().into_iter().filter(|call| call.kind == "backfill" && call.is_delivered()) {
        delivered.entry(call.scheduled_at.unwrap()).or_default().push(call.firing);
    }
    assert!(delivered.keys().eq(wanted.keys()), "every instant was delivered, and no other");
    for (scheduled_at, firings) in &mut delivered {
        firings.dedup();
        assert_eq!(firings.len(), 1, "{}: {firings:?}", timestamp_text(*scheduled_at));
    }

    cancel_midway(&cluster, &receiver, &body).await;
}

/// Starts a second backfill of the same range and cancels it after a few firings.
async fn cancel_midway(cluster: &Cluster, receiver: &Receiver, body: &Value) {
    let mut body = body.clone();
    body["refire"] = true.into();
    // The schedule itself can fire meanwhile.
    let calls = || receiver.calls().iter().filter(|call| call.kind == "backfill").count();
    let before = calls();
    let created = create(cluster, &body, false).await;
    let path = format!("/v1/backfills/{}", created["id"].as_str().unwrap());
    wait_for("some calls", WITHIN, async || (calls() >= before + 20).then_some(())).await;
    let api = cluster.api(1);
    let cancelled =
        campanile_cluster_tests::api::Api::send(api.request(Method::DELETE, &path)).await.unwrap();
    assert_eq!(
        (cancelled.status, &cancelled.body["state"]),
        (200, &json!("cancelled")),
        "{}",
        cancelled.body
    );
    let ended = ended(cluster, 1, &path).await;
    assert_eq!((&ended["state"], &ended["fired"]), (&cancelled.body["state"], &cancelled.body["fired"]));
    let fired = ended["fired"].as_u64().unwrap();
    assert!((20..INSTANTS).contains(&fired), "{ended}");
    let runs: u64 = self::fired(cluster, 1).await.values().map(|count| count - 1).sum();
    assert_eq!(runs, fired, "the ledger must match the counts of the second backfill");
}

async fn create(cluster: &Cluster, body: &Value, dry_run: bool) -> Value {
    let mut body = body.clone();
    body["dry_run"] = dry_run.into();
    let reply = cluster.api(1).post("/v1/backfills", &body).await.unwrap();
    assert!(reply.is_success(), "{} {}", reply.status, reply.body);
    reply.body
}

/// Returns the backfill once it and all its firings have ended.
async fn ended(cluster: &Cluster, node: usize, path: &str) -> Value {
    let api = cluster.api(node);
    wait_for("the end of the backfill", WITHIN, async || {
        let reply = api.get(path).await.ok().filter(|reply| reply.status == 200)?;
        (reply.body["state"] != "running" && reply.body["in_flight"] == 0).then_some(reply.body)
    })
    .await
}

/// Returns how often backfills fired each time, by the ledger of a node.
async fn fired(cluster: &Cluster, node: usize) -> BTreeMap<Timestamp, u64> {
    // A linearizable read, so that this node has everything that was seen on another node.
    cluster.api(node).get("/v1/backfills").await.unwrap();
    let mut ledger = Ledger::default();
    ledger.read_on(&cluster.api(node)).await.unwrap();
    let mut fired = BTreeMap::new();
    for row in &ledger.rows {
        if let LedgerEvent::Fired { firing, kind } = &row.event
            && kind == "backfill"
        {
            *fired.entry(firing.scheduled_at).or_default() += 1;
        }
    }
    fired
}

/// Returns the full minutes of `(after, until]`, once each.
fn minutes(after: Timestamp, until: Timestamp) -> BTreeMap<Timestamp, u64> {
    let minute = |at: Timestamp| at.as_millis().div_euclid(60_000);
    (minute(after) + 1..=minute(until)).map(|n| (Timestamp::from_millis(n * 60_000), 1)).collect()
}
