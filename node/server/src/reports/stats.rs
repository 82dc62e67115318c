//! Statistics of the runs in a time range, with the schedules that are late or fail most.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use campanile_api::problem::Problem;
use campanile_api::stats::{FailingSchedule, LateSchedule, Stats, WaitingSchedule};
use campanile_api::time::Rfc3339;
use campanile_api::timeline::Lateness;
use campanile_core::machine::Machine;
use campanile_core::model::firing::{FiringId, FiringKind};
use campanile_core::primitives::id::ScheduleUid;
use campanile_core::primitives::time::{Span, Timestamp};

use super::Reports;
use super::timeline::{OutcomeCounter, TimeRangeQuery};
use crate::history::outcomes::{OutcomeEvent, OutcomeQuery};
use crate::history::{NamespaceFilter, pending};

/// Maximum number of schedules in each list.
const MAX_LISTED: usize = 10;

/// Statistics of one schedule.
#[derive(Debug, Default)]
struct ScheduleStats {
    counter: OutcomeCounter,
    fired: u64,
    worst: Option<(Span, FiringId)>,
    ended: u64,
    failed: u64,
    last_failed: Option<FiringId>,
}

impl ScheduleStats {
    fn add(&mut self, event: OutcomeEvent, machine: &Machine) {
        match event {
            OutcomeEvent::Fired { firing, kind: FiringKind::Scheduled | FiringKind::CatchUp, lateness } => {
                self.fired += 1;
                self.worst = self.worst.max(Some((lateness, firing)));
                self.counter.add(event, machine);
            }
            OutcomeEvent::Ended { firing, state } => {
                self.ended += 1;
                if state.is_failure() {
                    self.failed += 1;
                    self.last_failed = self.last_failed.max(Some(firing));
                }
            }
            OutcomeEvent::Corrected { correction, .. } if !correction.to.is_failure() => {
                self.failed = self.failed.saturating_sub(1);
            }
            _ => {}
        }
    }
}

/// Measures the time from scheduled times to first attempts.
#[derive(Debug, Default)]
struct StartDelays {
    unstarted: BTreeSet<FiringId>,
    millis: Vec<u64>,
}

impl StartDelays {
    fn add(&mut self, event: OutcomeEvent, machine: &Machine, now: Timestamp) {
        match event {
            OutcomeEvent::Fired { firing, kind: FiringKind::Scheduled | FiringKind::CatchUp, .. } => {
                _ = self.unstarted.insert(firing)
            }
            OutcomeEvent::Started { firing, delay } if self.unstarted.remove(&firing) => {
                self.millis.push(delay.as_millis())
            }
            OutcomeEvent::Open { firing } if self.unstarted.remove(&firing) => {
                let waits = machine.firing(firing).is_some_and(|live| live.attempt.0 == 0);
                self.millis.extend(waits.then(|| now.since(firing.scheduled_at).as_millis()));
            }
            _ => {}
        }
    }
}

/// Returns the schedules that have waited longest for a worker.
fn waiting(machine: &Machine, namespaces: &NamespaceFilter, now: Timestamp) -> Vec<WaitingSchedule> {
    let schedules = machine.schedules_after(None).filter(|schedule| namespaces.includes(&schedule.name));
    let mut all: Vec<_> = schedules
        .filter_map(|schedule| Some((pending::waiting_since(machine, schedule, now)?, schedule)))
        .collect();
    all.sort_by_key(|(since, schedule)| (*since, schedule.uid));
    let shown = all.into_iter().take(MAX_LISTED).map(|(since, schedule)| WaitingSchedule {
        schedule: schedule.name.to_string(),
        uid: schedule.uid.to_string(),
        firings: schedule.unfinished,
        since: Rfc3339(since),
    });
    shown.collect()
}

impl Reports<'_> {
    /// Returns the statistics for a time range. Slow.
    ///
    /// Fails with `bad_request` if the time range is not valid.
    pub fn stats(&self, machine: &Machine, query: &TimeRangeQuery) -> Result<Stats, Problem> {
        let (now, mut delays) = (self.now().max(machine.clock()), StartDelays::default());
        let (from, to) = query.resolve(now)?;
        let outcomes =
            OutcomeQuery { from, to, namespaces: &query.namespaces, uid: None, next: query.next.as_deref() };
        let (mut totals, mut by_schedule) =
            (OutcomeCounter::default(), BTreeMap::<ScheduleUid, ScheduleStats>::new());
        let counted = self.history.count(machine, &outcomes, &mut |event| {
            totals.add(event, machine);
            delays.add(event, machine, now);
            by_schedule.entry(event.uid()).or_default().add(event, machine);
        })?;
        Ok(Stats {
            after: Rfc3339(from),
            before: Rfc3339(to),
            totals: totals.counts(),
            schedules: by_schedule.len() as u64,
            late: self.late(machine, &by_schedule)?,
            failing: self.failing(machine, &by_schedule)?,
            start_delay: Lateness::of(delays.millis),
            waiting: waiting(machine, &query.namespaces, now),
            complete: counted.complete,
            next: counted.next,
        })
    }

    fn late(
        &self,
        machine: &Machine,
        by_schedule: &BTreeMap<ScheduleUid, ScheduleStats>,
    ) -> Result<Vec<LateSchedule>, Problem> {
        let mut all: Vec<(&ScheduleUid, &ScheduleStats)> =
            by_schedule.iter().filter(|(_, stats)| stats.worst.is_some()).collect();
        all.sort_by_key(|(uid, stats)| (Reverse(stats.worst.map(|(lateness, _)| lateness)), **uid));
        all.truncate(MAX_LISTED);
        let names = self.history.names_of(machine, all.iter().map(|(uid, _)| **uid))?;
        let items = all.into_iter().zip(names).filter_map(|((uid, stats), schedule)| {
            Some(LateSchedule {
                schedule: schedule.map(|name| name.to_string()),
                uid: uid.to_string(),
                fired: stats.fired,
                lateness: stats.counter.lateness()?,
                worst: stats.worst?.1.to_string(),
            })
        });
        Ok(items.collect())
    }

    fn failing(
        &self,
        machine: &Machine,
        by_schedule: &BTreeMap<ScheduleUid, ScheduleStats>,
    ) -> Result<Vec<FailingSchedule>, Problem> {
        let mut all: Vec<(&ScheduleUid, &ScheduleStats)> =
            by_schedule.iter().filter(|(_, stats)| stats.failed > 0).collect();
        all.sort_by_key(|(uid, stats)| (Reverse(stats.failed), **uid));
        all.truncate(MAX_LISTED);
        let names = self.history.names_of(machine, all.iter().map(|(uid, _)| **uid))?;
        let items = all.into_iter().zip(names).filter_map(|((uid, stats), schedule)| {
            Some(FailingSchedule {
                schedule: schedule.map(|name| name.to_string()),
                uid: uid.to_string(),
                failed: stats.failed,
                of: stats.ended,
                last: stats.last_failed?.to_string(),
            })
        });
        Ok(items.collect())
    }
}
