//! Finds the watermark of a schedule at an earlier time.

use campanile_core::event::Event;
use campanile_core::firing::FiringKind;
use campanile_core::id::ScheduleUid;
use campanile_core::occurrences::Occurrences;
use campanile_core::time::Timestamp;
use campanile_storage::history::{Entry, Order, Window};

use super::position::LogPosition;
use crate::history::schedule_state::ScheduleAt;
use crate::history::{HistoryStore, SKIPS};
use campanile_api::problem::{Code, Problem};

/// Maximum number of index keys that are checked. Keys after the watermark can be manual runs, or times that were
/// decided later.
const MAX_SCANNED_KEYS: usize = 100_000;

/// Returns the time up to which everything was decided: the newest decided time, or a later watermark that was set.
pub(super) fn find_watermark(
    history: &HistoryStore,
    uid: ScheduleUid,
    past: &ScheduleAt,
    series: Option<&Occurrences>,
    position: LogPosition,
) -> Result<Timestamp, Problem> {
    // Nothing is decided before its time, except when a user moves the watermark forward. `past` includes that case.
    let before = Some(position.at.next_millis().as_millis());
    let window = Window { after: Some(past.watermark_at_least.as_millis()), before };
    for (scanned, entry) in history.entries(uid, None, window, Order::Descending).enumerate() {
        if scanned == MAX_SCANNED_KEYS {
            let why = "the watermark was not found, because there are too many manual runs after it; use another \"as_of\"";
            return Err(Problem::new(Code::NotReady, why));
        }
        let entry = entry?;
        if is_decided(history, entry, series, position)? {
            return Ok(Timestamp::from_millis(entry.key.scheduled_at));
        }
    }
    Ok(past.watermark_at_least)
}

/// Returns true if the row is the decision of a scheduled time and existed at that moment.
fn is_decided(
    history: &HistoryStore,
    entry: Entry,
    series: Option<&Occurrences>,
    position: LogPosition,
) -> Result<bool, Problem> {
    if entry.key.position.index > position.index {
        return Ok(false);
    }
    match entry.key.run {
        SKIPS => Ok(true),
        // The first row is the decision. Rows of attempts have the same key.
        0 => Ok(match history.row_of(&entry)?.map(|row| row.event) {
            Some(Event::Fired { kind: FiringKind::Scheduled | FiringKind::CatchUp, .. }) => true,
            // A manual run for a scheduled time decides that time.
            Some(Event::Fired { .. }) => {
                let scheduled_at = Timestamp::from_millis(entry.key.scheduled_at);
                series.is_some_and(|series| series.contains(scheduled_at))
            }
            _ => false,
        }),
        _ => Ok(false),
    }
}
