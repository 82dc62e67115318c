//! Measures a node that serves the week: how long it builds its history after a restore and after a restart, and how
//! fast it answers `explain` and a page of firings. The rows are restored from a backup, as a user would do it.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{BufReader, BufWriter};
use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use campanile_cluster_tests::api::ApiResponse;
use campanile_cluster_tests::binary::{campanile, run_to_end};
use campanile_cluster_tests::cluster::{Cluster, Options};
use campanile_cluster_tests::wait::wait_for;
use campanile_core::machine::Machine;
use campanile_core::primitives::id::Term;
use campanile_core::recurrence::cron::timestamp_text;
use campanile_raft::snapshot::{SnapshotHeader, encode_machine};
use campanile_raft::types::{StoredMembership, log_id};
use campanile_storage::archive::{ArchiveReader, ArchiveWriter};
use campanile_storage::ledger::Head;

use super::explain_queries::{Picked, Query};
use super::peak_memory;
use crate::Plan;
use crate::report::{Report, median};
use crate::size::disk;

/// The number of the node.
const NODE: usize = 1;
/// How long the restore may take.
const BUILT_WITHIN: Duration = Duration::from_secs(3_600);
/// Rows that are copied at once.
const PAGE: usize = 1_000;
/// Queries that are also sent with the command line, which needs a process for each.
const BY_COMMAND: usize = 40;

/// Writes the rows of an export as a backup with this state and term.
pub(super) fn back_up(export: &Path, end: &(Machine, Term), head: Head, backup: &Path) -> Result<()> {
    let (machine, term) = end;
    let mut rows = ArchiveReader::open(BufReader::new(File::open(export)?))?;
    let mut archive = ArchiveWriter::begin(BufWriter::new(File::create(backup)?), b"{}")?;
    let last = Some(log_id(term.0, machine.applied().0));
    let covered = SnapshotHeader { last, membership: StoredMembership::default(), ledger: head };
    archive.snapshot(&covered.to_bytes(), &encode_machine(machine)?[..])?;
    archive.base(Head::default())?;
    let mut page = Vec::with_capacity(PAGE);
    while let Some(row) = rows.next_row()? {
        page.push(row);
        if page.len() == PAGE {
            archive.rows(&page)?;
            page.clear();
        }
    }
    archive.rows(&page)?;
    archive.end()?.into_inner()?.sync_all()?;
    Ok(())
}

/// Starts a node from the backup and measures it.
pub(super) async fn measure(
    plan: &Plan,
    report: &mut Report,
    backup: &Path,
    what: &str,
    fired: u64,
    queries: &[(Picked, Query)],
) -> Result<()> {
    let mut cluster = Cluster::prepare(Options { nodes: 1, ..Options::as_shipped(plan.seed) }).await;
    let mut restore = campanile(["restore", "--no-hold"]);
    restore.arg(backup).arg("--data").arg(cluster.data(NODE));
    let restored = run_to_end(restore);
    ensure!(restored.code == Some(0), "restore: {restored}");
    std::fs::remove_file(backup)?;
    cluster.spawn(NODE);
    let until_ready = ready(&mut cluster).await;
    println!("   restored and ready after {until_ready:.0} s");
    let (_, first) = queries.first().context("no queries")?;
    let restored = first_answer(&cluster, first).await?;
    cluster.kill(NODE);
    cluster.spawn(NODE);
    ready(&mut cluster).await;
    let restarted = first_answer(&cluster, first).await?;
    let how = format!("from ready to the first `explain`, after a restore and after a kill -9: {what}");
    report.add("history_after_start_s", "s", vec![restored, restarted], how);
    let kept = disk(&cluster.data(NODE).join("ledger"));
    let how = format!("ledger and history index of a node: {what}");
    report.add("disk_bytes_per_firing", "bytes", vec![kept as f64 / fired as f64], how);
    let peak = cluster.pid(NODE).and_then(peak_memory).context("the node's memory")?;
    report.add("served_rss_mb", "MB", vec![peak], format!("the most that the node held meanwhile: {what}"));
    over_http(&cluster, report, what, queries).await?;
    pages(&cluster, report, what, queries).await?;
    by_command(&cluster, report, &queries[..queries.len().min(BY_COMMAND)])?;
    cluster.shut_down().await;
    Ok(())
}

async fn ready(cluster: &mut Cluster) -> f64 {
    let (started, api) = (Instant::now(), cluster.api(NODE));
    wait_for("the restored node", BUILT_WITHIN, async || {
        assert!(cluster.is_running(NODE), "the restored node ended by itself");
        api.get("/readyz").await.is_ok_and(|reply| reply.status == 200).then_some(())
    })
    .await;
    started.elapsed().as_secs_f64()
}

/// Returns the seconds until a query is answered.
async fn first_answer(cluster: &Cluster, query: &Query) -> Result<f64> {
    let started = Instant::now();
    let reply = explain(cluster, query).await?;
    ensure!(reply.is_success(), "{query:?} was answered {} {}", reply.status, reply.body);
    Ok(started.elapsed().as_secs_f64())
}

/// Sends each query once, one after another.
async fn over_http(
    cluster: &Cluster,
    report: &mut Report,
    what: &str,
    queries: &[(Picked, Query)],
) -> Result<()> {
    let (mut took, mut slowest) = (Vec::new(), (0.0, String::new()));
    let mut by_verdict: BTreeMap<(Picked, String), Vec<f64>> = BTreeMap::new();
    for (picked, query) in queries {
        let started = Instant::now();
        let reply = explain(cluster, query).await?;
        let ms = started.elapsed().as_secs_f64() * 1_000.0;
        ensure!(reply.is_success(), "{query:?} was answered {} {}", reply.status, reply.body);
        let verdict = reply.body["verdict"].as_str().context("no verdict")?.to_owned();
        if ms > slowest.0 {
            slowest = (ms, format!("{picked:?} {} at {}: {verdict}", query.name, timestamp_text(query.at)));
        }
        by_verdict.entry((*picked, verdict)).or_default().push(ms);
        took.push(ms);
    }
    for ((picked, verdict), took) in &by_verdict {
        let (count, median) = (took.len(), median(took));
        println!("   {:<16} {verdict:<14} {count:>4} asked, {median:>6.1} ms", format!("{picked:?}"));
    }
    println!("   slowest, {:.1} ms: {}", slowest.0, slowest.1);
    took.sort_by(f64::total_cmp);
    let how = format!("{} questions, each once, in HTTP, one node: {what}", took.len());
    report.add("explain_p50_ms", "ms", vec![quantile(&took, 50)], how.clone());
    report.add("explain_p99_ms", "ms", vec![quantile(&took, 99)], how.clone());
    report.add("explain_max_ms", "ms", vec![quantile(&took, 100)], how);
    Ok(())
}

/// Requests a page of the firings before the time of each query.
async fn pages(
    cluster: &Cluster,
    report: &mut Report,
    what: &str,
    queries: &[(Picked, Query)],
) -> Result<()> {
    let (mut received, mut took) = (Vec::new(), Vec::new());
    for (_, query) in queries {
        let path =
            format!("/v1/schedules/{}/firings?limit=100&before={}", query.name, timestamp_text(query.at));
        let started = Instant::now();
        let response = cluster.api(NODE).request(reqwest::Method::GET, &path).send().await?;
        let (status, text) = (response.status(), response.text().await?);
        received.push(started.elapsed().as_secs_f64() * 1_000.0);
        let body: serde_json::Value = serde_json::from_str(&text)?;
        took.push(started.elapsed().as_secs_f64() * 1_000.0);
        ensure!(status.is_success() || status == 404, "{path} was answered {status} {body}");
    }
    received.sort_by(f64::total_cmp);
    took.sort_by(f64::total_cmp);
    let how = format!("{} pages of 100 firings, each once, in HTTP, one node: {what}", took.len());
    report.add("history_page_p50_ms", "ms", vec![quantile(&took, 50)], how.clone());
    report.add("history_page_p99_ms", "ms", vec![quantile(&took, 99)], how);
    let how = "the same until the last byte, before the bench parses the JSON".to_owned();
    report.add("history_page_received_p99_ms", "ms", vec![quantile(&received, 99)], how);
    Ok(())
}

async fn explain(cluster: &Cluster, query: &Query) -> Result<ApiResponse> {
    let path = format!("/v1/explain/{}?at={}", query.name, timestamp_text(query.at));
    Ok(cluster.api(NODE).get(&path).await?)
}

/// Runs the command line for some queries.
fn by_command(cluster: &Cluster, report: &mut Report, queries: &[(Picked, Query)]) -> Result<()> {
    let mut took = Vec::new();
    for (_, query) in queries {
        let started = Instant::now();
        let output =
            run_to_end(cluster.command(&["explain", &query.name, "--at", &timestamp_text(query.at)]));
        took.push(started.elapsed().as_secs_f64() * 1_000.0);
        ensure!(output.code == Some(0), "explain: {output}");
    }
    let how = format!("`campanile explain NAME --at T`, {} processes from start to end", took.len());
    report.add("explain_command_ms", "ms", took, how);
    Ok(())
}

/// Returns the smallest value of `sorted` that is not exceeded by `percent` of the values.
fn quantile(sorted: &[f64], percent: usize) -> f64 {
    let position = (sorted.len() * percent).div_ceil(100).saturating_sub(1);
    sorted.get(position).copied().unwrap_or(f64::NAN)
}
