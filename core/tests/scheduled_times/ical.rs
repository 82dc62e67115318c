//! Parses iCalendar files as common programs write them, damaged files, and random text.

use campanile_core::primitives::time::Timestamp;
use campanile_core::recurrence::calendar::{Calendar, date_text};
use campanile_core::recurrence::cron::{parse_timestamp, timestamp_text};
use campanile_core::recurrence::ical::{IcalError, IcalWarning, decode, read};
use proptest::prelude::*;

const GOOGLE: &str = include_str!("../data/ical/google_holidays.ics");
const OUTLOOK: &str = include_str!("../data/ical/outlook.ics");
const APPLE: &str = include_str!("../data/ical/apple.ics");

fn now() -> Timestamp {
    parse_timestamp("2026-12-02T00:00:00Z").expect("a timestamp")
}

fn parsed(text: &str) -> (Calendar, Vec<IcalWarning>) {
    let (calendar, warnings, _) = read(text, now()).expect("a calendar");
    assert_eq!(calendar.check(), Ok(()));
    (calendar, warnings)
}

fn dates(calendar: &Calendar) -> Vec<String> {
    calendar.dates.iter().map(|date| date_text(*date)).collect()
}

fn spans(calendar: &Calendar) -> Vec<String> {
    calendar
        .spans
        .iter()
        .map(|(start, end)| format!("{} {}", timestamp_text(*start), timestamp_text(*end)))
        .collect()
}

fn warning_lines(warnings: &[IcalWarning]) -> Vec<String> {
    warnings.iter().map(|warning| format!("{}: {}", warning.line, warning.message)).collect()
}

/// Returns a calendar in the zone Berlin with one event, whose lines start at line 3.
fn event(lines: &str) -> String {
    format!(
        "BEGIN:VCALENDAR\nX-WR-TIMEZONE:Europe/Berlin\nBEGIN:VEVENT\nSUMMARY:Event\n{lines}\nEND:VEVENT\nEND:VCALENDAR\n"
    )
}

#[test]
fn a_google_holiday_calendar_gives_its_dates_without_warnings() {
    let (calendar, warnings) = parsed(GOOGLE);
    assert_eq!(dates(&calendar), ["2026-12-25", "2026-12-26", "2027-01-01"]);
    assert_eq!(
        (&*calendar.description, &calendar.time_zone, calendar.spans.len()),
        ("Holidays in Germany", &None, 0)
    );
    assert_eq!(warning_lines(&warnings), [""; 0]);
}

#[test]
fn an_outlook_export_gives_spans_and_warnings_for_skipped_events() {
    let crlf = OUTLOOK.replace('\n', "\r\n");
    let (calendar, warnings) = parsed(&crlf);
    assert_eq!((calendar, warnings), parsed(OUTLOOK));
    let (calendar, warnings) = parsed(&crlf);
    assert_eq!(
        spans(&calendar),
        [
            "2026-11-27T17:00:00Z 2026-11-27T21:00:00Z",
            "2026-12-22T17:00:00Z 2026-12-22T18:00:00Z",
            "2027-02-26T17:00:00Z 2027-02-26T21:00:00Z",
            "2027-03-26T17:00:00Z 2027-03-26T21:00:00Z",
        ]
    );
    assert_eq!(
        warning_lines(&warnings),
        [
            "51: “Lunch” is marked as free and was left out",
            "58: “Abgesagt” is cancelled and was left out",
            "68: unknown time zone `Customized Time Zone`: “Odd zone” was left out",
            "71: 1 VTODO left out: only events exclude anything",
        ]
    );
}

#[test]
fn an_apple_calendar_gives_the_dates_and_spans_of_its_rules() {
    let (calendar, warnings) = parsed(APPLE);
    let christmas: Vec<String> = (2024..=2036).map(|year| format!("{year}-12-24")).collect();
    let offsite: Vec<String> = (8..=14).map(|day| format!("2027-03-{day:02}")).collect();
    let expected = [&christmas[..3], &offsite, &christmas[3..]].concat();
    assert_eq!(dates(&calendar), expected);
    assert_eq!(
        spans(&calendar),
        [
            "2027-03-28T00:30:00Z 2027-03-28T02:30:00Z",
            "2027-04-03T23:30:00Z 2027-04-04T01:30:00Z",
            "2027-04-10T23:30:00Z 2027-04-11T01:30:00Z",
            "2027-05-01T10:00:00Z 2027-05-01T11:00:00Z",
        ]
    );
    assert_eq!(
        warning_lines(&warnings),
        [
            "34: rules are expanded until 2037-01-01T00:00:00Z: import again before then",
            "34: occurrences of rules before 2025-01-01T00:00:00Z were left out",
        ]
    );
}

#[test]
fn unusual_but_valid_events_are_parsed() {
    for (lines, expected) in [
        ("DTSTART:20261225", "2026-12-25"),
        ("DTSTART;VALUE=DATE:20261225\nDTEND;VALUE=DATE:20261225", "2026-12-25"),
        ("DTSTART;VALUE=DATE:20261224\nDTEND;VALUE=DATE:20261227", "2026-12-24 2026-12-25 2026-12-26"),
        ("DTSTART;VALUE=DATE:20261224\nDURATION:PT36H", "2026-12-24 2026-12-25"),
        (
            "DTSTART;VALUE=DATE:20261224\nRDATE;VALUE=DATE:20261231,20270106",
            "2026-12-24 2026-12-31 2027-01-06",
        ),
        (
            "DTSTART;VALUE=DATE:20261224\nRRULE:FREQ=DAILY;COUNT=4\nEXDATE;VALUE=DATE:20261225,20261226",
            "2026-12-24 2026-12-27",
        ),
        (
            "DTSTART;VALUE=DATE:20261224\nRRULE:FREQ=DAILY;COUNT=3\nEXDATE:20261225T000000",
            "2026-12-24 2026-12-26",
        ),
        // The first occurrence counts even if the rule does not match it.
        (
            "DTSTART;VALUE=DATE:20261224\nRRULE:FREQ=WEEKLY;BYDAY=MO;UNTIL=20270105",
            "2026-12-24 2026-12-28 2027-01-04",
        ),
        ("DTSTART;VAL\n UE=DATE:2026\n\t1225", "2026-12-25"),
        ("dtstart;value=date:20261225", "2026-12-25"),
    ] {
        let (calendar, warnings) = parsed(&event(lines));
        assert_eq!(
            (dates(&calendar).join(" "), warning_lines(&warnings)),
            (expected.to_owned(), Vec::new()),
            "{lines}"
        );
    }
    for (lines, expected) in [
        // Days of a duration are calendar days; hours are elapsed time.
        (
            "DTSTART;TZID=Europe/Berlin:20270327T120000\nDURATION:P1D",
            "2027-03-27T11:00:00Z 2027-03-28T10:00:00Z",
        ),
        (
            "DTSTART;TZID=Europe/Berlin:20270327T120000\nDURATION:PT24H",
            "2027-03-27T11:00:00Z 2027-03-28T11:00:00Z",
        ),
        (
            "DTSTART;TZID=/mozilla.org/20070129_1/Europe/Berlin:20261225T090000\nDTEND:20261225T100000Z",
            "2026-12-25T08:00:00Z 2026-12-25T10:00:00Z",
        ),
        (
            "DTSTART:20261225T090000Z\nDURATION:PT1H\nRDATE;VALUE=PERIOD:20261226T090000Z/PT2H,20261227T090000Z/20261227T093000Z",
            "2026-12-25T09:00:00Z 2026-12-25T10:00:00Z 2026-12-26T09:00:00Z 2026-12-26T11:00:00Z 2026-12-27T09:00:00Z 2026-12-27T09:30:00Z",
        ),
        (
            "DTSTART:20261225T230000Z\nDURATION:PT1H\nRRULE:FREQ=DAILY;COUNT=3\nEXDATE;VALUE=DATE:20261226",
            "2026-12-25T23:00:00Z 2026-12-26T00:00:00Z 2026-12-27T23:00:00Z 2026-12-28T00:00:00Z",
        ),
    ] {
        let (calendar, warnings) = parsed(&event(lines));
        assert_eq!(
            (spans(&calendar).join(" "), warning_lines(&warnings)),
            (expected.to_owned(), Vec::new()),
            "{lines}"
        );
    }
}

#[test]
fn unsupported_lines_give_warnings_with_their_line_number() {
    for (lines, expected) in [
        ("UID:1", "3: “Event” has no DTSTART and was left out"),
        ("DTSTART:2026-12-25", "5: `2026-12-25` is not a date or time of DTSTART: “Event” was left out"),
        ("DTSTART:20261225T090000Z", "3: “Event” has no duration and excludes nothing"),
        (
            "DTSTART:20261225T090000Z\nDTEND:20261225T080000Z",
            "6: DTEND is before DTSTART: “Event” was left out",
        ),
        ("DTSTART:20261225T090000Z\nDTEND:20261225", "6: DTEND is before DTSTART: “Event” was left out"),
        ("DTSTART:20261225T090000Z\nDURATION:1H", "6: `1H` is not a DURATION: “Event” was left out"),
        (
            "DTSTART;TZID=Mars/Base:20261225T090000\nDURATION:PT1H",
            "5: unknown time zone `Mars/Base`: “Event” was left out",
        ),
    ] {
        let (calendar, warnings) = parsed(&event(lines));
        let expected = ["0: nothing is excluded: no event was used".to_owned(), expected.to_owned()];
        assert_eq!(
            (warning_lines(&warnings), calendar.dates.len() + calendar.spans.len()),
            (expected.to_vec(), 0),
            "{lines}"
        );
    }
    for (lines, expected) in [
        ("EXRULE:FREQ=DAILY", "6: EXRULE is not understood and was left out"),
        ("DTSTART:20270101", "6: DTSTART occurs twice: the first one is used"),
        ("no property", "6: this line is not a property and was left out"),
        ("DTEND:nonsense", "6: `nonsense` is not a date or time of DTEND: one day of “Event” is used"),
        ("RDATE:20261226T090000Z", "6: `20261226T090000Z` is a time among dates: left out of “Event”"),
        ("RDATE:20261226X", "6: `20261226X` is not a date or time of RDATE: left out of “Event”"),
        ("EXDATE:x", "6: `x` is not a date or time of EXDATE: not left out of “Event”"),
        (
            "RRULE:FREQ=HOURLY",
            "6: the rule of “Event” was left out, its first occurrence is kept: FREQ=HOURLY is finer than a day",
        ),
    ] {
        let (calendar, warnings) = parsed(&event(&format!("DTSTART:20261225\n{lines}")));
        assert_eq!(
            (warning_lines(&warnings), dates(&calendar)),
            (vec![expected.to_owned()], vec!["2026-12-25".to_owned()]),
            "{lines}"
        );
    }
    let floating =
        "BEGIN:VCALENDAR\nBEGIN:VEVENT\nDTSTART:20261225T090000\nDURATION:PT1H\nEND:VEVENT\nEND:VCALENDAR";
    let (_, warnings) = parsed(floating);
    assert!(warnings[1].message.starts_with("a time without a zone"), "{warnings:?}");
}

#[test]
fn a_damaged_text_is_refused_as_a_whole() {
    let refused = |text: &str| -> IcalError { read(text, now()).expect_err(text) };
    let cut = &GOOGLE[..GOOGLE.len() / 2];
    for (text, line, part) in [
        ("", None, "not an iCalendar text"),
        ("<html>not found</html>", Some(1), "not an iCalendar text"),
        ("2026-12-25\n", Some(1), "not an iCalendar text"),
        ("BEGIN:VCARD\nEND:VCARD", Some(1), "not an iCalendar text"),
        ("SUMMARY:x", Some(1), "not an iCalendar text"),
        (cut, Some(9), "the text ends inside the VEVENT that begins in line 9"),
        ("BEGIN:VCALENDAR\n", Some(1), "the text ends inside the VCALENDAR"),
        ("BEGIN:VCALENDAR\nBEGIN:VEVENT\nEND:VCALENDAR", Some(3), "where the VEVENT of line 2 is open"),
        ("BEGIN:VCALENDAR\nEND:VCALENDAR\nEND:VCALENDAR", Some(3), "where nothing is open"),
    ] {
        let error = refused(text);
        assert!(error.detail.contains(part) && !error.hint.is_empty(), "{text}: {error:?}");
        assert_eq!(error.line, line, "{text}");
    }
    let nested = "BEGIN:VCALENDAR\n".to_owned() + &"BEGIN:VEVENT\n".repeat(100);
    assert!(refused(&nested).detail.contains("nest deeper"));
    assert!(refused(&" ".repeat(1024 * 1024 + 1)).detail.contains("longer than"));
}

#[test]
#[ignore = "slow"]
fn endless_rules_and_very_large_calendars_are_limited() {
    let endless = event("DTSTART;VALUE=DATE:19700101\nRRULE:FREQ=DAILY");
    let (calendar, warnings) = parsed(&endless);
    assert_eq!(calendar.dates.len(), 1 + 12 * 365 + 3, "1970, and 2025 to 2036");
    assert_eq!(warnings.len(), 2);

    let many = |rule: &str, events: usize| {
        let one = format!("BEGIN:VEVENT\nDTSTART;VALUE=DATE:20260101\nRRULE:{rule}\nEND:VEVENT\n");
        format!("BEGIN:VCALENDAR\n{}END:VCALENDAR\n", one.repeat(events))
    };
    for (text, part) in [
        (many("FREQ=DAILY", 12_000), "more than 20000"),
        (many("FREQ=WEEKLY;BYDAY=MO;BYHOUR=1;BYSETPOS=2", 10_000), "too many"),
        (many("FREQ=YEARLY;COUNT=1", 10_000), "too many"),
        (many("FREQ=DAILY;COUNT=10000;INTERVAL=290", 10_000), "too many"),
        (
            event(&format!(
                "DTSTART:20260101\nRDATE:{}",
                (0..100_000).map(|n| format!("{:04}0101,", 1970 + n % 8000)).collect::<String>()
            )),
            "more than",
        ),
        (event("DTSTART:20260101\nDURATION:P3000D\nRRULE:FREQ=WEEKLY"), "more than"),
        (
            event(&format!("DTSTART:20260101T000000Z\nDURATION:PT1S\nRRULE:FREQ=DAILY;BYHOUR={}", hours())),
            "more than",
        ),
    ] {
        let error = read(&text, now()).expect_err(part);
        assert!(error.detail.contains(part), "{error:?}");
    }
    let folds = event(&format!("DTSTART:20261225\nDESCRIPTION:x{}", "\n y".repeat(300_000)));
    assert_eq!(dates(&parsed(&folds).0), ["2026-12-25"]);
    let (_, warnings) = parsed(&event(&format!("DTSTART:20261225\n{}", "nonsense\n".repeat(50_000))));
    assert_eq!((warnings.len(), warnings[200].message.as_str()), (201, "and 49800 more warnings"));
    let exceptions = event(&format!(
        "DTSTART:20260101\nRRULE:FREQ=DAILY;COUNT=4000\nEXDATE:{}20260101",
        "20270101,".repeat(100_000)
    ));
    assert_eq!(parsed(&exceptions).0.dates.len(), 3998);
}

fn hours() -> String {
    (0..24).map(|hour| hour.to_string()).collect::<Vec<_>>().join(",")
}

proptest! {
    #[test]
    fn arbitrary_text_never_panics(text in "\\PC{0,200}") {
        let _ = read(&text, now());
        let _ = read(&event(&text), now());
    }

    #[test]
    fn lines_in_any_order_never_panic(lines in proptest::collection::vec(line(), 0..12), now in any::<i64>()) {
        let text = lines.join("\n");
        let _ = read(&event(&text), Timestamp::from_millis(now));
        let _ = read(&format!("BEGIN:VCALENDAR\n{text}\nEND:VCALENDAR"), Timestamp::from_millis(now));
        if let Ok((calendar, ..)) = read(&event(&format!("DTSTART:20261225\n{text}")), self::now()) {
            prop_assert_eq!(calendar.check(), Ok(()));
        }
    }

    #[test]
    fn a_file_with_changed_bytes_never_panics(changes in proptest::collection::vec((0..OUTLOOK.len(), any::<u8>()), 1..8)) {
        let mut file = OUTLOOK.replace("W. Europe", "Own zone ").into_bytes();
        changes.into_iter().for_each(|(at, byte)| file[at] = byte);
        let _ = read(&decode(&file), now());
    }

    #[test]
    fn a_truncated_text_never_panics(at in 0..OUTLOOK.len()) {
        let cut: String = OUTLOOK.chars().take(at).collect();
        let _ = read(&cut, now());
    }
}

fn line() -> impl Strategy<Value = String> {
    let name = prop_oneof![
        Just("DTSTART"),
        Just("DTEND"),
        Just("DURATION"),
        Just("RRULE"),
        Just("RDATE"),
        Just("EXDATE"),
        Just("RECURRENCE-ID"),
        Just("UID"),
        Just("BEGIN"),
        Just("END"),
        Just("TZID"),
        Just("X-LIC-LOCATION"),
    ];
    let parameter = prop_oneof![
        4 => Just(""), 1 => Just(";VALUE=DATE"), 1 => Just(";TZID=Europe/Berlin"), 1 => Just(";TZID=\"W. Europe Standard Time\""), 1 => Just(";TZID"),
    ];
    let value = prop_oneof![
        3 => "(19|20|99)[0-9]{2}(0[1-9]|1[0-2])[0-3][0-9](T[0-2][0-9][0-5][0-9]00)?Z?(/PT?[0-9]{1,9}[DHMSW])?(,20261231)?",
        2 => "P?T?[0-9]{0,19}[DHMSWT]{1,2}",
        2 => "FREQ=(DAILY|WEEKLY|MONTHLY|YEARLY)(;COUNT=[0-9]{1,5}|;UNTIL=20301231)?(;INTERVAL=[0-9]{1,3})?(;BYDAY=-?[0-9]?(MO|SU))?",
        1 => prop_oneof![Just("VEVENT"), Just("VTIMEZONE"), Just("VALARM"), Just("VCALENDAR")].prop_map(str::to_owned),
        1 => "\\PC{0,20}",
    ];
    (name, parameter, value).prop_map(|(name, parameter, value)| format!("{name}{parameter}:{value}"))
}

#[test]
fn events_as_calendar_programs_write_them_exclude_their_days() {
    for (lines, expected) in [
        ("DTSTART;VALUE=DATE:19000501\nRRULE:FREQ=YEARLY", ["2025-05-01", "2026-05-01"]),
        ("DTSTART;VALUE=DATE:19691224\nRRULE:FREQ=YEARLY;INTERVAL=4", ["2025-12-24", "2029-12-24"]),
        ("DTSTART;VALUE=DATE:19040229\nRRULE:FREQ=YEARLY", ["2028-02-29", "2032-02-29"]),
        ("DTSTART;VALUE=DATE:16011122\nRRULE:FREQ=YEARLY;BYMONTH=11;BYDAY=4TH", ["2025-11-27", "2026-11-26"]),
        ("DTSTART;VALUE=DATE:19691226\nRRULE:FREQ=WEEKLY;INTERVAL=2", ["2025-01-10", "2025-01-24"]),
        ("DTSTART;VALUE=DATE:20300724\nDTEND;VALUE=DATE:20300725T130000Z", ["2030-07-24", "2030-07-25"]),
        ("DTSTART:20301224T000000\nDTEND:20301226T000000\nTRANSP:TRANSPARENT", ["2030-12-24", "2030-12-25"]),
        (
            "DTSTART:20301223T230000Z\nDTEND:20301225T230000Z\nX-MICROSOFT-CDO-ALLDAYEVENT:TRUE",
            ["2030-12-24", "2030-12-25"],
        ),
    ] {
        let (calendar, warnings) = parsed(&event(lines));
        assert!(
            dates(&calendar).starts_with(&expected.map(str::to_owned)),
            "{lines}: {:?} {warnings:?}",
            dates(&calendar)
        );
        assert!(lines.contains("RRULE") || dates(&calendar).len() == 2 && warnings.is_empty(), "{lines}");
    }
}

#[test]
fn a_zone_with_an_unknown_name_is_found_by_its_rules_or_its_cities() {
    let observance = |kind: &str, hour: u8, (from, to): (&str, &str), rule: &str| {
        format!(
            "BEGIN:{kind}\nDTSTART:16010101T0{hour}0000\nTZOFFSETFROM:{from}\nTZOFFSETTO:{to}\n{rule}END:{kind}\n"
        )
    };
    let yearly = |month: u8| format!("RRULE:FREQ=YEARLY;BYDAY=-1SU;BYMONTH={month}\n");
    let europe = observance("STANDARD", 3, ("+0200", "+0100"), &yearly(10))
        + &observance("DAYLIGHT", 2, ("+0100", "+0200"), &yearly(3));
    for (name, rules, start) in [
        ("Customized Time Zone", observance("STANDARD", 0, ("+0800", "+0800"), ""), "01:00"),
        ("Customized Time Zone", observance("STANDARD", 0, ("-0930", "-0930"), ""), "18:30"),
        ("Customized Time Zone", europe, "07:00"),
        ("(UTC+01:00) Amsterdam, Berlin, Bern", String::new(), "07:00"),
        ("W. Australia Standard Time", String::new(), "01:00"),
    ] {
        let text = event(&format!("DTSTART;TZID=\"{name}\":20300705T090000\nDURATION:PT1H")).replace(
            "BEGIN:VEVENT",
            &format!("BEGIN:VTIMEZONE\nTZID:{name}\n{rules}END:VTIMEZONE\nBEGIN:VEVENT"),
        );
        let (calendar, warnings) = parsed(&text);
        assert!(
            spans(&calendar).concat().starts_with(&format!("2030-07-05T{start}")),
            "{text}{calendar:?} {warnings:?}"
        );
    }
}

#[test]
fn a_fold_inside_a_letter_and_latin1_keep_the_title_and_the_line_numbers() {
    for (title, read_as) in [(&b"B\xc3\r\n \xbcro"[..], "Büro"), (b"B\xfc\r\n ro", "B\u{fffd}ro")] {
        let head = b"BEGIN:VCALENDAR\r\nBEGIN:VEVENT\r\nDTSTART:20301224\r\nSUMMARY:";
        let file = [head, title, b"\r\nwrong\r\nEND:VEVENT\r\nEND:VCALENDAR\r\n"].concat();
        let (_, warnings, titles) = read(&decode(&file), now()).expect("a calendar");
        assert_eq!((titles.into_values().collect::<String>().as_str(), warnings[0].line), (read_as, 6));
    }
}
