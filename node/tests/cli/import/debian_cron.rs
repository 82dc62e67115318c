//! Tests that the import reports lines that Debian's cron runs in another way.

use campanile_cli::ExitStatus;

use crate::cli_support::cli_reading;

#[test]
fn backslashes_and_ranges_up_to_sunday_are_reported() {
    let crontab =
        "PATH=/bin\n0 1 * * Mon-Sun one\n0 2 * * sun two\n0 3 * * * grep 'a\\\\b'\n0 4 * * * grep 'a\\b'\n";
    let ran = cli_reading(&["import", "crontab", "-", "--tz", "UTC"], crontab);
    assert_eq!(ran.exit, ExitStatus::Done, "{}", ran.err);
    let notes: Vec<&str> = ran.err.lines().filter(|line| line.contains(": note: ")).collect();
    assert_eq!(
        notes,
        [
            "-:2: note: the schedule runs on \"mon-sun\", as in cronie since March 2025; older crons do not",
            "-:4: note: the command keeps `\\\\`, as in cronie; Debian's cron replaces it with `\\`",
            "-:4: note: exit code 1 of `grep` counts as a success: it only means no",
            "-:5: note: exit code 1 of `grep` counts as a success: it only means no",
        ]
    );
}

#[test]
fn a_step_without_a_range_is_imported_with_a_note() {
    let ran = cli_reading(&["import", "crontab", "-", "--tz", "UTC"], "5/10 * * * * one\n*/10 * * * * two\n");
    assert_eq!(ran.exit, ExitStatus::Done, "{}", ran.err);
    assert!(ran.out.contains("cron: 5/10 * * * *"), "{}", ran.out);
    let notes: Vec<&str> = ran.err.lines().filter(|line| line.contains("Debian's cron rejects")).collect();
    assert!(matches!(notes[..], [note] if note.starts_with("-:1: note: `5/10`")), "{}", ran.err);
}
