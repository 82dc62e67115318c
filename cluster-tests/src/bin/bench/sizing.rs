//! Measures the memory, CPU and disk space of a node with 100, 5,000 and a million schedules, for the installation guide.
//!
//! Each schedule is a webhook that runs hourly, and their times are spread evenly over the hour.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use campanile_cluster_tests::api::Api;
use campanile_cluster_tests::receiver::Receiver;
use campanile_cluster_tests::schedule_fixtures;
use serde_json::{Value, json};

use crate::Plan;
use crate::cluster_fixture::ClusterFixture;
use crate::report::Report;
use crate::size::{disk, memory, wait_until_replicated};

/// The number of schedules, with the names of its figures.
const SIZES: [(usize, [&str; 3]); 3] = [
    (100, ["peak_rss_100", "cpu_100", "disk_100"]),
    (5_000, ["peak_rss_5000", "cpu_5000", "disk_5000"]),
    (1_000_000, ["peak_rss_million", "cpu_million", "disk_million"]),
];
/// Number of schedules in one request.
const SET: usize = 2_000;
const WINDOW: Duration = Duration::from_secs(30);
const MEGABYTE: f64 = 1e6;

pub(crate) async fn measure(plan: &Plan, report: &mut Report) -> Result<()> {
    let receiver = Receiver::start().await;
    let mut fixture = ClusterFixture::set(plan, toml::Table::new()).await?;
    let mut created = 0;
    for (count, [memory_name, cpu_name, disk_name]) in SIZES.into_iter().take(if plan.quick { 1 } else { 3 })
    {
        for first in (created..count).step_by(SET) {
            create(&fixture.leader_api().await, first..count.min(first + SET), &receiver).await?;
        }
        created = count;
        wait_until_replicated(&fixture, count).await;
        let window = fixture.window(if plan.quick { WINDOW / 10 } else { WINDOW }).await?;
        let cpu =
            window.after.sum("process_cpu_seconds_total") - window.before.sum("process_cpu_seconds_total");
        let how = format!("{count} hourly webhooks");
        report.add(
            cpu_name,
            "% of a core",
            vec![100.0 * cpu / window.took.as_secs_f64()],
            format!("{how}: the leader"),
        );

        let nodes: Vec<usize> = fixture.cluster.node_numbers().collect();
        let peak =
            |node: &usize| Ok(memory(fixture.cluster.pid(*node).context("the node runs")?, "VmHWM:")? as f64);
        let peaks = nodes.iter().map(peak).collect::<Result<Vec<f64>>>()?;
        let peak = peaks.into_iter().fold(0.0, f64::max) / MEGABYTE;
        report.add(
            memory_name,
            "MB",
            vec![peak],
            format!("{how}: the highest of all nodes, including their creation"),
        );
        let disks = nodes.iter().map(|node| disk(fixture.cluster.data(*node)) as f64 / MEGABYTE);
        report.add(disk_name, "MB", disks.collect(), format!("{how}: the data directory, without history"));
    }
    fixture.end_undisturbed(report).await
}

async fn create(api: &Api, numbers: std::ops::Range<usize>, receiver: &Receiver) -> Result<()> {
    let schedule = |number: usize| {
        // A step that is coprime to 3,600 spreads any range of numbers over the hour.
        let second = number * 1_237 % 3_600;
        let spec = json!({ "cron": format!("{} {} * * * *", second % 60, second / 60) });
        let url = receiver.url(&format!("/jobs/{number}"));
        let fields = json!({ "namespace": format!("team-{}", number % 50), "name": format!("job-{number}") });
        schedule_fixtures::schedule("", &spec, &url).with(&fields).body
    };
    let set = json!({ "schedules": numbers.map(schedule).collect::<Vec<Value>>() });
    let response = api.post("/v1/apply", &set).await?;
    ensure!(response.is_success(), "{} {}", response.status, response.body);
    Ok(())
}
