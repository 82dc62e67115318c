//! Chooses random times of the week for `explain`, the same number of each kind.
//!
//! The kind tells how a time was chosen, not the expected answer: an edited schedule may also be paused.

use std::collections::BTreeMap;

use campanile_core::model::event::{Event, EventRow, SkipReason};
use campanile_core::model::firing::FiringKind;
use campanile_core::primitives::id::ScheduleUid;
use campanile_core::primitives::time::{Span, Timestamp};
use campanile_testkit::seed::Rng;

use super::schedules;

/// Queries of each kind.
const EACH: usize = 40;
/// The week starts 30 seconds after a full minute.
const PAST_MINUTE: u64 = 30;

/// How a time was chosen.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Picked {
    Fired,
    JustAfter,
    Overlap,
    PausedGap,
    OtherSkip,
    BeforeAnEdit,
    Backfilled,
    BeforeTheWeek,
    Excluded,
    Anywhere,
}

/// A query: the schedule and the time.
#[derive(Debug, Clone)]
pub(super) struct Query {
    pub(super) name: String,
    pub(super) at: Timestamp,
}

/// A random sample of the rows so far.
#[derive(Debug, Default)]
struct Sample {
    met: u64,
    kept: Vec<(ScheduleUid, Timestamp)>,
}

/// Chooses queries while the rows are written.
#[derive(Debug)]
pub(super) struct QuerySampler {
    rng: Rng,
    names: BTreeMap<ScheduleUid, String>,
    samples: BTreeMap<Picked, Sample>,
}

impl QuerySampler {
    pub(super) fn new(rng: Rng) -> Self {
        Self { rng, names: BTreeMap::new(), samples: BTreeMap::new() }
    }

    pub(super) fn see(&mut self, row: &EventRow) {
        match &row.event {
            Event::Defined { uid, name, revision, .. } => {
                self.names.insert(*uid, name.to_string());
                if revision.0 > 1 {
                    self.meet(Picked::BeforeAnEdit, *uid, row.at - Span::from_secs(3_600));
                }
            }
            Event::Fired { firing, kind: FiringKind::Backfill(_), .. } => {
                self.meet(Picked::Backfilled, firing.uid, firing.scheduled_at);
            }
            Event::Fired { firing, .. } => {
                self.meet(Picked::Fired, firing.uid, firing.scheduled_at);
                self.meet(Picked::JustAfter, firing.uid, firing.scheduled_at + Span::from_secs(1));
            }
            Event::Skipped { uid, reason, to, .. } => {
                let picked = match reason {
                    SkipReason::Overlap => Picked::Overlap,
                    SkipReason::PausedGap => Picked::PausedGap,
                    _ => Picked::OtherSkip,
                };
                self.meet(picked, *uid, *to);
            }
            _ => {}
        }
    }

    /// Adds a row to the sample. All rows have the same probability.
    fn meet(&mut self, picked: Picked, uid: ScheduleUid, at: Timestamp) {
        let sample = self.samples.entry(picked).or_default();
        sample.met += 1;
        if sample.kept.len() < EACH {
            sample.kept.push((uid, at));
            return;
        }
        let slot = self.rng.below(sample.met) as usize;
        if let Some(kept) = sample.kept.get_mut(slot) {
            *kept = (uid, at);
        }
    }

    /// Returns all queries in random order, so that neighbors do not share cached pages.
    pub(super) fn all(mut self, schedules: usize, start: Timestamp, week: Span) -> Vec<(Picked, Query)> {
        let samples = std::mem::take(&mut self.samples);
        let mut all = Vec::new();
        for (picked, sample) in samples {
            let named =
                |(uid, at): &(ScheduleUid, Timestamp)| Some((picked, self.names.get(uid)?.clone(), *at));
            all.extend(sample.kept.iter().filter_map(named));
        }
        for _ in 0..EACH {
            all.push(self.somewhere(Picked::Anywhere, schedules, start, week));
            all.push(self.somewhere(Picked::BeforeTheWeek, schedules, start - week, week));
            all.push(self.excluded(schedules, start, week));
        }
        for last in (1..all.len()).rev() {
            all.swap(last, self.rng.below(last as u64 + 1) as usize);
        }
        all.into_iter().map(|(picked, name, at)| (picked, Query { name, at })).collect()
    }

    /// Returns a random minute of a period.
    fn somewhere(
        &mut self,
        picked: Picked,
        schedules: usize,
        from: Timestamp,
        span: Span,
    ) -> (Picked, String, Timestamp) {
        let minute = self.rng.below(span.as_millis() / 60_000);
        let n = self.rng.below(schedules as u64) as usize;
        (picked, schedules::name(n), from + Span::from_secs(PAST_MINUTE + 60 * minute))
    }

    /// Returns noon for a schedule in UTC that excludes noon.
    fn excluded(&mut self, schedules: usize, start: Timestamp, week: Span) -> (Picked, String, Timestamp) {
        let n = schedules::without_noon(self.rng.below(schedules as u64) as usize, schedules);
        let day = self.rng.below(week.as_millis() / 86_400_000);
        let at = start + Span::from_secs(PAST_MINUTE + 86_400 * day + 12 * 3_600 + 6 * 60);
        (Picked::Excluded, schedules::name(n), at)
    }
}
