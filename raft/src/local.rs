//! Gives mutants access to the clock and the id of the node that applies an entry. [`crate::state_machine`] must not
//! depend on either, so this is empty in releases. With the feature `mutants`, it injects that bug to check that the
//! simulation detects it.

use campanile_core::machine::Machine;
use campanile_core::machine::command::Command;
use campanile_core::model::event::EventRow;
use campanile_core::model::reply::Reply;
use campanile_core::primitives::id::LogIndex;
#[cfg(feature = "mutants")]
use campanile_core::primitives::mutant::{self, Mutant};

use crate::transport::peer_info::WallClock;

/// The clock and the id of this node, which applying must not depend on.
#[derive(Clone, Default)]
pub(crate) struct Local {
    #[cfg(feature = "mutants")]
    node: u64,
    #[cfg(feature = "mutants")]
    clock: Option<WallClock>,
}

#[cfg(not(feature = "mutants"))]
impl Local {
    pub(crate) fn new(_: &WallClock, _: u64) -> Self {
        Self {}
    }

    pub(crate) fn apply(
        &self,
        machine: &mut Machine,
        index: LogIndex,
        command: &Command,
    ) -> (Reply, Vec<EventRow>) {
        machine.apply(index, command)
    }
}

#[cfg(feature = "mutants")]
impl Local {
    pub(crate) fn new(clock: &WallClock, node: u64) -> Self {
        Self { node, clock: Some(clock.clone()) }
    }

    /// Applies a command. A mutant of this replica may change it.
    pub(crate) fn apply(
        &self,
        machine: &mut Machine,
        index: LogIndex,
        command: &Command,
    ) -> (Reply, Vec<EventRow>) {
        mutant::as_replica(self.node, || match &self.clock {
            Some(clock) if mutant::is_on(Mutant::LocalClockInApply) => {
                // Never earlier than the log's time: the machine would reject the command, and no row would show the
                // local clock.
                let at = clock().max(machine.clock());
                machine.apply(index, &Command { at, ..command.clone() })
            }
            _ => machine.apply(index, command),
        })
    }
}

#[cfg(all(test, feature = "mutants"))]
mod tests {
    use std::sync::Arc;

    use campanile_core::machine::command::{LeaderEpoch, Operation};
    use campanile_core::primitives::id::{Epoch, NodeId, Term};
    use campanile_core::primitives::time::Timestamp;

    use super::*;

    #[test]
    fn a_mutant_writes_rows_with_the_local_time_instead_of_the_log_time() {
        let row_times = || {
            let clock: WallClock = Arc::new(|| Timestamp::from_millis(7_777));
            let take = LeaderEpoch {
                node: NodeId(1),
                incarnation: 1,
                term: Term(1),
                ledger: None,
                leaderless_since: None,
            };
            let at = Timestamp::from_millis(5_000);
            let command = Command { at, epoch: Epoch(0), body: Operation::LeaderEpoch(take) };
            let (_, rows) = Local::new(&clock, 1).apply(&mut Machine::default(), LogIndex(1), &command);
            rows.iter().map(|row| row.at.as_millis()).collect::<Vec<_>>()
        };
        assert_eq!(mutant::with(None, row_times), [5_000]);
        assert_eq!(mutant::with(Some(Mutant::LocalClockInApply), row_times), [7_777]);
    }
}
