//! `calendar put` says what a calendar will do, and a failed import changes nothing.

use campanile_cli::ExitStatus;

use super::Site;

fn calendar(title: &[u8], start: &str) -> Vec<u8> {
    let end = format!("\r\nDTSTART;VALUE=DATE:{start}\r\nEND:VEVENT\r\nEND:VCALENDAR\r\n");
    [b"BEGIN:VCALENDAR\r\nBEGIN:VEVENT\r\nSUMMARY:", title, end.as_bytes()].concat()
}

#[test]
fn the_next_days_are_shown_and_a_file_without_a_usable_event_changes_nothing() {
    let site = Site::start();
    let put = |content: Vec<u8>| site.run(&["calendar", "put", "off", "-f", &site.file("off.ics", content)]);
    assert_eq!(put(calendar(b"B\xfcro zu", "21300501")).err, "excluded next: 2130-05-01  Büro zu\n");
    let stored = site.done(&["calendar", "get", "off", "-o", "json"]).out;
    for (content, remedy) in [
        (calendar(b"Wrong", "tomorrow"), "line 4: `tomorrow` is not a date"),
        (calendar(&vec![b'x'; 1 << 20], "21300502"), "off.ics is larger than 1 MiB"),
    ] {
        let ran = put(content);
        assert!(ran.exit != ExitStatus::Done && ran.err.contains(remedy), "{}", ran.err);
    }
    assert_eq!(site.done(&["calendar", "get", "off", "-o", "json"]).out, stored);

    assert!(put(calendar(b"Past", "20240501")).err.contains("no date or span is in the future"));
    let schedule = "name: a\nspecs: [{every: 1h}]\nexclude: [{calendar: off}]\ntarget: {queue: {name: q}}"
        .replace("off", "'off'");
    let ran = site.done(&["schedule", "put", "-f", &site.file("a.yaml", schedule)]);
    assert!(ran.err.contains("all of the calendar off is in the past"), "{}", ran.err);
}
