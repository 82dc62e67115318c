//! A schedule whose due work does not succeed becomes unhealthy, and an alert is sent unless it is silenced.
//!
//! [`UndoneWork`] says what to expect. Health is checked for all schedules. Alerts are checked only for the sentinels,
//! schedules that no client changes, because the ledger does not have the recipients of the others.

use std::collections::BTreeMap;

use campanile_api::notify::{NotifyEvent, NotifyMessage};
use campanile_core::model::event::Event;
use campanile_core::model::maintenance::MaintenanceKind;
use campanile_core::primitives::id::ScheduleUid;
use campanile_core::primitives::time::Timestamp;
use campanile_core::query::health::{self, HealthContext};
use campanile_core::state::notice::MAX_NOTICES;

use super::undone_work::UndoneWork;
use super::{Bounds, Findings, Invariant};
use crate::history::{CommittedEntry, FinalState, History, SimMillis};
use crate::workload::names::{SENTINEL_RECIPIENT, SENTINELS};

/// The number of checks, a second or more apart, within which one leader must have committed a problem.
const COMMITTED_WITHIN: u64 = 22;
/// How long an alert may take in a cluster without faults. It allows for a silence, the repeat interval, and other
/// recipients that are slow.
const SENT_WITHIN: SimMillis = 70_000;

#[derive(Debug, Default)]
pub(super) struct ProblemsAreReported {
    bounds: Bounds,
    work: UndoneWork,
    checked_at: (SimMillis, Option<Timestamp>),
    /// For each sentinel, the checks in a row that found it unhealthy, under one leader and outside of freezes and
    /// silences.
    streaks: BTreeMap<ScheduleUid, u64>,
    /// The sentinels whose problem must have been open at a time.
    owed: Vec<(String, Timestamp, SimMillis)>,
}

impl ProblemsAreReported {
    pub(super) fn new(bounds: Bounds) -> Self {
        Self { bounds, ..Self::default() }
    }
}

impl Invariant for ProblemsAreReported {
    fn name(&self) -> &'static str {
        "problems are reported"
    }

    fn step(&mut self, step: &CommittedEntry<'_>, found: &mut Findings) {
        step.rows.iter().for_each(|row| self.work.read(row));
        if step.rows.iter().any(|row| matches!(row.event, Event::LeaderEpoch { .. })) {
            self.streaks.clear();
        }
        let (now, grace_period) = (step.after.clock(), self.bounds.grace_period);
        let (moment, time) = self.checked_at;
        let is_soon =
            step.seen < moment + 1_000 || time.is_some_and(|time| now.since(time).as_millis() < 1_000);
        if is_soon {
            return;
        }
        self.checked_at = (step.seen, Some(now));
        let earlier = std::mem::take(&mut self.streaks);
        for (uid, job) in &self.work.jobs {
            let Some(why) = self.work.unhealthy_reason(job, now, grace_period) else { continue };
            let context = HealthContext { state: step.after, now, grace_period };
            if step.after.schedule(*uid).is_some_and(|schedule| health::evaluate(context, schedule).is_none())
            {
                found.add(self.name(), || {
                    let firings = step.after.live_firings_of(*uid).take(3);
                    let firings: Vec<_> =
                        firings.map(|it| (it.id, &it.phase, it.is_on_hold.0, it.excluded_until())).collect();
                    format!(
                        "{} {why}, and is healthy at entry {} ({now:?}), with {firings:?}",
                        job.name, step.index
                    )
                });
            }
            let windows = [MaintenanceKind::Freeze, MaintenanceKind::Silence];
            if job.name.namespace() == SENTINELS
                && windows.iter().all(|it| self.work.window_end(*it, job, now) < now)
            {
                let streak = earlier.get(uid).map_or(1, |streak| streak + 1);
                self.streaks.insert(*uid, streak);
                self.owed
                    .extend((streak == COMMITTED_WITHIN).then(|| (job.name.to_string(), now, step.seen)));
            }
        }
    }

    fn end(&mut self, end: &FinalState<'_>, found: &mut Findings) {
        // A full table of notices delays alerts, so their timing is not checked in a run with a small one.
        if end.machine.capacities().notices < MAX_NOTICES {
            return;
        }
        let events = events_for(end.history, |url| url == SENTINEL_RECIPIENT);
        for (name, at, _) in self.owed.iter().filter(|(.., seen)| seen + SENT_WITHIN < end.moment) {
            let (ends, starts): (Vec<_>, Vec<_>) =
                events.iter().filter(|it| it.schedule == *name).partition(|it| is_end(it));
            let start =
                starts.iter().filter(|event| event.first_at.0 <= *at).map(|event| event.last_at.0).max();
            let is_open =
                start.is_some_and(|start| !ends.iter().any(|it| start < it.last_at.0 && it.last_at.0 < *at));
            if !is_open {
                found.add(self.name(), || {
                    format!("{name} was unhealthy at {at:?}, and no message says so: {start:?}")
                });
            }
        }
    }
}

/// Returns the events of the messages that have reached some recipients.
pub(super) fn events_for(history: &History, is_recipient: impl Fn(&str) -> bool) -> Vec<NotifyEvent> {
    let arrived =
        history.messages.iter().filter(|message| message.arrived.is_some() && is_recipient(&message.url));
    // Slack and PagerDuty have other formats.
    let own = arrived.filter(|message| message.body.get("events").is_some());
    own.flat_map(|it| serde_json::from_value::<NotifyMessage>(it.body.clone()).expect("a message").events)
        .collect()
}

/// Returns whether an event resolves an alert.
pub(super) fn is_end(event: &NotifyEvent) -> bool {
    matches!(event.kind.as_str(), "recovered" | "served")
}
