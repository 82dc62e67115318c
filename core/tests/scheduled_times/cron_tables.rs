//! Tables of expected results: next scheduled times of reported and of random specs, and specs that are rejected.
//!
//! The rows are data (`tests/data`), so a new report needs one more line and no code.

use campanile_core::primitives::time::Timestamp;
use campanile_core::recurrence::cron::{
    Cron, CronError, CronErrorKind, CronSpec, parse_timestamp, timestamp_text,
};

/// One row: id, cron text, zone, the time to search from, and the expected times.
struct Row<'a> {
    id: &'a str,
    cron: Cron,
    after: Timestamp,
    instants: Vec<Timestamp>,
}

fn rows(table: &str) -> Vec<Row<'_>> {
    let lines = table.lines().filter(|line| !line.is_empty() && !line.starts_with('#'));
    lines
        .map(|line| {
            let cells: Vec<&str> = line.split('\t').collect();
            let [id, text, time_zone, after, instants] = cells[..] else { panic!("five cells in {line:?}") };
            Row {
                id,
                cron: Cron::parse(&CronSpec::new(text, time_zone))
                    .unwrap_or_else(|error| panic!("{id}: {error:?}")),
                after: parse_timestamp(after).expect(after),
                instants: instants.split(' ').map(|text| parse_timestamp(text).expect(text)).collect(),
            }
        })
        .collect()
}

/// Checks a row by `next`, `prev` and `count`. Returns the first difference.
fn first_difference(row: &Row<'_>) -> Option<String> {
    let mut at = row.after;
    for expected in &row.instants {
        let found = row.cron.next(at).map(|occurrence| occurrence.at);
        if found != Some(*expected) {
            let found = found.map_or("none".to_owned(), timestamp_text);
            return Some(format!(
                "next({}) is {found}, not {}",
                timestamp_text(at),
                timestamp_text(*expected)
            ));
        }
        at = *expected;
    }
    let last = *row.instants.last()?;
    let counted = row.cron.count(row.after, last);
    if counted != row.instants.len() as u64 {
        return Some(format!("counts {counted} instead of {}", row.instants.len()));
    }
    let backwards: Vec<Timestamp> =
        std::iter::successors(row.cron.prev(last.next_millis()), |found| row.cron.prev(found.at))
            .map(|occurrence| occurrence.at)
            .take_while(|at| *at > row.after)
            .collect();
    let mut expected = row.instants.clone();
    expected.reverse();
    (backwards != expected).then(|| format!("walked back {backwards:?} instead of {expected:?}"))
}

fn assert_table(table: &str, expected_rows: usize) {
    let rows = rows(table);
    assert_eq!(rows.len(), expected_rows, "the table has lost or gained rows");
    let differences: Vec<String> = rows
        .iter()
        .filter_map(|row| Some(format!("{} {:?}: {}", row.id, row.cron, first_difference(row)?)))
        .collect();
    assert!(
        differences.is_empty(),
        "{} of {} rows:\n{}",
        differences.len(),
        rows.len(),
        differences.join("\n")
    );
}

#[test]
fn every_reported_text_is_due_when_it_should_be() {
    assert_table(include_str!("../data/next.tsv"), NEXT_ROWS);
}

#[test]
fn every_random_text_is_due_when_it_should_be() {
    assert_table(include_str!("../data/random.tsv"), RANDOM_ROWS);
}

#[test]
fn every_other_report_and_edge_of_ours_is_due_when_it_should_be() {
    assert_table(include_str!("../data/reports.tsv"), REPORT_ROWS);
}

const REPORT_ROWS: usize = 56;
const NEXT_ROWS: usize = 103;
const RANDOM_ROWS: usize = 2441;

/// Returns the error of every row of the reject table, with its cron text.
fn refused() -> Vec<(String, CronError)> {
    let lines = include_str!("../data/reject.tsv").lines().filter(|line| !line.starts_with('#'));
    lines
        .map(|line| {
            let cells: Vec<&str> = line.split('\t').collect();
            let [kind, text, _why] = cells[..] else { panic!("three cells in {line:?}") };
            let text = text.replace("\\n", "\n").replace("\\t", "\t");
            let (cron, zone) =
                if kind == "zone" { ("0 0 * * *", text.as_str()) } else { (text.as_str(), "UTC") };
            let error = Cron::parse(&CronSpec::new(cron, zone)).expect_err(line);
            let expected = if kind == "zone" { CronErrorKind::Zone } else { CronErrorKind::Cron };
            assert_eq!(error.kind, expected, "{line}");
            (text, error)
        })
        .collect()
}

#[test]
fn every_rejected_text_has_a_column_and_a_hint() {
    let refused = refused();
    assert_eq!(refused.len(), REJECT_ROWS, "the table has lost or gained rows");
    for (text, error) in refused {
        assert!(!error.detail.is_empty() && !error.hint.is_empty(), "{text:?}: {error:?}");
        let length = u32::try_from(text.chars().count()).expect("short");
        match error.column {
            Some(column) => assert!((1..=length + 1).contains(&column), "{text:?}: column {column}"),
            None => assert_eq!(error.kind, CronErrorKind::Zone, "{text:?}"),
        }
    }
}

const REJECT_ROWS: usize = 67;
