//! The promises of `overlap: auto`: a scheduled run does not start beside another, unless that one is out of contact, and
//! it waits for nothing else.
//!
//! The checks read commands, rows and plain fields of the state. They call none of the code that decides.

use std::collections::BTreeSet;

use campanile_core::machine::command::Operation;
use campanile_core::model::definition::Overlap;
use campanile_core::model::event::Event;
use campanile_core::model::firing::{Firing, FiringId, FiringKind, Phase};
use campanile_core::primitives::id::AttemptNumber;

use super::audit::Entry;

#[derive(Default, Clone)]
pub struct Locks {
    silent: BTreeSet<(FiringId, AttemptNumber)>,
    /// The runs that were decided with `auto`, while no edit has allowed them to overlap.
    serial: BTreeSet<FiringId>,
}

fn is_scheduled(kind: FiringKind) -> bool {
    matches!(kind, FiringKind::Scheduled | FiringKind::CatchUp)
}

impl Locks {
    pub fn check(&mut self, entry: &Entry<'_>) {
        let runs = |id: FiringId, attempt| {
            entry.after.firing(id).and_then(|it| it.lease()).is_some_and(|it| it.attempt == attempt)
        };
        if let Operation::UpdateContact(update) = &entry.command.body
            && entry.command.epoch == entry.before.epoch()
            && entry.command.at >= entry.before.clock()
        {
            self.silent.retain(|attempt| !update.regained.contains(attempt));
            self.silent.extend(&update.lost);
        }
        self.silent.retain(|(id, attempt)| runs(*id, *attempt));
        for row in entry.rows {
            match &row.event {
                Event::Fired { firing, kind, .. } if is_scheduled(*kind) => {
                    let is_auto = entry
                        .after
                        .firing(*firing)
                        .is_some_and(|it| it.definition.policy.overlap == Overlap::AUTO);
                    self.serial.extend(is_auto.then_some(*firing));
                }
                Event::Defined { uid, definition, .. } if definition.policy.overlap == Overlap::Allow => {
                    self.serial.retain(|id| id.uid != *uid);
                }
                Event::AttemptStarted { firing, lease }
                    if self.serial.contains(firing) && runs(*firing, lease.attempt) =>
                {
                    let is_earlier = |other: &Firing| {
                        other.lease().is_some_and(|it| it.fencing_token < lease.fencing_token)
                    };
                    let mut others =
                        entry.after.live_firings_of(firing.uid).filter(|it| is_scheduled(it.kind));
                    let beside = others.find(|other| is_earlier(other) && !self.is_silent(other));
                    assert!(beside.is_none(), "a run has started beside {beside:?}");
                }
                _ => {}
            }
        }
        // A restore can bring back firings that this has forgotten, which are then not checked.
        self.serial.retain(|id| entry.after.firing(*id).is_some());
        for id in &self.serial {
            self.waits_for_a_reason(entry, entry.after.firing(*id).expect("it is unfinished"));
        }
    }

    fn is_silent(&self, firing: &Firing) -> bool {
        self.silent.contains(&(firing.id, firing.attempt))
    }

    /// A key has more reasons: the other schedules with it can have strict rules.
    fn waits_for_a_reason(&self, entry: &Entry<'_>, run: &Firing) {
        if run.phase != Phase::Blocked || run.definition.concurrency_key.is_some() {
            return;
        }
        let mut others = entry.after.live_firings_of(run.id.uid).filter(|it| is_scheduled(it.kind));
        let holds_it_up = |other: &Firing| {
            other.phase != Phase::Blocked && !(self.is_silent(other) && self.serial.contains(&other.id))
        };
        assert!(others.any(|other| holds_it_up(other)), "{:?} waits, although no run is ahead of it", run.id);
    }
}
