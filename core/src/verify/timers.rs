//! Checks that each timer fires once, at its time, unless it was cancelled.
//!
//! The timers of a schedule fire in the order of their times. So one that still waits after a later one has fired is
//! missing.

use std::collections::BTreeMap;

use super::attempts::PartialViolation;
use super::report::{RowPosition, ViolationKind};
use super::schedule::TrackedState;
use super::{ScheduleRef, Verifier};
use crate::collections::packed::PackedMap;
use crate::model::event::{Event, EventRow};
use crate::model::firing::{FiringId, FiringKind};
use crate::model::timer::{read_time, time_bytes};
use crate::primitives::id::ScheduleUid;
use crate::primitives::time::Timestamp;
use crate::recurrence::cron::timestamp_text;

/// The timers that wait, by schedule.
pub(super) type TimerTrackers = BTreeMap<ScheduleUid, TimerTracker>;

#[derive(Debug, Default)]
pub(super) struct TimerTracker {
    /// From the key to the time.
    waiting: PackedMap,
    /// The time of the latest timer that has fired.
    fired_until: Timestamp,
    /// When the schedule last fired a timer, or may have become able to.
    active_at: Timestamp,
}

impl Verifier {
    /// Follows the rows that concern timers.
    pub(super) fn track_timers(&mut self, position: RowPosition, row: &EventRow) {
        match &row.event {
            Event::TimersChanged { uid, set, cancelled, .. } => {
                if !self.schedules.contains_key(uid) {
                    return self.report_unknown(position, *uid, None);
                }
                let waiting = &mut self.timers.entry(*uid).or_default().waiting;
                let keys = set.iter().map(|(key, _)| key).chain(cancelled).map(|key| key.as_bytes());
                waiting
                    .update(&Vec::from_iter(keys), |index, _| set.get(index).map(|(_, at)| time_bytes(*at)));
            }
            Event::Fired { firing, kind: FiringKind::Timer(_), timer, .. } => {
                let violation = self.timer_fired(*firing, timer.0.as_deref().unwrap_or_default(), row.at);
                let is_in_scope = self.schedules.get(&firing.uid).is_some_and(|tracker| tracker.is_in_scope);
                if is_in_scope && self.checker.scope.covers(firing.scheduled_at) {
                    self.checker.findings.counts.timers += 1;
                    self.report(position, *firing, violation);
                }
            }
            Event::Resumed { uid, .. } | Event::AttemptEnded { firing: FiringId { uid, .. }, .. } => {
                self.timers.get_mut(uid).into_iter().for_each(|it| it.active_at = it.active_at.max(row.at));
            }
            Event::Held { uid, until, .. } => {
                self.timers.get_mut(uid).into_iter().for_each(|it| it.active_at = it.active_at.max(*until));
            }
            Event::Deleted { uid, .. } => drop(self.timers.remove(uid)),
            _ => {}
        }
    }

    fn timer_fired(&mut self, firing: FiringId, key: &str, now: Timestamp) -> Option<PartialViolation> {
        let tracker = self.timers.entry(firing.uid).or_default();
        let mut set_for = None;
        tracker.waiting.update(&[key], |_, at| {
            set_for = at.map(read_time);
            None::<&[u8]>
        });
        (tracker.fired_until, tracker.active_at) = (tracker.fired_until.max(firing.scheduled_at), now);
        let is_paused =
            self.schedules.get(&firing.uid).is_some_and(|tracker| tracker.state == TrackedState::Paused);
        // Checkpoints do not repeat timers. One of an older schedule may have been set in a deleted row.
        let may_be_older = self.first_row_at.is_some() && firing.uid.index() <= self.first_index;
        let (kind, what) = match set_for {
            None if may_be_older => {
                self.checker.findings.counts.unverified += 1;
                return None;
            }
            None => (ViolationKind::Doubled, "had fired, was cancelled or was never set".to_owned()),
            Some(at) if at != firing.scheduled_at => {
                (ViolationKind::Phantom, format!("was set for {}", timestamp_text(at)))
            }
            Some(_) if is_paused => (ViolationKind::Phantom, "had to wait for the end of a pause".to_owned()),
            Some(_) => return None,
        };
        Some((kind, format!("fired the timer {key:?}, which {what}")))
    }

    /// Counts the timers that wait at the end of the ledger, and reports those that had to fire by `horizon`.
    pub(super) fn close_timers(&mut self, horizon: Timestamp) {
        let end = self.checker.order.at;
        for (uid, timers) in &self.timers {
            let Some(schedule) = self.schedules.get(uid).filter(|tracker| tracker.is_in_scope) else {
                continue;
            };
            // Unfinished firings from deleted rows are unknown, and can fill the schedule.
            let can_fire = !matches!(schedule.state, TrackedState::Paused | TrackedState::Unknown)
                && self.checker.attempts.unfinished_of(*uid)
                    < self.checker.scope.capacities.unfinished as usize
                && (self.first_row_at.is_none() || uid.index() > self.first_index);
            let is_stuck = can_fire && timers.active_at <= horizon;
            let mut cx = self.checker.context(end, None);
            for (key, at) in timers.waiting.iter().map(|(key, at)| (key, read_time(at))) {
                if cx.scope.covers(at) && (at < timers.fired_until || is_stuck && at <= horizon) {
                    let what = || format!("did not fire the timer {:?}", String::from_utf8_lossy(key));
                    cx.report(
                        ViolationKind::Missing,
                        1,
                        ScheduleRef { uid: *uid, name: Some(&schedule.name) },
                        Some(at),
                        what,
                    );
                } else {
                    cx.findings.counts.timers_waiting += 1;
                }
            }
        }
    }
}
