//! A command or event for everything that format version 6 adds.

use campanile_core::command::{Command, OpenProblem, Operation, UpdateProblems};
use campanile_core::event::EventRow;
use campanile_core::format::Needs;
use campanile_core::id::{Epoch, LogIndex, ScheduleUid};
use campanile_core::problem::{ClusterProblem, Reason};

use super::values::at;

pub(super) fn commands() -> Vec<Command> {
    let uid = ScheduleUid(7);
    let update = UpdateProblems {
        opened: vec![OpenProblem {
            uid,
            reason: Reason::Stuck,
            since: at(1),
            firing: None,
            text: "it hangs".into(),
        }],
        closed: vec![(uid, LogIndex(9))],
        muted: vec![uid],
        cluster: Some(vec![ClusterProblem {
            key: "lost/2".into(),
            since: at(2),
            text: "node 2 is lost".into(),
        }]),
        outage_from: Some(at(3)),
        needs: Needs,
    };
    vec![Command { at: at(4), epoch: Epoch(1), body: Operation::UpdateProblems(update) }]
}

pub(super) fn rows() -> Vec<EventRow> {
    Vec::new()
}
