//! A history of a world with more features: changing calendars, limits, jitter, every overlap and catch-up mode, and
//! sometimes a ledger checkpoint.

use std::sync::Arc;

use campanile_core::machine::command::{Operation, Precondition, PutCalendar, WriteCheckpoint};
use campanile_core::model::definition::{
    AfterCompletion, CatchUp, CatchUpMode, Definition, Jitter, Overlap, Policy,
};
use campanile_core::primitives::time::{Span, Timestamp};
use campanile_core::recurrence::calendar::Calendar;
use campanile_core::recurrence::spec::{Exclusion, Spec, Window};
use campanile_testkit::seed::Rng;

use crate::world::values::request;
use crate::world::{OperationKind, UserOperation, history};

const CALENDARS: [&str; 2] = ["hours", "days"];
const OVERLAPS: [Overlap; 6] = [
    Overlap::Allow,
    Overlap::Skip,
    Overlap::QueueOne,
    Overlap::QueueAll,
    Overlap::Replace,
    Overlap::Terminate,
];

/// Returns a history of the world with more kinds of operations.
pub fn wide(rng: &mut Rng) -> Vec<UserOperation> {
    let mut operations = history(rng);
    let first = operations[0].at;
    for (index, operation) in operations.iter_mut().enumerate() {
        let at = operation.at;
        operation.kind = match &operation.kind {
            _ if index < CALENDARS.len() => put_calendar(CALENDARS[index], at, rng),
            OperationKind::Put(definition) => OperationKind::Put(widened(definition, at, rng)),
            OperationKind::Queue(_) if rng.one_in(2) => {
                put_calendar(CALENDARS[rng.below(2) as usize], at, rng)
            }
            OperationKind::Queue(_) if rng.one_in(4) => restate(),
            _ => continue,
        };
    }
    assert!(operations.iter().all(|operation| operation.at >= first));
    operations
}

fn restate() -> OperationKind {
    OperationKind::Queue(Box::new(Operation::WriteCheckpoint(WriteCheckpoint { after: None, most: 1_000 })))
}

/// A calendar that excludes some ranges around `at`.
fn put_calendar(name: &str, at: Timestamp, rng: &mut Rng) -> OperationKind {
    let mut spans = Vec::new();
    let mut edge = at.as_millis() / 1000 - 120;
    for _ in 0..rng.below(6) {
        let from = edge + 1 + rng.below(120) as i64;
        edge = from + 1 + rng.below(60) as i64;
        spans.push((Timestamp::from_millis(from * 1000), Timestamp::from_millis(edge * 1000)));
    }
    let calendar = Calendar { spans, ..Calendar::default() };
    OperationKind::Queue(Box::new(Operation::PutCalendar(PutCalendar {
        name: name.into(),
        calendar: Arc::new(calendar),
        condition: Precondition::None,
        request: request(),
    })))
}

fn widened(definition: &Arc<Definition>, at: Timestamp, rng: &mut Rng) -> Arc<Definition> {
    let mut wider = Definition::clone(definition);
    if rng.one_in(10) {
        let millis = rng.below(120_000) as i64 - 60_000;
        wider.specs = [Spec::At(Timestamp::from_millis(at.as_millis() + millis))].into();
    }
    if rng.one_in(2) {
        let name = CALENDARS[rng.below(2) as usize].into();
        wider.exclude = Box::new([Exclusion::Calendar { name, time_zone: None }]);
    }
    wider.max_firings = rng.one_in(5).then(|| 1 + rng.below(12));
    if rng.one_in(8) {
        wider.window = Window {
            start_at: Some(at + span(rng, 60_000)),
            end_at: Some(at + span(rng, 600_000)),
            if_excluded: Default::default(),
        }
        .into();
    }
    wider.policy = Arc::new(policy(&definition.policy, rng));
    Arc::new(wider)
}

fn policy(policy: &Policy, rng: &mut Rng) -> Policy {
    let mode = [CatchUpMode::All, CatchUpMode::Latest, CatchUpMode::None][rng.below(3) as usize];
    let window = rng.one_in(2).then(|| span(rng, 120_000));
    let after_completion = if rng.one_in(2) { AfterCompletion::Delete } else { AfterCompletion::Keep };
    let jitter = match rng.below(4) {
        0 => Jitter::Auto,
        1 => Jitter::Fixed(span(rng, 10_000)),
        _ => Jitter::default(),
    };
    Policy {
        overlap: OVERLAPS[rng.below(6) as usize],
        queue_limit: Some(1 + rng.below(4) as u32),
        catch_up: CatchUp::new(mode, window),
        pause_after_failures: rng.one_in(3).then(|| 1 + rng.below(3) as u32),
        after_completion,
        jitter,
        ..policy.clone()
    }
}

fn span(rng: &mut Rng, most: u64) -> Span {
    Span::from_millis(1_000 + rng.below(most))
}
