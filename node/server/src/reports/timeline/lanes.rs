//! Draws the firings of several schedules in the same buckets, one lane per schedule.

use std::ops::ControlFlow;

use campanile_api::lane::{Lane, LaneMark, Lanes, PausedRange};
use campanile_api::problem::Problem;
use campanile_api::schedule::end_state_name;
use campanile_api::time::Rfc3339;
use campanile_core::machine::Machine;
use campanile_core::model::definition::ScheduleName;
use campanile_core::model::event::EventRow;
use campanile_core::model::firing::{FiringId, FiringKind};
use campanile_core::model::schedule::{Schedule, ScheduleState};
use campanile_core::primitives::time::{Span, Timestamp};

use super::{BucketGrid, TimeRangeQuery, UpcomingCounts};
use crate::history::index_keys::ChangeKind;
use crate::history::phase_of;
use crate::history::results::{PastFiring, PastResult};
use crate::reports::Reports;
use crate::reports::planners::report_budget;

/// Maximum number of changes of a schedule that are searched for pauses.
const MAX_CHANGES: usize = 200;
const ZERO: Span = Span::from_millis(0);

/// The firings of one bucket with the same state.
#[derive(Debug)]
struct Mark {
    bucket: usize,
    state: &'static str,
    count: u64,
    lateness: Span,
    duration: Span,
    newest: FiringId,
}

impl Reports<'_> {
    /// Returns the past and planned firings of these schedules in at most `buckets` buckets. Slow if they were not
    /// requested before.
    ///
    /// Fails with `bad_request` if the time range is not valid.
    pub fn lanes(
        &self,
        machine: &Machine,
        query: &TimeRangeQuery,
        names: &[ScheduleName],
        buckets: usize,
    ) -> Result<Lanes, Problem> {
        let now = self.now().max(machine.clock());
        let (from, to) = query.resolve(now)?;
        let grid = BucketGrid::new(from, to, buckets);
        let schedules: Vec<&Schedule> =
            names.iter().filter_map(|name| machine.named(name)).map(|schedule| &**schedule).collect();
        let mut marks: Vec<Vec<Mark>> = schedules.iter().map(|_| Vec::new()).collect();
        let complete = self.history.results(machine, &schedules, &(from..to), |index, past| {
            add(&mut marks[index], grid.index_of(past.id.scheduled_at), past, machine);
        })?;
        let budget = report_budget();
        let mut lanes = Vec::with_capacity(schedules.len());
        for (schedule, marks) in schedules.into_iter().zip(marks) {
            let mut planned = UpcomingCounts::empty(grid.count);
            if to > now && !budget.is_exhausted() {
                self.add_planned(machine, &grid, now, schedule, &budget, &mut planned);
            }
            lanes.push(Lane {
                schedule: schedule.name.to_string(),
                marks: marks.iter().map(shown).chain(planned_marks(&planned.counts)).collect(),
                paused: self.pauses(schedule, from, to)?,
            });
        }
        Ok(Lanes {
            after: Rfc3339(from),
            before: Rfc3339(to),
            bucket_ms: grid.width.as_millis(),
            lanes,
            complete,
        })
    }

    /// Returns the pauses of a schedule in a time range, oldest first.
    fn pauses(
        &self,
        schedule: &Schedule,
        from: Timestamp,
        to: Timestamp,
    ) -> Result<Vec<PausedRange>, Problem> {
        let history = self.history;
        // The changes are read backwards, so the end of a pause is known before its start.
        let mut end = match &schedule.state {
            ScheduleState::Paused { until, .. } => Some(until.unwrap_or(Timestamp::NEVER)),
            _ => None,
        };
        let (mut pauses, mut scanned) = (Vec::<(Timestamp, Timestamp)>::new(), 0);
        history.scan_changes_desc(schedule.uid, u64::MAX, |changed| {
            scanned += 1;
            let is_pause = match changed.change {
                ChangeKind::Paused => true,
                ChangeKind::Resumed | ChangeKind::Errored | ChangeKind::Finished => false,
                _ if scanned < MAX_CHANGES => return Ok(ControlFlow::Continue(())),
                _ => return Ok(ControlFlow::Break(())),
            };
            let Some(EventRow { at, .. }) = history.row_of(&changed.entry)? else {
                return Ok(ControlFlow::Break(()));
            };
            if !is_pause {
                end = Some(at);
            } else if let Some(end) = end.take() {
                pauses.push((at, end));
            } else if let Some(later) = pauses.last_mut() {
                // It was paused again, with another note or end.
                later.0 = at;
            }
            Ok(if at > from && scanned < MAX_CHANGES {
                ControlFlow::Continue(())
            } else {
                ControlFlow::Break(())
            })
        })?;
        if let Some(end) = end.filter(|_| schedule.is_paused() && pauses.is_empty()) {
            // Retention has dropped the start.
            pauses.push((from, end));
        }
        let inside = pauses.into_iter().rev().filter(|(start, end)| *start < to && *end > from);
        let shown = inside.map(|(start, end)| PausedRange {
            from: Rfc3339(start.max(from)),
            to: Some(end).filter(|end| *end < to).map(Rfc3339),
        });
        Ok(shown.collect())
    }
}

/// Adds a firing to the marks of its schedule. Firings come in the order of their scheduled times.
fn add(marks: &mut Vec<Mark>, bucket: usize, past: &PastFiring, machine: &Machine) {
    let (state, count, lateness, duration) = match past.result {
        PastResult::Ended { state, lateness, duration } => (end_state_name(state), 1, lateness, duration),
        PastResult::Skipped { count } => ("skipped", count, ZERO, ZERO),
        PastResult::Open => match machine.firing(past.id) {
            Some(live) => {
                let has_own_time = matches!(live.kind, FiringKind::Scheduled | FiringKind::CatchUp);
                (phase_of(live).0, 1, if has_own_time { live.lateness() } else { ZERO }, ZERO)
            }
            // It was decided after this state.
            None => ("queued", 1, ZERO, ZERO),
        },
    };
    let mut own = marks.iter_mut().rev().take_while(|mark| mark.bucket == bucket);
    match own.find(|mark| mark.state == state) {
        Some(mark) => {
            mark.count += count;
            mark.lateness = mark.lateness.max(lateness);
            mark.duration = mark.duration.max(duration);
            mark.newest = past.id;
        }
        None => marks.push(Mark { bucket, state, count, lateness, duration, newest: past.id }),
    }
}

fn shown(mark: &Mark) -> LaneMark {
    LaneMark {
        bucket: number(mark.bucket),
        state: mark.state.to_owned(),
        count: mark.count,
        lateness_ms: mark.lateness.as_millis(),
        duration_ms: mark.duration.as_millis(),
        firing: Some(mark.newest.to_string()),
    }
}

fn planned_marks(counts: &[u64]) -> impl Iterator<Item = LaneMark> + '_ {
    counts.iter().enumerate().filter(|(_, count)| **count > 0).map(|(bucket, count)| LaneMark {
        bucket: number(bucket),
        state: "planned".to_owned(),
        count: *count,
        lateness_ms: 0,
        duration_ms: 0,
        firing: None,
    })
}

/// Returns the number of a bucket. There are at most 500.
fn number(bucket: usize) -> u32 {
    u32::try_from(bucket).unwrap_or(u32::MAX)
}
