//! Checks that every scheduled run arrived once. It compares the deliveries with the times that the specs produce.
//!
//! It does not read the ledger or the state of the nodes. A run that did not arrive is *on the way* while the lease of
//! a killed node may still last, and *missing* afterwards. The same attempt twice, or two firings for one scheduled
//! time, are *duplicated*. The same firing with a later attempt is *delivered again*, which at-least-once delivery
//! allows.

use std::collections::BTreeMap;

use campanile_core::primitives::time::{Span, Timestamp};
use campanile_core::recurrence::occurrences::Occurrences;

/// A request that arrived at the receiver.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Delivery {
    pub(super) schedule: String,
    pub(super) scheduled_at: Timestamp,
    pub(super) firing: String,
    pub(super) attempt: u32,
    pub(super) fencing_token: u64,
    pub(super) node: String,
    pub(super) at: Timestamp,
}

/// Counts the runs of all schedules.
#[derive(Debug)]
pub(super) struct Scoreboard {
    missing_after: Span,
    schedules: BTreeMap<String, ScheduleRecord>,
}

#[derive(Debug)]
struct ScheduleRecord {
    series: Occurrences,
    arrived: BTreeMap<Timestamp, (String, u32)>,
    duplicated: u64,
    redelivered: u64,
}

/// The counts of one schedule.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(super) struct Score {
    pub(super) arrived: u64,
    pub(super) missing: u64,
    pub(super) on_the_way: u64,
    pub(super) duplicated: u64,
    pub(super) redelivered: u64,
}

impl Score {
    pub(super) fn is_clean(self) -> bool {
        self.missing == 0 && self.duplicated == 0
    }
}

impl Scoreboard {
    pub(super) fn new(
        schedules: impl IntoIterator<Item = (String, Occurrences)>,
        missing_after: Span,
    ) -> Self {
        let record =
            |series| ScheduleRecord { series, arrived: BTreeMap::new(), duplicated: 0, redelivered: 0 };
        Self {
            missing_after,
            schedules: schedules.into_iter().map(|(name, series)| (name, record(series))).collect(),
        }
    }

    /// Records a delivery. Ignores schedules that are not part of the demo.
    pub(super) fn record(&mut self, arrival: &Delivery) {
        let Some(record) = self.schedules.get_mut(&arrival.schedule) else { return };
        match record.arrived.get_mut(&arrival.scheduled_at) {
            Some((firing, attempt)) if *firing == arrival.firing && *attempt != arrival.attempt => {
                *attempt = arrival.attempt.max(*attempt);
                record.redelivered += 1;
            }
            Some(_) => record.duplicated += 1,
            None => {
                record.arrived.insert(arrival.scheduled_at, (arrival.firing.clone(), arrival.attempt));
            }
        }
    }

    /// Returns the counts of each schedule that has run, at time `now`. Includes scheduled times up to `until`.
    pub(super) fn scores(&self, until: Timestamp, now: Timestamp) -> impl Iterator<Item = (&str, Score)> {
        self.schedules
            .iter()
            .filter(|(_, record)| !record.arrived.is_empty())
            .map(move |(name, record)| (name.as_str(), record.score(until, now, self.missing_after)))
    }
}

impl ScheduleRecord {
    /// Counts from the first scheduled time that arrived. All later ones are expected.
    fn score(&self, until: Timestamp, now: Timestamp, missing_after: Span) -> Score {
        let mut score = Score {
            arrived: self.arrived.len() as u64,
            duplicated: self.duplicated,
            redelivered: self.redelivered,
            ..Score::default()
        };
        let first = self.arrived.keys().next().copied();
        let due = std::iter::successors(first, |at| self.series.next(*at).map(|occurrence| occurrence.at));
        for instant in due.take_while(|at| *at <= until).filter(|at| !self.arrived.contains_key(at)) {
            if instant + missing_after < now { score.missing += 1 } else { score.on_the_way += 1 }
        }
        // A delivery for a time that is not in the schedule is an error too.
        score.duplicated += self.arrived.keys().filter(|at| !self.series.contains(**at)).count() as u64;
        score
    }
}

#[cfg(test)]
mod tests {
    use campanile_core::recurrence::spec::{Spec, Window};

    use campanile_core::recurrence::occurrences::{NoCalendars, ParseCache};

    use super::*;

    fn scoreboard() -> Scoreboard {
        let spec = Spec::Every { every: Span::from_secs(1), anchor: Timestamp::EPOCH };
        let series = Occurrences::from_specs(
            &[spec],
            &[],
            Window::default(),
            &NoCalendars,
            &mut ParseCache::default(),
        )
        .expect("a valid interval");
        Scoreboard::new([("s".to_owned(), series)], Span::from_secs(10))
    }

    fn arrival(second: i64, firing: &str, attempt: u32) -> Delivery {
        Delivery {
            schedule: "s".into(),
            scheduled_at: Timestamp::from_millis(second * 1_000),
            firing: firing.into(),
            attempt,
            fencing_token: 1,
            node: "1".into(),
            at: Timestamp::from_millis(second * 1_000),
        }
    }

    fn score(arrivals: &[Delivery], now: i64) -> Score {
        let mut scoreboard = scoreboard();
        arrivals.iter().for_each(|arrival| scoreboard.record(arrival));
        let now = Timestamp::from_millis(now * 1_000);
        scoreboard.scores(now, now).next().map(|(_, score)| score).unwrap_or_default()
    }

    #[test]
    fn a_run_that_did_not_arrive_is_missing_after_the_time_limit() {
        let deliveries = [arrival(1, "a", 1), arrival(2, "b", 1), arrival(4, "d", 1)];
        assert_eq!(score(&deliveries, 4), Score { arrived: 3, on_the_way: 1, ..Score::default() });
        assert_eq!(
            score(&deliveries, 14),
            Score { arrived: 3, on_the_way: 10, missing: 1, ..Score::default() }
        );
    }

    #[test]
    fn a_later_attempt_is_a_redelivery_and_any_other_repetition_is_a_duplicate() {
        let first = arrival(1, "a", 1);
        assert_eq!(
            score(&[first.clone(), arrival(1, "a", 2)], 1),
            Score { arrived: 1, redelivered: 1, ..Score::default() }
        );
        assert_eq!(
            score(&[first.clone(), first.clone()], 1),
            Score { arrived: 1, duplicated: 1, ..Score::default() }
        );
        assert_eq!(
            score(&[first, arrival(1, "other", 2)], 1),
            Score { arrived: 1, duplicated: 1, ..Score::default() }
        );
    }

    #[test]
    fn a_delivery_for_an_unscheduled_time_is_an_error() {
        let mut unscheduled = arrival(1, "a", 1);
        unscheduled.scheduled_at = Timestamp::from_millis(1_500);
        assert!(!score(&[unscheduled], 2).is_clean());
    }
}
