//! Writes through followers while the leader is killed: each is applied once, and every error says whether a retry is
//! needed.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use campanile_cluster_tests::api::{Api, ApiResponse};
use campanile_cluster_tests::cluster::{Cluster, Options};
use campanile_cluster_tests::collect_history::check_after_delivery;
use campanile_cluster_tests::ledger_reader::{Ledger, LedgerEvent};
use campanile_cluster_tests::nemesis::{plan_leader_kills, run_leader_kills};
use campanile_cluster_tests::receiver::{Receiver, now};
use campanile_cluster_tests::schedule_fixtures::{self, Schedule};
use campanile_testkit::seed::Seed;
use reqwest::Method;
use serde_json::{Value, json};

/// Number of clients that trigger, and of those that create schedules.
const WRITERS: usize = 3;
const SPAN: Duration = Duration::from_secs(16);
const KILLS: u32 = 2;
/// How often a client retries one write before the test fails.
const TRIES: usize = 200;
/// Never due during the test.
const ONCE_A_YEAR: &str = "0 4 1 1 *";

#[tokio::test(flavor = "multi_thread")]
async fn retried_write_applies_once_through_a_failover() {
    let seed = Seed::from_environment();
    let receiver = Receiver::start().await;
    let mut cluster = Cluster::start(Options::new(seed)).await;
    let triggered: Vec<Schedule> = (0..WRITERS)
        .map(|n| schedule_fixtures::cron(&format!("triggered/w{n}"), ONCE_A_YEAR, &receiver.url("/")))
        .collect();
    schedule_fixtures::create_all(&cluster.api(1), &triggered).await.unwrap();

    let over = Arc::new(AtomicBool::new(false));
    let users =
        || User { apis: cluster.node_numbers().map(|node| cluster.api(node)).collect(), over: over.clone() };
    let triggering: Vec<_> = triggered.into_iter().map(|it| tokio::spawn(users().trigger(it))).collect();
    let putting: Vec<_> = (0..WRITERS).map(|n| tokio::spawn(users().put(n, receiver.url("/")))).collect();
    run_leader_kills(&mut cluster, &plan_leader_kills(seed, SPAN, KILLS), SPAN).await;
    over.store(true, Ordering::Relaxed);
    let (mut acknowledged_firings, mut acknowledged_names) = (Vec::new(), Vec::new());
    for (firings, names) in triggering.into_iter().zip(putting) {
        acknowledged_firings.extend(firings.await.unwrap());
        acknowledged_names.extend(names.await.unwrap());
    }

    let result = check_after_delivery(&cluster, &receiver, now()).await.unwrap();
    eprintln!("{} triggers, {} puts\n{result}", acknowledged_firings.len(), acknowledged_names.len());
    result.assert_clean();
    assert!(
        acknowledged_firings.len() > 20 && acknowledged_names.len() > 20,
        "hardly anything was written in {SPAN:?}"
    );
    let (firings, names) = written(&cluster).await;
    assert_eq!(sorted(acknowledged_firings), firings, "each key is one firing, and there is no other");
    assert_eq!(sorted(acknowledged_names), names, "each key is one definition, and there is no other");
}

/// A client that writes until the test ends, each time with a new key and through the next node.
struct User {
    apis: Vec<Api>,
    over: Arc<AtomicBool>,
}

impl User {
    /// Triggers a schedule repeatedly; returns the firings in the responses.
    async fn trigger(self, schedule: Schedule) -> Vec<String> {
        let mut firings = Vec::new();
        while !self.over.load(Ordering::Relaxed) {
            let key = format!("{}-{}", schedule.name.replace('/', "-"), firings.len());
            let path = format!("{}/trigger", schedule.path());
            let reply = self.until_done(Method::POST, &path, &key, &json!({})).await;
            assert_eq!(reply.status, 202, "{key}: {}", reply.body);
            firings.push(reply.body["id"].as_str().unwrap().to_owned());
        }
        firings
    }

    /// Creates schedules; returns their names.
    async fn put(self, writer: usize, url: String) -> Vec<String> {
        let mut names = Vec::new();
        while !self.over.load(Ordering::Relaxed) {
            let name = format!("put/w{writer}-n{}", names.len());
            let schedule = schedule_fixtures::cron(&name, ONCE_A_YEAR, &url);
            let key = name.replace('/', "-");
            let reply = self.until_done(Method::PUT, &schedule.path(), &key, &schedule.body).await;
            // A retry of a successful write gets the original response: created.
            assert_eq!((reply.status, &reply.body["revision"]), (201, &json!(1)), "{key}: {}", reply.body);
            names.push(name);
        }
        names
    }

    /// Sends a write to one node after another, with one key, until the result is known.
    async fn until_done(&self, method: Method, path: &str, key: &str, body: &Value) -> ApiResponse {
        for api in self.apis.iter().cycle().skip(key.len() % 3).take(TRIES) {
            let request = api.request(method.clone(), path).header("idempotency-key", key).json(body);
            // No response means that the node was just killed; try the next one.
            let Ok(reply) = Api::send(request).await else { continue };
            if reply.is_success() {
                return reply;
            }
            assert_documented_error(&reply);
        }
        panic!("{key}: no success in {TRIES} tries");
    }
}

/// Asserts that an error during a failover has a documented code.
#[track_caller]
fn assert_documented_error(reply: &ApiResponse) {
    let expected = match reply.code() {
        "no_quorum" | "not_ready" => 503,
        "unknown_outcome" => 504,
        "rate_limited" => 429,
        _ => 0,
    };
    assert_eq!(reply.status, expected, "{}", reply.body);
    assert!(reply.body["detail"].as_str().is_some_and(|detail| !detail.is_empty()), "{}", reply.body);
}

/// Returns the triggered firings and the created names, one for each row of the ledger.
async fn written(cluster: &Cluster) -> (Vec<String>, Vec<String>) {
    let mut ledger = Ledger::default();
    ledger.read_on(&cluster.api(1)).await.unwrap();
    let (mut firings, mut names) = (Vec::new(), Vec::new());
    for row in ledger.rows {
        match row.event {
            LedgerEvent::Fired { firing, kind } if kind == "manual" => firings.push(firing.firing),
            LedgerEvent::Defined { schedule, .. } if schedule.starts_with("put/") => names.push(schedule),
            _ => {}
        }
    }
    (sorted(firings), sorted(names))
}

fn sorted(mut texts: Vec<String>) -> Vec<String> {
    texts.sort_unstable();
    texts
}
