//! A rejected command creates no rows. If it has a stale epoch or would move the log's time back, it changes nothing at
//! all.

use campanile_core::machine::Machine;
use campanile_core::model::reply::Reply;
use campanile_core::primitives::id::LogIndex;

use super::{Findings, Invariant, is_admitted};
use crate::history::CommittedEntry;

#[derive(Debug)]
pub(super) struct RejectionsChangeNothing;

impl Invariant for RejectionsChangeNothing {
    fn name(&self) -> &'static str {
        "rejected commands change nothing"
    }

    fn step(&mut self, step: &CommittedEntry<'_>, found: &mut Findings) {
        let Reply::Rejected(why) = step.reply else { return };
        if let Some(row) = step.rows.first() {
            found.add(self.name(), || {
                format!("entry {} was refused ({why:?}) and wrote {:?}", step.index, row.event)
            });
        }
        // These two kinds of rejections are rare, so the whole state can be compared.
        if !is_admitted(step) && !is_unchanged(step) {
            found.add(self.name(), || {
                format!("entry {} was refused ({why:?}) and changed the machine", step.index)
            });
        }
    }
}

fn is_unchanged(step: &CommittedEntry<'_>) -> bool {
    let mut passed = Machine::clone(step.before);
    passed.pass(LogIndex(step.index));
    passed == *step.after
}
