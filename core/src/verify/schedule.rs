//! Tracks one schedule from its ledger rows: its definition, its state, and the time up to which it is
//! decided.

use std::sync::Arc;

use crate::cron::timestamp_text;
use crate::definition::{Definition, ScheduleName};
use crate::event::SkipReason;
use crate::id::{Revision, ScheduleUid};
use crate::occurrences::Occurrences;
use crate::schedule;
use crate::spec::Exclusion;
use crate::time::{Span, Timestamp};

use super::context::{CheckContext, ScheduleRef};
use super::report::ViolationKind;

/// The smallest distance between two scheduled times.
pub(super) const MILLI: Span = Span::from_millis(1);

/// The state of a schedule.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum TrackedState {
    Active,
    Paused,
    Errored,
    Finished,
    /// The rows with its state were deleted. Nothing is checked until the next checkpoint.
    Unknown,
}

impl TrackedState {
    pub(super) const fn of(state: &schedule::ScheduleState) -> Self {
        match state {
            schedule::ScheduleState::Active => Self::Active,
            schedule::ScheduleState::Paused { .. } => Self::Paused,
            schedule::ScheduleState::Errored { .. } => Self::Errored,
            schedule::ScheduleState::Finished => Self::Finished,
        }
    }

    const fn as_str(self) -> &'static str {
        match self {
            Self::Active => "active",
            Self::Paused => "paused",
            Self::Errored => "errored",
            Self::Finished => "finished",
            Self::Unknown => "unknown",
        }
    }
}

/// The time up to which the current log entry must decide, and the reason for its skips.
#[derive(Debug, Clone, Copy)]
pub(super) struct Due {
    pub(super) until: Timestamp,
    pub(super) reason: SkipReason,
}

/// A schedule with the progress of its checks.
#[derive(Debug)]
pub(super) struct ScheduleTracker {
    pub(super) uid: ScheduleUid,
    pub(super) name: ScheduleName,
    /// True if it is in the scope.
    pub(super) is_in_scope: bool,
    pub(super) state: TrackedState,
    pub(super) revision: Revision,
    pub(super) definition: Arc<Definition>,
    uses_calendars: bool,
    /// The scheduled times; `None` if they cannot be evaluated here.
    series: Option<Occurrences>,
    /// Scheduled times up to this one do not belong to the schedule.
    pub(super) starts_after: Timestamp,
    /// When the current definition was committed.
    pub(super) defined_at: Timestamp,
    /// Everything up to this time is decided.
    pub(super) cursor: Timestamp,
    /// The number of scheduled times that have fired.
    pub(super) fired: u64,
    /// Scheduled times up to this one need no decision, because the schedule had finished.
    excused: Timestamp,
    pub(super) due: Option<Due>,
    /// The planned end of a hold in which its times wait, if none was decided since.
    pub(super) held_until: Option<Timestamp>,
}

/// A definition from a change or a checkpoint.
pub(super) struct Version<'a> {
    pub(super) revision: Revision,
    pub(super) definition: &'a Arc<Definition>,
    pub(super) mark: Timestamp,
}

impl ScheduleTracker {
    /// Starts to track a schedule.
    pub(super) fn new(
        uid: ScheduleUid,
        name: &ScheduleName,
        version: &Version<'_>,
        cx: &mut CheckContext<'_>,
    ) -> Self {
        let mut tracker = Self {
            uid,
            name: name.clone(),
            is_in_scope: cx.scope.includes(name.namespace()),
            state: TrackedState::Active,
            revision: version.revision,
            definition: version.definition.clone(),
            uses_calendars: false,
            series: None,
            starts_after: version.mark,
            defined_at: cx.at,
            cursor: version.mark,
            fired: 0,
            excused: Timestamp::from_millis(i64::MIN),
            due: None,
            held_until: None,
        };
        tracker.switch_to(version, cx);
        tracker
    }

    /// Switches to another definition.
    pub(super) fn switch_to(&mut self, version: &Version<'_>, cx: &mut CheckContext<'_>) {
        self.defined_at = cx.at;
        self.revision = version.revision;
        self.definition = version.definition.clone();
        self.uses_calendars =
            self.definition.exclude.iter().any(|exclusion| Exclusion::calendar(exclusion).is_some());
        self.series = if self.is_in_scope { cx.rules.series(&self.definition) } else { None };
        self.cursor = version.mark;
    }

    /// Returns the scheduled times with the current calendars.
    pub(super) fn series(&mut self, cx: &mut CheckContext<'_>) -> Option<&Occurrences> {
        let is_old = |series: &Occurrences| self.uses_calendars && cx.rules.is_old(series);
        if self.is_in_scope && self.series.as_ref().is_none_or(is_old) {
            self.series = cx.rules.series(&self.definition);
        }
        self.series.as_ref()
    }

    pub(super) fn schedule_ref(&self) -> ScheduleRef<'_> {
        ScheduleRef { uid: self.uid, name: Some(&self.name) }
    }

    /// Returns true if `max_firings` is reached.
    pub(super) fn is_used_up(&self) -> bool {
        self.definition.max_firings.is_some_and(|most| self.fired >= most)
    }

    /// Ends the duty of this log entry to decide something. Reports the times that it has not decided.
    pub(super) fn settle_due(&mut self, cx: &mut CheckContext<'_>) {
        if let Some(due) = self.due.take() {
            self.require_decided(due.until, "although this log entry had to decide it", cx);
        }
    }

    /// Checks that everything before a user's change is decided.
    pub(super) fn decided_by(&mut self, at: Timestamp, cx: &mut CheckContext<'_>) {
        if self.state == TrackedState::Active {
            self.require_decided(
                at,
                "although the log entry that changed its schedule had to decide it first",
                cx,
            );
        }
    }

    /// Reports undecided times up to `until` and moves the cursor there.
    pub(super) fn require_decided(&mut self, until: Timestamp, why: &str, cx: &mut CheckContext<'_>) {
        if until > self.cursor {
            self.report_missing(until, why, cx);
            self.cursor = until;
        }
    }

    /// Reports the undecided times between the cursor and `until`.
    pub(super) fn report_missing(&mut self, until: Timestamp, why: &str, cx: &mut CheckContext<'_>) {
        if !self.is_in_scope || self.is_used_up() {
            return;
        }
        let after = self.cursor.max(self.excused);
        let Some((count, first)) = self.undecided(after, until, cx) else { return };
        cx.report(ViolationKind::Missing, count, self.schedule_ref(), Some(first), || {
            let others = match count {
                1 => String::new(),
                _ => format!(", the first of {count} up to {}", timestamp_text(until)),
            };
            format!("was never decided{others}: it neither fired nor was skipped, {why}")
        });
    }

    /// Returns the number of undecided times in `(after, until]` and in the scope, with the first of them.
    /// Ignores times for which the calendar content is no longer known.
    pub(super) fn undecided(
        &mut self,
        after: Timestamp,
        until: Timestamp,
        cx: &mut CheckContext<'_>,
    ) -> Option<(u64, Timestamp)> {
        let after = cx.scope.after.map_or(after, |edge| edge.max(after));
        let after = cx.rules.forgotten(&self.definition).map_or(after, |last| last.max(after));
        let until = cx.scope.until.map_or(until, |edge| edge.min(until));
        let uid = self.uid;
        let work = cx.work;
        let series = self.series(cx)?;
        if series.next(after).is_none_or(|first| first.at > until) {
            return None;
        }
        let mut count = 0;
        let mut first = None;
        for (place, scheduled_at) in steps(series, after, until).enumerate() {
            if place == WALKED {
                count += series.count(scheduled_at - MILLI, until);
                break;
            }
            // An unfinished firing that a user requested for this time counts as its decision.
            if !work.is_tracked(uid, scheduled_at) {
                count += 1;
                first = first.or(Some(scheduled_at));
            }
        }
        first.map(|first| (count, first))
    }

    /// Handles the end of a schedule: no scheduled times may be left.
    pub(super) fn finish(&mut self, cx: &mut CheckContext<'_>) {
        self.settle_due(cx);
        if self.state == TrackedState::Active {
            let last = Timestamp::NEVER - MILLI;
            self.report_first_missing(last, cx);
        }
        self.state = TrackedState::Finished;
        self.excused = cx.at;
    }

    /// Handles the end of the ledger. Undecided times up to `horizon` are missing; later ones are pending.
    pub(super) fn close(&mut self, horizon: Timestamp, end: Timestamp, cx: &mut CheckContext<'_>) {
        // A new definition can have past times. They are decided soon after it, not before.
        if self.defined_at <= horizon && self.held_until <= Some(horizon) {
            self.report_missing(horizon, "although it is overdue", cx);
            self.cursor = self.cursor.max(horizon);
        }
        let after = self.cursor.max(self.excused);
        if self.is_in_scope && !self.is_used_up() && end > after {
            let pending = self.undecided(after, end, cx);
            pending.into_iter().for_each(|(count, first)| cx.findings.pending(count, first));
        }
    }

    /// Reports at most one missing time, because the number of future times can be unlimited.
    fn report_first_missing(&mut self, until: Timestamp, cx: &mut CheckContext<'_>) {
        let after = self.cursor;
        let Some(first) = self.series(cx).and_then(|series| series.next(after)).map(|o| o.at) else {
            return;
        };
        self.report_missing(first.min(until), "although its schedule had finished before it", cx);
    }

    /// Compares the schedule with its row in a checkpoint.
    pub(super) fn compare_with_checkpoint(
        &mut self,
        version: &Version<'_>,
        state: TrackedState,
        fired: u64,
        cx: &mut CheckContext<'_>,
    ) {
        self.settle_due(cx);
        let was = self.state;
        if was != TrackedState::Unknown {
            if was != state || self.revision != version.revision || self.cursor > version.mark {
                let before = (self.revision, self.cursor);
                self.report_contradiction(cx, || {
                    let (now, mark) = (state.as_str(), timestamp_text(version.mark));
                    let (was, cursor) = (was.as_str(), timestamp_text(before.1));
                    format!(
                        "is {now} in revision {} up to {mark}, but was {was} in revision {} up to {cursor} before the checkpoint",
                        version.revision, before.0
                    )
                });
            } else {
                self.require_decided(version.mark, "although the watermark is after it", cx);
            }
        }
        self.switch_to(version, cx);
        self.state = state;
        self.fired = fired;
        if state == TrackedState::Finished {
            self.excused = self.excused.max(version.mark);
        }
    }
}

/// The number of scheduled times that are visited one by one. The rest is counted by arithmetic; a test
/// compares the two methods.
pub(super) const WALKED: usize = 1_000;

/// Returns the scheduled times in `(after, until]`, one by one.
pub(super) fn steps(
    series: &Occurrences,
    after: Timestamp,
    until: Timestamp,
) -> impl Iterator<Item = Timestamp> + '_ {
    let next = move |after: &Timestamp| series.next(*after).map(|occurrence| occurrence.at);
    std::iter::successors(next(&after), next).take_while(move |at| *at <= until)
}
