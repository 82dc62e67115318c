//! A command for everything that format version 7 adds. It adds no event.

use std::sync::Arc;

use campanile_core::command::{
    ChangeTimers, Command, DismissFailure, ExtendLease, LeaseOps, Operation, PutMaintenance, PutSchedule,
    RecordRestore, Rerun, SetTimer, TimerChange, Trigger, When,
};
use campanile_core::definition::{self, Definition, NoticeKind, NotifySettings, Policy, Target};
use campanile_core::format::{Needs, Since};
use campanile_core::id::{BackfillId, Epoch, ScheduleUid};
use campanile_core::period::Period;
use campanile_core::state::recovery_window::BackupAnalysis;
use campanile_core::timer::TimerLimits;
use campanile_core::trace::TraceContext;

use super::values::{at, name, plain};

pub(super) fn commands() -> Vec<Command> {
    let mut analysis = BackupAnalysis::default();
    analysis.paused.insert(ScheduleUid(7));
    analysis.frozen.insert(ScheduleUid(8));
    analysis.paused_queues.insert("q".into());
    analysis.backfills.insert(BackfillId(9), 3);
    analysis.periods.insert(ScheduleUid(10), Period { from: at(2), until: at(4) });
    let restore =
        RecordRestore { from: at(1), hold: true, analysis: Since(Some(Arc::new(analysis))), needs: Needs };
    let dismiss = DismissFailure { name: name(), request: plain(), needs: Needs };
    let older =
        super::commands::commands().into_iter().map(|command| command.body).chain(super::teams::operations());
    let new = [Operation::RecordRestore(restore), Operation::DismissFailure(dismiss)];
    let bodies = new.into_iter().chain(older.filter_map(with_new_fields));
    bodies.map(|body| Command { at: at(4), epoch: Epoch(1), body }).collect()
}

fn with_new_fields(old: Operation) -> Option<Operation> {
    let trace = Since(TraceContext::parse("00-0af7651916cd43dd8448eb211c80319c-00f067aa0ba902b7-01"));
    Some(match old {
        Operation::Trigger(trigger) => Operation::Trigger(Trigger { trace, ..trigger }),
        Operation::Rerun(rerun) => Operation::Rerun(Rerun { trace, ..rerun }),
        Operation::PutMaintenance(put) => {
            Operation::PutMaintenance(PutMaintenance { catch_up: Since(true), run_once: Since(true), ..put })
        }
        Operation::PutSchedule(put) if put.definition.policy.after.0.is_some() => {
            let command = definition::Command {
                success_codes: Since([1].into()),
                ..definition::Command::new("true", "q")
            };
            let notify =
                NotifySettings { on: [NoticeKind::Output(Needs)].into(), ..NotifySettings::default() };
            let policy = Arc::new(Policy { notify: Some(Arc::new(notify)), ..Policy::default() });
            let definition =
                Definition { policy, ..Definition::new(Vec::new(), Target::Command(Box::new(command))) };
            Operation::PutSchedule(PutSchedule { definition: Arc::new(definition), ..put })
        }
        Operation::LeaseOps(work) => {
            let extend = ExtendLease { checkpoint: Since(Some("7".into())), ..work.extends.first()?.clone() };
            let set = SetTimer { when: When::At(at(5)), payload: "1".into(), if_absent: false, trace };
            let timers = ChangeTimers {
                name: name(),
                staged: None,
                changes: [TimerChange { key: "a".into(), set: Some(set) }].into(),
                limits: TimerLimits::default(),
                request: plain(),
            };
            Operation::LeaseOps(LeaseOps {
                extends: vec![extend],
                timers: Since(vec![timers]),
                ..LeaseOps::default()
            })
        }
        _ => return None,
    })
}
