//! The ledger of a simulated world, and helpers that verify it.

use std::collections::BTreeMap;

use campanile_core::machine::Machine;
use campanile_core::model::event::EventRow;
use campanile_core::plan::FiringHistory;
use campanile_core::primitives::format::FormatVersion;
use campanile_core::primitives::id::{LogIndex, RerunNumber, ScheduleUid};
use campanile_core::primitives::time::{Span, Timestamp};
use campanile_core::verify::{Report, RowPosition, Scope, Verifier};

use crate::world::World;

/// Ledger rows, each with the index of its log entry.
pub type Ledger = Vec<(LogIndex, EventRow)>;

/// Applies the log of a world again and returns its ledger.
pub fn ledger_of(world: &World) -> Ledger {
    let mut replica = Machine::at_version(FormatVersion::NEWEST);
    let rows = world.log.iter().flat_map(|(index, command)| {
        let rows = replica.apply(*index, command).1;
        rows.into_iter().map(|row| (*index, row)).collect::<Ledger>()
    });
    rows.collect()
}

/// Verifies a ledger without a grace period: a due time that is not decided is missing.
pub fn verify(ledger: &[(LogIndex, EventRow)]) -> Report {
    verify_in(Scope { grace_period: Span::ZERO, ..Scope::default() }, ledger)
}

pub fn verify_in(scope: Scope, ledger: &[(LogIndex, EventRow)]) -> Report {
    let mut verifier = Verifier::new(scope);
    verifier.begins_in(FormatVersion::NEWEST);
    push_all(&mut verifier, ledger);
    verifier.finish()
}

pub fn push_all(verifier: &mut Verifier, ledger: &[(LogIndex, EventRow)]) {
    let mut position = RowPosition::default();
    for (index, row) in ledger {
        position = if *index == position.index {
            RowPosition { n: position.n + 1, ..position }
        } else {
            RowPosition { index: *index, n: 0 }
        };
        verifier.push(position, row);
    }
}

/// A history without firings.
pub struct NoPast;

impl FiringHistory for NoPast {
    fn runs(&self, _: ScheduleUid, _: Timestamp, _: Timestamp) -> BTreeMap<Timestamp, RerunNumber> {
        BTreeMap::new()
    }
}
