//! Prints the output of the demo. If the reader of the output is gone, the demo continues until a signal or its time
//! limit.

use std::io::Write as _;

use campanile_core::cron::timestamp_text;
use campanile_core::time::Timestamp;

use super::scoreboard::{Delivery, Score};

pub(super) fn print_line(line: &str) {
    let mut out = std::io::stdout().lock();
    // An error means that the reader of the pipe is gone.
    let _ = writeln!(out, "{line}").and_then(|()| out.flush());
}

/// Prints an event between the deliveries.
pub(super) fn headline(line: &str) {
    print_line(&format!("*** {line}"));
}

pub(super) fn print_header() {
    print_line(&row(["TIME", "SCHEDULE", "DUE", "ATTEMPT", "FENCING TOKEN", "SENT BY", "DELAY"]));
}

/// Prints one delivery.
pub(super) fn firing(arrival: &Delivery) {
    let late = arrival.at.since(arrival.scheduled_at).as_millis();
    print_line(&row([
        &clock(arrival.at, 12),
        &arrival.schedule,
        &clock(arrival.scheduled_at, 8),
        &arrival.attempt.to_string(),
        &arrival.fencing_token.to_string(),
        &format!("node {}", arrival.node),
        &format!("{late} ms"),
    ]));
}

/// Prints the totals of each schedule.
pub(super) fn scores<'a>(after_secs: u64, scores: impl Iterator<Item = (&'a str, Score)>) {
    print_line(&format!("--- after {after_secs} s:"));
    for (schedule, score) in scores {
        let Score { arrived, missing, on_the_way, duplicated, redelivered } = score;
        let mut line =
            format!("    {schedule:<24} {arrived:>5} runs, {missing} missing, {duplicated} duplicated");
        if on_the_way > 0 {
            line.push_str(&format!(", {on_the_way} not delivered yet"));
        }
        if redelivered > 0 {
            line.push_str(&format!(", {redelivered} delivered again with the same idempotency key"));
        }
        print_line(&line);
    }
}

fn row([time, schedule, scheduled_at, attempt, token, from, late]: [&str; 7]) -> String {
    format!("{time:<12}  {schedule:<24}  {scheduled_at:<8}  {attempt:>7}  {token:>13}  {from:<8}  {late:>8}")
}

/// Returns the first `length` characters of the time of day, in UTC.
fn clock(at: Timestamp, length: usize) -> String {
    let text = timestamp_text(at);
    let time = text.split_once('T').map_or(&*text, |(_, time)| time).trim_end_matches('Z');
    // Whole seconds have no fraction in the input.
    let whole = if time.contains('.') { time.to_owned() } else { format!("{time}.000") };
    whole.chars().take(length).collect()
}
