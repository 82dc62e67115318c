//! Compares each mutant of this crate with the correct code, with the same commands.

use std::sync::Arc;

use super::{Mutant, as_replica, with};
use crate::machine::Machine;
use crate::machine::command::{
    BeginAttempt, Command, IdempotencyKey, LeaderEpoch, LeaseOps, Operation, Precondition, RequestMeta,
    SettleAttempt, Tick,
};
use crate::machine::snapshot::MachineSnapshot;
use crate::model::attempt::{AttemptReport, AttemptResult, Holder};
use crate::model::definition::{Definition, ScheduleName, Target, Webhook};
use crate::model::event::{Event, EventRow};
use crate::model::firing::{Firing, FiringResult, Phase};
use crate::model::reply::{Fingerprint, LeaseError, Rejection, Reply, SettleResult, TickResult};
use crate::plan::{Planner, PlannerOptions, WriteTarget};
use crate::primitives::id::{AttemptNumber, Epoch, LogIndex, NodeId, Term};
use crate::primitives::time::{Span, Timestamp};
use crate::recurrence::spec::Spec;

const MINUTE: i64 = 60_000;
/// Not a scheduled time, so that new schedules do not have a watermark at one.
const BEGIN: i64 = 1_000;

/// A machine with a leader, and schedules that are due every minute.
struct World {
    machine: Machine,
    planner: Planner,
    rows: Vec<EventRow>,
}

impl World {
    fn new(schedules: usize) -> Self {
        let mut world = Self { machine: Machine::default(), planner: planner(), rows: Vec::new() };
        world.change_leader();
        for n in 0..schedules {
            let body = world.put(&format!("s{n}"), None);
            world.commit(BEGIN, body);
        }
        world
    }

    /// Starts the epoch of another leader, whose planner has decided nothing yet.
    fn change_leader(&mut self) {
        self.planner = planner();
        let term = Term(self.machine.current_leader().term.0 + 1);
        let start =
            LeaderEpoch { node: NodeId(1), incarnation: 1, term, ledger: None, leaderless_since: None };
        self.commit(self.machine.clock().as_millis().max(BEGIN), Operation::LeaderEpoch(start));
    }

    fn put(&mut self, name: &str, key: Option<IdempotencyKey>) -> Operation {
        let target = WriteTarget {
            name: ScheduleName::parse(name).expect("a name"),
            condition: Precondition::None,
            request: RequestMeta { origin: None, by: "ann".into(), key },
        };
        self.planner.put(&self.machine, self.machine.clock(), target, definition()).expect("a valid spec")
    }

    fn commit(&mut self, at: i64, body: Operation) -> Reply {
        let epoch = self.machine.epoch();
        self.commit_as(epoch, at, body)
    }

    fn commit_as(&mut self, epoch: Epoch, at: i64, body: Operation) -> Reply {
        let index = LogIndex(self.machine.applied().0 + 1);
        let command = Command { at: Timestamp::from_millis(at), epoch, body };
        let (reply, rows) = self.machine.apply(index, &command);
        self.rows.extend(rows);
        reply
    }

    fn plan(&mut self, at: i64) -> Option<Tick> {
        self.planner.tick(&self.machine, Timestamp::from_millis(at))
    }

    /// Decides what is due and returns the number of firings.
    fn tick(&mut self, at: i64) -> u32 {
        let Some(tick) = self.plan(at) else { return 0 };
        match self.commit(at, Operation::Tick(tick)) {
            Reply::TickResult(TickResult { fired, .. }) => fired,
            other => panic!("unexpected reply to a tick: {other:?}"),
        }
    }

    fn firing(&self) -> Arc<Firing> {
        Arc::clone(self.machine.live_firings().next().expect("an unfinished firing"))
    }

    /// Starts the next attempt of the only unfinished firing.
    fn begin(&mut self, at: i64) {
        let firing = self.firing();
        let attempt = AttemptNumber(firing.attempt.0 + 1);
        let item = BeginAttempt {
            firing: firing.id,
            attempt,
            ttl: Span::from_secs(10),
            revision: Default::default(),
        };
        self.commit(at, Operation::LeaseOps(LeaseOps::begin(Holder::Node(NodeId(1)), vec![item])));
        assert!(self.firing().lease().is_some(), "no attempt started");
    }

    fn settle(&mut self, at: i64, attempt: u32, verdict: AttemptResult) -> Result<SettleResult, LeaseError> {
        let report = AttemptReport {
            result: verdict,
            sent_at: Timestamp::from_millis(at),
            status: None,
            error: "".into(),
            output: "".into(),
            duration: Default::default(),
            never_arrived: Default::default(),
            ended_at: Default::default(),
        };
        let item = SettleAttempt::new(self.firing().id, AttemptNumber(attempt), report);
        match self.commit(at, Operation::LeaseOps(LeaseOps::settle(vec![item]))) {
            Reply::LeaseOpsResult(result) => result.settled[0],
            other => panic!("unexpected reply to a report: {other:?}"),
        }
    }
}

fn planner() -> Planner {
    Planner::new(PlannerOptions::default())
}

fn definition() -> Arc<Definition> {
    let webhook = Webhook { timeout: Span::from_secs(1), ..Webhook::new("http://receiver") };
    let every = Spec::Every { every: Span::from_secs(60), anchor: Timestamp::EPOCH };
    Arc::new(Definition::new(vec![every], Target::Webhook(Box::new(webhook))))
}

/// Returns the results of the correct code and of this mutant.
fn both<T>(mutant: Mutant, run: impl Fn() -> T) -> (T, T) {
    (with(None, &run), with(Some(mutant), &run))
}

#[test]
fn a_mutant_without_duplicate_refusal_fires_twice_after_a_failover() {
    let fired = || {
        let mut world = World::new(1);
        assert_eq!(world.tick(MINUTE), 1);
        world.begin(MINUTE);
        let settled = world.settle(MINUTE, 1, AttemptResult::Succeeded);
        assert_eq!(settled, Ok(SettleResult::End(FiringResult::Succeeded)));
        world.change_leader();
        world.tick(2 * MINUTE);
        let fired = |row: &EventRow| match row.event {
            Event::Fired { firing, .. } => Some(firing.scheduled_at.as_millis()),
            _ => None,
        };
        world.rows.iter().filter_map(fired).collect::<Vec<_>>()
    };
    let (right, wrong) = both(Mutant::NoDuplicateRefusal, fired);
    assert_eq!((right, wrong), (vec![MINUTE, 2 * MINUTE], vec![MINUTE, MINUTE]));
}

#[test]
fn a_mutant_without_epoch_check_applies_commands_of_a_former_leader() {
    let reply = || {
        let mut world = World::new(1);
        let (before, tick) = (world.machine.epoch(), world.plan(MINUTE).expect("a scheduled time is due"));
        world.change_leader();
        world.commit_as(before, MINUTE, Operation::Tick(tick))
    };
    let (right, wrong) = both(Mutant::NoEpochCheck, reply);
    assert!(matches!(right, Reply::Rejected(Rejection::StaleEpoch(_))), "{right:?}");
    assert!(matches!(wrong, Reply::TickResult(TickResult { fired: 1, .. })), "{wrong:?}");
}

#[test]
fn a_mutant_that_moves_watermarks_early_misses_a_time_after_a_lost_proposal() {
    let fired = || {
        let mut world = World::new(1);
        assert!(world.plan(MINUTE).is_some(), "planned, proposed, and lost");
        world.change_leader();
        let again = world.tick(MINUTE + 1_000);
        (again, world.tick(2 * MINUTE), world.rows.iter().filter(|row| is_fired(row)).count())
    };
    let (right, wrong) = both(Mutant::MarkBeforeCommit, fired);
    assert_eq!((right, wrong), ((1, 1, 2), (0, 1, 1)));
}

fn is_fired(row: &EventRow) -> bool {
    matches!(row.event, Event::Fired { .. })
}

#[test]
fn a_mutant_with_hash_order_writes_different_rows_on_each_replica() {
    let rows_of = |replica| {
        let mut world = World::new(8);
        assert_eq!(as_replica(replica, || world.tick(MINUTE)), 8);
        world.rows
    };
    let (right, wrong) = both(Mutant::HashOrderInApply, || rows_of(1) == rows_of(2));
    assert_eq!((right, wrong), (true, false));
    let (right, wrong) = both(Mutant::HashOrderInApply, || rows_of(1) == rows_of(1));
    assert_eq!((right, wrong), (true, true), "the same replica must give the same order");
}

#[test]
fn a_mutant_without_fencing_accepts_the_report_of_an_ended_attempt() {
    let settled = || {
        let mut world = World::new(1);
        world.tick(MINUTE);
        world.begin(MINUTE);
        let retry = world.settle(MINUTE, 1, AttemptResult::Broken);
        assert!(matches!(retry, Ok(SettleResult::Retry(_))), "{retry:?}");
        world.begin(MINUTE + 5_000);
        world.settle(MINUTE + 5_000, 1, AttemptResult::Succeeded)
    };
    let (right, wrong) = both(Mutant::SettleWithoutFencing, settled);
    assert_eq!(
        (right, wrong),
        (Err(LeaseError::OtherAttempt), Ok(SettleResult::End(FiringResult::Succeeded)))
    );
}

#[test]
fn a_mutant_that_forgets_keys_has_no_cached_replies_after_a_failover() {
    let key = || IdempotencyKey {
        text: "once".into(),
        fingerprint: Fingerprint::default(),
        keep: Span::from_secs(3_600),
    };
    let remembered = || {
        let mut world = World::new(0);
        let body = world.put("keyed", Some(key()));
        world.commit(BEGIN, body);
        world.change_leader();
        world.machine.requests().len()
    };
    assert_eq!(both(Mutant::KeysForgottenAtFailover, remembered), (1, 0));
}

#[test]
fn a_mutant_with_retry_delays_in_memory_retries_at_once_after_a_restart() {
    let waits = || {
        let mut world = World::new(1);
        world.tick(MINUTE);
        world.begin(MINUTE);
        world.settle(MINUTE, 1, AttemptResult::Broken).expect("the attempt is running");
        world.machine =
            MachineSnapshot::from_machine(&world.machine).into_machine().expect("a valid snapshot");
        match world.firing().phase {
            Phase::Waiting { until } => until > world.machine.clock(),
            ref other => panic!("unexpected phase: {other:?}"),
        }
    };
    assert_eq!(both(Mutant::RetryWaitInMemory, waits), (true, false));
}
