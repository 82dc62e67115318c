//! Tests that each fault in an exported ledger is found, and reported with the right kind.

use campanile_api::time::Rfc3339;
use campanile_api::verify::VerifyReport;
use campanile_core::model::event::{Event, EventRow as CoreRow, SkipReason};
use campanile_core::model::firing::{FiringId, FiringKind};
use campanile_core::primitives::format::Since;
use campanile_core::primitives::id::{RerunNumber, Revision, ScheduleUid};
use campanile_core::primitives::time::{Span, Timestamp};
use campanile_core::verify::Scope;
use campanile_storage::ledger::Row;

use super::forger::Forger;
use super::sample_ledger::{SampleLedger, read, with};
use super::{export, verify_report};

/// A fault and how it must be reported.
struct Planted {
    /// The kind in the report.
    fault: &'static str,
    /// The scheduled time in the report. `None` accepts any.
    scheduled_at: Option<Timestamp>,
    /// The index of the first changed row.
    from: usize,
}

/// A scope that includes everything up to the end of the ledger.
fn to_the_end() -> Scope {
    Scope { until: Some(SampleLedger::get().end), ..Scope::default() }
}

/// Returns the index and the scheduled time of the `number`-th firing of a schedule.
fn fired(rows: &[Row], uid: ScheduleUid, number: usize) -> (usize, Timestamp) {
    let mut firings = rows.iter().enumerate().filter_map(|(index, row)| match read(row).event {
        Event::Fired { firing, .. } if firing.uid == uid => Some((index, firing.scheduled_at)),
        _ => None,
    });
    firings.nth(number).unwrap()
}

/// Returns the index of the first matching row at or after `from`.
fn first(rows: &[Row], from: usize, is_match: impl Fn(&Event) -> bool) -> usize {
    from + rows[from..].iter().position(|row| is_match(&read(row).event)).unwrap()
}

fn assert_named(report: &VerifyReport, planted: &Planted, what: &str) {
    let scheduled_at = planted.scheduled_at.map(Rfc3339);
    let named = report.violations.iter().any(|one| {
        one.fault == planted.fault && (scheduled_at.is_none() || one.scheduled_at == scheduled_at)
    });
    assert!(named, "{what}: {} at {scheduled_at:?} is not among {:#?}", planted.fault, report.violations);
    assert!(!report.clean, "{what}");
}

type Plant = fn(&mut Vec<Row>) -> Planted;

const FAULTS: &[(&str, Plant)] = &[
    ("a firing removed", |rows| {
        let (index, scheduled_at) = fired(rows, SampleLedger::get().uid("a/steady"), 100);
        rows.remove(index);
        Planted { fault: "missing", scheduled_at: Some(scheduled_at), from: index }
    }),
    ("a firing doubled", |rows| {
        let (index, scheduled_at) = fired(rows, SampleLedger::get().uid("a/steady"), 100);
        rows.insert(index + 1, rows[index].clone());
        Planted { fault: "doubled", scheduled_at: Some(scheduled_at), from: index + 1 }
    }),
    ("a firing with a changed time: the old time is missing", |rows| {
        let (index, scheduled_at) = move_by(rows, Span::from_secs(3));
        Planted { fault: "missing", scheduled_at: Some(scheduled_at), from: index }
    }),
    ("a firing with a changed time: the new time is not in the schedule", |rows| {
        let (index, scheduled_at) = move_by(rows, Span::from_secs(3));
        Planted { fault: "phantom", scheduled_at: Some(scheduled_at - Span::from_secs(3)), from: index }
    }),
    ("a firing for a paused schedule", |rows| {
        let uid = SampleLedger::get().uid("a/paused");
        let paused =
            first(rows, 0, |event| matches!(event, Event::Paused { uid: other, .. } if *other == uid));
        let later = first(rows, paused + 400, |event| matches!(event, Event::Fired { .. }));
        let at = read(&rows[later]).at;
        let scheduled_at = Timestamp::from_millis(at.as_millis() / 10_000 * 10_000);
        let firing = FiringId { uid, scheduled_at, run: RerunNumber(0) };
        let event = Event::Fired {
            follows_item: Default::default(),
            firing,
            revision: Revision(1),
            kind: FiringKind::Scheduled,
            payload: Since(None),
            timer: Since::default(),
        };
        rows.insert(later, with(&rows[later], &CoreRow { at, event }));
        Planted { fault: "phantom", scheduled_at: Some(scheduled_at), from: later }
    }),
    ("a firing decided before its time", |rows| {
        let (index, scheduled_at) = fired(rows, SampleLedger::get().uid("a/rest"), 20);
        let mut decoded = read(&rows[index]);
        decoded.at = decoded.at - Span::from_secs(10);
        rows[index] = with(&rows[index], &decoded);
        Planted { fault: "early", scheduled_at: Some(scheduled_at), from: index }
    }),
    ("a skip that counts one less", |rows| {
        let slow = SampleLedger::get().uid("b/slow");
        let index = first(rows, 1_000, |event| matches!(event, Event::Skipped { uid, .. } if *uid == slow));
        let mut decoded = read(&rows[index]);
        let Event::Skipped { count, from, .. } = &mut decoded.event else { unreachable!() };
        *count += 1;
        let scheduled_at = *from;
        rows[index] = with(&rows[index], &decoded);
        Planted { fault: "phantom", scheduled_at: Some(scheduled_at), from: index }
    }),
    ("a skip instead of a firing that never came, without its row", |rows| {
        let rest = SampleLedger::get().uid("a/rest");
        let gap = |event: &Event| matches!(event, Event::Skipped { uid, reason: SkipReason::PausedGap, .. } if *uid == rest);
        let index = first(rows, 0, gap);
        let Event::Skipped { from, .. } = read(&rows[index]).event else { unreachable!() };
        rows.remove(index);
        Planted { fault: "missing", scheduled_at: Some(from), from: index }
    }),
    ("an attempt without its start", |rows| {
        let started = first(rows, 2_000, |event| matches!(event, Event::AttemptStarted { .. }));
        let Event::AttemptStarted { firing, .. } = read(&rows[started]).event else { unreachable!() };
        rows.remove(started);
        Planted { fault: "never_started", scheduled_at: Some(firing.scheduled_at), from: started }
    }),
    ("an attempt that ends twice", |rows| {
        let ended = first(rows, 2_000, |event| matches!(event, Event::AttemptEnded { .. }));
        let Event::AttemptEnded { firing, .. } = read(&rows[ended]).event else { unreachable!() };
        rows.insert(ended + 1, rows[ended].clone());
        Planted { fault: "doubled", scheduled_at: Some(firing.scheduled_at), from: ended + 1 }
    }),
    ("two firings of one schedule swapped", |rows| {
        let uid = SampleLedger::get().uid("a/steady");
        let ((one, earlier), (other, _)) = (fired(rows, uid, 50), fired(rows, uid, 60));
        let (first, second) = (rows[one].body.clone(), rows[other].body.clone());
        (rows[one].body, rows[other].body) = (second, first);
        Planted { fault: "doubled", scheduled_at: Some(earlier), from: one }
    }),
    ("the order of two entries swapped", |rows| {
        let index = first(rows, 2_000, |event| matches!(event, Event::Fired { .. }));
        let started = first(rows, index, |event| matches!(event, Event::AttemptStarted { .. }));
        let Event::AttemptStarted { firing, .. } = read(&rows[started]).event else { unreachable!() };
        let decided = first(
            rows,
            1_900,
            |event| matches!(event, Event::Fired { firing: other, .. } if *other == firing),
        );
        rows.swap(decided, started);
        Planted { fault: "phantom", scheduled_at: Some(firing.scheduled_at), from: decided }
    }),
];

/// Changes the scheduled time of the 100th firing of the steady schedule. Returns its index and old time.
fn move_by(rows: &mut [Row], span: Span) -> (usize, Timestamp) {
    let (index, scheduled_at) = fired(rows, SampleLedger::get().uid("a/steady"), 100);
    let mut decoded = read(&rows[index]);
    let Event::Fired { firing, .. } = &mut decoded.event else { unreachable!() };
    firing.scheduled_at = scheduled_at - span;
    rows[index] = with(&rows[index], &decoded);
    (index, scheduled_at)
}

#[test]
#[ignore = "slow"]
fn each_injected_violation_is_found_in_a_large_ledger() {
    for (what, plant) in FAULTS {
        let mut rows = SampleLedger::get().rows.clone();
        let planted = plant(&mut rows);
        for forger in Forger::ALL {
            let what = format!("{what}, {forger:?}");
            let forged = forger.hide(rows.clone());
            let from = forged[planted.from].position.to_string();
            let report = verify_report(export(&forged), to_the_end());
            assert_named(&report, &planted, &what);
            let chain = &report.chain;
            match forger {
                Forger::Clumsy => {
                    let broken = chain.broken.as_ref().unwrap();
                    assert_eq!(broken.position, Some(from), "{what}: {}", broken.why);
                }
                Forger::Careful => {
                    let broken = chain.broken.as_ref().unwrap();
                    assert!(broken.why.contains("states that the hash"), "{what}: {}", broken.why);
                }
                Forger::Perfect => assert!(chain.ok, "{what}: {:?}", chain.broken),
            }
        }
    }
}

#[test]
fn a_ledger_without_its_last_hundred_rows_is_detected() {
    let sample = SampleLedger::get();
    let whole = export(&sample.rows);
    let cut = &sample.rows[..sample.rows.len() - 100];
    // The file is cut off.
    let short = verify_report(whole[..whole.len() - 4_000].to_vec(), Scope::default());
    let why = short.chain.broken.as_ref().unwrap().why.clone();
    assert!(!short.clean && why.contains("cut off"), "{why}");
    // The file has a valid end after the remaining rows, so everything that was due later is missing.
    let ended = verify_report(export(cut), to_the_end());
    assert!(ended.chain.ok && ended.missing > 0, "{ended:#?}");
    assert!(
        ended
            .violations
            .iter()
            .any(|one| one.fault == "missing" && one.schedule.as_deref() == Some("a/steady"))
    );
}

#[test]
fn a_byte_that_flips_is_named_with_the_row_before_it() {
    let sample = SampleLedger::get();
    let whole = export(&sample.rows);
    for index in (whole.len() / 7..whole.len()).step_by(whole.len() / 7) {
        let mut flipped = whole.clone();
        flipped[index] ^= 0x10;
        let report = verify_report(flipped, Scope::default());
        let why = report.chain.broken.as_ref().unwrap().why.clone();
        assert!(!report.clean && why.contains("at byte"), "at {index}: {why}");
    }
    // The checksums are valid again, but the hash chain names the changed row, or that it is unreadable.
    let mut rows = sample.rows.clone();
    let mut body = rows[1_234].body.to_vec();
    body[0] ^= 0x10;
    rows[1_234].body = body.into();
    let named = Some(rows[1_234].position.to_string());
    for forger in [Forger::Clumsy, Forger::Careful] {
        let rows = if forger == Forger::Clumsy { rows.clone() } else { rechained_blindly(&rows) };
        let report = verify_report(export(&rows), Scope::default());
        let unreadable = report.violations.iter().find(|one| one.detail.contains("cannot be read"));
        assert_eq!(unreadable.unwrap().position, named, "{forger:?}");
    }
}

/// Rebuilds the hash chain over rows that may be unreadable.
fn rechained_blindly(rows: &[Row]) -> Vec<Row> {
    Forger::Careful.hide(rows.to_vec())
}
