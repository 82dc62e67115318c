//! Two cron specs with the same English description have the same next 1,000 scheduled times, from any start.
//!
//! The seed is printed. `SEED=` repeats a run, `CASES=` sets the number of spec families.
#![allow(clippy::print_stderr, reason = "the test prints its seed")]

use std::collections::BTreeMap;

use super::parse_if_it_fires;
use crate::seed::seed_and_cases;
use campanile_core::primitives::time::{Span, Timestamp};
use campanile_core::recurrence::cron::{Cron, CronSpec, DayMatch, DstGap, DstOverlap, parse_timestamp};
use campanile_testkit::seed::Rng;

/// Zones with every kind of time change, with none, and some whose names end in the same part.
const ZONES: [&str; 20] = [
    "Europe/Berlin",
    "Europe/Paris",
    "America/New_York",
    "US/Eastern",
    "Canada/Eastern",
    "US/Central",
    "Canada/Central",
    "Australia/West",
    "Brazil/West",
    "Australia/Lord_Howe",
    "Antarctica/Troll",
    "America/Nuuk",
    "Africa/Casablanca",
    "America/Sao_Paulo",
    "America/Argentina/Buenos_Aires",
    "America/Buenos_Aires",
    "Asia/Tokyo",
    "UTC",
    "Etc/UTC",
    "Etc/GMT+5",
];

/// Spellings of one field that are similar or equivalent.
const SECONDS: [&[&str]; 3] = [&["", "0 "], &["* ", "*/1 ", "0-59 "], &["*/30 ", "0,30 ", "0 ", "30 "]];
const MINUTES: [&[&str]; 6] = [
    &["*", "*/1", "0-59", "0-58"],
    &["*/15", "0,15,30,45", "0-59/15", "0-45/15", "0-44/15"],
    &["0", "*/60"],
    &["30", "30-30", "23"],
    &["*/7", "0-59/7", "0,7,14,21,28,35,42,49,56", "0-49/7"],
    &["0,1,59", "0-1,59", "0,59"],
];
const HOURS: [&[&str]; 6] = [
    &["*", "0-23", "*/1", "0-22"],
    &["2", "2-2"],
    &["1", "0,1", "1,2"],
    &["*/2", "0-23/2", "0-20/2", "0-22/2"],
    &["9-17", "9,10,11,12,13,14,15,16,17", "9-17/2"],
    &["0", "23", "0,23"],
];
const DATES: [&[&str]; 5] = [
    &["*", "*", "?", "1-31", "*/1", "1-30,31"],
    &["13", "13-13", "13W"],
    &["L", "31", "LW", "28-31"],
    &["1,15", "1,15,L", "1W,15"],
    &["*/2", "1-31/2"],
];
const MONTHS: [&[&str]; 3] = [&["*", "*", "1-12", "*/1"], &["3", "MAR", "3,10"], &["1-11", "12", "2,4"]];
const WEEKDAYS: [&[&str]; 5] = [
    &["*", "*", "?", "0-6", "1-7", "+*"],
    &["5", "+5", "FRI", "5L", "5#1"],
    &["0", "7", "SUN", "SUNL", "+7"],
    &["1-5", "MON-FRI", "1,2,3,4,5", "+1-5"],
    &["0,6", "6-7", "SAT,SUN"],
];

/// Returns specs with similar spellings: each field from one set of spellings, with any options.
fn family(rng: &mut Rng) -> Vec<CronSpec> {
    let fields = [&SECONDS[..], &MINUTES, &HOURS, &DATES, &MONTHS, &WEEKDAYS].map(|sets| rng.pick(sets));
    let zones = [rng.pick(&ZONES), rng.pick(&ZONES)];
    (0..24)
        .map(|_| {
            let [second, minute, hour, date, month, weekday] = fields.map(|spellings| rng.pick(spellings));
            CronSpec {
                text: format!("{second}{minute} {hour} {date} {month} {weekday}").into(),
                time_zone: rng.pick(&zones).into(),
                day_match: rng.pick(&[DayMatch::Any, DayMatch::Any, DayMatch::All]),
                dst_gap: rng.pick(&[DstGap::RunAfter, DstGap::Skip]),
                dst_overlap: rng.pick(&[DstOverlap::First, DstOverlap::Second, DstOverlap::Both]),
            }
        })
        .collect()
}

fn instants(cron: &Cron, after: Timestamp) -> Vec<Timestamp> {
    std::iter::successors(cron.next(after), |found| cron.next(found.at))
        .take(1000)
        .map(|found| found.at)
        .collect()
}

/// Returns times two days before time changes, and one anywhere in the next century.
fn starts(rng: &mut Rng) -> [Timestamp; 3] {
    let changes =
        ["2026-03-07T00:00:00Z", "2026-03-28T00:00:00Z", "2026-10-24T00:00:00Z", "2026-10-31T00:00:00Z"];
    let first = parse_timestamp("2026-01-01T00:00:00Z").expect("a timestamp");
    let near = parse_timestamp(rng.pick(&changes)).expect("a timestamp");
    [first, near, near + Span::from_secs(rng.below(100 * 366 * 86_400))]
}

/// Checks all specs with equal descriptions against each other. Returns how many specs shared a description.
fn compare(specs: &[CronSpec], starts: &[Timestamp]) -> usize {
    let mut by_description: BTreeMap<String, Vec<(&CronSpec, Cron)>> = BTreeMap::new();
    for spec in specs {
        if let Some(cron) = parse_if_it_fires(spec) {
            by_description.entry(cron.describe()).or_default().push((spec, cron));
        }
    }
    let mut shared = 0;
    for (english, specs) in by_description.iter().filter(|(_, specs)| specs.len() > 1) {
        for start in starts {
            let expected = instants(&specs[0].1, *start);
            for (spec, cron) in &specs[1..] {
                assert!(
                    instants(cron, *start) == expected,
                    "{english:?} describes both\n{:?}\n{spec:?}",
                    specs[0].0
                );
            }
        }
        shared += specs.len();
    }
    shared
}

#[test]
fn specs_with_equal_descriptions_have_the_same_next_thousand_times() {
    let (seed, families) = seed_and_cases("cron_english", 40);
    let mut rng = Rng::new(seed);
    let mut shared = 0;
    for _ in 0..families {
        let specs = family(&mut rng);
        shared += compare(&specs, &starts(&mut rng));
    }
    eprintln!("{shared} specs shared a description with another");
    assert!(shared > families as usize, "too few shared descriptions for a meaningful test");
}

#[test]
fn similar_specs_with_different_times_have_different_descriptions() {
    let specs: Vec<CronSpec> = [
        ("0 0 13 * 5", DayMatch::Any),
        ("0 0 13 * 5", DayMatch::All),
        ("0 0 13 * +5", DayMatch::Any),
        ("0 0 13 * *", DayMatch::Any),
        ("0 0 * * 5", DayMatch::Any),
        ("0 0 * * 5", DayMatch::All),
        ("23 0-20/2 * * *", DayMatch::Any),
        ("23 */2 * * *", DayMatch::Any),
        ("23 0-22/2 * * *", DayMatch::Any),
        ("23 * * * *", DayMatch::Any),
    ]
    .into_iter()
    .flat_map(|(text, day_match)| {
        ["UTC", "Europe/Berlin"].map(|zone| CronSpec { day_match, ..CronSpec::new(text, zone) })
    })
    .collect();
    compare(&specs, &[parse_timestamp("2026-01-01T00:00:00Z").expect("a timestamp")]);
    let description = |text: &str| {
        let spec = specs.iter().find(|spec| &*spec.text == text).and_then(parse_if_it_fires);
        spec.map(|cron| cron.describe())
    };
    assert_eq!(
        description("0 0 13 * 5").as_deref(),
        Some("At 00:00 on day 13 of the month and also on Friday, UTC")
    );
    assert_eq!(
        description("23 0-20/2 * * *").as_deref(),
        Some("At minute 23 of hours 0, 2, 4, 6, 8, 10, 12, 14, 16, 18 and 20, UTC")
    );
}
