//! Limits of processor time for queries on recurrence rules. The limits are wide, for slow machines; `--nocapture` prints the
//! measured times.
#![allow(clippy::print_stderr)]

use std::hint::black_box;
use std::sync::Arc;
use std::time::Duration;

use campanile_core::primitives::id::LogIndex;
use campanile_core::primitives::time::{Span, Timestamp};
use campanile_core::recurrence::calendar::Calendar;
use campanile_core::recurrence::cron::{DstGap, DstOverlap, parse_timestamp};
use campanile_core::recurrence::occurrences::{CalendarLookup, Occurrences, ParseCache};
use campanile_core::recurrence::rrule::Rule;
use campanile_core::recurrence::spec::{Exclusion, RRuleSpec, Spec, Window};
use campanile_testkit::stopwatch::Stopwatch;

fn spec(rule: &str) -> RRuleSpec {
    RRuleSpec {
        rule: rule.into(),
        start: "1970-01-01T00:00:00".into(),
        time_zone: "Europe/Berlin".into(),
        dst_gap: DstGap::RunAfter,
        dst_overlap: DstOverlap::First,
    }
}

fn took(run: impl FnOnce()) -> Duration {
    let started = Stopwatch::start();
    run();
    started.elapsed()
}

/// The first query about a distant year computes it; the second uses the cached result.
#[test]
#[ignore = "measures speed"]
fn queries_do_not_search_from_the_start_of_the_rule() {
    let far = parse_timestamp("9990-01-01T00:00:00Z").expect("a timestamp");
    for text in [
        "FREQ=DAILY",
        "FREQ=DAILY;BYHOUR=0,6,12,18",
        "FREQ=DAILY;INTERVAL=7;BYMONTHDAY=31",
        "FREQ=DAILY;INTERVAL=1000",
        "FREQ=WEEKLY;INTERVAL=5;BYDAY=MO,WE;BYSETPOS=1",
        "FREQ=MONTHLY;INTERVAL=7;BYDAY=-1FR",
        "FREQ=YEARLY;BYWEEKNO=53;BYDAY=SU",
        "FREQ=YEARLY;INTERVAL=999",
        "FREQ=DAILY;COUNT=10000;INTERVAL=290",
    ] {
        let mut rule = None;
        let parse = took(|| rule = Some(Rule::parse(&spec(text)).expect(text)));
        let rule = rule.expect("parsed");
        let next = took(|| {
            black_box(rule.next(far));
        });
        let again = took(|| {
            black_box(rule.next(far));
        });
        let prev = took(|| {
            black_box(rule.prev(far));
        });
        let count = took(|| {
            black_box(rule.count(Timestamp::EPOCH, far));
        });
        eprintln!(
            "{text}: parse {parse:?}, next {next:?} then {again:?}, prev {prev:?}, count of 8,020 years {count:?}"
        );
        assert!(parse < Duration::from_secs(1), "{text}: {parse:?}");
        assert!(next + prev < Duration::from_millis(500), "{text}: {next:?}, {prev:?}");
        assert!(count < Duration::from_secs(2), "{text}: {count:?}");
    }
}

#[test]
#[ignore = "measures speed"]
fn a_rule_that_never_matches_is_rejected_within_a_second() {
    for text in [
        "FREQ=DAILY;BYMONTHDAY=31;BYMONTH=4,2;INTERVAL=1",
        "FREQ=DAILY;INTERVAL=7;BYDAY=MO",
        "FREQ=WEEKLY;BYDAY=MO;BYHOUR=1;BYSETPOS=2",
        "FREQ=MONTHLY;INTERVAL=2;BYMONTH=2,4;BYDAY=5MO;BYMONTHDAY=1",
        "FREQ=YEARLY;BYYEARDAY=366;BYMONTH=1",
    ] {
        let spent = took(|| drop(Rule::parse(&spec(text)).expect_err(text)));
        eprintln!("{text}: refused after {spent:?}");
        assert!(spent < Duration::from_secs(1), "{text}: {spent:?}");
    }
}

/// Sixteen rules with 288 times a day each, and a calendar that leaves one second of each day free, for years.
#[test]
#[ignore = "measures speed"]
fn a_search_through_years_of_exclusions_is_short() {
    let now = parse_timestamp("2026-12-01T12:00:00Z").expect("a timestamp");
    let day = |days: i64| Timestamp::from_millis(now.as_millis() + days * 86_400_000);
    let spans = (-2_500..2_400).map(|days| (day(days), day(days + 1) - Span::from_secs(1))).collect();
    let calendar = Calendar { spans, ..Calendar::default() };
    let times =
        |most: u32, step| (0..most).step_by(step).map(|time| time.to_string()).collect::<Vec<_>>().join(",");
    let rule = format!("FREQ=DAILY;BYHOUR={};BYMINUTE={}", times(24, 1), times(60, 5));
    let spec = |minute: u32| {
        Spec::RRule(Box::new(RRuleSpec {
            rule: rule.as_str().into(),
            start: format!("1970-01-01T00:{minute:02}:30").into(),
            time_zone: "Europe/Berlin".into(),
            dst_gap: DstGap::RunAfter,
            dst_overlap: DstOverlap::First,
        }))
    };
    let specs: Vec<Spec> = (0..16).map(spec).collect();
    let exclude = [Exclusion::Calendar { name: "most".into(), time_zone: None }];
    let series = Occurrences::from_specs(
        &specs,
        &exclude,
        Window::default(),
        &SingleCalendar(calendar.into()),
        &mut ParseCache::default(),
    );
    let series = series.expect("valid specs");
    let next = took(|| assert_eq!(series.next(now), None));
    let prev = took(|| assert_eq!(series.prev(now), None));
    eprintln!("next {next:?}, prev {prev:?}");
    assert!(next + prev < Duration::from_secs(20), "{next:?}, {prev:?}");
}

struct SingleCalendar(Arc<Calendar>);

impl CalendarLookup for SingleCalendar {
    fn calendar(&self, _: &str) -> Option<Arc<Calendar>> {
        Some(Arc::clone(&self.0))
    }

    fn version(&self) -> LogIndex {
        LogIndex(1)
    }
}
