//! Script commands for the loss of a cluster, and its restore from a backup.

use campanile_core::machine::Machine;
use campanile_core::machine::command::{Operation, ReleaseRestore};
use campanile_core::primitives::format::{FormatVersion, Needs};
use campanile_core::primitives::time::Timestamp;

use super::audit::Audit;
use super::past_times::Ledger;
use super::verbs::request;
use super::{Runner, Words};

/// Everything that a restore brings back.
#[derive(Clone)]
pub struct Backup {
    machine: Machine,
    rows: usize,
    past: Ledger,
    audit: Audit,
}

/// `back-up`.
pub fn back_up(runner: &mut Runner) -> Vec<String> {
    let (machine, past, audit) = (runner.machine.clone(), runner.past.clone(), runner.audit.clone());
    runner.backup = Some(Backup { machine, rows: runner.rows.len(), past, audit });
    vec![]
}

/// `restore [hold] [version=6]`: forgets all that has happened since the backup, and begins as a restored node does.
pub fn restore(runner: &mut Runner, words: &Words) -> Vec<String> {
    let Some(Backup { machine, rows, past, mut audit }) = runner.backup.clone() else {
        return vec!["no backup".into()];
    };
    runner.rows.truncate(rows);
    audit.recovery.restore(&machine, &runner.audit.recovery);
    audit.cases = std::mem::take(&mut runner.audit.cases);
    let from = machine.clock();
    runner.clock = runner.now();
    (runner.machine, runner.past, runner.audit) = (machine, past, audit);
    record(runner, from, words)
}

/// Begins a restored cluster whose recovery window starts at `from`.
pub fn record(runner: &mut Runner, from: Timestamp, words: &Words) -> Vec<String> {
    runner.held.clear();
    runner.execute("leader");
    runner.execute(&format!(
        "format-level {}",
        words.number("version").unwrap_or(FormatVersion::NEWEST.0.into())
    ));
    let now = runner.now();
    let restore = runner.planner.restore(&runner.machine, from, now, words.flag("hold"));
    runner.commit(&runner.command(Operation::RecordRestore(restore)))
}

/// `release [skip]`.
pub fn plan(words: &Words) -> Option<Operation> {
    let release = || ReleaseRestore { skip: words.flag("skip"), request: request(words), needs: Needs };
    (words.verb() == "release").then(|| Operation::ReleaseRestore(release()))
}

/// `gap`: the work that the operator decides about.
pub fn gap(runner: &mut Runner) -> Vec<String> {
    let Some(gap) = runner.machine.held_gap() else { return vec!["not held".into()] };
    let now = runner.now();
    let all = runner.planner.gap_work(&runner.machine, gap, now).into_iter();
    all.map(|it| {
        let rule = if it.is_at_most_once { " at-most-once" } else { "" };
        let backfill = if it.backfill > 0 { format!(" backfill={}", it.backfill) } else { String::new() };
        let follows: String = it.follows.iter().map(|name| format!(" follows={name}")).collect();
        format!(
            "{} times={} fires={} timers={:?} unfinished={}{backfill}{follows}{rule}",
            it.name, it.times, it.fires, it.keys, it.unfinished
        )
    })
    .collect()
}
