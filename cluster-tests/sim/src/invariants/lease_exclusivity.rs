//! A firing has at most one running attempt, attempts are numbered without gaps, and fencing tokens only increase: log
//! index × 4096 + position in the entry.

use std::collections::BTreeMap;

use campanile_core::model::attempt::Lease;
use campanile_core::model::event::{AfterAttempt, Event, EventRow};
use campanile_core::model::firing::FiringId;
use campanile_core::primitives::id::{AttemptNumber, FencingToken, LogIndex};

use super::{Findings, Invariant};
use crate::history::CommittedEntry;

/// The attempts of the firings that have not ended.
#[derive(Debug, Default)]
pub(super) struct LeaseExclusivity {
    live: BTreeMap<FiringId, Live>,
    token: Option<FencingToken>,
}

#[derive(Debug, Clone, Copy, Default)]
struct Live {
    attempt: AttemptNumber,
    runs: bool,
}

impl Invariant for LeaseExclusivity {
    fn name(&self) -> &'static str {
        "one lease per firing at a time"
    }

    fn step(&mut self, step: &CommittedEntry<'_>, found: &mut Findings) {
        for row in step.rows {
            if let Some(violation) = self.observe(step.index, row) {
                found.add(self.name(), || format!("entry {}: {violation}", step.index));
            }
        }
    }
}

impl LeaseExclusivity {
    fn observe(&mut self, index: u64, row: &EventRow) -> Option<String> {
        match &row.event {
            Event::Fired { firing, .. } => {
                self.live.insert(*firing, Live::default());
                None
            }
            Event::AttemptStarted { firing, lease } => self.check_start(index, *firing, lease),
            Event::AttemptEnded { firing, outcome: AfterAttempt::End { .. }, .. } => {
                self.live.remove(firing);
                None
            }
            Event::AttemptEnded { firing, .. } => {
                if let Some(live) = self.live.get_mut(firing) {
                    live.runs = false;
                }
                None
            }
            _ => None,
        }
    }

    fn check_start(&mut self, index: u64, firing: FiringId, lease: &Lease) -> Option<String> {
        let token = lease.fencing_token;
        let is_newest = self.token.replace(token).is_none_or(|before| before < token);
        let Some(live) = self.live.get_mut(&firing) else {
            return Some(format!("{firing:?} was begun, and is not live"));
        };
        let before = *live;
        *live = Live { attempt: lease.attempt, runs: true };
        if before.runs {
            Some(format!("{firing:?} began attempt {} inside attempt {}", lease.attempt, before.attempt))
        } else if lease.attempt.0 != before.attempt.0 + 1 {
            Some(format!("{firing:?} began attempt {} after attempt {}", lease.attempt, before.attempt))
        } else if !is_newest || token.index() != LogIndex(index) {
            Some(format!(
                "{firing:?} got the token {token}, which is of another entry or older than the last"
            ))
        } else {
            None
        }
    }
}
