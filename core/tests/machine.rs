//! Tests the machine and the planner in cases that do not suit a transcript.

mod backfills;
mod plan;
mod queues;

use campanile_core::command::Command;
use campanile_core::id::{Epoch, LogIndex, NodeId, Term};
use campanile_core::machine::Machine;
use campanile_core::time::Timestamp;

use crate::world::values::leader_epoch;

/// Returns a machine that node 1 leads since `at`, in epoch 1.
fn machine_with_leader(at: Timestamp) -> Machine {
    let mut machine = Machine::default();
    machine.apply(LogIndex(1), &Command { at, epoch: Epoch(0), body: leader_epoch(NodeId(1), Term(1)) });
    machine
}
