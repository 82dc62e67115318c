//! Generates the ledger of a week with 10,000 schedules, using the real planner and state machine with an accelerated
//! clock. Measures how long `campanile verify` needs for its export, and how fast a node answers `explain` for it.

mod explain_queries;
mod generator;
mod schedules;
mod served_node;

use std::fs::File;
use std::io::BufWriter;
use std::path::Path;
use std::process::Stdio;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use campanile_cluster_tests::binary::campanile;
use campanile_core::machine::Machine;
use campanile_core::model::event::EventRow;
use campanile_core::primitives::format::FormatVersion;
use campanile_core::primitives::id::{LogIndex, Term};
use campanile_core::primitives::time::Span;
use campanile_core::recurrence::cron::parse_timestamp;
use campanile_raft::versioned;
use campanile_storage::archive::ArchiveWriter;
use campanile_storage::ledger::{Head, Position, Row as Stored, chain_hash};
use campanile_testkit::seed::env_number;

use crate::Plan;
use crate::report::Report;
use explain_queries::QuerySampler;
use generator::WeekGenerator;

/// The week in which daylight saving time ends in Europe.
const START: &str = "2026-10-20T00:00:30Z";
const WEEK: Span = Span::from_secs(7 * 86_400);
/// `WEEK_SCHEDULES` selects a smaller number.
const SCHEDULES: usize = 10_000;

struct Week {
    fired: u64,
    rows: u64,
    head: Head,
    /// The state and the term after the last entry.
    end: (Machine, Term),
    queries: QuerySampler,
}

pub(crate) async fn measure(plan: &Plan, report: &mut Report) -> Result<()> {
    let dir = tempfile::tempdir()?;
    let file = dir.path().join("week.ledger");
    let schedules = plan.scaled(env_number("WEEK_SCHEDULES", SCHEDULES as u64) as usize);
    let began = Instant::now();
    let week = write(plan, schedules, WEEK, &file)?;
    let Week { fired, rows, .. } = week;
    let bytes = std::fs::metadata(&file)?.len();
    println!(
        "   {fired} firings, {rows} rows, {:.1} GB, made in {:.0} s",
        bytes as f64 / 1e9,
        began.elapsed().as_secs_f64()
    );
    let how =
        format!("{schedules} schedules of mixed specs, a week with a change of clocks; all rows: {rows}");
    report.add("ledger_bytes_per_firing", "bytes", vec![bytes as f64 / fired as f64], how);
    let (secs, rss) = verify(&file)?;
    let how = format!("`campanile verify FILE` over {fired} firings, a process of its own");
    report.add("verify_week_s", "s", vec![secs], how.clone());
    report.add("verify_week_rss_mb", "MB", vec![rss], how);

    let backup = dir.path().join("week.campanile");
    served_node::back_up(&file, &week.end, week.head, &backup)?;
    std::fs::remove_file(&file)?;
    let start = parse_timestamp(START).context("a valid time")?;
    let queries = week.queries.all(schedules, start, WEEK);
    served_node::measure(
        plan,
        report,
        &backup,
        &format!("{schedules} schedules, {rows} rows"),
        fired,
        &queries,
    )
    .await
}

/// Writes the export.
fn write(plan: &Plan, schedules: usize, span: Span, file: &Path) -> Result<Week> {
    let start = parse_timestamp(START).context("a valid time")?;
    let mut archive = ArchiveWriter::begin(BufWriter::new(File::create(file)?), b"{}")?;
    archive.base(Head::default())?;
    let mut hash = Head::default().hash;
    let mut queries = QuerySampler::new(plan.seed.rng("questions"));
    let (fired, rows, end) = {
        let sink = |index: LogIndex, rows: &[EventRow]| {
            let mut stored = Vec::with_capacity(rows.len());
            for (n, row) in (0..).zip(rows) {
                queries.see(row);
                let body = versioned::encode_row(FormatVersion::NEWEST, row)?;
                let position = Position::new(index.0, n);
                hash = chain_hash(&hash, position, &body);
                stored.push(Stored { position, hash, body: body.into() });
            }
            archive.rows(&stored)?;
            Ok(())
        };
        let mut generator = WeekGenerator::begin(start, schedules, plan.seed.rng("week"), sink)?;
        generator.simulate_until(start + span)?;
        let end = generator.rest()?;
        (generator.fired, generator.rows, end)
    };
    let head = archive.head();
    archive.end()?.into_inner()?.sync_all()?;
    Ok(Week { fired, rows, head, end, queries })
}

/// Runs the command, and returns its seconds and its maximum memory in megabytes.
fn verify(file: &Path) -> Result<(f64, f64)> {
    let began = Instant::now();
    let mut child = campanile(["verify", "-o", "json"])
        .arg(file)
        .stdout(Stdio::null())
        .spawn()
        .context("starting campanile verify")?;
    let mut peak = 0.0_f64;
    let status = loop {
        peak = peak.max(peak_memory(child.id()).unwrap_or(0.0));
        if let Some(status) = child.try_wait()? {
            break status;
        }
        std::thread::sleep(Duration::from_millis(20));
    };
    ensure!(status.success(), "verify found something in a good week");
    Ok((began.elapsed().as_secs_f64(), peak))
}

/// Returns the maximum memory of a process in megabytes; `None` if it has exited.
fn peak_memory(pid: u32) -> Option<f64> {
    let status = std::fs::read_to_string(format!("/proc/{pid}/status")).ok()?;
    let line = status.lines().find_map(|line| line.strip_prefix("VmHWM:"))?;
    line.trim().trim_end_matches(" kB").trim().parse::<f64>().ok().map(|kilobytes| kilobytes / 1_024.0)
}
