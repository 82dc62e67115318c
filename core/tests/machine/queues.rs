//! Compares queues with a plain list under random operations: order, limits, keys and rates. Each lease has one holder
//! at a time, and fencing tokens only grow.
//!
//! `CASES=500 cargo test --test core_tests machine::queues` runs more cases, `SEED=n` repeats a run. Each failure prints
//! its seed.

#![allow(unreachable_pub)]

mod naive;

use std::sync::Arc;

use campanile_core::machine::Machine;
use campanile_core::machine::command::{
    CancelFiring, Command, DeleteQueue, ExtendLease, IdempotencyKey, LeaseFromQueue, LeaseOps, Operation,
    PauseQueue, Precondition, PutQueue, RequestMeta, ResumeQueue, SettleAttempt,
};
use campanile_core::machine::invariant;
use campanile_core::machine::snapshot::MachineSnapshot;
use campanile_core::model::attempt::{AttemptReport, AttemptResult};
use campanile_core::model::definition::{Definition, Policy, QueueTarget, RetryPolicy, ScheduleName, Target};
use campanile_core::model::event::{AfterAttempt, Event, EventRow};
use campanile_core::model::firing::FiringId;
use campanile_core::model::queue::{QueueSettings, Rate};
use campanile_core::model::reply::{
    DecidedFiring, LeaseError, LeaseOpsResult, LeasedFiring, Reply, SettleResult,
};
use campanile_core::plan::{Planner, PlannerOptions};
use campanile_core::primitives::id::{AttemptNumber, Epoch, LogIndex, NodeId, Term};
use campanile_core::primitives::time::{Span, Timestamp};
use campanile_core::query;
use campanile_testkit::seed::Rng;

use crate::world::values::{every, leader_epoch, lease_request, request, write_target};
use naive::{Item, Naive};

const QUEUES: [&str; 2] = ["q", "p"];
const KEYS: [Option<&str>; 4] = [None, None, Some("x"), Some("y")];

#[test]
fn queue_leases_match_a_plain_list_model() {
    let (seed, cases) = crate::seed::seed_and_cases("queues", 60);
    let mut leased = 0;
    for case in 0..u64::from(cases) {
        let mut simulation = Simulation::new(seed + case);
        leased += (0..400).map(|_| simulation.step()).sum::<usize>();
    }
    assert!(leased > 20 * cases as usize, "too few leases for a meaningful test: {leased}");
}

/// A machine, the plain model of its queues, and the schedules that fill them.
struct Simulation {
    seed: u64,
    rng: Rng,
    machine: Machine,
    planner: Planner,
    naive: Naive,
    now: Timestamp,
    schedules: Vec<(ScheduleName, &'static str, i8, Option<&'static str>)>,
    requests: Vec<(LeaseFromQueue, Vec<LeasedFiring>)>,
}

impl Simulation {
    fn new(seed: u64) -> Self {
        let mut simulation = Self {
            seed,
            rng: Rng::new(seed),
            machine: Machine::default(),
            planner: Planner::new(PlannerOptions::default()),
            naive: Naive::default(),
            now: Timestamp::from_millis(1_767_268_800_000),
            schedules: Vec::new(),
            requests: Vec::new(),
        };
        simulation.commit(leader_epoch(NodeId(1), Term(1)));
        for index in 0..8 {
            simulation.put(index);
        }
        simulation.now = simulation.now.next_millis();
        simulation
    }

    fn put(&mut self, index: usize) {
        let name = ScheduleName::parse(&format!("s{index}")).unwrap();
        let (queue, key) = (QUEUES[index % 2], KEYS[self.rng.below(4) as usize]);
        let priority = self.rng.below(3) as i8 - 1;
        let target = Target::Queue(Arc::new(QueueTarget::new(queue, priority)));
        let retry = RetryPolicy { max_attempts: 1_000, ..RetryPolicy::default() };
        let definition = Definition {
            concurrency_key: key.map(Into::into),
            policy: Arc::new(Policy { retry, ..Policy::default() }),
            ..Definition::new(vec![every(86_400 * 300)], target)
        };
        let write_target = write_target(name.as_str());
        let body = self.planner.put(&self.machine, self.now, write_target, Arc::new(definition)).unwrap();
        self.commit(body);
        self.schedules.push((name, queue, priority, key));
    }

    fn commit(&mut self, body: Operation) -> (Reply, Vec<EventRow>) {
        let index = LogIndex(self.machine.applied().0 + 1);
        let epoch = if index.0 == 1 { Epoch(0) } else { self.machine.epoch() };
        let result = self.machine.apply(index, &Command { at: self.now, epoch, body });
        invariant::check(&self.machine).unwrap_or_else(|why| panic!("seed {}: {why}", self.seed));
        result
    }

    fn work(&mut self, work: LeaseOps) -> LeaseOpsResult {
        match self.commit(Operation::LeaseOps(work)).0 {
            Reply::LeaseOpsResult(worked) => worked,
            other => panic!("seed {}: {other:?}", self.seed),
        }
    }

    /// Runs one random operation. Returns the number of leases that it gave.
    fn step(&mut self) -> usize {
        match self.rng.below(16) {
            0..=4 => self.fire(),
            5..=8 => return self.take(),
            9 | 10 => self.settle(),
            11 => self.extend(),
            12 => self.set_queue(),
            13 if self.rng.one_in(3) => self.cancel(),
            14 => {
                self.machine = MachineSnapshot::from_machine(&self.machine).into_machine().unwrap();
            }
            _ => self.pass_time(),
        }
        0
    }

    fn fire(&mut self) {
        let index = self.rng.below(8) as usize;
        let (name, queue, priority, key) = self.schedules[index].clone();
        let planned =
            self.planner.trigger(&self.machine, self.now, write_target(name.as_str()), Default::default());
        let Some(body) = planned else { return };
        let Reply::Fired(DecidedFiring { id, .. }) = self.commit(body).0 else {
            panic!("seed {}: expected a firing", self.seed)
        };
        let (at, attempt) = (self.now, AttemptNumber(0));
        self.naive.items.push(Item { id, queue, priority, key, at, attempt, leased: false });
    }

    fn take(&mut self) -> usize {
        if self.rng.one_in(5) {
            return self.repeat_request();
        }
        let queue = QUEUES[self.rng.below(2) as usize];
        let key = IdempotencyKey {
            text: self.machine.applied().to_string().into(),
            fingerprint: [1; 16],
            keep: Span::from_secs(86_400),
        };
        let most = 1 + self.rng.below(4) as u32;
        let ttl = Span::from_secs(1 + self.rng.below(20));
        let take = lease_request(
            queue,
            "w",
            most,
            ttl,
            RequestMeta { origin: None, by: "w".into(), key: Some(key) },
        );
        let opens = query::queue_opens_at(&self.machine, &queue.into(), None, self.now);
        let expected = self.naive.take(queue, take.most, self.now);
        let leased = self.lease(&take);
        let got: Vec<_> = leased.iter().map(|it| (it.firing, it.lease.attempt)).collect();
        assert_eq!(got, expected, "seed {}: of {queue} at {:?}", self.seed, self.now);
        assert_eq!(opens == Some(self.now), !got.is_empty(), "seed {}: {queue} opens {opens:?}", self.seed);
        for it in &leased {
            self.naive.check_token(it.firing, it.lease.fencing_token);
        }
        self.check_counts(queue);
        let count = leased.len();
        self.requests.push((take, leased));
        count
    }

    fn lease(&mut self, take: &LeaseFromQueue) -> Vec<LeasedFiring> {
        let worked = self.work(LeaseOps { takes: vec![take.clone()], ..LeaseOps::default() });
        worked.taken[0].clone().expect("no other request used this key")
    }

    /// Repeats the last request. It returns the same leases and creates none.
    fn repeat_request(&mut self) -> usize {
        let Some((take, leased)) = self.requests.last().cloned() else { return 0 };
        if !leased.is_empty() {
            assert_eq!(self.lease(&take), leased, "seed {}", self.seed);
            QUEUES.iter().for_each(|queue| self.check_counts(queue));
        }
        0
    }

    fn check_counts(&self, queue: &str) {
        let counts = self.machine.due().queued().counts(queue);
        let leased = self.naive.items.iter().filter(|it| it.queue == queue && it.leased).count();
        let all = self.naive.items.iter().filter(|it| it.queue == queue).count();
        assert_eq!(
            (counts.waiting as usize, counts.leased as usize),
            (all - leased, leased),
            "seed {}",
            self.seed
        );
    }

    /// A report for the current attempt counts. A report for another attempt changes nothing.
    fn settle(&mut self) {
        let Some(item) = self.any(|item| item.attempt.0 > 0) else { return };
        let is_old = self.rng.one_in(4);
        let attempt = AttemptNumber(item.attempt.0 - u32::from(is_old));
        let retry = AttemptResult::Retry { not_before: None };
        let result = if self.rng.one_in(3) { retry } else { AttemptResult::Succeeded };
        let settle = SettleAttempt::new(item.id, attempt, AttemptReport::new(result, self.now, ""));
        let settled = self.work(LeaseOps::settle(vec![settle])).settled[0];
        match settled {
            Ok(SettleResult::Retry(at)) if item.leased => {
                self.naive.change(item.id, |item| (item.leased, item.at) = (false, at));
            }
            // A repeated report for an attempt that already ended, while the firing waits for its retry.
            Ok(SettleResult::Retry(at)) => assert_eq!((at, result, is_old), (item.at, retry, false)),
            Ok(SettleResult::End(_)) => self.naive.end(item.id),
            Err(refused) => assert_eq!(refused, LeaseError::OtherAttempt, "seed {}", self.seed),
        }
        assert!(!item.leased || settled.is_ok() != is_old, "seed {}: {settled:?}", self.seed);
    }

    fn extend(&mut self) {
        let Some(item) = self.any(|item| item.attempt.0 > 0) else { return };
        let is_old = self.rng.one_in(4);
        let attempt = AttemptNumber(item.attempt.0 - u32::from(is_old));
        let extend = ExtendLease {
            firing: item.id,
            attempt,
            ttl: Span::from_secs(1 + self.rng.below(20)),
            checkpoint: Default::default(),
            sequence: Default::default(),
            is_starting: Default::default(),
        };
        let extended = self.work(LeaseOps { extends: vec![extend], ..LeaseOps::default() }).extended[0];
        assert_eq!(extended.is_ok(), item.leased && !is_old, "seed {}: {extended:?}", self.seed);
    }

    fn set_queue(&mut self) {
        let queue = QUEUES[self.rng.below(2) as usize];
        let (name, request) = (Arc::from(queue), request());
        let body = match self.rng.below(8) {
            0 => Operation::PauseQueue(PauseQueue { name, note: "".into(), request }),
            1 | 2 => Operation::ResumeQueue(ResumeQueue { name, request }),
            3 => Operation::DeleteQueue(DeleteQueue { name, condition: Precondition::None, request }),
            _ => {
                let settings = settings(&mut self.rng);
                Operation::PutQueue(PutQueue { name, settings, condition: Precondition::None, request })
            }
        };
        match &body {
            Operation::PauseQueue(_) => self.naive.paused.push(queue),
            Operation::PutQueue(put) => {
                let before = self.naive.settings.insert(queue, put.settings.clone());
                if before.and_then(|before| before.rate) != put.settings.rate {
                    self.naive.lease_times.remove(queue);
                }
            }
            Operation::DeleteQueue(_) => {
                self.naive.settings.remove(queue);
                self.naive.lease_times.remove(queue);
                self.naive.paused.retain(|paused| *paused != queue);
            }
            _ => self.naive.paused.retain(|paused| *paused != queue),
        }
        self.commit(body);
    }

    fn cancel(&mut self) {
        let Some(item) = self.any(|_| true) else { return };
        self.commit(Operation::CancelFiring(CancelFiring { firing: item.id, request: request() }));
        self.naive.end(item.id);
    }

    /// Advances the time, and ticks, which ends expired leases.
    fn pass_time(&mut self) {
        self.now = self.now + Span::from_millis(1 + self.rng.below(4_000));
        while let Some(tick) = self.planner.tick(&self.machine, self.now) {
            let (_, rows) = self.commit(Operation::Tick(tick));
            for row in rows {
                let Event::AttemptEnded { firing, outcome: AfterAttempt::Retry { at }, .. } = row.event
                else {
                    panic!("seed {}: {row:?}", self.seed)
                };
                self.naive.change(firing, |item| (item.leased, item.at) = (false, at));
            }
        }
        let ended = |id: FiringId| self.naive.get(id).is_some_and(|item| !item.leased);
        assert!(
            self.machine.live_firings().all(|it| it.lease().is_some() || ended(it.id)),
            "seed {}",
            self.seed
        );
    }

    fn any(&mut self, filter: impl Fn(&Item) -> bool) -> Option<Item> {
        let items: Vec<&Item> = self.naive.items.iter().filter(|item| filter(item)).collect();
        if items.is_empty() { None } else { Some(items[self.rng.below(items.len() as u64) as usize].clone()) }
    }
}

fn settings(rng: &mut Rng) -> QueueSettings {
    let rate = Rate { count: 1 + rng.below(7) as u32, per: Span::from_millis(1_000 + rng.below(9_000)) };
    QueueSettings {
        max_in_flight: rng.one_in(2).then(|| 1 + rng.below(6) as u32),
        max_in_flight_per_key: 1 + rng.below(3) as u32,
        rate: rng.one_in(2).then_some(rate),
        ..QueueSettings::default()
    }
}
