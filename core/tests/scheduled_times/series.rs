//! Properties of unions with exclusions and windows: `count` agrees with a walk by `next`, and no search returns an
//! excluded time.

use std::sync::Arc;

use campanile_core::primitives::id::LogIndex;
use campanile_core::primitives::time::{Span, Timestamp};
use campanile_core::recurrence::calendar::{Calendar, parse_date};
use campanile_core::recurrence::cron::{DstGap, DstOverlap, parse_timestamp};
use campanile_core::recurrence::occurrences::{CalendarLookup, NoCalendars, Occurrences, ParseCache};
use campanile_core::recurrence::spec::{CronSpec, Exclusion, RRuleSpec, Spec, Window};
use proptest::prelude::*;
use proptest::sample::{select, subsequence};

use crate::world::values::cron;

fn cron_exclusion(text: &str, time_zone: &str) -> Exclusion {
    Exclusion::Cron(Box::new(CronSpec::new(text, time_zone)))
}

fn specs() -> impl Strategy<Value = Vec<Spec>> {
    let every =
        |secs, anchor| Spec::Every { every: Span::from_secs(secs), anchor: Timestamp::from_millis(anchor) };
    let rule = Spec::RRule(Box::new(RRuleSpec {
        rule: "FREQ=DAILY;BYHOUR=1,2,3;BYMINUTE=0,30".into(),
        start: "2026-01-01T00:00:00".into(),
        time_zone: "Europe/Berlin".into(),
        dst_gap: DstGap::RunAfter,
        dst_overlap: DstOverlap::Both,
    }));
    let all = vec![
        cron("*/7 * * * *", "UTC"),
        cron("30 2 * * *", "Europe/Berlin"),
        cron("0 * * * * *", "America/New_York"),
        cron("*/5 1-3 * * *", "Europe/Berlin"),
        cron("15 */2 * * SUN", "Australia/Lord_Howe"),
        every(90, 0),
        every(3_600, 250),
        every(1, 500),
        Spec::At(parse_timestamp("2026-03-29T01:00:00Z").unwrap()),
        Spec::At(parse_timestamp("2026-03-29T01:00:00.250Z").unwrap()),
        rule,
    ];
    subsequence(all, 1..=4)
}

fn exclusions() -> impl Strategy<Value = Vec<Exclusion>> {
    let dates: Box<[i32]> = [parse_date("2026-03-28").unwrap(), parse_date("2026-03-29").unwrap()].into();
    let all = vec![
        cron_exclusion("* 2 * * *", "Europe/Berlin"),
        cron_exclusion("0-29 * * * * *", "UTC"),
        cron_exclusion("* * 28 3 *", "America/New_York"),
        Exclusion::Dates { dates: dates.clone(), time_zone: None },
        Exclusion::Dates { dates, time_zone: Some("Asia/Tokyo".into()) },
        Exclusion::Calendar { name: "spans".into(), time_zone: None },
    ];
    subsequence(all, 0..=3)
}

/// A history with one calendar, which excludes two hours around the DST change in Berlin.
struct Spans;

impl CalendarLookup for Spans {
    fn calendar(&self, name: &str) -> Option<Arc<Calendar>> {
        let at = |text| parse_timestamp(text).unwrap();
        (name == "spans").then(|| {
            Arc::new(Calendar {
                spans: vec![(at("2026-03-29T00:10:00Z"), at("2026-03-29T02:10:00Z"))],
                ..Calendar::default()
            })
        })
    }

    /// Two earlier versions: one excludes 2026-03-28, the next excludes nothing. The second change lies inside the
    /// span.
    fn before(&self, _: &str) -> Vec<(Arc<Calendar>, Timestamp)> {
        let first = Calendar { dates: vec![parse_date("2026-03-28").unwrap()], ..Calendar::default() };
        let until = |text| parse_timestamp(text).unwrap();
        vec![
            (Arc::new(first), until("2026-03-28T12:10:00.300Z")),
            (Arc::new(Calendar::default()), until("2026-03-29T00:40:00Z")),
        ]
    }

    fn version(&self) -> LogIndex {
        LogIndex(7)
    }
}

/// Times in the three days around the DST change in Berlin.
fn instant() -> impl Strategy<Value = Timestamp> {
    let first = parse_timestamp("2026-03-27T22:00:00Z").unwrap().as_millis();
    (0..3 * 86_400_000_i64).prop_map(move |millis| Timestamp::from_millis(first + millis))
}

fn series(specs: &[Spec], exclude: &[Exclusion], window: Window) -> Occurrences {
    Occurrences::from_specs(specs, exclude, window, &Spans, &mut ParseCache::default()).unwrap()
}

/// Returns all scheduled times in (`after`, `until`], found by repeated searches.
fn walk(series: &Occurrences, after: Timestamp, until: Timestamp) -> Vec<Timestamp> {
    let all = std::iter::successors(series.next(after), |found| series.next(found.at));
    all.map(|found| found.at).take_while(|at| *at <= until).collect()
}

proptest! {
    #![proptest_config(crate::seed::property(40))]

    #[test]
    fn count_equals_the_number_of_times_found_by_next(
        specs in specs(), exclude in exclusions(), after in instant(), millis in 0..2_400_000_i64,
        windowed in any::<bool>()
    ) {
        let until = Timestamp::from_millis(after.as_millis() + millis);
        let start_at = Some(parse_timestamp("2026-03-29T00:30:00Z").unwrap());
        let window = if windowed { Window { start_at, end_at: None, if_excluded: Default::default(),} } else { Window::default() };
        let series = series(&specs, &exclude, window);
        let found = walk(&series, after, until);
        prop_assert!(found.is_sorted() && found.windows(2).all(|pair| pair[0] < pair[1]));
        prop_assert_eq!(series.count(after, until), found.len() as u64);
        for cut in found.iter().step_by(97) {
            prop_assert_eq!(series.count(after, *cut) + series.count(*cut, until), found.len() as u64);
        }
    }

    /// One spec is counted by arithmetic, two by sets of seconds.
    #[test]
    fn counts_by_days_and_by_arithmetic_are_equal(
        rule in select(vec![
            "FREQ=DAILY;BYHOUR=1,2,3;BYMINUTE=0,15,30", "FREQ=WEEKLY;BYDAY=SA,SU;BYHOUR=0,2,23", "FREQ=DAILY;COUNT=80",
            "FREQ=DAILY;BYHOUR=2;BYMINUTE=30;UNTIL=20260329T003000Z", "FREQ=MONTHLY;BYMONTHDAY=-3;BYHOUR=2;BYSETPOS=1",
        ]),
        dst_gap in select(vec![DstGap::RunAfter, DstGap::Skip]),
        dst_overlap in select(vec![DstOverlap::First, DstOverlap::Second, DstOverlap::Both]),
        time_zone in select(vec!["Europe/Berlin", "America/New_York", "Australia/Lord_Howe"]),
        change in select(vec!["2026-03-08T07:00:00Z", "2026-03-29T01:00:00Z", "2026-04-04T15:00:00Z", "2026-10-25T01:00:00Z", "2026-11-01T06:00:00Z"]),
        before in 0..200_000_000_i64, length in 0..300_000_000_i64
    ) {
        let start = "2026-01-10T02:30:00".into();
        let rule = RRuleSpec { rule: rule.into(), start, time_zone: time_zone.into(), dst_gap, dst_overlap };
        let (rule, past) = (Spec::RRule(Box::new(rule)), Spec::At(Timestamp::EPOCH));
        let after = Timestamp::from_millis(parse_timestamp(change).unwrap().as_millis() - before);
        let until = Timestamp::from_millis(after.as_millis() + length);
        let count = |specs: &[Spec]| series(specs, &[], Window::default()).count(after, until);
        prop_assert_eq!(count(&[rule.clone(), past]), count(&[rule]));
    }

    #[test]
    fn the_union_contains_the_times_of_all_specs_without_exclusions(
        specs in specs(), exclude in exclusions(), after in instant()
    ) {
        let until = after + Span::from_secs(1_800);
        let left = walk(&series(&specs, &exclude, Window::default()), after, until);
        let mut each: Vec<Timestamp> = specs
            .iter()
            .flat_map(|spec| walk(&series(std::slice::from_ref(spec), &exclude, Window::default()), after, until))
            .collect();
        each.sort_unstable();
        each.dedup();
        prop_assert_eq!(&left, &each);
        let all = walk(&series(&specs, &[], Window::default()), after, until);
        prop_assert!(left.iter().all(|at| all.binary_search(at).is_ok()));
    }

    #[test]
    fn prev_is_strictly_earlier_and_next_returns_the_same_time(
        specs in specs(), exclude in exclusions(), before in instant()
    ) {
        let series = series(&specs, &exclude, Window::default());
        if let Some(last) = series.prev(before) {
            prop_assert!(last.at < before);
            prop_assert!(series.contains(last.at));
            let again = series.next(last.at - Span::from_millis(1)).map(|found| found.at);
            prop_assert_eq!(again, Some(last.at));
            prop_assert!(series.next(last.at).is_none_or(|next| next.at >= before));
        }
        if let Some(first) = series.next(before) {
            prop_assert!(first.at > before);
            prop_assert_eq!(series.prev(first.at.next_millis()).map(|found| found.at), Some(first.at));
        }
    }

    #[test]
    fn the_counts_of_two_half_years_add_up_to_the_whole(
        exclude in exclusions(), cut in instant(), text in select(vec!["* * * * * *", "*/3 */2 * * *"])
    ) {
        let specs = [cron(text, "Europe/Berlin"), cron("0 0 * * *", "UTC")];
        let series = series(&specs, &exclude, Window::default());
        let (after, until) = (cut - Span::from_secs(15_552_000), cut + Span::from_secs(15_552_000));
        prop_assert_eq!(series.count(after, cut) + series.count(cut, until), series.count(after, until));
    }
}

#[test]
fn five_field_exclusions_cover_a_minute_and_six_field_exclusions_a_second() {
    let every_second = [Spec::Every { every: Span::from_secs(1), anchor: Timestamp::EPOCH }];
    let after = parse_timestamp("2026-12-24T22:59:58Z").unwrap();
    for (text, next) in [
        ("* * 25 12 *", "2026-12-25T23:00:00Z"),
        ("0 0 25 12 *", "2026-12-24T23:01:00Z"),
        ("0 0 0 25 12 *", "2026-12-24T23:00:01Z"),
    ] {
        let exclude = [cron_exclusion(text, "Europe/Berlin")];
        let series = series(&every_second, &exclude, Window::default());
        let last = series.next(after).unwrap().at;
        assert_eq!(last, parse_timestamp("2026-12-24T22:59:59Z").unwrap(), "{text}");
        assert_eq!(series.next(last).map(|found| found.at), parse_timestamp(next), "{text}");
        assert_eq!(series.prev(parse_timestamp(next).unwrap()).map(|found| found.at), Some(last), "{text}");
    }
}

#[test]
fn an_excluded_date_uses_the_zone_of_the_spec_unless_it_has_its_own() {
    let daily = [cron("30 0 * * *", "Europe/Berlin")];
    let date: Box<[i32]> = [parse_date("2026-12-25").unwrap()].into();
    let after = parse_timestamp("2026-12-24T12:00:00Z").unwrap();
    for (time_zone, next) in [
        (None, "2026-12-25T23:30:00Z"),
        (Some("Europe/Berlin"), "2026-12-25T23:30:00Z"),
        (Some("UTC"), "2026-12-24T23:30:00Z"),
    ] {
        let exclude = [Exclusion::Dates { dates: date.clone(), time_zone: time_zone.map(Into::into) }];
        let series = series(&daily, &exclude, Window::default());
        assert_eq!(series.next(after).map(|found| found.at), parse_timestamp(next), "{time_zone:?}");
    }
}

#[test]
fn a_search_ends_if_every_time_is_excluded() {
    let specs = [cron("0 12 * * *", "UTC")];
    let exclude = [cron_exclusion("* 12 * * *", "UTC")];
    let series = Occurrences::from_specs(
        &specs,
        &exclude,
        Window::default(),
        &NoCalendars,
        &mut ParseCache::default(),
    )
    .unwrap();
    let now = parse_timestamp("2026-01-01T00:00:00Z").unwrap();
    assert_eq!(series.next(now), None);
    assert_eq!(series.prev(now), None);
    assert_eq!(series.count(now, now + Span::from_secs(86_400 * 365)), 0);
}

#[test]
fn a_search_finds_the_next_time_after_many_excluded_seconds() {
    let specs = [Spec::Every { every: Span::from_secs(6), anchor: Timestamp::EPOCH }];
    let series = series(&specs, &[cron_exclusion("*/3 * 0-22 * * *", "UTC")], Window::default());
    let first = parse_timestamp("2026-03-27T23:00:00Z").unwrap();
    let midnight = parse_timestamp("2026-03-27T00:00:00Z").unwrap();
    assert_eq!(series.next(midnight).map(|found| found.at), Some(first));
    assert_eq!(series.prev(first).map(|found| found.at), parse_timestamp("2026-03-26T23:59:54Z"));
    assert_eq!(series.last_in(midnight, first - Span::from_millis(1)), None);
}

#[test]
fn alternating_exclusions_leave_only_uncovered_times() {
    let every_second = [cron("* * * * * *", "UTC")];
    let exclude = ["*/2 * 0-22 * * *", "1-59/2 * 0-22 * * *"].map(|text| cron_exclusion(text, "UTC"));
    let series = series(&every_second, &exclude, Window::default());
    let midnight = parse_timestamp("2026-03-27T00:00:00Z").unwrap();
    let first = parse_timestamp("2026-03-27T23:00:00Z").unwrap();
    assert_eq!(series.next(midnight).map(|found| found.at), Some(first));
    assert_eq!(series.prev(first).map(|found| found.at), parse_timestamp("2026-03-26T23:59:59Z"));
    assert_eq!(series.count(midnight, midnight + Span::from_secs(86_400)), 3_600);
}

#[test]
fn the_error_for_a_missing_calendar_names_the_exclusion() {
    let specs = [cron("0 12 * * *", "UTC")];
    let missing = Exclusion::Calendar { name: "nowhere".into(), time_zone: None };
    let error =
        Occurrences::from_specs(&specs, &[missing], Window::default(), &Spans, &mut ParseCache::default())
            .unwrap_err();
    assert_eq!(error.to_string(), "/exclude/0 cannot be evaluated: there is no calendar \"nowhere\"");
}
