//! The durations that decide about a problem that comes and goes.
//!
//! The first end of an alert is reported immediately. If the problem returns soon, it is flapping: that is reported too,
//! and it then stays open until it has been gone for the whole stability period.
//!
//! ```text
//!   runs       ✓ ✗ ✓ ✓ ✗ ✓ ✓ ✓ ✗ ✓ ✗ ✓ ✓ ✓ ✓ ✓ ✓ ✓ ✓
//!   messages     ▲ ▼   ▲             └── stable ──┘ ▼
//! ```

use std::collections::BTreeSet;

use campanile_core::primitives::time::{Span, Timestamp};
use campanile_core::query::health::Reason;
use campanile_core::state::incident::{Member, Subject};

use super::cause;
use super::observation::{Observation, Observer};

/// A schedule is stable after this many good runs. One that fails one run in five has such a streak by chance only once
/// in 7,500 failures.
const STABLE_RUNS: u64 = 40;
/// The longest stability period, in multiples of [`Pace::stable_after`](super::Pace::stable_after).
const LONGEST_PERIOD: u64 = 12;
/// If the interval of a schedule exceeds this multiple, its stability period is not extended, because each failure of
/// such a rare job deserves an alert.
const LONGEST_INTERVAL: u64 = 4;
/// Fewer failures in a row are never steady.
const STEADY_FAILURES: u32 = 3;

/// Returns how long a problem must be gone to count as stable. For a schedule, it follows from the median of its last
/// intervals.
pub(super) fn stability_period(observer: Observer<'_>, seen: &Observation<'_>) -> Span {
    let unit = observer.pace().stable_after;
    let (Subject::Schedule(_), [schedule]) = (&seen.subject, &*seen.schedules) else { return unit };
    let times: BTreeSet<Timestamp> = schedule.newest_outcomes().map(|past| past.scheduled_at).collect();
    let mut intervals: Vec<u64> =
        times.iter().zip(times.iter().skip(1)).map(|(one, next)| next.since(*one).as_millis()).collect();
    intervals.sort_unstable();
    let unit = unit.as_millis();
    let interval = intervals.get(intervals.len() / 2).filter(|it| **it <= LONGEST_INTERVAL * unit);
    Span::from_millis(interval.map_or(unit, |it| (it * STABLE_RUNS).clamp(unit, LONGEST_PERIOD * unit)))
}

/// Returns true if a flapping problem has lasted twice as long as ever before, and either has a new cause or has lasted
/// for a quarter of its stability period.
pub(super) fn is_steady(observer: Observer<'_>, seen: &Observation<'_>, member: &Member) -> bool {
    let period = stability_period(observer, seen).as_millis();
    let length = observer.now.since(member.since).as_millis();
    let has_few_failures = seen.reason() == Some(Reason::Failed)
        && seen.schedules.iter().all(|schedule| schedule.consecutive_failures < STEADY_FAILURES);
    if has_few_failures || length <= period.min(2 * member.longest.as_millis()) {
        return false;
    }
    length > period / 4 || cause::find(observer, seen) != member.cause
}
