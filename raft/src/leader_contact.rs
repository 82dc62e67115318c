//! Tracks when this node last had contact with a working leader, to report periods without a leader.
//!
//! A leader that committed no epoch could not commit anything, so its heartbeats do not count. Times are on the
//! monotonic clock: a change of the wall clock cannot create or hide such a period. The state machine decides which
//! ones count as outages.

use parking_lot::Mutex;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

use campanile_core::machine::Machine;
use campanile_core::primitives::id::{Epoch, Term};
use campanile_core::primitives::time::{Span, Timestamp};

use crate::view::AppliedState;

/// The last contact with a working leader.
#[derive(Debug)]
pub struct LeaderContact {
    view: Arc<AppliedState>,
    last_contact: Mutex<Option<Instant>>,
}

impl LeaderContact {
    pub fn new(view: Arc<AppliedState>) -> Self {
        Self { view, last_contact: Mutex::default() }
    }

    /// Records that the leader of `term` worked at `at`: it sent a message, or a majority answered it.
    pub fn record(&self, term: Term, at: Instant) {
        if self.view.machine().current_leader().term != term {
            return;
        }
        let mut last_contact = self.last_contact.lock();
        *last_contact = (*last_contact).max(Some(at));
    }

    /// Returns the time since the last contact. `None` if there was none since this node started.
    pub fn elapsed(&self) -> Option<Duration> {
        self.last_contact.lock().map(|at| at.elapsed())
    }

    /// Returns when the cluster lost its last leader, for an entry with the timestamp `at`. `None` before the first
    /// leader. The result is never earlier than the log's last entry, which is all that a restarted node knows.
    pub fn leaderless_since(&self, at: Timestamp, machine: &Machine) -> Option<Timestamp> {
        since(at, self.elapsed(), machine)
    }
}

fn since(at: Timestamp, silence: Option<Duration>, machine: &Machine) -> Option<Timestamp> {
    if machine.epoch() == Epoch(0) {
        return None;
    }
    let millis = |silence: Duration| u64::try_from(silence.as_millis()).unwrap_or(u64::MAX);
    let last_contact = silence.map(|silence| at - Span::from_millis(millis(silence)));
    Some(last_contact.unwrap_or(machine.clock()).max(machine.clock()).min(at))
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use campanile_core::machine::command::{Command, LeaderEpoch, Operation};
    use campanile_core::primitives::id::{LogIndex, NodeId};

    use super::*;

    /// Returns a machine with a leader that began at `at` in `term`.
    fn machine(term: u64, at: i64) -> Machine {
        let mut machine = Machine::default();
        let (node, term) = (NodeId(1), Term(term));
        let body = Operation::LeaderEpoch(LeaderEpoch {
            node,
            incarnation: 1,
            term,
            ledger: None,
            leaderless_since: None,
        });
        machine.apply(LogIndex(1), &Command { at: Timestamp::from_millis(at), epoch: Epoch(0), body });
        machine
    }

    fn last_contact(at: i64, silence: Option<u64>, machine: &Machine) -> Option<i64> {
        since(Timestamp::from_millis(at), silence.map(Duration::from_millis), machine)
            .map(Timestamp::as_millis)
    }

    #[test]
    fn a_gap_begins_at_the_last_leader_contact_but_not_before_the_last_log_entry() {
        let machine = machine(3, 50_000);
        assert_eq!(last_contact(60_000, Some(4_000), &machine), Some(56_000));
        assert_eq!(last_contact(60_000, Some(40_000), &machine), Some(50_000));
        assert_eq!(
            last_contact(60_000, None, &machine),
            Some(50_000),
            "the log is all that is known after a restart"
        );
        assert_eq!(last_contact(60_000, Some(0), &machine), Some(60_000));
        assert_eq!(
            last_contact(60_000, Some(4_000), &Machine::default()),
            None,
            "there was no leader before"
        );
    }

    #[test]
    fn only_contact_with_a_leader_that_committed_an_epoch_counts() {
        let leader_contact = LeaderContact::new(Arc::new(AppliedState::new(machine(3, 50_000))));
        leader_contact.record(Term(4), Instant::now());
        assert_eq!(*leader_contact.last_contact.lock(), None, "it was elected but committed no epoch");
        let now = Instant::now();
        leader_contact.record(Term(3), now);
        leader_contact.record(Term(3), now.checked_sub(Duration::from_secs(9)).unwrap());
        assert_eq!(*leader_contact.last_contact.lock(), Some(now), "it never goes back");
    }
}
