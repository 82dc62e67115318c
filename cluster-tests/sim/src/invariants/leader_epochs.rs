//! The epoch of a leader is the index of its first entry. Epochs and terms only increase, a term has one leader (Raft
//! §5.1, §5.2), and commands of earlier leaders are rejected.

use std::collections::BTreeMap;

use campanile_core::machine::command::{LeaderEpoch, Operation};
use campanile_core::model::event::Event;
use campanile_core::model::reply::Reply;
use campanile_core::primitives::id::{Epoch, NodeId, Term};

use super::{Findings, Invariant, is_admitted};
use crate::history::CommittedEntry;

/// The leaders of all terms.
#[derive(Debug, Default)]
pub(super) struct LeaderEpochs {
    epoch: Epoch,
    term: Term,
    leaders: BTreeMap<Term, NodeId>,
}

impl Invariant for LeaderEpochs {
    fn name(&self) -> &'static str {
        "leader epochs increase"
    }

    fn step(&mut self, step: &CommittedEntry<'_>, found: &mut Findings) {
        let index = step.index;
        if !is_admitted(step) {
            return;
        }
        if let Operation::LeaderEpoch(leader_epoch) = &step.command.body {
            return self.start_epoch(step, leader_epoch, found);
        }
        let (claimed, current) = (step.command.epoch, self.epoch);
        if claimed != current {
            found.add(self.name(), || {
                format!("entry {index} of epoch {claimed} was taken in epoch {current}")
            });
        }
        if step.after.epoch() != current {
            let after = step.after.epoch();
            found.add(self.name(), || format!("entry {index} changed the epoch {current} to {after}"));
        }
    }
}

impl LeaderEpochs {
    fn start_epoch(&mut self, step: &CommittedEntry<'_>, leader_epoch: &LeaderEpoch, found: &mut Findings) {
        let (index, epoch) = (step.index, Epoch(step.index));
        let logged = step.rows.iter().find_map(|row| match row.event {
            Event::LeaderEpoch { epoch, .. } => Some(epoch),
            _ => None,
        });
        if *step.reply != Reply::LeaderEpoch(epoch) || logged != Some(epoch) || step.after.epoch() != epoch {
            found.add(self.name(), || {
                format!(
                    "entry {index} made epoch {:?}, and wrote {logged:?} and {:?}",
                    step.after.epoch(),
                    step.reply
                )
            });
        }
        if epoch <= self.epoch || leader_epoch.term < self.term || leader_epoch.term.0 > step.term {
            let (before, term) = (self.epoch, self.term);
            found.add(self.name(), || {
                let (new_term, entry_term) = (leader_epoch.term, step.term);
                format!(
                    "entry {index} of term {entry_term} began an epoch in term {new_term} after epoch {before} \
                     of term {term}"
                )
            });
        }
        let leader = *self.leaders.entry(leader_epoch.term).or_insert(leader_epoch.node);
        if leader != leader_epoch.node {
            found.add(self.name(), || {
                format!("{leader} and {} led in term {}", leader_epoch.node, leader_epoch.term)
            });
        }
        (self.epoch, self.term) = (epoch, leader_epoch.term.max(self.term));
    }
}
