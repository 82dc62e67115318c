//! A command for everything that format version 7 adds. It adds no event.

use std::sync::Arc;

use campanile_core::machine::command::{
    ChangeTimers, Command, DismissFailure, ExtendLease, LeaseFromQueue, LeaseOps, Operation, Precondition,
    PutMaintenance, PutSchedule, RecordRestore, ReleaseRestore, Rerun, ScheduleVersion, SetTimer,
    SettleAttempt, TimerChange, Trigger, When,
};
use campanile_core::model::attempt::{AttemptReport, AttemptResult};
use campanile_core::model::definition::{
    self, Action, Definition, NoticeKind, NotifySettings, Overlap, Policy, ScheduleName, Target, WorkerLabels,
};
use campanile_core::model::firing::FiringId;
use campanile_core::model::timer::TimerLimits;
use campanile_core::model::trace::TraceContext;
use campanile_core::primitives::format::{Needs, Since};
use campanile_core::primitives::id::{AttemptNumber, BackfillId, Epoch, LogIndex, RerunNumber, ScheduleUid};
use campanile_core::primitives::time::Span;
use campanile_core::recurrence::period::Period;
use campanile_core::state::recovery_window::BackupAnalysis;

use super::commands::put;
use super::values::{at, name, plain, report};

pub(super) fn commands() -> Vec<Command> {
    let dismiss = DismissFailure { name: name(), request: plain(), needs: Needs };
    let older =
        super::commands::commands().into_iter().map(|command| command.body).chain(super::teams::operations());
    let new = [Operation::RecordRestore(restore()), Operation::DismissFailure(dismiss)];
    let bodies = new.into_iter().chain(older.filter_map(with_new_fields));
    bodies.map(|body| Command { at: at(4), epoch: Epoch(1), body }).collect()
}

/// Returns operations that fill the state of this version: a removed freeze, a notice of output, a follow-up by uid, a
/// running firing with a trace and a checkpoint, and a restore with an analysis. They are applied one per
/// second, from the index `first` and the second 50 on.
pub(super) fn state(first: LogIndex) -> Vec<Operation> {
    let [job, next] = ["b/job", "b/next"].map(|name| ScheduleName::parse(name).unwrap());
    let (uid, attempt, ttl) = (ScheduleUid(first.0), AttemptNumber(1), Span::from_secs(60));
    let [ended, running] =
        [53, 54].map(|second| FiringId { uid, scheduled_at: at(second), run: RerunNumber(0) });
    let create = |name: &ScheduleName, on_success| {
        Operation::PutSchedule(PutSchedule {
            name: name.clone(),
            definition: Arc::new(Definition { on_success, ..definition() }),
            condition: Precondition::None,
            next_at: None,
            rules_at: LogIndex(0),
            request: plain(),
            ..put(None, None)
        })
    };
    let trigger = |firing: FiringId| {
        Operation::Trigger(Trigger {
            name: job.clone(),
            seen: Some(ScheduleVersion { uid, updated_index: first }),
            scheduled_at: firing.scheduled_at,
            payload: None,
            overlap: Some(Overlap::Allow),
            period: Since(None),
            trace: trace(),
            request: plain(),
        })
    };
    let take = LeaseFromQueue {
        queue: "q".into(),
        worker: "w".into(),
        labels: WorkerLabels::new(),
        handlers: Since::default(),
        namespaces: Since::default(),
        most: 2,
        ttl,
        request: plain(),
        owners: Since::default(),
        is_alone: Since::default(),
        exempt: Since::default(),
        session: Default::default(),
        is_final: Default::default(),
    };
    let report = AttemptReport { result: AttemptResult::Succeeded, ..report() };
    let extend = ExtendLease {
        firing: running,
        attempt,
        ttl,
        checkpoint: Since(Some("7".into())),
        sequence: Since(0),
        is_starting: Default::default(),
    };
    vec![
        create(&job, Some(Box::new(Action::Trigger(next.clone())))),
        create(&next, None),
        Operation::ReleaseRestore(ReleaseRestore { skip: false, request: plain(), needs: Needs }),
        trigger(ended),
        trigger(running),
        Operation::LeaseOps(LeaseOps { takes: vec![take], ..LeaseOps::default() }),
        Operation::LeaseOps(LeaseOps { extends: vec![extend], ..LeaseOps::default() }),
        Operation::RecordRestore(restore()),
        Operation::LeaseOps(LeaseOps::settle(vec![SettleAttempt::new(ended, attempt, report)])),
    ]
}

fn restore() -> RecordRestore {
    let mut analysis = BackupAnalysis::default();
    analysis.paused.insert(ScheduleUid(7));
    analysis.frozen.insert(ScheduleUid(8));
    analysis.paused_queues.insert("q".into());
    analysis.backfills.insert(BackfillId(9), 3);
    analysis.periods.insert(ScheduleUid(10), Period { from: at(2), until: at(4) });

    RecordRestore { from: at(1), hold: true, analysis: Since(Some(Arc::new(analysis))), needs: Needs }
}

fn definition() -> Definition {
    let command =
        definition::Command { success_codes: Since([1].into()), ..definition::Command::new("true", "q") };
    let notify = NotifySettings { on: [NoticeKind::Output(Needs)].into(), ..NotifySettings::default() };
    let policy = Arc::new(Policy { notify: Some(Arc::new(notify)), ..Policy::default() });

    Definition { policy, ..Definition::new(Vec::new(), Target::Command(Box::new(command))) }
}

fn trace() -> Since<7, Option<TraceContext>> {
    Since(TraceContext::parse("00-0af7651916cd43dd8448eb211c80319c-00f067aa0ba902b7-01"))
}

fn with_new_fields(old: Operation) -> Option<Operation> {
    let trace = trace();
    Some(match old {
        Operation::Trigger(trigger) => Operation::Trigger(Trigger { trace, ..trigger }),
        Operation::Rerun(rerun) => Operation::Rerun(Rerun { trace, ..rerun }),
        Operation::PutMaintenance(put) => {
            Operation::PutMaintenance(PutMaintenance { catch_up: Since(true), run_once: Since(true), ..put })
        }
        Operation::PutSchedule(put) if put.definition.policy.after.0.is_some() => {
            Operation::PutSchedule(PutSchedule { definition: Arc::new(definition()), ..put })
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
