//! Changes to the rows of the valid story, each with the violation that the verifier must report.

use campanile_core::model::event::{Event, EventRow, SkipReason};
use campanile_core::primitives::id::{Epoch, FencingToken, Revision, ScheduleUid};
use campanile_core::primitives::time::{Span, Timestamp};
use campanile_core::verify::ViolationKind;

use crate::verify::ledger::Ledger;
use crate::verify::sample_ledger::s;

const SECOND: Span = Span::from_secs(1);

pub type Plant = fn(&mut Ledger);

/// Description, change, expected violation, and its scheduled time in seconds after noon.
pub const PLANTED: &[(&str, Plant, ViolationKind, Option<u64>)] = &[
    ("a firing is removed", |l| drop(l.remove(fired(l, 20))), ViolationKind::Missing, Some(20)),
    (
        "the last firing before the edit is removed",
        |l| drop(l.remove(fired(l, 170))),
        ViolationKind::Missing,
        Some(170),
    ),
    (
        "the last firing before the deletion is removed",
        |l| drop(l.remove(fired(l, 200))),
        ViolationKind::Missing,
        Some(200),
    ),
    ("a firing is recorded twice", |l| copy(l, fired(l, 20), 1), ViolationKind::Doubled, Some(20)),
    (
        "a firing is recorded again much later",
        |l| copy(l, fired(l, 20), 12),
        ViolationKind::Doubled,
        Some(20),
    ),
    ("a firing is also skipped", |l| skip_as_well(l), ViolationKind::Doubled, Some(20)),
    (
        "a firing has another scheduled time",
        |l| scheduled_at(l, fired(l, 20), s(20) - SECOND),
        ViolationKind::Phantom,
        Some(19),
    ),
    (
        "and its own scheduled time is missing",
        |l| scheduled_at(l, fired(l, 20), s(20) - SECOND),
        ViolationKind::Missing,
        Some(20),
    ),
    ("a firing has another revision", |l| other_revision(l, fired(l, 20)), ViolationKind::Phantom, Some(20)),
    ("a firing has an unknown schedule", |l| other_uid(l, fired(l, 20)), ViolationKind::Phantom, Some(20)),
    (
        "a firing is decided before its scheduled time",
        |l| at(l, fired(l, 20), s(19)),
        ViolationKind::Early,
        Some(20),
    ),
    ("a firing during a pause", |l| fire_in_pause(l), ViolationKind::Phantom, Some(40)),
    ("two firings change places", |l| swap(l, fired(l, 20), fired(l, 30)), ViolationKind::OutOfOrder, None),
    ("the skip of a pause is removed", |l| drop(l.remove(skipped(l, 40))), ViolationKind::Missing, Some(40)),
    ("a skip counts too few", |l| count(l, skipped(l, 40), 2), ViolationKind::Missing, Some(40)),
    ("a skip counts too many", |l| count(l, skipped(l, 40), 4), ViolationKind::Phantom, Some(40)),
    ("a skip begins too late", |l| from(l, skipped(l, 40), s(50)), ViolationKind::Missing, Some(40)),
    (
        "a skip ends between two scheduled times",
        |l| to(l, skipped(l, 40), s(61)),
        ViolationKind::Phantom,
        Some(40),
    ),
    (
        "a skip ends after the time of its row",
        |l| to(l, skipped(l, 40), s(70)),
        ViolationKind::Early,
        Some(70),
    ),
    ("a skip is recorded twice", |l| copy(l, skipped(l, 40), 3), ViolationKind::Doubled, Some(40)),
    (
        "a skip has another reason",
        |l| reason(l, skipped(l, 140), SkipReason::PausedGap),
        ViolationKind::Phantom,
        Some(140),
    ),
    (
        "the skip ahead is removed",
        |l| drop(l.remove(find(l, is_mark_set))),
        ViolationKind::Phantom,
        Some(140),
    ),
    ("the skipped part is removed", |l| drop(l.remove(skipped(l, 140))), ViolationKind::Missing, Some(140)),
    ("the definition is removed", |l| drop(l.remove(find(l, is_defined))), ViolationKind::Phantom, Some(10)),
    ("the edit is removed", |l| drop(l.remove(last(l, is_defined))), ViolationKind::Phantom, Some(180)),
    ("the pause is removed", |l| drop(l.remove(find(l, is_paused))), ViolationKind::OutOfOrder, None),
    ("the resume is removed", |l| drop(l.remove(find(l, is_resumed))), ViolationKind::Phantom, Some(40)),
    ("the deletion is removed, with its decision", |l| remove_deletion(l), ViolationKind::Missing, Some(200)),
    ("a schedule is finished too early", |l| finish(l, fired(l, 80)), ViolationKind::Missing, Some(90)),
    ("a lease is removed", |l| drop(l.remove(started(l, 20))), ViolationKind::NeverStarted, Some(20)),
    ("a lease is given twice", |l| copy(l, started(l, 20), 0), ViolationKind::OutOfOrder, Some(20)),
    ("a lease of a firing that has ended", |l| copy(l, started(l, 20), 12), ViolationKind::Phantom, Some(20)),
    (
        "a lease is given before its scheduled time",
        |l| at(l, started(l, 20), s(19)),
        ViolationKind::Early,
        Some(20),
    ),
    ("an end is recorded twice", |l| copy(l, settled(l, 20), 5), ViolationKind::Doubled, Some(20)),
    (
        "an end is recorded before its lease",
        |l| swap(l, started(l, 20), settled(l, 20)),
        ViolationKind::NeverStarted,
        Some(20),
    ),
    ("a fencing token falls", |l| token(l, started(l, 30), started(l, 20)), ViolationKind::OutOfOrder, None),
    ("an epoch falls", |l| epoch(l, last(l, is_epoch)), ViolationKind::OutOfOrder, None),
    ("the log's time falls", |l| at(l, fired(l, 80), s(1)), ViolationKind::OutOfOrder, None),
];

pub fn find(ledger: &Ledger, is_it: fn(&Event) -> bool) -> usize {
    ledger.iter().position(|(_, row)| is_it(&row.event)).unwrap()
}

pub fn last(ledger: &Ledger, is_it: fn(&Event) -> bool) -> usize {
    ledger.iter().rposition(|(_, row)| is_it(&row.event)).unwrap()
}

pub fn fired(ledger: &Ledger, at: u64) -> usize {
    let is_it =
        |row: &EventRow| matches!(row.event, Event::Fired { firing, .. } if firing.scheduled_at == s(at));
    ledger.iter().position(|(_, row)| is_it(row)).unwrap()
}

pub fn started(ledger: &Ledger, at: u64) -> usize {
    let is_it = |row: &EventRow| matches!(row.event, Event::AttemptStarted { firing, .. } if firing.scheduled_at == s(at));
    ledger.iter().position(|(_, row)| is_it(row)).unwrap()
}

pub fn settled(ledger: &Ledger, at: u64) -> usize {
    let is_it = |row: &EventRow| matches!(row.event, Event::AttemptEnded { firing, .. } if firing.scheduled_at == s(at));
    ledger.iter().position(|(_, row)| is_it(row)).unwrap()
}

pub fn skipped(ledger: &Ledger, at: u64) -> usize {
    let is_it = |row: &EventRow| matches!(row.event, Event::Skipped { from, .. } if from == s(at));
    ledger.iter().position(|(_, row)| is_it(row)).unwrap()
}

pub fn is_defined(event: &Event) -> bool {
    matches!(event, Event::Defined { .. })
}

pub fn is_paused(event: &Event) -> bool {
    matches!(event, Event::Paused { .. })
}

pub fn is_resumed(event: &Event) -> bool {
    matches!(event, Event::Resumed { .. })
}

pub fn is_mark_set(event: &Event) -> bool {
    matches!(event, Event::WatermarkSet { .. })
}

pub fn is_epoch(event: &Event) -> bool {
    matches!(event, Event::LeaderEpoch { .. })
}

/// Inserts a copy of a row `later` rows further down, with the time of its new neighbour.
pub fn copy(ledger: &mut Ledger, row_index: usize, later: usize) {
    let (index, at) = (ledger[row_index + later].0, ledger[row_index + later].1.at);
    let row = EventRow { at, ..ledger[row_index].1.clone() };
    ledger.insert(row_index + later + 1, (index, row));
}

pub fn swap(ledger: &mut Ledger, one: usize, other: usize) {
    ledger.swap(one, other);
}

pub fn at(ledger: &mut Ledger, row_index: usize, to: Timestamp) {
    ledger[row_index].1.at = to;
}

pub fn scheduled_at(ledger: &mut Ledger, row_index: usize, to: Timestamp) {
    if let Event::Fired { firing, .. } = &mut ledger[row_index].1.event {
        firing.scheduled_at = to;
    }
}

pub fn other_revision(ledger: &mut Ledger, row_index: usize) {
    if let Event::Fired { revision, .. } = &mut ledger[row_index].1.event {
        *revision = Revision(7);
    }
}

pub fn other_uid(ledger: &mut Ledger, row_index: usize) {
    if let Event::Fired { firing, .. } = &mut ledger[row_index].1.event {
        firing.uid = ScheduleUid(7_777);
    }
}

/// Moves the skip of the pause after the firing of 20, and changes it to an overlap skip of 20 alone.
pub fn skip_as_well(ledger: &mut Ledger) {
    let mut skip = ledger[skipped(ledger, 40)].1.event.clone();
    if let Event::Skipped { reason, from, to, count, .. } = &mut skip {
        (*reason, *from, *to, *count) = (SkipReason::Overlap, s(20), s(20), 1);
    }
    let row_index = fired(ledger, 20);
    let (index, at) = (ledger[row_index].0, ledger[row_index].1.at);
    ledger.insert(row_index + 1, (index, EventRow { at, event: skip }));
}

/// Moves the firing of 20 into the log entry of the pause, with 40 as its scheduled time.
pub fn fire_in_pause(ledger: &mut Ledger) {
    let row_index = find(ledger, is_paused);
    let mut row = EventRow { at: s(45), ..ledger[fired(ledger, 20)].1.clone() };
    if let Event::Fired { firing, .. } = &mut row.event {
        firing.scheduled_at = s(40);
    }
    ledger.insert(row_index + 1, (ledger[row_index].0, row));
}

pub fn remove_deletion(ledger: &mut Ledger) {
    ledger.remove(fired(ledger, 200));
    let end = ledger.last_mut().unwrap();
    end.1.event = Event::QueueDeleted { name: "q".into(), by: "ann".into() };
}

pub fn count(ledger: &mut Ledger, row_index: usize, to: u64) {
    if let Event::Skipped { count, .. } = &mut ledger[row_index].1.event {
        *count = to;
    }
}

pub fn from(ledger: &mut Ledger, row_index: usize, begin: Timestamp) {
    if let Event::Skipped { from, count, .. } = &mut ledger[row_index].1.event {
        (*from, *count) = (begin, *count - 1);
    }
}

pub fn to(ledger: &mut Ledger, row_index: usize, end: Timestamp) {
    if let Event::Skipped { to, .. } = &mut ledger[row_index].1.event {
        *to = end;
    }
}

pub fn reason(ledger: &mut Ledger, row_index: usize, other: SkipReason) {
    if let Event::Skipped { reason, .. } = &mut ledger[row_index].1.event {
        *reason = other;
    }
}

pub fn finish(ledger: &mut Ledger, row_index: usize) {
    let (index, row) = ledger[row_index].clone();
    let uid = row.event.uid().unwrap();
    ledger.insert(row_index + 1, (index, EventRow { event: Event::Finished { uid }, ..row }));
}

pub fn token(ledger: &mut Ledger, row_index: usize, source: usize) {
    let Event::AttemptStarted { lease: older, .. } = ledger[source].1.event.clone() else { return };
    if let Event::AttemptStarted { lease, .. } = &mut ledger[row_index].1.event {
        lease.fencing_token = FencingToken(older.fencing_token.0);
    }
}

pub fn epoch(ledger: &mut Ledger, row_index: usize) {
    if let Event::LeaderEpoch { epoch, .. } = &mut ledger[row_index].1.event {
        *epoch = Epoch(0);
    }
}
