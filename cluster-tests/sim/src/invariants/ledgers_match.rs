//! The ledger of each node has the same rows as the committed log, in complete entries.
//!
//! Old entries may be missing because of retention, and the latest ones because the node lags. The rows include
//! membership changes.

use campanile_core::model::event::{Event, EventRow};

use super::{Findings, Invariant};
use crate::history::FinalState;

#[derive(Debug)]
pub(super) struct LedgersMatch;

impl Invariant for LedgersMatch {
    fn name(&self) -> &'static str {
        "ledgers match"
    }

    fn end(&mut self, end: &FinalState<'_>, found: &mut Findings) {
        let kept_from = kept_from(end.rows);
        for (node, rows) in end.ledgers {
            if let Some(violation) = violation(rows, end.rows, kept_from) {
                found.add(self.name(), || format!("node {node} {violation}"));
            }
        }
    }
}

/// Returns the first entry whose rows retention has kept.
pub(super) fn kept_from(rows: &[(u64, EventRow)]) -> u64 {
    let truncated = rows.iter().filter_map(|(_, row)| match row.event {
        Event::LedgerTruncated { before } => Some(before.0),
        _ => None,
    });
    truncated.max().unwrap_or(0)
}

/// Like [`violation`], for rows that must also have the end of the log.
pub(super) fn compare_up_to_end(
    rows: &[(u64, EventRow)],
    log: &[(u64, EventRow)],
    kept_from: u64,
) -> Option<String> {
    let [last, wanted] =
        [rows, log].map(|rows| rows.last().map(|(index, _)| *index).filter(|index| *index >= kept_from));
    violation(rows, log, kept_from)
        .or_else(|| (last != wanted).then(|| format!("ends at entry {last:?}, and the log at {wanted:?}")))
}

/// Returns the first difference between the rows of a node and the log.
fn violation(rows: &[(u64, EventRow)], log: &[(u64, EventRow)], kept_from: u64) -> Option<String> {
    let (first, last) = (rows.first()?.0, rows.last()?.0);
    let from = log.partition_point(|(index, _)| *index < first);
    if let Some((index, _)) = log[..from].iter().find(|(index, _)| *index >= kept_from) {
        return Some(format!("begins at entry {first}, and lacks entry {index}, which was not dropped"));
    }
    let to = log.partition_point(|(index, _)| *index <= last);
    let wanted = &log[from..to];
    let parts = rows.iter().zip(wanted).find(|(has, wants)| has != wants);
    if let Some(((index, row), (of, wanted))) = parts {
        return Some(format!("has {row:?} at entry {index}, where the log has {wanted:?} at entry {of}"));
    }
    (rows.len() != wanted.len()).then(|| {
        format!("has {} rows of entries {first} to {last}, and the log {}", rows.len(), wanted.len())
    })
}
