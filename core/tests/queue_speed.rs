//! Measures the cost of a lease and of a send while 100,000 firings wait. The test prints the figures and asserts, with
//! a wide margin, only that the cost does not grow with the backlog.
//!
//! `cargo test --test core_tests queue_speed:: -- --include-ignored --nocapture` prints them.

#![allow(clippy::print_stdout, reason = "the test prints its figures")]

use std::sync::Arc;

use campanile_core::machine::Machine;
use campanile_core::machine::command::{
    BeginAttempt, Command, LeaseOps, Operation, Precondition, PutQueue, RequestMeta, SettleAttempt,
};
use campanile_core::model::attempt::{AttemptReport, AttemptResult, Holder};
use campanile_core::model::definition::{CatchUp, Definition, Policy, QueueTarget, Target, Webhook};
use campanile_core::model::queue::{QueueOrder, QueueSettings};
use campanile_core::model::reply::Reply;
use campanile_core::plan::{Planner, PlannerOptions};
use campanile_core::primitives::format::{FormatVersion, Since};
use campanile_core::primitives::id::{AttemptNumber, LogIndex, NodeId, Term};
use campanile_core::primitives::time::{Span, Timestamp};
use campanile_core::query;
use campanile_core::query::webhooks::WebhookBatch;
use campanile_core::state::due::RouteFilter;
use campanile_testkit::stopwatch::Stopwatch;

use crate::world::values::{every, leader_epoch, lease_request, write_target};

/// 100,000 firings wait: 10 for each of these schedules.
const SCHEDULES: usize = 10_000;
const INSTANTS: i64 = 10;

struct Backlog {
    machine: Machine,
    now: Timestamp,
}

impl Backlog {
    /// Creates one schedule per target and key, each with ten waiting firings.
    fn new(targets: impl Iterator<Item = (Target, Option<Arc<str>>)>) -> Self {
        Self::with_length(targets, INSTANTS)
    }

    fn make_fair(&mut self) {
        self.commit(Operation::SetFormatVersion(FormatVersion::NEWEST));
        let settings = QueueSettings { order: Since(Some(QueueOrder::Fair)), ..QueueSettings::default() };
        let request = RequestMeta { origin: None, by: "ann".into(), key: None };
        self.commit(Operation::PutQueue(PutQueue {
            name: "q".into(),
            settings,
            condition: Precondition::None,
            request,
        }));
    }

    fn with_length(targets: impl Iterator<Item = (Target, Option<Arc<str>>)>, length: i64) -> Self {
        let mut backlog = Self { machine: Machine::default(), now: Timestamp::from_millis(0) };
        let mut planner = Planner::new(PlannerOptions { max_catch_up: 100_000, ..PlannerOptions::default() });
        backlog.commit(leader_epoch(NodeId(1), Term(1)));
        let policy = Arc::new(Policy { catch_up: CatchUp::UNLIMITED, ..Policy::default() });
        for (index, (target, concurrency_key)) in targets.enumerate() {
            let policy = policy.clone();
            let definition =
                Definition { policy, concurrency_key, ..Definition::new(vec![every(1)], target) };
            let write_target = write_target(&format!("s{index}"));
            let body =
                planner.put(&backlog.machine, backlog.now, write_target, Arc::new(definition)).unwrap();
            backlog.commit(body);
        }
        backlog.now = Timestamp::from_millis(length * 1_000);
        while let Some(tick) = planner.tick(&backlog.machine, backlog.now) {
            backlog.commit(Operation::Tick(tick));
        }
        backlog
    }

    fn commit(&mut self, body: Operation) -> Reply {
        let index = LogIndex(self.machine.applied().0 + 1);
        let epoch = self.machine.epoch();
        self.machine.apply(index, &Command { at: self.now, epoch, body }).0
    }

    /// Leases and settles 100 firings at a time until none waits. Returns the microseconds per firing in the first and
    /// the last tenth.
    fn drain(&mut self, queue: &str) -> (f64, f64) {
        let mut took = Vec::new();
        loop {
            let started = Stopwatch::start();
            let request = RequestMeta { origin: None, by: "w".into(), key: None };
            let take = lease_request(queue, "w", 100, Span::from_secs(60), request);
            let Reply::LeaseOpsResult(worked) =
                self.commit(Operation::LeaseOps(LeaseOps { takes: vec![take], ..LeaseOps::default() }))
            else {
                panic!("expected the result of lease operations")
            };
            let leased = worked.taken[0].clone().unwrap();
            if leased.is_empty() {
                break;
            }
            let settle = |firing, attempt| SettleAttempt::new(firing, attempt, report(self.now));
            let settles = leased.iter().map(|it| settle(it.firing, it.lease.attempt)).collect();
            self.commit(Operation::LeaseOps(LeaseOps::settle(settles)));
            took.push(started.elapsed().as_secs_f64() * 1e6 / leased.len() as f64);
        }
        assert_eq!(self.machine.live_count(), 0);
        (first(&took), last(&took))
    }

    /// Does the same for firings that nodes send, 2,000 at a time.
    fn send(&mut self) -> (f64, f64) {
        let mut took = Vec::new();
        while query::next_work(&self.machine).is_some() {
            let sends = self.machine.due().sends();
            let ids: Vec<_> = sends.iter().take(2_000).map(|(_, id)| id).collect();
            let attempt = AttemptNumber(1);
            let item = |firing| BeginAttempt {
                firing,
                attempt,
                ttl: Span::from_secs(60),
                revision: Default::default(),
            };
            let begin = LeaseOps::begin(Holder::Node(NodeId(1)), ids.iter().copied().map(item).collect());
            let settle = |firing| SettleAttempt::new(firing, attempt, report(self.now));
            let settles = LeaseOps::settle(ids.iter().copied().map(settle).collect());
            let started = Stopwatch::start();
            self.commit(Operation::LeaseOps(begin));
            self.commit(Operation::LeaseOps(settles));
            took.push(started.elapsed().as_secs_f64() * 1e6 / ids.len() as f64);
        }
        assert_eq!(self.machine.live_count(), 0);
        (first(&took), last(&took))
    }
}

fn report(sent_at: Timestamp) -> AttemptReport {
    AttemptReport::new(AttemptResult::Succeeded, sent_at, "")
}

/// Returns the median of the first tenth.
fn first(took: &[f64]) -> f64 {
    median(&took[..took.len().div_ceil(10)])
}

/// Returns the median of the last tenth.
fn last(took: &[f64]) -> f64 {
    median(&took[took.len() - took.len().div_ceil(10)..])
}

fn median(values: &[f64]) -> f64 {
    let mut values = values.to_vec();
    values.sort_by(f64::total_cmp);
    values[values.len() / 2]
}

fn check_cost(label: &str, (first, last): (f64, f64)) {
    println!("{label}: {first:.2} us a firing while all wait, {last:.2} us at the end");
    assert!(first < 20.0 * last, "{label}: the cost grows with the backlog");
}

#[test]
#[ignore = "measures speed"]
fn a_lease_costs_the_same_however_long_its_queue_is() {
    let target = |priority| Target::Queue(Arc::new(QueueTarget::new("q", priority)));
    let plain = (0..SCHEDULES).map(|_| (target(0), None));
    check_cost("one queue", Backlog::new(plain).drain("q"));
    let spread = (0..SCHEDULES).map(|index| (target((index % 7) as i8), None));
    check_cost("seven priorities", Backlog::new(spread).drain("q"));
    let keyed = (0..SCHEDULES).map(|index| (target(0), Some(format!("key-{}", index % 1_000).into())));
    check_cost("a thousand keys", Backlog::new(keyed).drain("q"));
}

#[test]
#[ignore = "measures speed"]
fn a_send_costs_the_same_to_one_host_and_to_ten_thousand() {
    let target = |host: usize| Target::Webhook(Box::new(Webhook::new(&format!("http://host-{host}/hook"))));
    let one = (0..SCHEDULES).map(|_| (target(0), None));
    check_cost("one host", Backlog::new(one).send());
    let many = (0..SCHEDULES).map(|host| (target(host), None));
    check_cost("a host a schedule", Backlog::new(many).send());
}

#[test]
#[ignore = "measures speed"]
fn the_next_firing_of_a_queue_costs_the_same_with_ten_thousand_namespaces_or_hosts() {
    let queue = Arc::from("q");
    let choose = |namespaces: usize, hosts: usize, is_webhook: bool| {
        let mut backlog = Backlog::new(std::iter::empty());
        backlog.make_fair();
        let mut planner = Planner::new(PlannerOptions::default());
        for n in 0..SCHEDULES {
            let url = format!("http://host-{}/", n % hosts);
            let target = match is_webhook {
                true => Target::Webhook(Box::new(Webhook {
                    queue: Since(Some("q".into())),
                    ..Webhook::new(&url)
                })),
                false => Target::Queue(Arc::new(QueueTarget::new("q", 0))),
            };
            let name = write_target(&format!("n{}/s{n}", n % namespaces));
            let definition = Arc::new(Definition::new(vec![every(3_600)], target));
            backlog.commit(planner.put(&backlog.machine, backlog.now, name, definition).unwrap());
        }
        backlog.now = backlog.now + Span::from_secs(3_600);
        while let Some(tick) = planner.tick(&backlog.machine, backlog.now) {
            backlog.commit(Operation::Tick(tick));
        }
        if !is_webhook {
            return backlog.drain("q").0;
        }
        let started = Stopwatch::start();
        let mut batch = WebhookBatch::new(&backlog.machine, &queue, backlog.now);
        assert_eq!(
            std::iter::from_fn(|| batch.next(RouteFilter::ALL, &|_| true, &|_| false)).count(),
            SCHEDULES
        );
        started.elapsed().as_secs_f64() * 1e6 / SCHEDULES as f64
    };
    let one = choose(1, 1, true);
    check_cost("webhooks, 10,000 namespaces and one", (choose(SCHEDULES, 1, true), one));
    check_cost("webhooks, 10,000 hosts and one", (choose(1, SCHEDULES, true), one));
    check_cost("workers, 10,000 namespaces and one", (choose(SCHEDULES, 1, false), choose(1, 1, false)));
}

#[test]
#[ignore = "measures speed"]
fn a_fair_queue_finds_a_single_firing_behind_a_backlog_at_the_same_cost() {
    let target = |_| (Target::Queue(Arc::new(QueueTarget::new("q", 0))), None);
    let mut of_many = Backlog::new((0..SCHEDULES).map(target));
    of_many.make_fair();
    check_cost("fair, 10,000 schedules", of_many.drain("q"));

    let webhook = Webhook { queue: Since(Some("q".into())), ..Webhook::new("http://one/") };
    let mut costs = Vec::new();
    for length in [1_000, 100_000] {
        let mut backlog =
            Backlog::with_length([(Target::Webhook(Box::new(webhook.clone())), None)].into_iter(), length);
        backlog.make_fair();
        let mut planner = Planner::new(PlannerOptions::default());
        let definition =
            Arc::new(Definition::new(vec![every(1)], Target::Webhook(Box::new(webhook.clone()))));
        let put = planner.put(&backlog.machine, backlog.now, write_target("single"), definition).unwrap();
        backlog.commit(put);
        backlog.now = backlog.now + Span::from_secs(1);
        backlog.commit(Operation::Tick(planner.tick(&backlog.machine, backlog.now).unwrap()));
        let single = backlog.machine.named(&write_target("single").name).unwrap().uid;
        let queue = "q".into();
        let choose = |_| {
            let started = Stopwatch::start();
            let mut batch = WebhookBatch::new(&backlog.machine, &queue, backlog.now + Span::from_millis(1));
            let first_two =
                [(); 2].map(|()| batch.next(RouteFilter::ALL, &|_| true, &|_| false).unwrap().1.uid);
            assert!(first_two.contains(&single));
            started.elapsed().as_secs_f64() * 1e6
        };
        costs.push(median(&(0..200).map(choose).collect::<Vec<_>>()));
    }
    check_cost("fair, one behind 100,000 and behind 1,000", (costs[1], costs[0]));
}
