//! Measures 200 commands that start at once on one worker: the private memory of their supervisors, and the time from
//! each lease to the start of its command.
//!
//! `CAMPANILE_BASELINE` names the binary of another worker, such as that of commit ac38a428, which has no supervisors.
//! The two workers then alternate.

use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use campanile_cluster_tests::api::{Api, ApiResponse};
use campanile_cluster_tests::process::Process;
use campanile_cluster_tests::wait::wait_for;
use campanile_core::recurrence::cron::parse_timestamp;
use serde_json::{Value, json};

use crate::Plan;
use crate::cluster_fixture::ClusterFixture;
use crate::report::{Report, median};

const COMMANDS: usize = 200;
/// The environment variable that names the binary to compare with.
const BASELINE: &str = "CAMPANILE_BASELINE";
/// How long a worker is idle before the commands come, and how long they run before the memory is read.
const SETTLE: Duration = Duration::from_secs(5);
const WITHIN: Duration = Duration::from_secs(120);

/// The results of one worker.
struct Round {
    /// The median time from a lease to the start of its command.
    start_ms: f64,
    /// The private memory of the largest supervisor.
    private_kb: f64,
}

pub(crate) async fn measure(plan: &Plan, report: &mut Report) -> Result<()> {
    let mut fixture = ClusterFixture::set(plan, toml::Table::new()).await?;
    let (own, baseline) =
        (fixture.cluster.binary().to_owned(), std::env::var_os(BASELINE).map(PathBuf::from));
    let count = plan.scaled(COMMANDS);
    let (mut starts, mut memory, mut ratios, mut others) = (Vec::new(), Vec::new(), Vec::new(), Vec::new());
    for run in 0..plan.runs() {
        let Round { start_ms, private_kb } = round(&mut fixture, &own, &format!("own{run}"), count).await?;
        starts.push(start_ms);
        memory.push(private_kb);
        if let Some(baseline) = &baseline {
            let other = round(&mut fixture, baseline, &format!("other{run}"), count).await?.start_ms;
            others.push(other);
            ratios.push(start_ms / other);
        }
    }
    report.add(
        "supervisor_private_kb",
        "kB",
        memory,
        format!("the largest of {count}; each command has printed"),
    );
    report.add(
        "command_start_ms",
        "ms",
        starts,
        format!("from the lease, median of {count} at once on an idle worker"),
    );
    if baseline.is_some() {
        report.add(
            "baseline_command_start_ms",
            "ms",
            others,
            format!("the same with the worker in {BASELINE}"),
        );
        report.add(
            "command_start_ratio",
            "times",
            ratios,
            "the first divided by the second; they take turns",
        );
    }
    fixture.end_undisturbed(report).await
}

/// Starts a worker for a new queue, and lets `count` firings become due at the same moment.
async fn round(fixture: &mut ClusterFixture, binary: &Path, queue: &str, count: usize) -> Result<Round> {
    let (api, folder) = (fixture.leader_api().await, tempfile::tempdir()?);
    let starts = folder.path().join("starts");
    fixture.cluster.use_command_line(binary);
    let command = fixture.cluster.command(&["worker", "--queue", queue, "--concurrency", &count.to_string()]);
    let worker = Process::start(command, &folder.path().join("worker.log"))?;
    let run = format!(
        "echo $CAMPANILE_FIRING $(date +%s%3N) $PPID >> {}; echo started; exec sleep 600",
        starts.display()
    );
    let path = format!("/v1/schedules/commands/{queue}");
    expect(
        api.put(&path, &json!({"specs": [], "target": {"command": {"run": run, "queue": queue}}})).await?,
    )?;
    expect(api.post(&format!("/v1/queues/{queue}/pause"), &json!({})).await?)?;
    for _ in 0..count {
        expect(api.post(&format!("{path}/trigger"), &json!({})).await?)?;
    }
    tokio::time::sleep(SETTLE).await;
    expect(api.post(&format!("/v1/queues/{queue}/resume"), &json!({})).await?)?;
    // Polling the file would take CPU time from the commands.
    tokio::time::sleep(SETTLE).await;
    let read = async || fs::read_to_string(&starts).ok().filter(|text| text.matches('\n').count() >= count);
    let (mut times, mut private_kb) = (Vec::new(), 0.0_f64);
    for line in wait_for("all commands", WITHIN, read).await.lines() {
        let words: Vec<&str> = line.split(' ').collect();
        let [firing, started, parent] = words[..] else { bail!("no start of a command: {line}") };
        times.push((started.parse::<i64>()? - leased_at(&api, firing).await?) as f64);
        private_kb = private_kb.max(private(parent)?);
    }
    drop(worker);
    Ok(Round { start_ms: median(&times), private_kb })
}

fn expect(response: ApiResponse) -> Result<Value> {
    ensure!(response.is_success(), "{}: {}", response.status, response.body);
    Ok(response.body)
}

/// Returns the time of the first lease of a firing, in milliseconds.
async fn leased_at(api: &Api, firing: &str) -> Result<i64> {
    let firing = expect(api.get(&format!("/v1/firings/{firing}")).await?)?;
    let at = firing["attempts"][0]["started_at"].as_str().and_then(parse_timestamp);
    Ok(at.context("the firing has no attempt")?.as_millis())
}

/// Returns the memory that a process shares with no other, in units of 1,000 bytes.
fn private(pid: &str) -> Result<f64> {
    let text = fs::read_to_string(format!("/proc/{pid}/smaps_rollup"))?;
    let lines =
        text.lines().filter(|line| line.starts_with("Private_Clean:") || line.starts_with("Private_Dirty:"));
    Ok(lines.filter_map(|line| line.split_whitespace().nth(1)?.parse::<f64>().ok()).sum::<f64>() * 1.024)
}
