//! Two lists of specs and exclusions with the same description have the same next 1,000 scheduled times.
//!
//! `cron_english` and `rrule_properties` test cron specs and rules alone. Here they are mixed with intervals, single
//! times, unions and exclusions. `SEED=n` sets the seed.

#![allow(clippy::disallowed_methods, clippy::print_stdout)]

use std::collections::BTreeMap;

use campanile_core::model::describe::describe;
use campanile_core::primitives::time::{Span, Timestamp};
use campanile_core::recurrence::calendar::parse_date;
use campanile_core::recurrence::cron::{DayMatch, DstGap, DstOverlap, parse_timestamp};
use campanile_core::recurrence::occurrences::{NoCalendars, Occurrences, ParseCache};
use campanile_core::recurrence::spec::{CronSpec, Exclusion, RRuleSpec, Spec, Window};
use campanile_testkit::seed::Rng;

const ZONES: [&str; 6] =
    ["UTC", "Europe/Berlin", "America/New_York", "Asia/Tokyo", "US/Central", "Canada/Saskatchewan"];

fn cron(rng: &mut Rng) -> CronSpec {
    CronSpec {
        text: rng
            .pick(&[
                "30 2 * * *",
                "30 2 * * MON-SUN",
                "30 2 1-31 * *",
                "*/15 1,2 * * *",
                "0 0 12 * * *",
                "0 12 * * *",
            ])
            .into(),
        time_zone: rng.pick(&ZONES).into(),
        day_match: DayMatch::Any,
        dst_gap: rng.pick(&[DstGap::RunAfter, DstGap::Skip]),
        dst_overlap: rng.pick(&[DstOverlap::First, DstOverlap::Second, DstOverlap::Both]),
    }
}

fn spec(rng: &mut Rng) -> Spec {
    match rng.below(5) {
        0 | 1 => Spec::Cron(Box::new(cron(rng))),
        2 => Spec::Every {
            every: Span::from_secs(rng.pick(&[60, 3_600, 7_200, 86_400, 90_000])),
            anchor: Timestamp::from_millis(rng.pick(&[0, 250, 60_000, 7_200_000])),
        },
        3 => {
            Spec::At(parse_timestamp(rng.pick(&["2026-12-25T10:00:00Z", "2026-12-25T10:00:00.5Z"])).unwrap())
        }
        _ => Spec::RRule(Box::new(RRuleSpec {
            rule: rng.pick(&["FREQ=DAILY", "FREQ=WEEKLY;BYDAY=MO,TU,WE,TH,FR,SA,SU", "FREQ=WEEKLY"]).into(),
            start: rng.pick(&["2026-12-01T12:00:00", "2026-12-01T02:30:00"]).into(),
            time_zone: rng.pick(&ZONES).into(),
            dst_gap: rng.pick(&[DstGap::RunAfter, DstGap::Skip]),
            dst_overlap: rng.pick(&[DstOverlap::First, DstOverlap::Second, DstOverlap::Both]),
        })),
    }
}

fn exclusion(rng: &mut Rng) -> Exclusion {
    let zone = |rng: &mut Rng| rng.pick(&[None, Some("Asia/Tokyo")]).map(Into::into);
    match rng.below(3) {
        0 => Exclusion::Cron(Box::new(CronSpec {
            text: rng.pick(&["* * 25 12 *", "0 0 25 12 *", "0 0 0 25 12 *", "* 12 * * *"]).into(),
            ..cron(rng)
        })),
        1 => Exclusion::Dates {
            dates: (0..rng.pick(&[1, 2, 20])).map(|day| parse_date("2026-12-24").unwrap() + day).collect(),
            time_zone: zone(rng),
        },
        _ => Exclusion::Dates { dates: [parse_date("2026-12-25").unwrap()].into(), time_zone: zone(rng) },
    }
}

/// Specs and exclusions.
type Lists = (Vec<Spec>, Vec<Exclusion>);

#[test]
#[ignore = "slow"]
fn two_lists_with_the_same_text_have_the_same_next_thousand_instants() {
    let seed = std::env::var("SEED").ok().and_then(|text| text.parse().ok()).unwrap_or(1);
    println!("seed {seed}");
    let (mut rng, mut texts) = (Rng::new(seed), ParseCache::default());
    let mut by_description: BTreeMap<String, Vec<Lists>> = BTreeMap::new();
    for _ in 0..6_000 {
        let specs: Vec<Spec> = (0..1 + rng.below(2)).map(|_| spec(&mut rng)).collect();
        let exclude: Vec<Exclusion> = (0..rng.below(2)).map(|_| exclusion(&mut rng)).collect();
        let text = describe(&specs, &exclude, &mut texts);
        let family = by_description.entry(text).or_default();
        if !family.contains(&(specs.clone(), exclude.clone())) {
            family.push((specs, exclude));
        }
    }
    let after = parse_timestamp("2026-12-01T00:00:00Z").unwrap();
    let mut compared = 0;
    for (text, family) in by_description.iter().filter(|(_, family)| family.len() > 1) {
        let instants = |(specs, exclude): &Lists| {
            let mut texts = ParseCache::default();
            let series =
                Occurrences::from_specs(specs, exclude, Window::default(), &NoCalendars, &mut texts).unwrap();
            let all = std::iter::successors(series.next(after), |found| series.next(found.at));
            all.take(1_000).map(|found| found.at).collect::<Vec<_>>()
        };
        let first = instants(&family[0]);
        for other in &family[1..] {
            compared += 1;
            assert_eq!(first, instants(other), "{text:?}: {:?} and {other:?}", family[0]);
        }
    }
    assert!(compared > 50, "only {compared} pairs share a description");
}
