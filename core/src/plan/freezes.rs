//! What the freezes of a schedule mean for its undecided times.

use std::ops::Range;
use std::sync::Arc;

use crate::model::definition::Definition;
use crate::model::firing::{Firing, FiringKind};
use crate::model::maintenance::{Deferral, MaintenanceKind};
use crate::model::schedule::Schedule;
use crate::primitives::time::{Span, Timestamp};
use crate::query::hold::{Kind, Times};
use crate::recurrence::occurrences::Occurrences;
use crate::state::MachineState;

const MILLISECOND: Span = Span::from_millis(1);

/// The freezes that select a schedule. Decisions and previews both use it, so that they agree.
#[derive(Debug, Clone, Default)]
pub struct Freezes {
    pub(super) deferring: Vec<Deferral>,
    skipping: Vec<Range<Timestamp>>,
    /// A held time that has a firing already, because a pause or a change of the times had to decide it. Its
    /// deadline is after the hold.
    pub(super) early_run: Option<Timestamp>,
}

impl Freezes {
    /// Also collects those that have ended or were removed.
    pub fn of(state: &MachineState, schedule: &Schedule) -> Self {
        let mut all = Self::default();
        let present = (!state.windows.is_empty()).then(|| state.windows.iter()).into_iter().flatten();
        for window in present.chain(&state.removed_freezes) {
            if window.kind == MaintenanceKind::Freeze && window.selector.selects(schedule) {
                all.add(&schedule.definition, window.from..window.until, window.deferral());
            }
        }
        if all.deferring.iter().any(|freeze| freeze.until > schedule.watermark) {
            let is_early = |firing: &&Arc<Firing>| {
                let end = all.end_of_hold(firing.id.scheduled_at);
                matches!(firing.kind, FiringKind::Scheduled | FiringKind::CatchUp)
                    && firing.decided.at.max(schedule.watermark) < end
                    && end < firing.deadline()
            };
            let early = state.live_firings_of(schedule.uid).find(is_early);
            all.early_run = early.map(|firing| firing.id.scheduled_at);
        }
        all
    }

    /// Adds a freeze. It has a `deferral` if it catches up.
    pub fn add(&mut self, definition: &Definition, time: Range<Timestamp>, deferral: Option<Deferral>) {
        match Kind::of_freeze(deferral.is_some()).times_of(definition) {
            Times::CatchUp => self.deferring.extend(deferral),
            Times::Skipped => self.skipping.push(time),
            Times::Wait | Times::Overlap => {}
        }
    }

    /// Returns the first instant from `at` on that no freeze defers.
    pub(super) fn end_of_hold(&self, mut at: Timestamp) -> Timestamp {
        while let Some(freeze) =
            self.deferring.iter().find(|freeze| (freeze.from..freeze.until).contains(&at))
        {
            at = freeze.until;
        }
        at
    }

    /// Returns the freezes that defer the time `at`, directly or because they follow without a gap.
    pub(super) fn holding(&self, at: Timestamp) -> Vec<Deferral> {
        let end = self.end_of_hold(at);
        self.deferring.iter().copied().filter(|freeze| at < freeze.until && freeze.from < end).collect()
    }

    /// Returns the freezes that have a scheduled time in `(after, until]`.
    pub(super) fn with_times(
        &self,
        series: &Occurrences,
        after: Timestamp,
        until: Timestamp,
    ) -> Vec<Deferral> {
        let has_time = |freeze: &Deferral| {
            let first = series.next(after.max(freeze.from - MILLISECOND));
            first.is_some_and(|first| first.at <= until && first.at < freeze.until)
        };
        self.deferring.iter().copied().filter(has_time).collect()
    }

    /// Returns the newest scheduled time in `(after, until]` that no freeze skips.
    pub(super) fn last_unskipped(
        &self,
        series: &Occurrences,
        after: Timestamp,
        mut until: Timestamp,
    ) -> Option<Timestamp> {
        while after < until {
            let at = series.last_in(after, until)?.at;
            match self.skipping.iter().find(|freeze| freeze.contains(&at)) {
                Some(freeze) => until = freeze.start - MILLISECOND,
                None => return Some(at),
            }
        }
        None
    }
}
