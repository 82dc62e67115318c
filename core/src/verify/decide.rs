//! Compares decisions with the scheduled times of a schedule. Each time must be decided once, in order.
//!
//! A log entry writes its skips before its firings, so its decisions are collected and sorted by time first.

use super::CheckContext;
use super::report::{RowPosition, ViolationKind};
use super::schedule::{MILLI, ScheduleTracker, TrackedState, WALKED, steps};
use crate::model::event::SkipReason;
use crate::primitives::id::{Revision, ScheduleUid};
use crate::primitives::time::Timestamp;
use crate::recurrence::cron::timestamp_text;
use crate::recurrence::occurrences::Occurrences;

impl ScheduleTracker {
    /// Checks one decision and moves the cursor after it.
    pub(super) fn check(&mut self, part: &DecisionRange, cx: &mut CheckContext<'_>) {
        if !self.is_in_scope {
            return;
        }
        (cx.position, cx.at, self.held_until) = (Some(part.position), part.at, None);
        if self.state == TrackedState::Unknown || self.series(cx).is_none() {
            cx.findings.counts.unverified += 1;
            self.cursor = self.cursor.max(part.to);
            return;
        }
        self.count(part, cx);
        if self.is_allowed(part, cx) && self.check_position(part, cx) {
            if part.skipped.is_some() {
                self.check_run(part, cx);
            }
            if self.due.is_none() && part.is_made_by_tick() {
                cx.order.decided(part.from);
            }
            self.cursor = self.cursor.max(part.to);
        }
        self.fired += u64::from(part.skipped.is_none());
    }

    fn count(&mut self, part: &DecisionRange, cx: &mut CheckContext<'_>) {
        let (after, until) = (part.from - MILLI, part.to);
        let instants = match (cx.scope.covers(part.from), cx.scope.covers(part.to)) {
            (true, true) => part.count,
            _ if part.count == 1 => 0,
            _ => {
                let after = cx.scope.after.map_or(after, |edge| edge.max(after));
                let until = cx.scope.until.map_or(until, |edge| edge.min(until));
                self.series(cx).map_or(0, |series| series.count(after, until))
            }
        };
        let counts = &mut cx.findings.counts;
        counts.decided += instants;
        match part.skipped {
            None => counts.fired += instants,
            Some(reason) if instants > 0 => *counts.skipped.entry(reason).or_default() += instants,
            Some(_) => {}
        }
    }

    /// Checks that the schedule could make this decision in its current state. Adds a violation otherwise.
    fn is_allowed(&self, part: &DecisionRange, cx: &mut CheckContext<'_>) -> bool {
        let why = if self.state == TrackedState::Active {
            self.why_invalid(part)
        } else if self.state == TrackedState::Paused
            && self.is_edited
            && part.skipped == Some(SkipReason::PausedGap)
        {
            None
        } else {
            let state = match self.state {
                TrackedState::Paused => "paused",
                TrackedState::Errored => "errored",
                TrackedState::Finished => "finished",
                TrackedState::Active | TrackedState::Unknown => "unknown",
            };
            Some(format!("although the schedule was {state}"))
        };
        if let Some(why) = &why
            && cx.scope.covers(part.from)
        {
            cx.report(ViolationKind::Phantom, part.count, self.schedule_ref(), Some(part.from), || {
                format!("{} {why}", part.describe())
            });
        }
        let early = part.to > cx.at && part.skipped != Some(SkipReason::Superseded);
        if early && cx.scope.covers(part.to) {
            let at = cx.at;
            cx.report(ViolationKind::Early, 1, self.schedule_ref(), Some(part.to), || {
                format!("{} at {}, before its scheduled time", part.describe(), timestamp_text(at))
            });
        }
        why.is_none()
    }

    fn why_invalid(&self, part: &DecisionRange) -> Option<String> {
        if part.revision != self.revision {
            return Some(format!(
                "by revision {}, but the current revision was {}",
                part.revision, self.revision
            ));
        }
        let reason = part.skipped;
        // Accepts any reason for times that were decided before. `check_position` reports them as duplicates.
        let allowed = self.due.map(|due| due.reason).or(reason.filter(|_| part.from <= self.cursor));
        match reason {
            None if self.is_used_up() => Some("although max_firings was reached".into()),
            Some(SkipReason::PausedGap) if allowed != reason => {
                Some("for a pause, but no pause ended in this log entry".into())
            }
            Some(SkipReason::Superseded) if allowed != reason => {
                Some("because a user skipped ahead, but no user did so in this log entry".into())
            }
            _ => None,
        }
    }

    /// Checks that a decision starts with the next scheduled time. Reports times in between as missing.
    fn check_position(&mut self, part: &DecisionRange, cx: &mut CheckContext<'_>) -> bool {
        let (cursor, starts_after) = (self.cursor, self.starts_after);
        let from = part.from;
        let Some(series) = self.series(cx) else { return false };
        let expected = series.next(cursor).map(|occurrence| occurrence.at);
        if expected == Some(from) {
            return true;
        }
        let is_instant = series.contains(from);
        let in_scope = cx.scope.covers(from);
        if from <= cursor && is_instant && from > starts_after {
            if in_scope {
                let last = timestamp_text(cursor);
                cx.report(ViolationKind::Doubled, part.count, self.schedule_ref(), Some(from), || {
                    format!("{} again: everything up to {last} had already been decided", part.describe())
                });
            }
            return false;
        }
        if from <= cursor || !is_instant {
            if in_scope {
                let next = expected.map_or("no scheduled times were left".into(), |at| {
                    format!("the next one was {}", timestamp_text(at))
                });
                cx.report(ViolationKind::Phantom, part.count, self.schedule_ref(), Some(from), || {
                    format!("{} but is not a scheduled time: {next}", part.describe())
                });
            }
            return false;
        }
        self.report_missing(from - MILLI, "and a later one was decided", cx);
        true
    }

    /// Checks the last time and the count of a row with several skipped times.
    fn check_run(&mut self, part: &DecisionRange, cx: &mut CheckContext<'_>) {
        if part.from == part.to && part.count == 1 {
            return;
        }
        let uid = self.uid;
        let attempts = cx.attempts;
        let Some(series) = self.series(cx) else { return };
        let end_is_scheduled = part.to >= part.from && series.contains(part.to);
        let instants = count(series, part.from - MILLI, part.to);
        // Counts the scheduled times in the range that a user's firing replaces.
        let replaced = || {
            let between = steps(series, part.from, part.to).take(WALKED);
            between.filter(|scheduled_at| attempts.is_tracked(uid, *scheduled_at)).count() as u64
        };
        let agrees = end_is_scheduled
            && (part.count == instants || (part.count < instants && part.count + replaced() >= instants));
        if agrees || !cx.scope.covers(part.from) {
            return;
        }
        let fault = if part.count < instants { ViolationKind::Missing } else { ViolationKind::Phantom };
        let times = part.count.abs_diff(instants).max(1);
        cx.report(fault, times, self.schedule_ref(), Some(part.from), || {
            let (to, decision) = (timestamp_text(part.to), part.describe());
            format!("{decision}: the row counts {} up to {to}, but there are {instants}", part.count)
        });
    }
}

impl DecisionRange {
    /// Returns true for decisions that a late leader makes.
    const fn is_made_by_tick(&self) -> bool {
        match self.skipped {
            None | Some(SkipReason::TooLate | SkipReason::Coalesced | SkipReason::Limit) => true,
            Some(
                SkipReason::PausedGap
                | SkipReason::Overlap
                | SkipReason::Superseded
                | SkipReason::Backlog
                | SkipReason::Frozen(_)
                | SkipReason::NamespaceLimit(_)
                | SkipReason::NoWorker,
            ) => false,
        }
    }

    fn describe(&self) -> String {
        self.skipped.map_or("fired".into(), |reason| format!("was skipped ({})", reason.as_str()))
    }
}

/// Counts the scheduled times in `(after, until]`. The first [`WALKED`] are visited one by one, the rest is
/// counted by arithmetic.
fn count(series: &Occurrences, after: Timestamp, until: Timestamp) -> u64 {
    let mut last = after;
    let mut walked = 0;
    for scheduled_at in steps(series, after, until).take(WALKED) {
        (last, walked) = (scheduled_at, walked + 1);
    }
    if walked < WALKED as u64 { walked } else { walked + series.count(last, until) }
}

/// One decided time, or a range of skipped ones.
#[derive(Debug, Clone, Copy)]
pub(super) struct DecisionRange {
    pub(super) position: RowPosition,
    /// The log's time of the row.
    pub(super) at: Timestamp,
    pub(super) revision: Revision,
    /// The first scheduled time.
    pub(super) from: Timestamp,
    /// The last scheduled time.
    pub(super) to: Timestamp,
    /// The number of scheduled times in the row.
    pub(super) count: u64,
    /// The reason if it was skipped; `None` if it fired.
    pub(super) skipped: Option<SkipReason>,
}

/// Decisions of one log entry that are not checked yet.
#[derive(Debug, Default)]
pub(super) struct PendingDecisions {
    pub(super) uid: ScheduleUid,
    list: Vec<DecisionRange>,
}

impl PendingDecisions {
    pub(super) fn is_empty(&self) -> bool {
        self.list.is_empty()
    }

    /// Adds a decision. The caller has already taken those of other schedules.
    pub(super) fn push(&mut self, uid: ScheduleUid, part: DecisionRange) {
        self.uid = uid;
        self.list.push(part);
    }

    /// Returns true if the last decision is that the schedule fired at this time.
    pub(super) fn has_fired(&self, uid: ScheduleUid, scheduled_at: Timestamp) -> bool {
        let is_it = |last: &DecisionRange| last.from == scheduled_at && last.skipped.is_none();
        self.uid == uid && self.list.last().is_some_and(is_it)
    }

    /// Returns the decisions sorted by time. [`Self::reuse`] returns the allocation.
    pub(super) fn take(&mut self) -> Vec<DecisionRange> {
        let mut list = std::mem::take(&mut self.list);
        if list.len() > 1 {
            list.sort_by_key(|part| (part.from, part.position));
        }
        list
    }

    pub(super) fn reuse(&mut self, mut list: Vec<DecisionRange>) {
        list.clear();
        self.list = list;
    }
}
