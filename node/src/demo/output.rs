//! Prints the output of the demo. If the reader of the output is gone, the demo continues until a signal or its time
//! limit.

use std::io::Write as _;

use campanile_cli::wrap;
use campanile_core::primitives::time::Timestamp;
use campanile_core::recurrence::cron::timestamp_text;

use super::scoreboard::{Delivery, Score};

/// Width of the output, which is that of a default terminal.
const COLUMNS: usize = 80;
/// Width of the column with the name of the schedule.
const NAME_WIDTH: usize = 20;

pub(super) fn print_line(line: &str) {
    let mut out = std::io::stdout().lock();
    // An error means that the reader of the pipe is gone.
    let _ = writeln!(out, "{line}").and_then(|()| out.flush());
}

/// Prints an indented text in lines that fit the rows.
pub(super) fn print_wrapped(text: &str) {
    print_line(&wrap(&format!("  {text}"), COLUMNS, 4));
}

/// Prints an event between the deliveries.
pub(super) fn headline(text: &str) {
    text.lines().for_each(|line| print_line(&format!("*** {line}")));
}

pub(super) fn print_header() {
    print_line(&row(["TIME", "SCHEDULE", "DUE", "ATTEMPT", "TOKEN", "NODE", "DELAY"]));
}

/// Prints one delivery.
pub(super) fn firing(arrival: &Delivery) {
    let late = arrival.at.since(arrival.scheduled_at).as_millis();
    print_line(&row([
        &clock(arrival.at, 12),
        &shortened(&arrival.schedule),
        &clock(arrival.scheduled_at, 8),
        &arrival.attempt.to_string(),
        &arrival.fencing_token.to_string(),
        &arrival.node,
        &format!("{late} ms"),
    ]));
}

/// Prints the totals of each schedule. Repeats the address of the dashboard, because the first lines soon scroll away.
pub(super) fn scores<'a>(after_secs: u64, dashboard: &str, scores: impl Iterator<Item = (&'a str, Score)>) {
    print_line(&format!("--- after {after_secs} s (dashboard: {dashboard}):"));
    for (schedule, score) in scores {
        let Score { arrived, missing, on_the_way, duplicated, redelivered } = score;
        let name = shortened(schedule);
        print_line(&format!(
            "    {name:<NAME_WIDTH$} {arrived:>5} runs, {missing} missing, {duplicated} duplicated"
        ));
        if on_the_way > 0 {
            print_line(&format!("    {:NAME_WIDTH$} {on_the_way:>5} not delivered yet", ""));
        }
        if redelivered > 0 {
            print_line(&format!(
                "    {:NAME_WIDTH$} {redelivered:>5} redelivered with the same idempotency key",
                ""
            ));
        }
    }
}

/// Returns a row that is [`COLUMNS`] wide.
fn row([time, schedule, scheduled_at, attempt, token, node, late]: [&str; 7]) -> String {
    format!(
        "{time:<12}  {schedule:<NAME_WIDTH$}  {scheduled_at:<8}  {attempt:>7}  {token:>9}  {node:>4}  {late:>8}"
    )
}

/// Returns the name of a schedule without its namespace, which is the same for all, and cut to its column.
fn shortened(schedule: &str) -> String {
    let name = schedule.split_once('/').map_or(schedule, |(_, name)| name);
    match name.chars().count() > NAME_WIDTH {
        true => name.chars().take(NAME_WIDTH - 1).chain(['…']).collect(),
        false => name.to_owned(),
    }
}

/// Returns the first `length` characters of the time of day, in UTC.
fn clock(at: Timestamp, length: usize) -> String {
    let text = timestamp_text(at);
    let time = text.split_once('T').map_or(&*text, |(_, time)| time).trim_end_matches('Z');
    // Whole seconds have no fraction in the input.
    let whole = if time.contains('.') { time.to_owned() } else { format!("{time}.000") };
    whole.chars().take(length).collect()
}
