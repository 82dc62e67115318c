//! Tables of the times to which `if_excluded` moves excluded ones. Each row is also searched backwards, and counted.

use campanile_core::primitives::format::Since;
use campanile_core::recurrence::calendar::parse_date;
use campanile_core::recurrence::cron::{CronError, parse_timestamp, timestamp_text};
use campanile_core::recurrence::occurrences::{NoCalendars, Occurrences, ParseCache};
use campanile_core::recurrence::spec::IfExcluded::{self, Drop, NextDay, PreviousDay};
use campanile_core::recurrence::spec::{CronSpec, Exclusion, Spec, Window};

const BERLIN: &str = "Europe/Berlin";

/// Excludes weekends and these holidays.
fn business_days(
    cron: &str,
    zone: &str,
    holidays: &[&str],
    rule: IfExcluded,
) -> Result<Occurrences, CronError> {
    let mut exclude = vec![Exclusion::Cron(Box::new(CronSpec::new("* * * * sat,sun", zone)))];
    exclude.extend(
        holidays
            .iter()
            .map(|day| Exclusion::Dates { dates: [parse_date(day).unwrap()].into(), time_zone: None }),
    );
    let (specs, window) = (
        [Spec::Cron(Box::new(CronSpec::new(cron, zone)))],
        Window { if_excluded: Since(rule), ..Window::default() },
    );
    Occurrences::from_specs(&specs, &exclude, window, &NoCalendars, &mut ParseCache::default())
        .map_err(|bad| bad.error)
}

/// Asserts the times between two days, in UTC.
#[track_caller]
fn assert_times(series: Result<Occurrences, CronError>, days: [&str; 2], expected: &[&str]) {
    let (series, [from, until]) =
        (series.unwrap(), days.map(|day| parse_timestamp(&format!("{day}T00:00:00Z")).unwrap()));
    let forward = std::iter::successors(series.next(from), |last| series.next(last.at)).map(|found| found.at);
    let forward: Vec<_> = forward.take_while(|at| *at < until).collect();
    assert_eq!(forward.iter().map(|at| timestamp_text(*at)[..16].to_owned()).collect::<Vec<_>>(), expected);
    let backward =
        std::iter::successors(series.prev(until), |last| series.prev(last.at)).map(|found| found.at);
    assert!(backward.take_while(|at| *at > from).eq(forward.iter().rev().copied()));
    assert!(forward.iter().all(|at| series.contains(*at)));
    assert_eq!(series.count(from, until), expected.len() as u64);
}

/// In 2027, January and February end on a Sunday, and March on a Wednesday.
#[test]
fn the_end_of_a_month_moves_inside_it_or_into_the_next() {
    for (rule, expected) in [
        (Drop, &["2027-03-31T18:00"][..]),
        (PreviousDay, &["2027-01-29T18:00", "2027-02-26T18:00", "2027-03-31T18:00"]),
        (NextDay, &["2027-02-01T18:00", "2027-03-01T18:00", "2027-03-31T18:00"]),
    ] {
        assert_times(business_days("0 18 L * *", "UTC", &[], rule), ["2027-01-01", "2027-04-15"], expected);
    }
}

/// 24 December 2026 is a Thursday.
#[test]
fn a_time_passes_a_run_of_holidays_and_a_weekend() {
    let holidays = ["2026-12-24", "2026-12-25", "2026-12-28"];
    for (rule, expected) in [(PreviousDay, "2026-12-23T08:00"), (NextDay, "2026-12-29T08:00")] {
        assert_times(
            business_days("0 9 25 * *", BERLIN, &holidays, rule),
            ["2026-12-01", "2027-01-10"],
            &[expected],
        );
    }
}

/// 2 and 3 January 2027 are a weekend.
#[test]
fn times_that_move_to_one_day_run_once_for_each_time_of_day() {
    for (cron, expected) in [
        ("0 9 2,3 1 *", &["2027-01-04T09:00"][..]),
        ("0 9 2-5 1 *", &["2027-01-04T09:00", "2027-01-05T09:00"]),
        ("0 9,17 2,3 1 *", &["2027-01-04T09:00", "2027-01-04T17:00"]),
    ] {
        assert_times(business_days(cron, "UTC", &[], NextDay), ["2026-12-20", "2027-01-20"], expected);
    }
}

/// Berlin changes its clocks on the Sundays 28 March and 31 October 2027. Cairo skips the first hour of Friday, 30 April.
#[test]
fn a_time_keeps_its_local_time_across_a_clock_change() {
    for (cron, zone, holidays, rule, expected) in [
        ("0 9 27 3 *", BERLIN, &[][..], NextDay, "2027-03-29T07:00"),
        ("0 9 28 3 *", BERLIN, &[], PreviousDay, "2027-03-26T08:00"),
        ("0 9 30 10 *", BERLIN, &[], NextDay, "2027-11-01T08:00"),
        ("30 2 31 10 *", BERLIN, &[], NextDay, "2027-11-01T01:30"),
        ("30 2 28 3 *", BERLIN, &[], NextDay, "2027-03-29T00:30"),
        ("30 0 29 4 *", "Africa/Cairo", &["2027-04-29"], NextDay, "2027-04-29T22:00"),
    ] {
        assert_times(business_days(cron, zone, holidays, rule), ["2027-01-01", "2027-12-31"], &[expected]);
    }
}

#[test]
fn a_spec_with_many_times_a_day_cannot_move() {
    let error = business_days("*/5 * * * *", "UTC", &[], NextDay).unwrap_err();
    assert_eq!(error.hint, "leave out if_excluded, or run less often");
}
