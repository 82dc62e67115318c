//! A command or event for everything that format version 6 adds.

use std::sync::Arc;

use campanile_core::machine::command::{
    ClaimDeployment, Command, OpenProblem, Operation, PutMaintenance, PutSchedule, RecordPing, RecordRestore,
    ReleaseRestore, RenameTask, Rerun, Trigger, UpdateProblems,
};
use campanile_core::model::definition::{Definition, Policy, ScheduleName};
use campanile_core::model::event::{Event, EventRow};
use campanile_core::model::firing::RunsFor;
use campanile_core::primitives::format::{Needs, Since};
use campanile_core::primitives::id::{Epoch, LogIndex, ScheduleUid};
use campanile_core::recurrence::period::Period;
use campanile_core::state::deployment::DeploymentId;
use campanile_core::state::problem::{ClusterProblem, Reason};

use super::values::{UID, at, firing, plain};

fn period() -> Period {
    Period { from: at(2), until: at(4) }
}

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
            summary: Default::default(),
            since: at(2),
            text: "node 2 is lost".into(),
        }]),
        outage_from: Some(at(3)),
        needs: Needs,
    };
    let [from, to] = ["a/b", "a/c"].map(|name| ScheduleName::parse(name).unwrap());
    let new = [
        Operation::UpdateProblems(update),
        Operation::RecordRestore(RecordRestore {
            from: at(1),
            hold: true,
            analysis: Since(None),
            needs: Needs,
        }),
        Operation::ReleaseRestore(ReleaseRestore { skip: true, request: plain(), needs: Needs }),
        Operation::ClaimDeployment(ClaimDeployment {
            deployment: DeploymentId { application: from.clone(), id: "d".into() },
            force: false,
            process: Since(Some(5)),
            has_stopped: Since(true),
            request: plain(),
            needs: Needs,
            ttl: Since::default(),
        }),
        Operation::RenameTask(RenameTask { from, to, request: plain(), needs: Needs }),
    ];
    let older =
        super::commands::commands().into_iter().map(|command| command.body).chain(super::teams::operations());
    let all = new.into_iter().chain(older.filter_map(with_new_fields));
    all.map(|body| Command { at: at(4), epoch: Epoch(1), body }).collect()
}

/// Returns commands that fill the parts of the state that this version adds: a reported problem and a held restore.
pub(super) fn state() -> Vec<Operation> {
    let problem = ClusterProblem {
        key: "lost/2".into(),
        summary: Default::default(),
        since: at(2),
        text: "node 2 is lost".into(),
    };
    let failing = OpenProblem {
        uid: ScheduleUid(UID),
        reason: Reason::Stuck,
        since: at(1),
        firing: None,
        text: "it hangs".into(),
    };
    let update = UpdateProblems { opened: vec![failing], cluster: Some(vec![problem]), ..Default::default() };
    vec![
        Operation::UpdateProblems(update),
        Operation::RecordRestore(RecordRestore {
            from: at(1),
            hold: true,
            analysis: Since(None),
            needs: Needs,
        }),
    ]
}

fn with_new_fields(older: Operation) -> Option<Operation> {
    Some(match older {
        Operation::PutMaintenance(put) => {
            Operation::PutMaintenance(PutMaintenance { catch_up: Since(true), ..put })
        }
        Operation::RecordPing(ping) => Operation::RecordPing(RecordPing { run: Since(Some(5)), ..ping }),
        Operation::Trigger(trigger) => {
            Operation::Trigger(Trigger { period: Since(Some(period())), ..trigger })
        }
        Operation::Rerun(rerun) => {
            let runs_for = Since(RunsFor { chain_at: Some(at(3)), period: Some(period()) });
            Operation::Rerun(Rerun { runs_for, ..rerun })
        }
        Operation::PutSchedule(put) => {
            let mut policy = Policy::clone(&put.definition.policy);
            policy.after.0.as_mut()?.waits_for_last = Since(true);
            let definition = Definition { policy: Arc::new(policy), ..Definition::clone(&put.definition) };
            Operation::PutSchedule(PutSchedule { definition: Arc::new(definition), ..put })
        }
        _ => return None,
    })
}

pub(super) fn rows() -> Vec<EventRow> {
    let events = [
        Event::Held { uid: ScheduleUid(7), until: at(5), needs: Needs },
        Event::PeriodAssigned { firing: firing(), period: period(), needs: Needs },
        Event::Restored { from: at(1), is_held: true, needs: Needs },
        Event::RestoreReleased { is_skipped: true, by: "ann".into(), needs: Needs },
    ];
    events.map(|event| EventRow { at: at(4), event }).into()
}
