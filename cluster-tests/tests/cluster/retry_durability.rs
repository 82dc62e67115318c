//! Pending retries survive failures: 10,000 firings whose receiver returned `Retry-After` of an hour keep their time
//! after the leader is killed, and after all nodes are restarted.

use std::collections::BTreeMap;
use std::time::Duration;

use campanile_cluster_tests::api::Api;
use campanile_cluster_tests::cluster::{Cluster, Options};
use campanile_cluster_tests::receiver::{Behavior, Receiver, now};
use campanile_cluster_tests::{schedule_fixtures, wait::wait_for};
use campanile_core::primitives::time::{Span, Timestamp};
use campanile_core::recurrence::cron::{parse_timestamp, timestamp_text};
use campanile_testkit::seed::Seed;
use serde_json::{Value, json};

/// Several schedules, so that every node sends some firings.
const SCHEDULES: u64 = 10;
const EACH: u64 = 1_000;
/// The `Retry-After` of the receiver in seconds; the maximum that is respected.
const HOUR: u32 = 3_600;
const WITHIN: Duration = Duration::from_secs(120);

/// The time of the next attempt for each firing.
type Waiting = BTreeMap<String, Timestamp>;

#[tokio::test(flavor = "multi_thread")]
async fn pending_retries_survive_failover_and_restart() {
    let receiver = Receiver::start().await;
    receiver.set_behavior("/busy", Behavior::BusyFirst { failing: 1, status: 503, retry_after: HOUR });
    let mut cluster = Cluster::start(Options::new(Seed::from_environment())).await;
    let started_at = now();
    for n in 0..SCHEDULES {
        fill(&cluster.api(1), &format!("wait/n{n}"), &receiver.url("/busy")).await;
    }
    let all = (SCHEDULES * EACH) as usize;
    wait_for("every firing to get a Retry-After", WITHIN, async || (receiver.count() >= all).then_some(()))
        .await;
    let before = wait_for("every firing to wait", WITHIN, async || {
        let waiting = waiting(&cluster.api(2)).await;
        (waiting.len() == all).then_some(waiting)
    })
    .await;
    let earliest = started_at + Span::from_secs(HOUR.into());
    assert!(before.values().all(|until| *until >= earliest), "none is tried before its hour is over");

    let leader = cluster.leader().await;
    cluster.kill(leader);
    let other = cluster.running()[0];
    let new = wait_for("another leader", WITHIN, async || cluster.leader_now().await).await;
    eprintln!("node {leader} was killed, node {new} leads");
    assert_same(&before, &waiting(&cluster.api(other)).await, "after a failover");

    cluster.kill_all();
    cluster.node_numbers().for_each(|node| cluster.spawn(node));
    cluster.wait_ready().await;
    for node in cluster.node_numbers() {
        assert_same(&before, &waiting(&cluster.api(node)).await, &format!("on node {node}, restarted"));
    }
    assert_eq!(receiver.count(), all, "no firing was tried again");
}

/// Creates a daily schedule, and a backfill for as many days as needed.
async fn fill(api: &Api, name: &str, url: &str) {
    const DAY: u64 = 86_400;
    // Its own next run is twelve hours away, whatever the time of day.
    let anchor =
        Timestamp::from_millis((now() + Span::from_secs(DAY / 2)).as_millis() % (1_000 * DAY as i64));
    let spec = json!({ "every": "24h", "anchor": timestamp_text(anchor) });
    let schedule = schedule_fixtures::schedule(name, &spec, url);
    schedule.create(api).await.unwrap();
    let until = now().as_millis().div_euclid(1_000 * DAY as i64) * 1_000 * DAY as i64;
    let until = Timestamp::from_millis(until) - Span::from_secs(DAY);
    let body = json!({
        "schedule": name, "max_in_flight": EACH, "overlap": "allow",
        "after": timestamp_text(until - Span::from_secs(DAY * EACH)), "until": timestamp_text(until),
    });
    let reply = api.post("/v1/backfills", &body).await.unwrap();
    assert!(reply.is_success(), "{} {}", reply.status, reply.body);
    assert_eq!(reply.body["instants"], EACH, "{}", reply.body);
}

/// Returns the firings that wait for a retry, as a node reports them.
async fn waiting(api: &Api) -> Waiting {
    let mut waiting = Waiting::new();
    for n in 0..SCHEDULES {
        let mut token = String::new();
        loop {
            let path = format!("/v1/firings?schedule=wait/n{n}&state=waiting&limit=1000{token}");
            // During an election no node can return current data.
            let page = wait_for("a page", WITHIN, async || {
                api.get(&path).await.ok().filter(|reply| reply.status == 200).map(|reply| reply.body)
            })
            .await;
            waiting.extend(page["items"].as_array().unwrap().iter().map(one));
            match page["next_page_token"].as_str() {
                Some(next) => token = format!("&page_token={next}"),
                None => break,
            }
        }
    }
    waiting
}

fn one(item: &Value) -> (String, Timestamp) {
    let until = item["waits_until"].as_str().and_then(parse_timestamp);
    (item["id"].as_str().unwrap().to_owned(), until.unwrap_or_else(|| panic!("it has no retry time: {item}")))
}

/// Shows only a few differences instead of 10,000 lines.
#[track_caller]
fn assert_same(before: &Waiting, after: &Waiting, when: &str) {
    let changed = before.iter().filter(|(id, until)| after.get(*id) != Some(until)).take(3);
    let moved: Vec<String> =
        changed.map(|(id, until)| format!("{id}: {until:?}, now {:?}", after.get(id))).collect();
    assert!(moved.is_empty() && before.len() == after.len(), "{when}: {} wait; {moved:?}", after.len());
}
