//! A command or event for everything that format version 5 adds.

use std::sync::Arc;

use campanile_core::machine::command::{
    ChangeTimers, ClaimDeployment, Command, ForgetWorker, LeaseFromQueue, LeaseOps, Operation, PauseSchedule,
    PutMaintenance, PutQueue, PutSchedule, RecordIdentities, SetTimer, StageSchedules, Tick, TimerChange,
    UpdateRoster, WaitingFirings, When,
};
use campanile_core::model::definition::{
    self, CatchUp, Definition, DeliverTo, Policy, QueueTarget, Target, WorkerLabels, WorkerSelection,
};
use campanile_core::model::event::{Correction, Event, EventRow};
use campanile_core::model::firing::{FiringKind, FiringResult};
use campanile_core::model::identities::RandomId;
use campanile_core::model::queue::{Namespaces, QueueSettings};
use campanile_core::model::timer::TimerLimits;
use campanile_core::primitives::format::{Needs, Since};
use campanile_core::primitives::id::{AttemptNumber, Epoch, LogIndex, NodeId, Revision, ScheduleUid};
use campanile_core::primitives::time::Span;
use campanile_core::state::deployment::DeploymentId;
use campanile_core::state::roster::WorkerProfile;
use campanile_core::state::staged_sets::StagedPart;

use super::commands::{put, put_queue};
use super::values::{at, firing, name, plain, report, seen, settings};

pub(super) fn commands() -> Vec<Command> {
    let pause = PauseSchedule {
        name: name(),
        seen: seen(),
        before: None,
        note: "n".into(),
        until: Some(at(9)),
        replace: Since(true),
        waiting: Since(WaitingFirings::Hold),
        request: plain(),
    };
    let namespaces = Namespaces(vec!["a".into()]);
    let settings = QueueSettings { namespaces: Since(namespaces.clone()), ..settings() };
    let take = LeaseFromQueue {
        queue: "q".into(),
        worker: "w".into(),
        labels: WorkerLabels::new(),
        handlers: Since(vec!["h".into()]),
        namespaces: Since(namespaces.clone()),
        most: 1,
        ttl: Span::from_secs(5),
        request: plain(),
        owners: Since::default(),
        is_alone: Since::default(),
        exempt: Since::default(),
        session: Default::default(),
        is_final: Default::default(),
    };
    let worker = |name: &str| ("q".into(), name.into());
    let roster = UpdateRoster {
        outliers: Since::default(),
        present: vec![(worker("a"), WorkerProfile::new([("gpu".into(), "yes".into())].into(), namespaces))],
        away: vec![worker("b")],
        forgotten: vec![worker("c")],
        waiting: vec![ScheduleUid(1)],
        served: vec![ScheduleUid(2)],
        needs: Needs,
    };
    let set = |when| Some(SetTimer { when, payload: "1".into(), if_absent: true, trace: Since(None) });
    let changes = [("a", set(When::At(at(5)))), ("b", set(When::After(Span::from_secs(6)))), ("c", None)]
        .map(|(key, set)| TimerChange { key: key.into(), set });
    let part = StagedPart {
        rules_at: LogIndex(0),
        puts: Vec::new(),
        prunes: Vec::new(),
        timers: Since(changes.to_vec()),
    };
    let limits = TimerLimits { cluster: 1 << 20, namespace: 1 << 19 };
    let timers = ChangeTimers {
        name: name(),
        staged: Some(LogIndex(3)),
        changes: changes.into(),
        limits,
        request: plain(),
    };
    let deployment = DeploymentId { application: name(), id: "d".into() };
    let bodies = [
        Operation::StageSchedules(StageSchedules { set: None, part: Arc::new(part) }),
        Operation::LeaseOps(LeaseOps { timers: Since(vec![timers]), ..LeaseOps::default() }),
        Operation::ClaimDeployment(ClaimDeployment {
            deployment,
            force: true,
            process: Since(None),
            has_stopped: Since(false),
            request: plain(),
            needs: Needs,
            ttl: Since::default(),
        }),
        Operation::PauseSchedule(pause),
        Operation::PutSchedule(PutSchedule { definition: definition(), ..put(None, None) }),
        Operation::PutQueue(PutQueue { settings, ..put_queue() }),
        Operation::LeaseOps(LeaseOps { takes: vec![take], ..LeaseOps::default() }),
        Operation::Tick(Tick { stalled_for: Since(Span::from_secs(3)), timers: Since(4), ..Tick::default() }),
        Operation::UpdateRoster(roster),
        Operation::ForgetWorker(ForgetWorker { worker: worker("d"), request: plain(), needs: Needs }),
        Operation::RecordIdentities(RecordIdentities {
            cluster: RandomId(7),
            disks: [(NodeId(1), RandomId(8))].into(),
            needs: Needs,
        }),
    ];
    bodies
        .into_iter()
        .chain(super::teams::operations())
        .map(|body| Command { at: at(1), epoch: Epoch(2), body })
        .collect()
}

/// Returns the operations that fill the parts of a machine that this version adds.
pub(super) fn state() -> Vec<Operation> {
    let keep = |command: Command| match command.body {
        Operation::PutMaintenance(put) => {
            Some(Operation::PutMaintenance(PutMaintenance { from: Some(at(100)), until: at(200), ..put }))
        }
        Operation::LeaseOps(mut work) if !work.timers.0.is_empty() => {
            work.timers.0[0].staged = None;
            Some(Operation::LeaseOps(work))
        }
        Operation::ClaimDeployment(_)
        | Operation::UpdateRoster(_)
        | Operation::RecordIdentities(_)
        | Operation::SetLimits(_) => Some(command.body),
        _ => None,
    };
    commands().into_iter().filter_map(keep).collect()
}

fn definition() -> Arc<Definition> {
    let command = definition::Command {
        max_memory: Since(Some(1 << 30)),
        max_cpu_time: Since(Some(Span::from_secs(7))),
        ..definition::Command::new("true", "q")
    };
    let content_type = Since(Some("text/csv".into()));
    let webhook = definition::Webhook { content_type, ..definition::Webhook::new("http://a") };
    let workers = WorkerSelection::of(WorkerLabels::new(), DeliverTo::OneWorker, Some("h".into()));
    let handled = QueueTarget { workers, ..QueueTarget::new("q", 0) };
    let catch_up = CatchUp { in_queue: Since(true), ..CatchUp::default() };
    Arc::new(Definition {
        policy: Arc::new(Policy { catch_up, ..Policy::default() }),
        has_limited_author: Since(true),
        on_success: Some(definition::Action::Notify(Target::Queue(Arc::new(handled))).into()),
        on_failure: Some(definition::Action::Notify(Target::Webhook(Box::new(webhook))).into()),
        ..Definition::new(Vec::new(), Target::Command(Box::new(command)))
    })
}

pub(super) fn rows() -> Vec<EventRow> {
    let payload = Since(Some("42".into()));
    let fired = Event::Fired {
        follows_item: Default::default(),
        firing: firing(),
        revision: Revision(1),
        kind: FiringKind::Timer(Needs),
        payload,
        timer: Since(Some("k".into())),
    };
    let (set, cancelled) = (vec![("a".into(), at(5))], vec!["c".into()]);
    let changed =
        Event::TimersChanged { uid: ScheduleUid(1), set, cancelled, by: "ann".into(), needs: Needs };
    let correction = Since(Some(Correction { from: FiringResult::Unknown, to: FiringResult::Succeeded }));
    let late = Event::ReportedLate {
        firing: firing(),
        attempt: AttemptNumber(1),
        report: report(),
        correction,
        is_decisive: Since::default(),
    };
    [fired, changed, late]
        .into_iter()
        .chain(super::teams::events())
        .map(|event| EventRow { at: at(1), event })
        .collect()
}
