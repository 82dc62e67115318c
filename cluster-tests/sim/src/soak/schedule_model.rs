//! The schedules of the run and when they are due: as a cron expression for the product, and as separate arithmetic for
//! the checker, which does not use the product's code.

use campanile_core::primitives::time::Timestamp;
use campanile_testkit::seed::Rng;
use serde_json::{Value, json};

use super::wall_clocks::{MINUTE, RealTimes, ZONES, Zone};

/// Minutes per day.
const DAY: i64 = 24 * 60;

/// When a schedule is due.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Recurrence {
    /// Every this many minutes, from the start of the hour.
    Each(i64),
    /// At this minute of every hour.
    Hourly(i64),
    /// At this minute of every day.
    Daily(i64),
    /// At this minute of every day from Monday to Friday.
    Workdays(i64),
    /// At this minute of one day of the week, from 0 for Sunday.
    Weekly(i64, i64),
}

#[derive(Debug, Clone, Copy)]
pub(super) struct ScheduleModel {
    pub(super) recurrence: Recurrence,
    pub(super) zone: &'static Zone,
}

impl Recurrence {
    /// Returns the cron expression with five fields.
    pub(super) fn cron(self) -> String {
        let clock = |minute: i64| format!("{} {}", minute % 60, minute / 60);
        match self {
            Self::Each(minutes) => format!("*/{minutes} * * * *"),
            Self::Hourly(minute) => format!("{minute} * * * *"),
            Self::Daily(minute) => format!("{} * * *", clock(minute)),
            Self::Workdays(minute) => format!("{} * * 1-5", clock(minute)),
            Self::Weekly(day, minute) => format!("{} * * {day}", clock(minute)),
        }
    }

    /// Returns whether an interval rule is due at this minute of the hour; `None` for a daily or weekly rule.
    const fn is_at(self, minute_of_hour: i64) -> Option<bool> {
        match self {
            Self::Each(minutes) => Some(minute_of_hour % minutes == 0),
            Self::Hourly(minute) => Some(minute_of_hour == minute),
            _ => None,
        }
    }

    /// Returns the minute at which a daily or weekly rule is due on this day, counted from 1970-01-01, a Thursday.
    const fn on(self, day: i64) -> Option<i64> {
        let weekday = (day + 4).rem_euclid(7);
        match self {
            Self::Daily(minute) => Some(minute),
            Self::Workdays(minute) if 1 <= weekday && weekday <= 5 => Some(minute),
            Self::Weekly(on, minute) if weekday == on => Some(minute),
            _ => None,
        }
    }
}

impl ScheduleModel {
    /// Returns the body of the `PUT` request: a webhook, with defaults for everything else.
    pub(super) fn definition(&self, host: usize) -> Value {
        json!({
            "specs": [{ "cron": self.recurrence.cron(), "time_zone": self.zone.name }],
            "target": { "webhook": { "url": format!("http://receiver-{host}.example/ok") } },
        })
    }

    /// Returns the first scheduled time after `at`.
    pub(super) fn after(&self, at: Timestamp) -> Timestamp {
        let at = at.as_millis();
        Timestamp::from_millis(match self.recurrence {
            Recurrence::Each(_) | Recurrence::Hourly(_) => self.by_wall_clock(at),
            Recurrence::Daily(_) | Recurrence::Workdays(_) | Recurrence::Weekly(..) => self.by_day(at),
        })
    }

    /// Returns whether the schedule is due at `at`.
    pub(super) fn is_due(&self, at: Timestamp) -> bool {
        self.after(Timestamp::from_millis(at.as_millis() - 1)) == at
    }

    /// For interval rules: every time at which the wall clock matches. Skipped times do not occur, repeated times occur
    /// twice.
    fn by_wall_clock(&self, at: i64) -> i64 {
        let mut next = at.div_euclid(MINUTE) * MINUTE + MINUTE;
        while self.recurrence.is_at(self.zone.wall(next).div_euclid(MINUTE).rem_euclid(60)) != Some(true) {
            next += MINUTE;
        }
        next
    }

    /// For daily and weekly rules: a skipped time runs right after the gap, a repeated time runs only the first time.
    fn by_day(&self, at: i64) -> i64 {
        // Start a day earlier, because a clock that was set back can show the previous day again.
        let mut day = self.zone.wall(at).div_euclid(DAY * MINUTE) - 1;
        loop {
            let real_times =
                self.recurrence.on(day).map(|minute| self.zone.real_times((day * DAY + minute) * MINUTE));
            let next = real_times.map(|real_times| match real_times {
                RealTimes::Once(at) | RealTimes::Skipped(at) | RealTimes::Twice(at, _) => at,
            });
            if let Some(next) = next.filter(|next| *next > at) {
                return next;
            }
            day += 1;
        }
    }
}

/// Minutes of a day at which clocks change in some zone: 02:30, 01:45, 23:30.
const CLOCK_CHANGE_MINUTES: [i64; 3] = [150, 105, 23 * 60 + 30];

/// Returns `count` random schedules: common ones, and some that are due when clocks change.
pub(super) fn generate(count: usize, rng: &mut Rng) -> Vec<ScheduleModel> {
    (0..count).map(|number| model(number, rng)).collect()
}

/// Of 100 schedules, 5 run every 15 minutes, 15 hourly, 50 daily, 15 on workdays and 15 weekly. Smaller numbers are
/// similar.
fn model(number: usize, rng: &mut Rng) -> ScheduleModel {
    // 37 and 100 have no common divisor, so the kinds are mixed.
    let share = number as u64 * 37 % 100;
    let minute = minute_of_day(rng);
    let recurrence = match share {
        0..5 => Recurrence::Each(15),
        5..20 => Recurrence::Hourly(minute % 60),
        20..70 => Recurrence::Daily(minute),
        70..85 => Recurrence::Workdays(minute),
        _ => Recurrence::Weekly(rng.below(7) as i64, minute),
    };
    ScheduleModel { recurrence, zone: &ZONES[rng.below(ZONES.len() as u64) as usize] }
}

/// Mostly full and half hours; a tenth is at the times at which clocks change.
fn minute_of_day(rng: &mut Rng) -> i64 {
    match rng.below(100) {
        0..10 => rng.pick(&CLOCK_CHANGE_MINUTES),
        10..55 => 60 * rng.below(24) as i64,
        55..70 => 30 * rng.below(48) as i64,
        _ => rng.below(24 * 60) as i64,
    }
}

#[cfg(test)]
mod tests {
    use super::super::wall_clocks::{FROM, TO};
    use super::*;

    fn count(recurrence: Recurrence, zone: &'static Zone) -> usize {
        let model = ScheduleModel { recurrence, zone };
        let first = Timestamp::from_millis(FROM - 1);
        let instants = std::iter::successors(Some(model.after(first)), |at| Some(model.after(*at)));
        instants.take_while(|at| at.as_millis() < TO).count()
    }

    #[test]
    fn schedules_have_one_time_for_each_day_or_real_hour_of_the_season() {
        let [utc, berlin, _, howe, santiago, kathmandu] = &ZONES;
        let daily = [utc, berlin, howe, santiago, kathmandu].map(|zone| count(Recurrence::Daily(150), zone));
        assert_eq!(daily, [184; 5]);
        // Each real hour once, except on Lord Howe, where two are half an hour apart.
        let hourly = [utc, berlin, howe, santiago].map(|zone| count(Recurrence::Hourly(45), zone));
        assert_eq!(hourly, [184 * 24; 4]);
        assert_eq!(count(Recurrence::Each(15), howe), 184 * 96);
        assert_eq!(count(Recurrence::Weekly(0, 150), berlin), 27);
        assert_eq!(count(Recurrence::Workdays(150), utc), 184 - 2 * 27);
    }

    #[test]
    fn a_skipped_wall_time_is_due_once_right_after_the_gap() {
        let model = ScheduleModel { recurrence: Recurrence::Daily(150), zone: &ZONES[1] };
        let change = Timestamp::from_millis(FROM + (29 * 24 + 1) * 60 * MINUTE);
        assert!(model.is_due(change));
        assert_eq!(model.after(change).as_millis() - change.as_millis(), (23 * 60 + 30) * MINUTE);
    }
}
