//! Jitter: delays the start of a firing after its scheduled time. The scheduled time itself does not change.

use crate::definition::Jitter;
use crate::hash::mix;
use crate::occurrences::Occurrences;
use crate::schedule::Schedule;
use crate::time::{Span, Timestamp};

/// The maximum delay with `auto`.
const MOST_AUTO: Span = Span::from_secs(10);
/// With `auto`, the maximum delay is one tenth of the time since the previous scheduled time.
const AUTO_PART: u64 = 10;

/// Returns the delay of one scheduled time. It is the same on every node and for every attempt, and ends
/// before the next scheduled time.
pub(super) fn delay(schedule: &Schedule, series: &Occurrences, scheduled_at: Timestamp) -> Span {
    let most = match schedule.definition.policy.jitter {
        Jitter::Fixed(Span::ZERO) => return Span::ZERO,
        Jitter::Fixed(most) => most,
        Jitter::Auto => series.prev(scheduled_at).map_or(Span::ZERO, |previous| {
            let part = scheduled_at.since(previous.at).as_millis() / AUTO_PART;
            Span::from_millis(part.min(MOST_AUTO.as_millis()))
        }),
    };
    let room = series.next(scheduled_at).map_or(u64::MAX, |next| next.at.since(scheduled_at).as_millis() - 1);
    let most = most.as_millis().min(room);
    let seed = schedule.uid.0 ^ (scheduled_at.as_millis() as u64).rotate_left(32);
    Span::from_millis(mix(seed) % (most + 1))
}
