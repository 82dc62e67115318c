//! The planner's part of [`Mutant::NoDuplicateRefusal`]: a new leader repeats the last decision of the
//! previous one. The simulation must detect this bug.

use super::Planner;
use crate::command::OnTime;
use crate::mutant::{self, Mutant};
use crate::occurrences::Occurrences;
use crate::schedule::Schedule;

impl Planner {
    /// Returns the last decided time of a schedule again, once per planner.
    pub(super) fn repeat_last_decision(
        &mut self,
        schedule: &Schedule,
        series: &Occurrences,
    ) -> Option<OnTime> {
        if !mutant::is_on(Mutant::NoDuplicateRefusal) {
            return None;
        }
        let scheduled_at = series.prev(schedule.watermark.next_millis())?.at;
        let next_at = schedule.next_at?;
        (scheduled_at == schedule.watermark && self.repeated.insert(schedule.uid)).then_some(OnTime {
            uid: schedule.uid,
            revision: schedule.revision,
            scheduled_at,
            next_at,
        })
    }
}
