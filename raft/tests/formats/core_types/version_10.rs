//! Commands and a state with everything that format version 10 adds.

use std::sync::Arc;

use campanile_core::machine::Machine;
use campanile_core::machine::command::{
    BeginAttempt, CancelFiring, Command, LeaseFromQueue, LeaseOps, OnTime, Operation, PauseWorker,
    Precondition, PutQueue, PutSchedule, ReleaseRestore, SettleAttempt, Tick, Trigger, UpdateProblems,
    UpdateRoster,
};
use campanile_core::model::attempt::{AttemptReport, AttemptResult, Holder};
use campanile_core::model::definition::{
    Definition, Delivery, Policy, QueueTarget, RetryPolicy, ScheduleName, Target, Webhook,
};
use campanile_core::model::firing::FiringId;
use campanile_core::model::queue::{Namespaces, QueueOrder, QueueSettings, Rate};
use campanile_core::model::reply::Reply;
use campanile_core::primitives::format::{FormatVersion, Needs, Since};
use campanile_core::primitives::id::{AttemptNumber, Epoch, LogIndex, NodeId, SessionId};
use campanile_core::primitives::time::{Span, Timestamp};
use campanile_core::recurrence::spec::Spec;
use campanile_core::state::outliers::OutlierKey;
use campanile_core::state::problem::ClusterProblem;
use campanile_core::state::roster::{WorkerProfile, function_hash};

use super::values::{at, plain};

const SESSION: SessionId = SessionId(7);

pub(super) fn commands() -> Vec<Command> {
    let bodies = about_workers().into_iter().chain(about_queues(LogIndex(0))).chain([lost_node()]);
    let of_workers = bodies.map(|body| Command { at: at(70), epoch: Epoch(1), body });
    super::commands::commands().into_iter().filter_map(with_new_fields).chain(of_workers).collect()
}

fn lost_node() -> Operation {
    let problem = ClusterProblem {
        key: "node_lost/3".into(),
        since: at(60),
        text: "node 3 is not up: it does not respond".into(),
        summary: Since("node 3 is not up".into()),
    };
    Operation::UpdateProblems(UpdateProblems { cluster: Some(vec![problem]), ..UpdateProblems::default() })
}

/// Creates a fair queue, and a webhook in it.
fn about_queues(rules_at: LogIndex) -> [Operation; 2] {
    let settings = QueueSettings {
        rate: Some(Rate { count: 5, per: Span::from_secs(1) }),
        burst: Since(Some(1)),
        order: Since(Some(QueueOrder::Fair)),
        ..QueueSettings::default()
    };
    let webhook = Webhook {
        queue: Since(Some("fair".into())),
        priority: Since(3),
        ..Webhook::new("https://jobs.example/")
    };
    [
        Operation::PutQueue(PutQueue {
            name: "fair".into(),
            settings,
            condition: Precondition::None,
            request: plain(),
        }),
        Operation::PutSchedule(PutSchedule {
            name: ScheduleName::parse("once/hook").unwrap(),
            definition: Arc::new(Definition {
                policy: Arc::new(Policy {
                    retry: RetryPolicy { lacks_jitter: Since(true), ..RetryPolicy::default() },
                    ..Policy::default()
                }),
                ..Definition::new(
                    vec![Spec::FixedDelay(Span::from_secs(600), Needs)],
                    Target::Webhook(Box::new(webhook)),
                )
            }),
            condition: Precondition::None,
            seen: None,
            before: None,
            since: at(70),
            next_at: None,
            rules_at,
            request: plain(),
        }),
    ]
}

fn about_workers() -> [Operation; 2] {
    let team = Namespaces(vec!["once".into()]);
    let profile = WorkerProfile {
        functions: Since(vec![function_hash("report")]),
        owned_in: Since(Some(Namespaces::default())),
        ..WorkerProfile::new(Default::default(), team.clone())
    };
    let worker = ("once".into(), "web/*@once".into());
    let outlier = OutlierKey { queue: "once".into(), host: "db".into(), namespace: "once".into() };
    [
        Operation::PauseWorker(PauseWorker {
            worker,
            profile,
            scope: Since(team),
            request: plain(),
            needs: Needs,
        }),
        Operation::UpdateRoster(UpdateRoster { outliers: Since(vec![outlier]), ..UpdateRoster::default() }),
    ]
}

/// Adds a firing that has ended without a report of its session, starting with a machine of version 9.
pub(super) fn upgrade(mut machine: Machine) -> Machine {
    let name = ScheduleName::parse("once/job").unwrap();
    let policy = Arc::new(Policy { delivery: Delivery::AtMostOnce, ..Policy::default() });
    let target = Target::Queue(Arc::new(QueueTarget::new("once", 0)));
    let put = PutSchedule {
        name: name.clone(),
        definition: Arc::new(Definition { policy, ..Definition::new(Vec::new(), target) }),
        condition: Precondition::None,
        seen: None,
        before: None,
        since: at(60),
        next_at: None,
        rules_at: machine.rules_at(),
        request: plain(),
    };
    apply(&mut machine, 60, Operation::SetFormatVersion(FormatVersion(10)));
    apply(&mut machine, 60, lost_node());
    let release = ReleaseRestore { skip: false, request: plain(), needs: Needs };
    apply(&mut machine, 60, Operation::ReleaseRestore(release));
    apply(&mut machine, 60, Operation::PutSchedule(put));
    let firing = trigger(&mut machine, name, 61);
    let take = LeaseFromQueue {
        queue: "once".into(),
        worker: "w".into(),
        labels: Default::default(),
        namespaces: Since::default(),
        handlers: Since::default(),
        owners: Since::default(),
        is_alone: Since(false),
        exempt: Since::default(),
        session: Since(Some(SESSION)),
        is_final: Since(false),
        most: 1,
        ttl: Span::from_secs(1),
        request: plain(),
    };
    apply(&mut machine, 61, Operation::LeaseOps(LeaseOps { takes: vec![take], ..LeaseOps::default() }));
    let lease_ends = vec![(firing, AttemptNumber(1))];
    apply(&mut machine, 70, Operation::Tick(Tick { lease_ends, ..Tick::default() }));
    assert_eq!(machine.leases_of(SESSION).count(), 1);
    assert!(machine.can_start_again(firing, AttemptNumber(1), at(70)));
    about_workers().into_iter().for_each(|body| drop(apply(&mut machine, 70, body)));
    about_queues(machine.rules_at()).into_iter().for_each(|body| drop(apply(&mut machine, 70, body)));
    throttle_host(&mut machine);
    let hook = machine.named(&ScheduleName::parse("once/hook").unwrap()).unwrap().clone();
    let first = FiringId { uid: hook.uid, scheduled_at: hook.next_at.unwrap(), run: Default::default() };
    let due = OnTime {
        uid: hook.uid,
        revision: hook.revision,
        scheduled_at: first.scheduled_at,
        next_at: Timestamp::NEVER,
    };
    let tick = Tick { rules_at: machine.rules_at(), on_time: vec![due], ..Tick::default() };
    apply(&mut machine, 72, Operation::Tick(tick));
    apply(&mut machine, 73, Operation::CancelFiring(CancelFiring { firing: first, request: plain() }));
    assert_eq!(machine.fixed_delay_due(&hook), Some(at(673)));
    machine
}

/// Leaves a webhook that has had its turn, and whose host has asked the queue to wait.
fn throttle_host(machine: &mut Machine) {
    let firing = trigger(machine, ScheduleName::parse("once/hook").unwrap(), 71);
    let attempt = AttemptNumber(1);
    let begin = BeginAttempt { firing, attempt, ttl: Span::from_secs(40), revision: Default::default() };
    apply(machine, 71, Operation::LeaseOps(LeaseOps::begin(Holder::Node(NodeId(1)), vec![begin])));
    let report = AttemptReport {
        result: AttemptResult::Retry { not_before: Some(at(90)) },
        sent_at: at(71),
        status: Some(429),
        error: "".into(),
        output: "".into(),
        duration: Since(None),
        never_arrived: Default::default(),
        ended_at: Default::default(),
    };
    apply(
        machine,
        71,
        Operation::LeaseOps(LeaseOps::settle(vec![SettleAttempt::new(firing, attempt, report)])),
    );
    assert_eq!(machine.throttles().of_queue("fair", at(71)).count(), 1);
}

pub(super) fn trigger(machine: &mut Machine, name: ScheduleName, second: i64) -> FiringId {
    let trigger = Trigger {
        seen: machine.named(&name).map(|schedule| schedule.seen()),
        name,
        scheduled_at: at(second),
        payload: None,
        overlap: None,
        period: Since(None),
        trace: Since(None),
        request: plain(),
    };
    let Reply::Fired(fired) = apply(machine, second, Operation::Trigger(trigger)) else {
        panic!("no firing")
    };
    fired.id
}

pub(super) fn apply(machine: &mut Machine, second: i64, body: Operation) -> Reply {
    let index = LogIndex(machine.applied().0 + 1);
    let (reply, _) = machine.apply(index, &Command { at: at(second), epoch: Epoch(1), body });
    assert!(!matches!(reply, Reply::Rejected(_)), "{reply:?}");
    reply
}

fn with_new_fields(mut command: Command) -> Option<Command> {
    let old_name = ScheduleName::parse("once/old").unwrap();
    let batch = match &mut command.body {
        Operation::LeaseOps(batch) => batch,
        Operation::BulkApply(set) => {
            set.renames.0.push((old_name, set.puts.first()?.name.clone()));
            return Some(command);
        }
        Operation::StageSchedules(staged) => {
            Arc::make_mut(&mut staged.part).puts.first_mut()?.renamed_from = Since(Some(old_name));
            return Some(command);
        }
        _ => return None,
    };
    batch.settles.first_mut()?.is_requeue = Since(true);
    batch.settles.first_mut()?.report.duration = Since(Some(Span::from_secs(3)));
    batch.settles.first_mut()?.report.never_arrived = Since(true);
    batch.extends.first_mut()?.is_starting = Since(true);
    let take = batch.takes.first_mut()?;
    take.exempt = Since(vec![batch.settles.first()?.firing]);
    (take.session, take.is_final) = (Since(Some(SESSION)), Since(true));
    Some(command)
}
