//! Missed times follow the catch-up policy of their schedule: times within the failover grace period fire, and times
//! before the catch-up window never do, unless a freeze has `run_once`. After an outage, `latest` fires one time in all,
//! `none` fires no missed time, and `all` fires at most `max_catch_up` of them in one decision.
//!
//! A plan may be older than its log entry, but never newer. Minimum ages are therefore exact, and maximum ages have a
//! tolerance for a stopped process.

use std::collections::BTreeMap;

use campanile_core::model::definition::CatchUpMode;
use campanile_core::model::event::{Event, SkipReason};
use campanile_core::model::firing::FiringKind;
use campanile_core::primitives::id::ScheduleUid;
use campanile_core::primitives::time::{Span, Timestamp};

use super::{Bounds, Findings, Invariant, scheduled_firing};
use crate::history::CommittedEntry;

#[derive(Debug)]
pub(super) struct CatchUpPolicy {
    bounds: Bounds,
    /// The start and the planned end of each freeze with `run_once`, which overrides the catch-up window.
    run_once: Vec<(Timestamp, Timestamp)>,
    /// The same for each freeze that catches up.
    deferring: Vec<(Timestamp, Timestamp)>,
}

impl CatchUpPolicy {
    pub(super) const fn new(bounds: Bounds) -> Self {
        Self { bounds, run_once: Vec::new(), deferring: Vec::new() }
    }
}

impl Invariant for CatchUpPolicy {
    fn name(&self) -> &'static str {
        "catch-up rule"
    }

    fn step(&mut self, step: &CommittedEntry<'_>, found: &mut Findings) {
        let mut fired: BTreeMap<ScheduleUid, usize> = BTreeMap::new();
        for row in step.rows {
            if let Event::MaintenancePut { window, .. } = &row.event {
                self.run_once.extend(window.run_once.0.then_some((window.from, window.until)));
                self.deferring.extend(window.catch_up.0.then_some((window.from, window.until)));
            }
            if let Some((firing, _, FiringKind::CatchUp)) = scheduled_firing(row) {
                *fired.entry(firing.uid).or_default() += 1;
                self.check_age(step, firing.uid, firing.scheduled_at, row.at, found);
            }
            if let Event::Skipped { uid, reason: SkipReason::Coalesced, .. } = row.event
                && self.ends_outage_of_latest(step, uid)
            {
                let own =
                    step.rows.iter().filter_map(scheduled_firing).filter(|(firing, ..)| firing.uid == uid);
                self.check_count(step, uid, own.count(), found);
            } else if let Event::Skipped { uid, reason: SkipReason::Coalesced, .. } = row.event
                && self.ends_hold_with_one_run(step, uid, row.at)
            {
                // One run stands for the held times, however young they are.
            } else if let Event::Skipped {
                uid, reason: SkipReason::TooLate | SkipReason::Coalesced, to, ..
            } = row.event
                && row.at.since(to) < self.bounds.failover_grace
            {
                found.add(self.name(), || {
                    format!(
                        "entry {} at {:?} gave up {to:?} of {uid}, which was no older than the grace",
                        step.index, row.at
                    )
                });
            }
        }
        for (uid, count) in fired {
            self.check_count(step, uid, count, found);
        }
    }
}

impl CatchUpPolicy {
    /// Returns true if a schedule with `latest` was further behind than a failover explains.
    fn ends_outage_of_latest(&self, step: &CommittedEntry<'_>, schedule: ScheduleUid) -> bool {
        let Some(rule) = step.before.schedule(schedule).map(|it| it.definition.catch_up()) else {
            return false;
        };
        let failover = self.bounds.failover_grace;
        rule.mode == CatchUpMode::Latest
            && step.rows.iter().any(|row| {
                matches!(row.event, Event::Skipped { uid, from, .. } if uid == schedule && row.at.since(from) > failover)
            })
    }

    /// Returns true if a freeze with `run_once`, or for `latest` any that catches up, overlaps the undecided times.
    fn ends_hold_with_one_run(&self, step: &CommittedEntry<'_>, uid: ScheduleUid, at: Timestamp) -> bool {
        let Some(schedule) = step.before.schedule(uid) else { return false };
        let is_latest = schedule.definition.catch_up().mode == CatchUpMode::Latest;
        let freezes = if is_latest { &self.deferring } else { &self.run_once };
        freezes.iter().any(|(from, until)| *from <= at && schedule.watermark < *until)
    }

    fn check_age(
        &self,
        step: &CommittedEntry<'_>,
        uid: ScheduleUid,
        scheduled_at: Timestamp,
        at: Timestamp,
        found: &mut Findings,
    ) {
        let Some(schedule) = step.before.schedule(uid) else { return };
        let age = at.since(scheduled_at);
        let window = schedule.definition.catch_up().window;
        let grace = self.bounds.failover_grace;
        let stall = self.bounds.stall.as_millis();
        let oldest =
            window.map(|window| Span::from_millis(window.max(grace).as_millis().saturating_add(stall)));
        let was_held =
            self.run_once.iter().any(|(from, until)| *from <= scheduled_at && schedule.watermark < *until);
        if age < grace || !was_held && oldest.is_some_and(|oldest| age > oldest) {
            let window = window.unwrap_or(Span::from_millis(u64::MAX));
            found.add(self.name(), || {
                let (index, name) = (step.index, &schedule.name);
                format!(
                    "entry {index} caught up on {scheduled_at:?} of {name}, {age} old, with a window of {window}"
                )
            });
        }
    }

    fn check_count(&self, step: &CommittedEntry<'_>, uid: ScheduleUid, count: usize, found: &mut Findings) {
        let Some(schedule) = step.before.schedule(uid) else { return };
        let mode = schedule.definition.catch_up().mode;
        let max = match mode {
            CatchUpMode::All => self.bounds.max_catch_up,
            CatchUpMode::Latest => 1,
            CatchUpMode::None => 0,
        };
        if count > max {
            found.add(self.name(), || {
                format!("entry {} caught up on {count} of {} ({mode:?})", step.index, schedule.name)
            });
        }
    }
}
