//! Checks that a sweep has reached every kind of fault, every operation of the log and all important branches of the
//! product, and has filled every table.

use std::collections::BTreeMap;

use campanile_core::machine::command::Operation;
use campanile_core::model::event::{Event, EventRow, SkipReason};

use campanile_core::machine::Machine;

use super::fault::FaultKind;
use super::history::{CallResult, History};

/// How often each branch was reached, by name.
pub type Reached = BTreeMap<&'static str, u64>;

/// Returns the branches that a run has reached.
pub fn reached(rows: &[(u64, EventRow)], history: &History, met: &Reached) -> Reached {
    let mut reached = met.clone();
    let mut note = |name| *reached.entry(name).or_default() += 1;
    for (_, row) in rows {
        match &row.event {
            Event::Fired { kind, .. } => note(match kind.as_str() {
                "catch_up" => "catch-up run",
                "manual" => "fired manually",
                "backfill" => "fired by a backfill",
                "timer" => "timer fired",
                "rerun" => "fired again",
                "follow_up" | "notification" => "follow-up fired",
                _ => "fired",
            }),
            Event::Joined { missing, firing: Some(_), .. } => {
                note(if missing.is_empty() { "started after others" } else { "missing upstream reported" });
            }
            Event::Skipped { reason: SkipReason::Frozen(_), .. } => note("skipped in a freeze"),
            Event::Skipped { reason: SkipReason::NamespaceLimit(_), .. } => note("skipped at a limit"),
            Event::Skipped { .. } => note("skipped"),
            Event::WorkerAssigned { .. } => note("fired for one of all workers"),
            Event::AttemptEnded { report: None, .. } => note("lease expired"),
            Event::Outage { .. } => note("outage recorded"),
            Event::LeaderEpoch { .. } => note("leader elected"),
            Event::MembersChanged { .. } => note("membership changed"),
            Event::LedgerTruncated { .. } => note("ledger rows deleted"),
            Event::CheckpointCompleted { .. } => note("checkpoint completed"),
            Event::Errored { .. } => note("errored"),
            _ => {}
        }
    }
    for call in &history.calls {
        match &call.ended {
            Some((_, CallResult::Unknown)) => note("outcome unknown"),
            Some((_, CallResult::Fail(_, code))) if code == "lease_lost" => note("lease lost"),
            Some((_, CallResult::Fail(_, code))) if code == "no_quorum" => note("no-quorum error returned"),
            _ => {}
        }
    }
    for message in &history.messages {
        note(if message.answered == Some(200) { "message accepted" } else { "message not accepted" });
        for event in message.body["events"].as_array().into_iter().flatten() {
            match event["kind"].as_str() {
                Some("missing") => note("missing success reported"),
                Some("worker_away") => note("absent worker reported"),
                _ => {}
            }
        }
    }
    history.backups.iter().for_each(|_| note("backup taken"));
    super::workload::coverage::met(history).into_iter().for_each(note);
    reached
}

/// Branches that a large sweep must reach.
pub const WANTED: &[&str] = &[
    "answered among silent connections",
    "join requested",
    "asked to transfer to itself",
    "clock guard blocked decisions",
    "clock jump held",
    "election lost",
    "fired",
    "timer fired",
    "started after others",
    "missing upstream reported",
    "catch-up run",
    "foreign disk rejected",
    "forwarded request rejected",
    "old copy detected",
    "snapshot taken",
    "joined with an empty disk",
    "leader killed during membership change",
    "leadership transferred",
    "leap not followed",
    "lease expired",
    "lease lost",
    "permanent link failure",
    "permanent one-way link failure",
    "log purged",
    "log time held back",
    "permanent node failure",
    "membership changed",
    "no-quorum error returned",
    "leader stepped down",
    "leader elected",
    "outcome unknown",
    "packet arrived after its sender died",
    "errored",
    "stale plan rejected",
    "removed node stopped",
    "restart from snapshot",
    "ledger rows deleted",
    "snapshot installed",
    "states compared",
    "stale leader rejected",
    "sync during a read of the log",
    "torn ledger tail",
    "skipped in a freeze",
    "skipped at a limit",
    "fired for one of all workers",
    "message accepted",
    "message not accepted",
    "missing success reported",
    "absent worker reported",
    "broken worker found",
    "backup taken",
    "cluster restored",
    "held restore released",
];

/// Returns the faults and branches that a sweep with these kinds of faults has not reached.
pub fn missing(
    faults: &BTreeMap<FaultKind, u64>,
    reached: &Reached,
    kinds: &[FaultKind],
) -> Vec<&'static str> {
    let absent = kinds.iter().filter(|kind| !faults.contains_key(kind));
    let tables: Vec<&str> = Machine::default().fills().iter().map(|fill| fill.table).collect();
    // These occur only in a restored cluster, whose log the checker does not follow. The random transcripts of `core`
    // cover them.
    let operations =
        Operation::NAMES.iter().filter(|name| !["record_restore", "release_restore"].contains(name));
    let wanted = WANTED.iter().chain(operations).chain(&tables).chain(super::workload::WANTED);
    let unmet = wanted.filter(|branch| reached.get(*branch).is_none_or(|count| *count == 0));
    absent.map(|kind| kind.name()).chain(unmet.copied()).collect()
}
