//! Measures how many firings per second are delivered: decided, leased, sent, answered and settled. Each needs three
//! commits and one request.

use std::ops::Range;
use std::time::{Duration, Instant};

use anyhow::Result;
use campanile_cluster_tests::receiver::Receiver;
use campanile_cluster_tests::{schedule_fixtures, wait::wait_for};

use crate::Plan;
use crate::cluster_fixture::ClusterFixture;
use crate::load;
use crate::report::Report;

/// The number of schedules at the start. Each is due every second.
const SCHEDULES: usize = 8_000;
/// The nodes keep up if they deliver this part of the firings.
const KEPT_UP: f64 = 0.95;
const WINDOW: Duration = Duration::from_secs(8);

pub(crate) async fn measure(plan: &Plan, report: &mut Report) -> Result<()> {
    let receiver = Receiver::start().await;
    let extra = toml::toml! {
        [dispatch]
        per_host = 256
    };
    let mut fixture = ClusterFixture::set(plan, extra).await?;
    let mut count = plan.scaled(SCHEDULES);
    create(&mut fixture, &receiver, 0..count).await?;
    wait_for("calls", Duration::from_secs(30), async || (receiver.count() > count).then_some(())).await;
    // The result must be the limit of the nodes, so the load grows until they fall behind. With a much larger load,
    // they would spend their time on deciding firings that they never deliver.
    while !plan.quick && rate(&mut fixture, &receiver).await? >= KEPT_UP * count as f64 {
        let more = count..count + count / 4;
        count = more.end;
        create(&mut fixture, &receiver, more).await?;
    }
    let mut runs = Vec::new();
    for _ in 0..plan.runs() {
        runs.push(rate(&mut fixture, &receiver).await?);
    }
    let how = format!(
        "{count} every 1s, spread over the second; one receiver, in the bench; windows of {WINDOW:?}"
    );
    report.add("delivered_per_s", "calls/s", runs, how);
    fixture.end_undisturbed(report).await
}

async fn create(fixture: &mut ClusterFixture, receiver: &Receiver, numbers: Range<usize>) -> Result<()> {
    let (api, url) = (fixture.leader_api().await, receiver.url("/"));
    let schedule = |n| {
        schedule_fixtures::schedule(
            &format!("deliver/n{n}"),
            &schedule_fixtures::every_second(n as u64),
            &url,
        )
    };
    load::create(&api, numbers.map(schedule)).await.map(drop)
}

/// Returns the calls per second in one window.
async fn rate(fixture: &mut ClusterFixture, receiver: &Receiver) -> Result<f64> {
    receiver.forget();
    let started = Instant::now();
    fixture.window(WINDOW).await?;
    Ok(receiver.count() as f64 / started.elapsed().as_secs_f64())
}
