//! How long jitter delays the start of a run. Its scheduled time does not change, and the delay is the same on every node.

use crate::model::definition::Jitter;
use crate::model::schedule::Schedule;
use crate::primitives::hash::mix;
use crate::primitives::time::{Span, Timestamp};
use crate::recurrence::occurrences::Occurrences;

/// The maximum delay with `auto`.
const MAX_AUTO_JITTER: Span = Span::from_secs(10);
/// With `auto`, the maximum delay is one tenth of the time since the previous scheduled time.
const AUTO_JITTER_DIVISOR: u64 = 10;

/// Returns the delay of a run that could start at `from`. It ends before the next scheduled time, and `grace` before an exclusion.
pub(super) fn delay(
    schedule: &Schedule,
    series: &Occurrences,
    scheduled_at: Timestamp,
    from: Timestamp,
    grace: Span,
) -> Span {
    let max = match schedule.definition.policy.jitter {
        Jitter::Fixed(Span::ZERO) => return Span::ZERO,
        Jitter::Fixed(max) => max,
        Jitter::Auto => series.prev(scheduled_at).map_or(Span::ZERO, |previous| {
            let part = scheduled_at.since(previous.at).as_millis() / AUTO_JITTER_DIVISOR;
            Span::from_millis(part.min(MAX_AUTO_JITTER.as_millis()))
        }),
    };
    let next = series.next(from).map(|next| next.at - Span::from_millis(1));
    let excluded = series.first_excluded(from, (from + max + grace).since(from)).map(|at| at - grace);
    let max = next.into_iter().chain(excluded).map(|end| end.since(from)).fold(max, Span::min);
    let seed = schedule.uid.0 ^ (scheduled_at.as_millis() as u64).rotate_left(32);
    Span::from_millis(mix(seed) % (max.as_millis() + 1))
}

/// Like [`delay`], for a run that is released together with others. Those of a concurrency key keep their order instead.
pub(super) fn after_wait(
    schedule: &Schedule,
    series: &Occurrences,
    scheduled_at: Timestamp,
    from: Timestamp,
    grace: Span,
) -> Span {
    match schedule.definition.concurrency_key {
        Some(_) => Span::ZERO,
        None => delay(schedule, series, scheduled_at, from, grace),
    }
}
