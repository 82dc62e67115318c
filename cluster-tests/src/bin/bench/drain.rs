//! Measures how fast workers empty a queue with 100,000 firings. Clients of every node lease a hundred at a time and
//! settle them one by one. The result also shows whether the speed depends on the length of the queue.

use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use campanile_cluster_tests::api::Api;
use campanile_cluster_tests::receiver::now;
use campanile_cluster_tests::schedule_fixtures::Schedule;
use campanile_core::primitives::time::{Span, Timestamp};
use campanile_core::recurrence::cron::timestamp_text;
use serde_json::{Value, json};

use crate::Plan;
use crate::cluster_fixture::ClusterFixture;
use crate::report::Report;

const FIRINGS: usize = 100_000;
/// A backfill has at most 10,000 unfinished firings.
const SCHEDULES: usize = 10;
const QUEUE: &str = "drain";
/// Jobs that run in parallel at each node, as in one worker process.
const JOBS: usize = 32;
/// The maximum number of leases in one request.
const MAX: usize = 100;
const DAY: u64 = 86_400;
const FILLED_WITHIN: Duration = Duration::from_secs(300);

/// When each firing was settled, counted from the first request.
type Settled = Arc<Mutex<Vec<Duration>>>;

pub(crate) async fn measure(plan: &Plan, report: &mut Report) -> Result<()> {
    let mut fixture = ClusterFixture::set(plan, toml::Table::new()).await?;
    let api = fixture.leader_api().await;
    let count = plan.scaled(FIRINGS);
    fill(&api, count / SCHEDULES).await?;

    let (started, settled) = (Instant::now(), Settled::default());
    let mut jobs = tokio::task::JoinSet::new();
    for node in fixture.cluster.node_numbers() {
        for _ in 0..JOBS {
            let worker = format!("bench/{node}");
            jobs.spawn(work(fixture.cluster.api(node), worker, (started, settled.clone()), count));
        }
    }
    while let Some(done) = jobs.join_next().await {
        done??;
    }

    let settled = std::mem::take(&mut *settled.lock().expect("no code panics while it holds the lock"));
    ensure!(settled.len() == count, "{} of {count} were settled", settled.len());
    let rate = count as f64 / settled[count - 1].as_secs_f64();
    let how =
        format!("{count} waiting; 3 clients of {JOBS} jobs, one at each node, in the bench; {MAX} a lease");
    report.add("drained_per_s", "firings/s", vec![rate], how);
    let tenths: Vec<String> = (1..10).map(|tenth| format!("{:.0}", rate_of(&settled, tenth))).collect();
    println!("   by tenths, from the second on: {} a second", tenths.join(", "));
    let flatness = rate_of(&settled, 8) / rate_of(&settled, 1);
    let how = "the rate of the ninth tenth of them by that of the second: 1 when length costs nothing";
    report.add("drain_flatness", "", vec![flatness], how);
    fixture.end_undisturbed(report).await
}

/// Adds `each` firings of every schedule to the queue: one for each day, long ago.
async fn fill(api: &Api, each: usize) -> Result<()> {
    let started = Instant::now();
    let today = now().as_millis().div_euclid(1_000 * DAY as i64);
    let until = Timestamp::from_millis((today - 1) * 1_000 * DAY as i64);
    let after = until - Span::from_secs(DAY * each as u64);
    for n in 0..SCHEDULES {
        let name = format!("drain/n{n}");
        let body = json!({ "specs": [{ "every": "24h" }], "target": { "queue": { "name": QUEUE } } });
        Schedule { name: name.clone(), body }.create(api).await?;
        let backfill = json!({
            "schedule": name, "after": timestamp_text(after), "until": timestamp_text(until), "max_in_flight": each,
            "overlap": "allow",
        });
        let reply = api.post("/v1/backfills", &backfill).await?;
        ensure!(reply.is_success(), "{} {}", reply.status, reply.body);
    }
    while !are_through(&api.get("/v1/backfills?limit=100").await?.body) {
        ensure!(started.elapsed() < FILLED_WITHIN, "the queue was not filled in {FILLED_WITHIN:?}");
        tokio::time::sleep(Duration::from_millis(200)).await;
    }
    println!("   filled in {:.1} s", started.elapsed().as_secs_f64());
    Ok(())
}

fn are_through(backfills: &Value) -> bool {
    let items = backfills["items"].as_array();
    items.is_some_and(|items| items.len() == SCHEDULES && items.iter().all(|one| one["state"] == "completed"))
}

/// Leases and settles until the queue is empty.
async fn work(api: Api, worker: String, (started, settled): (Instant, Settled), count: usize) -> Result<()> {
    let order = json!({ "worker": worker, "max": MAX, "ttl": "60s", "wait": "1s" });
    while settled.lock().expect("no code panics while it holds the lock").len() < count {
        let leased = post(&api, &format!("/v1/queues/{QUEUE}/lease"), &order).await?;
        for lease in leased.as_array().context("a list of leases")? {
            let path =
                format!("/v1/leases/{}/settle", lease["lease"].as_str().context("a lease has a name")?);
            post(&api, &path, &json!({ "outcome": "succeeded" })).await?;
            settled.lock().expect("no code panics while it holds the lock").push(started.elapsed());
        }
    }
    Ok(())
}

async fn post(api: &Api, path: &str, body: &Value) -> Result<Value> {
    let reply = api.post(path, body).await?;
    ensure!(reply.status == 200, "{path}: {} {}", reply.status, reply.body);
    Ok(reply.body)
}

/// Returns the rate of one tenth, counted from 0. The first and the last are not representative: nothing is leased at
/// the start, and some jobs are idle at the end.
fn rate_of(settled: &[Duration], tenth: usize) -> f64 {
    let part = settled.len() / 10;
    let span = settled[(tenth + 1) * part - 1] - settled[tenth * part - 1];
    part as f64 / span.as_secs_f64()
}
