//! Measures how many firings per second three processes decide and commit to durable logs, with more schedules than
//! they can handle.
//!
//! Nothing is delivered: each node may send one request at a time, and the receiver never answers it. The result covers
//! ticker, consensus, log, state machine and ledger.

use std::time::Duration;

use anyhow::{Result, ensure};
use campanile_cluster_tests::receiver::{Behavior, Receiver, now};
use campanile_cluster_tests::schedule_fixtures::Schedule;
use campanile_cluster_tests::{schedule_fixtures, wait::wait_for};
use campanile_core::primitives::time::Span;
use campanile_core::recurrence::cron::timestamp_text;

use crate::Plan;
use crate::cluster_fixture::ClusterFixture;
use crate::load;
use crate::metrics::Scrape;
use crate::report::Report;

/// Due each second; more than the target, so that there is always a backlog.
const SCHEDULES: usize = 160_000;
/// Created first, to estimate how long the others take. All must exist before the first one is due.
const PILOT: usize = 1_000;
const WINDOW: Duration = Duration::from_secs(8);

pub(crate) async fn measure(plan: &Plan, report: &mut Report) -> Result<()> {
    let receiver = Receiver::start().await;
    receiver.set_behavior("/never", Behavior::Hang);
    let extra = toml::toml! {
        [dispatch]
        max_in_flight = 1
        per_host = 1
    };
    let mut fixture = ClusterFixture::set(plan, extra).await?;
    let api = fixture.leader_api().await;
    let count = plan.scaled(SCHEDULES);
    let url = receiver.url("/never");
    let pilot = load::create(&api, schedules("pilot", PILOT, &url, "2200-01-01T00:00:00Z".into())).await?;
    let allowed = pilot.mul_f64(2.0 * count as f64 / PILOT as f64) + Duration::from_secs(5);
    let start = now() + Span::from_millis(allowed.as_millis() as u64);
    let took = load::create(&api, schedules("commit", count, &url, timestamp_text(start))).await?;
    println!("   {count} schedules created in {took:?}, due from {} on", timestamp_text(start));
    ensure!(now() < start, "creating them took more than twice as long as estimated from the first {PILOT}");

    let within = Duration::from_millis(start.since(now()).as_millis() + 30_000);
    wait_for("the first firings", within, async || {
        // Only the leader counts firings, and the load can have caused an election.
        let api = fixture.leader_api().await;
        Scrape::fetch(&api).await.is_ok_and(|scrape| scrape.sum(FIRED) > 0.0).then_some(())
    })
    .await;
    let mut runs = Vec::new();
    for _ in 0..plan.runs() {
        runs.push(fixture.window(WINDOW).await?.rate(FIRED));
    }
    let how = format!("{count} every 1s, all due at once; nothing is sent; windows of {WINDOW:?}");
    report.add("committed_per_s", "firings/s", runs, how);
    fixture.end_undisturbed(report).await
}

const FIRED: &str = "campanile_firings_total";

fn schedules(
    namespace: &'static str,
    count: usize,
    url: &str,
    start_at: String,
) -> impl Iterator<Item = Schedule> + Send + use<> {
    let url = url.to_owned();
    (0..count).map(move |n| {
        let mut schedule = schedule_fixtures::schedule(
            &format!("{namespace}/n{n}"),
            &schedule_fixtures::every_second(0),
            &url,
        );
        schedule.body["start_at"] = start_at.clone().into();
        schedule.body["target"]["webhook"]["timeout"] = "1h".into();
        // Nothing is delivered, so with the default limit times would be skipped after 100 seconds.
        schedule.body["queue_limit"] = 10_000.into();
        schedule
    })
}
