//! Generates the user operations of a world: many kinds of schedules and queues, around a DST change.

use std::sync::Arc;

use campanile_core::machine::command::{Operation, PauseQueue, Precondition, PutQueue, ResumeQueue};
use campanile_core::model::definition::{
    Action, CatchUp, Deadline, Definition, Delivery, Overlap, Policy, QueueTarget, RetryPolicy, ScheduleName,
    Target, Webhook,
};
use campanile_core::model::queue::{QueueSettings, Rate};
use campanile_core::primitives::time::{Span, Timestamp};
use campanile_testkit::seed::Rng;

use super::past_times::PastOperation;
use super::values::{cron, every, request};

pub const QUEUES: [&str; 2] = ["q", "p"];
const ZONE: &str = "Europe/Berlin";

/// A user operation, and when it happens.
pub struct UserOperation {
    pub at: Timestamp,
    pub name: ScheduleName,
    pub kind: OperationKind,
}

pub enum OperationKind {
    Put(Arc<Definition>),
    Delete,
    Pause { until: Option<Timestamp> },
    Resume,
    Past(PastOperation),
    Queue(Box<Operation>),
}

/// Sixty operations on a few schedules and queues, in half an hour around the DST change in Berlin.
pub fn history(rng: &mut Rng) -> Vec<UserOperation> {
    let start = 1_774_745_400_000; // 2026-03-29T00:50:00Z, ten minutes before the gap
    let mut at = start;
    let mut operations = Vec::new();
    for _ in 0..60 {
        at += rng.below(60_000) as i64;
        let kind = match rng.below(18) {
            0 => OperationKind::Delete,
            1 => OperationKind::Pause { until: rng.one_in(2).then(|| Timestamp::from_millis(at + 45_000)) },
            2 | 3 => OperationKind::Resume,
            4..=7 => OperationKind::Past(PastOperation::random(rng)),
            8..=10 => OperationKind::Queue(Box::new(queue(rng))),
            _ => OperationKind::Put(definition(rng)),
        };
        operations.push(UserOperation { at: Timestamp::from_millis(at), name: name(rng), kind });
    }
    operations
}

fn name(rng: &mut Rng) -> ScheduleName {
    ScheduleName::parse(&format!("job-{}", rng.below(5))).unwrap()
}

fn queue(rng: &mut Rng) -> Operation {
    let request = request();
    let name = Arc::from(QUEUES[rng.below(2) as usize]);
    match rng.below(5) {
        0 => Operation::PauseQueue(PauseQueue { name, note: "".into(), request }),
        1 => Operation::ResumeQueue(ResumeQueue { name, request }),
        _ => {
            let rate = Rate { count: 1 + rng.below(20) as u32, per: Span::from_secs(1 + rng.below(10)) };
            let settings = QueueSettings {
                max_in_flight: rng.one_in(2).then(|| 1 + rng.below(4) as u32),
                max_in_flight_per_key: 1 + rng.below(3) as u32,
                rate: rng.one_in(2).then_some(rate),
                ..QueueSettings::default()
            };
            Operation::PutQueue(PutQueue { name, settings, condition: Precondition::None, request })
        }
    }
}

fn definition(rng: &mut Rng) -> Arc<Definition> {
    let specs = match rng.below(4) {
        0 => vec![every(1 + rng.below(20))],
        1 => vec![cron("*/7 * * * * *", ZONE)],
        2 => vec![cron("*/1 2,3 * * *", ZONE)],
        _ => vec![every(13), cron("30 * * * * *", ZONE)],
    };
    let in_queue = rng.one_in(2);
    // Firings in a queue have a deadline, so that a paused queue does not grow until the end of the run.
    let has_deadline = in_queue || rng.one_in(4);
    let deadline =
        if has_deadline { Deadline::After(Span::from_secs(1 + rng.below(20))) } else { Deadline::Unset };
    Arc::new(Definition {
        policy: Arc::new(Policy {
            overlap: if rng.one_in(3) { Overlap::Skip } else { Overlap::Allow },
            catch_up: CatchUp::default(),
            delivery: if rng.one_in(4) { Delivery::AtMostOnce } else { Delivery::AtLeastOnce },
            retry: RetryPolicy { max_attempts: 1 + rng.below(3) as u32, ..RetryPolicy::default() },
            deadline,
            ..Policy::default()
        }),
        concurrency_key: rng.one_in(4).then(|| if rng.one_in(2) { "x" } else { "y" }.into()),
        on_failure: action(rng),
        on_success: action(rng),
        ..Definition::new(specs, target(rng, in_queue))
    })
}

fn target(rng: &mut Rng, in_queue: bool) -> Target {
    if in_queue {
        let queue = QUEUES[rng.below(2) as usize];
        return Target::Queue(Arc::new(QueueTarget::new(queue, rng.below(3) as i8 - 1)));
    }
    Target::Webhook(Box::new(Webhook { timeout: Span::from_secs(1), ..Webhook::new("http://receiver") }))
}

/// A follow-up action. Every world rejects a cycle in the same way.
fn action(rng: &mut Rng) -> Option<Box<Action>> {
    match rng.below(8) {
        0 => Some(Box::new(Action::Trigger(name(rng)))),
        1 => {
            let in_queue = rng.one_in(2);
            Some(Box::new(Action::Notify(target(rng, in_queue))))
        }
        _ => None,
    }
}
