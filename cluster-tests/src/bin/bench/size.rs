//! Measures how much memory and disk space a schedule needs, with 100,000 schedules that are created over HTTP.
//!
//! Each runs daily and has its own name, URL and label. There are 1,440 different patterns in three time zones.

use std::fs;
use std::path::Path;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use campanile_cluster_tests::schedule_fixtures::{self, Schedule};
use campanile_cluster_tests::wait::wait_for;
use serde_json::json;

use crate::Plan;
use crate::cluster_fixture::ClusterFixture;
use crate::load;
use crate::report::Report;

const SCHEDULES: usize = 100_000;
/// The nodes remember the response to each request for 30 seconds. The leader then removes them within seconds.
const FORGOTTEN_AFTER: Duration = Duration::from_secs(40);
const ZONES: [&str; 3] = ["UTC", "Europe/Berlin", "America/New_York"];

pub(crate) async fn measure(plan: &Plan, report: &mut Report) -> Result<()> {
    let mut fixture = ClusterFixture::set(plan, toml::Table::new()).await?;
    let count = plan.scaled(SCHEDULES);
    let api = fixture.leader_api().await;
    let before = measure_footprint(&fixture)?;
    let took = load::create(&api, (0..count).map(schedule)).await?;
    wait_until_replicated(&fixture, count).await;
    let after = measure_footprint(&fixture)?;

    let how = format!("{count} daily cron schedules created over HTTP; growth of each node");
    report.add(
        "rss_bytes_per_schedule",
        "bytes",
        grown_per(count, &before, &after, |footprint| footprint.resident),
        how.clone(),
    );
    report.add(
        "disk_bytes_per_schedule",
        "bytes",
        grown_per(count, &before, &after, |footprint| footprint.disk),
        format!("{how}: log, ledger, images, index"),
    );
    let rate = count as f64 / took.as_secs_f64();
    report.add("created_per_s", "schedules/s", vec![rate], "PUT over 64 connections to the leader");
    if plan.quick {
        // The restart below kills the nodes, so an instrumented build would lose its profile.
        return fixture.end_undisturbed(report).await;
    }
    fixture.report_leader_changes(report).await?;

    tokio::time::sleep(FORGOTTEN_AFTER).await;
    for node in fixture.cluster.node_numbers() {
        fixture.cluster.kill(node);
        fixture.cluster.spawn(node);
        fixture.cluster.wait_ready_of(node).await;
    }
    wait_until_replicated(&fixture, count).await;
    let restarted = measure_footprint(&fixture)?;
    let grown = grown_per(count, &before, &restarted, |footprint| footprint.resident);
    let how = "the same after a pause of 40 s and a restart of each node, without the memory that their creation needed";
    report.add("rss_restarted_bytes_per_schedule", "bytes", grown, how);
    Ok(())
}

/// Returns how much each node grew per schedule.
fn grown_per(
    count: usize,
    before: &[Footprint],
    after: &[Footprint],
    part: fn(&Footprint) -> u64,
) -> Vec<f64> {
    let pairs = before.iter().zip(after);
    pairs.map(|(before, after)| part(after).saturating_sub(part(before)) as f64 / count as f64).collect()
}

fn schedule(n: usize) -> Schedule {
    let pattern = format!("{} {} * * *", n % 60, n / 60 % 24);
    let spec = json!({ "cron": pattern, "time_zone": ZONES[n % ZONES.len()] });
    let url = format!("http://127.0.0.1:9/teams/team-{}/jobs/job-{n}", n % 500);
    let mut schedule = schedule_fixtures::schedule(&format!("team-{}/job-{n}", n % 500), &spec, &url);
    schedule.body["labels"] = json!({ "team": format!("team-{}", n % 500) });
    schedule
}

struct Footprint {
    resident: u64,
    disk: u64,
}

fn measure_footprint(fixture: &ClusterFixture) -> Result<Vec<Footprint>> {
    let measure_footprint = |node| {
        let pid = fixture.cluster.pid(node).context("the node runs")?;
        Ok(Footprint { resident: memory(pid, "VmRSS:")?, disk: disk(fixture.cluster.data(node)) })
    };
    fixture.cluster.node_numbers().map(measure_footprint).collect()
}

/// Returns a field of the status of a process in bytes, such as `VmRSS:`.
pub(crate) fn memory(pid: u32, field: &str) -> Result<u64> {
    let status = fs::read_to_string(format!("/proc/{pid}/status"))?;
    let line =
        status.lines().find_map(|line| line.strip_prefix(field)).with_context(|| format!("no {field}"))?;
    let kib: u64 = line.trim().trim_end_matches("kB").trim().parse()?;
    ensure!(kib > 0, "a process without resident memory");
    Ok(kib * 1024)
}

/// Returns the size of all files in a directory.
pub(crate) fn disk(folder: &Path) -> u64 {
    let entries = fs::read_dir(folder).into_iter().flatten().filter_map(Result::ok);
    let size = |entry: fs::DirEntry| match entry.metadata() {
        Ok(meta) if meta.is_dir() => disk(&entry.path()),
        Ok(meta) => meta.len(),
        Err(_) => 0,
    };
    entries.map(size).sum()
}

/// Waits until every node has all schedules.
pub(crate) async fn wait_until_replicated(fixture: &ClusterFixture, count: usize) {
    for node in fixture.cluster.node_numbers() {
        wait_for("every schedule on every node", Duration::from_secs(60), async || {
            let view = fixture.cluster.status(node).await?;
            (view["schedules"].as_u64() == Some(count as u64)).then_some(())
        })
        .await;
    }
}
