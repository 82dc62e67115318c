//! Measures the delay of 1,000 firings per second: from the scheduled time to the commit, and to the request.
//!
//! Two cases: spread evenly over the second, and all at the full second. The quantiles come from the leader's
//! histograms. Each is the upper bound of a bucket, and buckets are 30 % apart.
//!
//! The first case runs again with the data directories in memory. The difference is the delay that the disk adds.

use std::time::Duration;

use anyhow::Result;
use campanile_cluster_tests::cluster::Options;
use campanile_cluster_tests::receiver::Receiver;
use campanile_cluster_tests::{schedule_fixtures, wait::wait_for};

use crate::Plan;
use crate::cluster_fixture::ClusterFixture;
use crate::load;
use crate::metrics::Histogram;
use crate::report::Report;

const SCHEDULES: usize = 1_000;
const WINDOW: Duration = Duration::from_secs(15);
/// A file system in memory, on which a sync returns immediately.
const MEMORY_DIR: &str = "/dev/shm";
/// Covers the data and the free space that a node requires.
const MEMORY_NEEDED: u64 = 4 << 30;

/// The names of the results of one case: committed p50, p99, p99.9; sent p50, p99, p99.9.
type Names = [&'static str; 6];
const SPREAD: Names = [
    "lateness_p50_ms",
    "lateness_p99_ms",
    "lateness_p999_ms",
    "sent_lateness_p50_ms",
    "sent_lateness_p99_ms",
    "sent_lateness_p999_ms",
];
const IN_MEMORY: Names = [
    "lateness_in_memory_p50_ms",
    "lateness_in_memory_p99_ms",
    "lateness_in_memory_p999_ms",
    "sent_lateness_in_memory_p50_ms",
    "sent_lateness_in_memory_p99_ms",
    "sent_lateness_in_memory_p999_ms",
];
const BURST: Names = [
    "lateness_burst_p50_ms",
    "lateness_burst_p99_ms",
    "lateness_burst_p999_ms",
    "sent_lateness_burst_p50_ms",
    "sent_lateness_burst_p99_ms",
    "sent_lateness_burst_p999_ms",
];

pub(crate) async fn measure(plan: &Plan, report: &mut Report) -> Result<()> {
    let on_disk = Options::as_shipped(plan.seed);
    let in_memory = Options { parent_dir: MEMORY_DIR.into(), ..on_disk.clone() };
    measure_case(plan, on_disk.clone(), report, SPREAD, |n| n, "spread over the second").await?;
    if rustix::fs::statvfs(MEMORY_DIR).is_ok_and(|space| space.f_bavail * space.f_frsize >= MEMORY_NEEDED) {
        measure_case(plan, in_memory, report, IN_MEMORY, |n| n, "spread over the second, data in memory")
            .await?;
    } else {
        println!(
            "   not measured with the data in memory: {MEMORY_DIR} needs {} GiB free",
            MEMORY_NEEDED >> 30
        );
    }
    measure_case(plan, on_disk, report, BURST, |_| 0, "all on the whole second").await
}

async fn measure_case(
    plan: &Plan,
    options: Options,
    report: &mut Report,
    names: Names,
    offset: fn(u64) -> u64,
    load: &str,
) -> Result<()> {
    let receiver = Receiver::start().await;
    let mut fixture = ClusterFixture::start(options).await?;
    let api = fixture.leader_api().await;
    let (count, url) = (plan.scaled(SCHEDULES), receiver.url("/"));
    let schedules = (0..count).map(move |n| {
        schedule_fixtures::schedule(
            &format!("late/n{n}"),
            &schedule_fixtures::every_second(offset(n as u64)),
            &url,
        )
    });
    load::create(&api, schedules).await?;
    wait_for("calls", Duration::from_secs(30), async || (receiver.count() > 2 * count).then_some(())).await;

    let mut runs: [Vec<f64>; 6] = Default::default();
    for _ in 0..plan.runs() {
        receiver.forget();
        let window = fixture.window(WINDOW).await?;
        let observed = |name| window.after.histogram(name).since(&window.before.histogram(name));
        let committed = observed("campanile_lateness_commit_seconds");
        let sent = observed("campanile_lateness_send_seconds");
        let found = quantiles(&committed).into_iter().chain(quantiles(&sent));
        runs.iter_mut().zip(found).for_each(|(runs, value)| runs.push(value));
    }
    let how = format!("{count} every 1s, {load}, delivered; windows of {WINDOW:?}");
    for (name, runs) in names.into_iter().zip(runs) {
        report.add(name, "ms", runs, how.clone());
    }
    fixture.end_undisturbed(report).await
}

fn quantiles(histogram: &Histogram) -> [f64; 3] {
    [0.5, 0.99, 0.999].map(|quantile| histogram.quantile_ms(quantile))
}
