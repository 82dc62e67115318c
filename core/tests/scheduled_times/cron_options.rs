//! Options for time changes and day fields, and the note on each scheduled time.

use campanile_core::primitives::time::Timestamp;
use campanile_core::recurrence::cron::{
    Cron, CronSpec, DayMatch, DstClass, DstEffect, DstGap, DstOverlap, parse_timestamp, timestamp_text,
};
use campanile_core::recurrence::cron::{known_zone, local_text, tzdb_version};

fn berlin() -> CronSpec {
    CronSpec::new("30 2 * * *", "Europe/Berlin")
}

/// Returns the next times after `after` as `time note`. Asserts that the backward search finds the same.
fn walk(spec: &CronSpec, after: &str, count: usize) -> Vec<String> {
    let cron = Cron::parse(spec).expect("parses");
    let start = parse_timestamp(after).expect("a timestamp");
    let found: Vec<_> =
        std::iter::successors(cron.next(start), |found| cron.next(found.at)).take(count).collect();
    for pair in found.windows(2) {
        assert_eq!(cron.prev(pair[1].at), Some(pair[0]), "backwards from {}", timestamp_text(pair[1].at));
    }
    assert_eq!(cron.count(start, found[count - 1].at), count as u64);
    found.iter().map(|found| format!("{} {}", timestamp_text(found.at), found.note.as_str())).collect()
}

#[test]
fn a_gap_moves_a_fixed_instant_to_its_end_or_skips_it() {
    assert_eq!(
        walk(&berlin(), "2026-03-28T12:00:00Z", 2),
        ["2026-03-29T01:00:00Z moved_from_gap", "2026-03-30T00:30:00Z normal"]
    );
    assert_eq!(
        walk(&CronSpec { dst_gap: DstGap::Skip, ..berlin() }, "2026-03-28T12:00:00Z", 1),
        ["2026-03-30T00:30:00Z normal"]
    );
}

#[test]
fn an_overlap_uses_the_configured_pass() {
    let after = "2026-10-24T12:00:00Z";
    assert_eq!(walk(&berlin(), after, 2), ["2026-10-25T00:30:00Z first_pass", "2026-10-26T01:30:00Z normal"]);
    assert_eq!(
        walk(&CronSpec { dst_overlap: DstOverlap::Second, ..berlin() }, after, 2),
        ["2026-10-25T01:30:00Z second_pass", "2026-10-26T01:30:00Z normal"]
    );
    assert_eq!(
        walk(&CronSpec { dst_overlap: DstOverlap::Both, ..berlin() }, after, 3),
        [
            "2026-10-25T00:30:00Z first_pass",
            "2026-10-25T01:30:00Z second_pass",
            "2026-10-26T01:30:00Z normal"
        ]
    );
}

#[test]
fn gaps_and_overlaps_are_exact_to_the_second() {
    let after = "2026-10-24T12:00:00Z";
    let text = |text: &str| CronSpec { text: text.into(), ..berlin() };
    assert_eq!(
        walk(&text("59 59 1,2 * * *"), after, 3),
        ["2026-10-24T23:59:59Z normal", "2026-10-25T00:59:59Z first_pass", "2026-10-26T00:59:59Z normal"]
    );
    assert_eq!(
        walk(&text("0 2,3 * * *"), after, 3),
        ["2026-10-25T00:00:00Z first_pass", "2026-10-25T02:00:00Z normal", "2026-10-26T01:00:00Z normal"]
    );
    let after = "2026-03-28T12:00:00Z";
    assert_eq!(
        walk(&text("59 59 1 * * *"), after, 2),
        ["2026-03-29T00:59:59Z normal", "2026-03-29T23:59:59Z normal"]
    );
    assert_eq!(walk(&text("59 59 2 * * *"), after, 1), ["2026-03-29T01:00:00Z moved_from_gap"]);
    assert_eq!(walk(&text("0 0 3 * * *"), after, 1), ["2026-03-29T01:00:00Z normal"]);
}

#[test]
fn a_regular_time_at_the_end_of_a_gap_occurs_once_and_is_normal() {
    assert_eq!(
        walk(&CronSpec { text: "0 2,3 * * *".into(), ..berlin() }, "2026-03-28T12:00:00Z", 2),
        ["2026-03-29T01:00:00Z normal", "2026-03-30T00:00:00Z normal"]
    );
}

#[test]
fn a_wildcard_runs_at_each_real_time_with_any_option() {
    let spec = CronSpec { text: "*/30 2 * * *".into(), dst_overlap: DstOverlap::Second, ..berlin() };
    assert_eq!(
        walk(&spec, "2026-10-24T12:00:00Z", 5),
        [
            "2026-10-25T00:00:00Z first_pass",
            "2026-10-25T00:30:00Z first_pass",
            "2026-10-25T01:00:00Z second_pass",
            "2026-10-25T01:30:00Z second_pass",
            "2026-10-26T01:00:00Z normal",
        ]
    );
    assert_eq!(walk(&spec, "2026-03-28T12:00:00Z", 1), ["2026-03-30T00:00:00Z normal"]);
}

#[test]
fn the_dst_class_follows_from_the_pattern() {
    for (text, class) in [
        ("30 2 * * *", DstClass::Fixed),
        ("0 2,14 * * *", DstClass::Fixed),
        ("0-59 0-23 * * *", DstClass::Fixed),
        ("@daily", DstClass::Fixed),
        ("30 2 * * * *", DstClass::Wildcard),
        ("*/5 2 * * *", DstClass::Wildcard),
        ("0 */6 * * *", DstClass::Wildcard),
        ("* 0 2 * * *", DstClass::Wildcard),
        ("@hourly", DstClass::Wildcard),
    ] {
        assert_eq!(
            Cron::parse(&CronSpec { text: text.into(), ..berlin() }).expect(text).class(),
            class,
            "{text}"
        );
    }
}

#[test]
fn a_date_that_a_time_zone_skipped_never_runs() {
    // Samoa went from 29 to 31 December 2011. These 24 hours are a change of calendar, not a DST gap.
    let spec = CronSpec { text: "0 12 30 12 *".into(), time_zone: "Pacific/Apia".into(), ..berlin() };
    assert_eq!(walk(&spec, "2011-01-01T00:00:00Z", 1), ["2012-12-29T22:00:00Z normal"]);
}

#[test]
fn both_day_fields_combine_according_to_the_pattern_and_the_option() {
    let days = |text: &str, day_match| {
        let time_zone = "UTC".into();
        walk(&CronSpec { text: text.into(), time_zone, day_match, ..berlin() }, "2026-11-01T00:00:00Z", 3)
            .iter()
            .map(|line| line[5..10].to_owned())
            .collect::<Vec<_>>()
    };
    assert_eq!(days("0 9 13 * 5", DayMatch::Any), ["11-06", "11-13", "11-20"]);
    assert_eq!(days("0 9 13 * 5", DayMatch::All), ["11-13", "08-13", "10-13"].map(str::to_owned).as_slice());
    assert_eq!(days("0 9 13 * +5", DayMatch::Any), days("0 9 13 * 5", DayMatch::All));
    assert_eq!(days("0 9 */2 * 5", DayMatch::Any), ["11-13", "11-27", "12-11"]);
    assert_eq!(days("0 9 ? * 5", DayMatch::Any), ["11-06", "11-13", "11-20"]);
}

#[test]
fn searches_are_strict_below_the_second() {
    let cron = Cron::parse(&berlin()).expect("parses");
    let scheduled_at = parse_timestamp("2026-12-01T01:30:00Z").expect("a timestamp");
    let millis = |offset: i64| Timestamp::from_millis(scheduled_at.as_millis() + offset);
    assert_eq!(cron.next(millis(-1)).map(|found| found.at), Some(scheduled_at));
    assert_eq!(cron.prev(millis(1)).map(|found| found.at), Some(scheduled_at));
    assert!(cron.next(scheduled_at).is_some_and(|found| found.at > scheduled_at));
    assert!(cron.prev(scheduled_at).is_some_and(|found| found.at < scheduled_at));
    assert_eq!(cron.count(millis(-1), scheduled_at), 1);
    assert_eq!(cron.count(scheduled_at, millis(1)), 0);
    assert_eq!(cron.count(scheduled_at, millis(-1)), 0);
}

#[test]
fn searches_stop_at_the_first_and_last_supported_time() {
    let cron = Cron::parse(&CronSpec { text: "* * * * * *".into(), ..berlin() }).expect("parses");
    let (first, last) = (Timestamp::from_millis(i64::MIN), Timestamp::NEVER);
    assert_eq!(cron.next(last), None);
    assert_eq!(cron.prev(first), None);
    let earliest = cron.next(first).expect("a timestamp");
    let latest = cron.prev(last).expect("a timestamp");
    assert_eq!(timestamp_text(earliest.at), "0001-01-02T00:00:00Z");
    assert_eq!(timestamp_text(latest.at), "9999-12-30T21:59:59Z");
    assert_eq!(cron.next(latest.at), None);
    assert_eq!(cron.prev(earliest.at), None);
    let seconds = (latest.at.as_millis() - earliest.at.as_millis()) / 1000 + 1;
    assert_eq!(Some(cron.count(first, last)), u64::try_from(seconds).ok());
}

#[test]
fn only_exact_names_of_bundled_time_zones_are_known() {
    assert_eq!(tzdb_version().as_deref(), Some("2026f"));
    for name in
        ["UTC", "Etc/UTC", "Europe/Berlin", "America/Argentina/Buenos_Aires", "Etc/GMT+5", "Asia/Calcutta"]
    {
        assert!(known_zone(name), "{name}");
    }
    for name in
        ["utc", "europe/berlin", "Factory", "Etc/Unknown", "", "Europe/Berlin\0", "Z", "+02:00", "CET-1CEST"]
    {
        assert!(!known_zone(name), "{name}");
    }
    let at = parse_timestamp("2026-03-29T01:00:00Z").expect("a timestamp");
    assert_eq!(local_text(at, "Europe/Berlin").as_deref(), Some("2026-03-29T03:00:00+02:00"));
    assert_eq!(local_text(at, "UTC").as_deref(), Some("2026-03-29T01:00:00+00:00"));
    assert_eq!(local_text(at, "America/St_Johns").as_deref(), Some("2026-03-28T22:30:00-02:30"));
    assert_eq!(local_text(at, "Nowhere"), None);
    assert_eq!(local_text(Timestamp::NEVER, "UTC"), None);
}

#[test]
fn dst_effects_have_their_api_names() {
    let names = [DstEffect::Normal, DstEffect::MovedFromGap, DstEffect::FirstPass, DstEffect::SecondPass]
        .map(DstEffect::as_str);
    assert_eq!(names, ["normal", "moved_from_gap", "first_pass", "second_pass"]);
}
