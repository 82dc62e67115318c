//! Statistics of the runs in a time range, with the schedules that are late or fail most.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use campanile_core::firing::{FiringId, FiringKind, FiringResult};
use campanile_core::id::ScheduleUid;
use campanile_core::machine::Machine;
use campanile_core::time::Span;

use super::Reports;
use super::timeline::TimeRangeQuery;
use super::timeline::counter::OutcomeCounter;
use crate::history::outcomes::{OutcomeEvent, OutcomeQuery};
use campanile_api::problem::Problem;
use campanile_api::stats::{FailingSchedule, LateSchedule, Stats};
use campanile_api::time::Rfc3339;

/// Maximum number of schedules in each list.
const NAMED: usize = 10;

/// Statistics of one schedule.
#[derive(Debug, Default)]
struct ScheduleStats {
    tally: OutcomeCounter,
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
                self.tally.add(event, machine);
            }
            OutcomeEvent::Ended { firing, state } => {
                self.ended += 1;
                if matches!(state, FiringResult::Failed | FiringResult::TimedOut | FiringResult::Unknown) {
                    self.failed += 1;
                    self.last_failed = self.last_failed.max(Some(firing));
                }
            }
            OutcomeEvent::Fired { .. } | OutcomeEvent::Skipped { .. } | OutcomeEvent::Open { .. } => {}
        }
    }
}

impl Reports<'_> {
    /// Returns the statistics for a time range. Slow.
    ///
    /// # Errors
    /// `bad_request` if the time range is not valid.
    pub fn stats(&self, machine: &Machine, query: &TimeRangeQuery) -> Result<Stats, Problem> {
        let (from, to) = query.resolve(self.now().max(machine.clock()))?;
        let stretch =
            OutcomeQuery { from, to, namespaces: &query.namespaces, uid: None, next: query.next.as_deref() };
        let (mut totals, mut shares) =
            (OutcomeCounter::default(), BTreeMap::<ScheduleUid, ScheduleStats>::new());
        let counted = self.history.count(machine, &stretch, &mut |event| {
            totals.add(event, machine);
            shares.entry(event.uid()).or_default().add(event, machine);
        })?;
        Ok(Stats {
            after: Rfc3339(from),
            before: Rfc3339(to),
            totals: totals.counts(),
            schedules: shares.len() as u64,
            late: self.late(machine, &shares)?,
            failing: self.failing(machine, &shares)?,
            complete: counted.complete,
            next: counted.next,
        })
    }

    fn late(
        &self,
        machine: &Machine,
        shares: &BTreeMap<ScheduleUid, ScheduleStats>,
    ) -> Result<Vec<LateSchedule>, Problem> {
        let mut all: Vec<(&ScheduleUid, &ScheduleStats)> =
            shares.iter().filter(|(_, share)| share.worst.is_some()).collect();
        all.sort_by_key(|(uid, share)| (Reverse(share.worst.map(|(lateness, _)| lateness)), **uid));
        all.truncate(NAMED);
        let names = self.history.names_of(machine, all.iter().map(|(uid, _)| **uid))?;
        let items = all.into_iter().zip(names).filter_map(|((uid, share), schedule)| {
            Some(LateSchedule {
                schedule: schedule.map(|name| name.to_string()),
                uid: uid.to_string(),
                fired: share.fired,
                lateness: share.tally.lateness()?,
                worst: share.worst?.1.to_string(),
            })
        });
        Ok(items.collect())
    }

    fn failing(
        &self,
        machine: &Machine,
        shares: &BTreeMap<ScheduleUid, ScheduleStats>,
    ) -> Result<Vec<FailingSchedule>, Problem> {
        let mut all: Vec<(&ScheduleUid, &ScheduleStats)> =
            shares.iter().filter(|(_, share)| share.failed > 0).collect();
        all.sort_by_key(|(uid, share)| (Reverse(share.failed), **uid));
        all.truncate(NAMED);
        let names = self.history.names_of(machine, all.iter().map(|(uid, _)| **uid))?;
        let items = all.into_iter().zip(names).filter_map(|((uid, share), schedule)| {
            Some(FailingSchedule {
                schedule: schedule.map(|name| name.to_string()),
                uid: uid.to_string(),
                failed: share.failed,
                of: share.ended,
                last: share.last_failed?.to_string(),
            })
        });
        Ok(items.collect())
    }
}
