//! Limits of processor time for queries on cron specs. The limits are wide, for slow machines; `--nocapture` prints the measured
//! times.
#![allow(clippy::print_stderr)]

use std::hint::black_box;
use std::time::Duration;

use campanile_core::primitives::time::{Span, Timestamp};
use campanile_core::recurrence::cron::{Cron, CronSpec, DstGap, parse_timestamp};
use campanile_core::recurrence::occurrences::ParseCache;
use campanile_testkit::stopwatch::Stopwatch;

const YEAR: Span = Span::from_secs(365 * 86_400);

fn start() -> Timestamp {
    parse_timestamp("2026-12-01T00:00:00Z").expect("a timestamp")
}

/// Returns the average duration of one of `times` runs.
fn each(times: u32, mut run: impl FnMut()) -> Duration {
    let started = Stopwatch::start();
    (0..times).for_each(|_| run());
    started.elapsed() / times
}

#[test]
#[ignore = "measures speed"]
fn a_year_of_every_second_is_counted_in_milliseconds() {
    for (text, zone) in [("* * * * * *", "Europe/Berlin"), ("0-59 0-59 0-23 * * *", "Africa/Casablanca")] {
        let cron = Cron::parse(&CronSpec::new(text, zone)).expect("parses");
        let took = each(10, || {
            black_box(cron.count(start(), start() + YEAR));
        });
        eprintln!("count of a year, {text} in {zone}: {took:?}");
        assert!(took < Duration::from_millis(50), "{text}: {took:?}");
    }
}

#[test]
#[ignore = "measures speed"]
fn the_next_instant_is_found_in_microseconds() {
    for text in ["*/5 * * * *", "30 2 * * *", "* * * * * *", "0 9 15W * *", "0 0 29 2 *"] {
        let cron = Cron::parse(&CronSpec::new(text, "Europe/Berlin")).expect("parses");
        let mut at = start();
        let took = each(1_000, || at = cron.next(at).map_or(start(), |found| found.at));
        eprintln!("next of {text}: {took:?}");
        assert!(took < Duration::from_millis(2), "{text}: {took:?}");
    }
}

#[test]
#[ignore = "measures speed"]
fn the_rarest_texts_are_searched_in_milliseconds() {
    for text in ["0 0 29 2 +6#5", "0 0 29 2 +1L", "30 2 29 2,3 +0", "0 0 29W 2 +5#4", "59 59 23 29W 2 +MONL"]
    {
        let spec = CronSpec { dst_gap: DstGap::Skip, ..CronSpec::new(text, "Europe/Berlin") };
        let cron = Cron::parse(&spec).expect("parses");
        // The longest gap between two matches is forty years, because 2100 and 2200 have no leap day.
        let walked = std::iter::successors(cron.next(start()), |found| cron.next(found.at));
        let found: Vec<Timestamp> = walked.take(40).map(|found| found.at).collect();
        let longest = found.windows(2).max_by_key(|pair| pair[1].since(pair[0])).expect("a pair");
        let forwards = each(10, || {
            black_box(cron.next(longest[0]));
        });
        let backwards = each(10, || {
            black_box(cron.prev(longest[1]));
        });
        let years = longest[1].since(longest[0]).as_millis() / YEAR.as_millis();
        eprintln!("{text}: next {forwards:?}, prev {backwards:?} over {years} years");
        assert!(forwards.max(backwards) < Duration::from_millis(50), "{text}: {forwards:?}, {backwards:?}");
    }
    let rare = Cron::parse(&CronSpec::new("0 0 29 2 +6#5", "Europe/Berlin")).expect("parses");
    let found = rare.next(parse_timestamp("2076-03-01T00:00:00Z").expect("a timestamp"));
    assert_eq!(found.map(|found| found.at), parse_timestamp("2116-02-28T23:00:00Z"));
}

#[test]
#[ignore = "measures speed"]
fn specs_that_never_fire_are_rejected_in_milliseconds() {
    for text in [
        "0 0 30 2 *",
        "0 0 31 2,4,6,9,11 *",
        "0 0 30,31 2 +MON",
        "0 0 30W 2 *",
        "0 0 1-7 * +1#2",
        "0 0 1-21 * +FRIL",
        "0 0 1-28 2 +1#5",
        "0 0 8-31 * +0#1",
        "30 2 * 3 0L",
        "*/30 2 25-31 3 +0",
        "* * 2 29 3 +SUN",
    ] {
        let spec = CronSpec { dst_gap: DstGap::Skip, ..CronSpec::new(text, "Europe/Berlin") };
        let error = Cron::parse(&spec).expect_err(text);
        assert!(error.detail.contains("never fires"), "{text}: {error:?}");
        let took = each(10, || {
            black_box(Cron::parse(&spec).is_err());
        });
        eprintln!("refusing {text}: {took:?}");
        assert!(took < Duration::from_millis(20), "{text}: {took:?}");
    }
}

#[test]
#[ignore = "measures speed"]
fn a_text_is_parsed_in_microseconds() {
    let read = each(1_000, || {
        black_box(Cron::parse(&CronSpec::new("30 2 * * 1-5", "Europe/Berlin")).expect("parses"));
    });
    let mut cache = ParseCache::default();
    let cached = each(1_000, || {
        black_box(cache.cron(&CronSpec::new("30 2 * * 1-5", "Europe/Berlin")).expect("parses"));
    });
    eprintln!("parse: {read:?}, cached: {cached:?}");
    assert!(read < Duration::from_millis(2), "{read:?}");
}

#[test]
#[ignore = "measures speed"]
fn descriptions_that_depend_on_time_changes_take_milliseconds() {
    for (text, zone) in [
        ("30 2 * * *", "Europe/Berlin"),
        ("0,30 9-17 * * *", "Europe/Berlin"),
        ("0,30 9-17 * * *", "Africa/Casablanca"),
    ] {
        let cron = Cron::parse(&CronSpec::new(text, zone)).expect("parses");
        let took = each(10, || {
            black_box(cron.describe());
        });
        eprintln!("english of {text} in {zone}: {took:?}");
        assert!(took < Duration::from_millis(50), "{text}: {took:?}");
    }
}
