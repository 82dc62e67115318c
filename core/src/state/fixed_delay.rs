//! The next time of a schedule with a fixed delay.

use super::MachineState;
use crate::model::schedule::Schedule;
use crate::primitives::time::Timestamp;

impl MachineState {
    /// Returns when a schedule with a fixed delay is due: that long after its last scheduled firing has ended or was skipped, but
    /// after its watermark, and not before `start_at`. `None` while such a firing is unfinished, and for other schedules.
    pub fn fixed_delay_due(&self, schedule: &Schedule) -> Option<Timestamp> {
        let delay = schedule.definition.fixed_delay()?;
        if self.live_firings_of(schedule.uid).any(|firing| firing.kind.starts_delay()) {
            return None;
        }
        let after_last = self.last_ends.get(&schedule.uid).map(|end| *end + delay);
        after_last.max(schedule.definition.window.start_at).max(Some(schedule.watermark.next_millis()))
    }
}
