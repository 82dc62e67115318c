//! Writes a report as the subject and the lines of a message.

use campanile_api::output::grouped;
use campanile_api::stats::{Report, RunTotals, ScheduleReport};
use campanile_core::primitives::time::Span;

/// Maximum number of schedules that are listed under each heading.
const MAX_LISTED: usize = 15;

pub(super) fn subject(report: &Report, namespace: Option<&str>) -> String {
    let whose = namespace.map(|name| format!(" for {name}")).unwrap_or_default();
    format!("Weekly report{whose}: {}", results(&report.runs))
}

pub(super) fn lines(report: &Report, namespace: Option<&str>) -> Vec<String> {
    let mut lines = vec![
        format!("From {} to {}: {}.", report.after, report.before, results(&report.runs)),
        format!("The week before: {}.", results(&report.previous)),
    ];
    let failing = report.schedules.iter().filter(|it| it.needs_attention);
    list(&mut lines, "Needs attention:", failing, |it| format!("{} (now {})", results(&it.runs), it.state));
    let median = |runs: &RunTotals| Span::from_millis(runs.median_ms.unwrap_or(0));
    let slower = report.schedules.iter().filter(|it| it.slower);
    list(&mut lines, "Slower:", slower, |it| {
        format!("median {}, was {}", median(&it.runs), median(&it.previous))
    });
    let scope = namespace.map(|name| format!(" --namespace {name}")).unwrap_or_default();
    lines
        .push(format!("All jobs: campanile report --from {} --until {}{scope}", report.after, report.before));
    lines
}

fn list<'a>(
    lines: &mut Vec<String>,
    heading: &str,
    schedules: impl Iterator<Item = &'a ScheduleReport>,
    describe: impl Fn(&ScheduleReport) -> String,
) {
    let all: Vec<_> = schedules.collect();
    lines.extend((!all.is_empty()).then(|| heading.to_owned()));
    for it in all.iter().take(MAX_LISTED) {
        lines.push(format!("- {}: {}", it.schedule.as_ref().unwrap_or(&it.uid), describe(it)));
    }
    lines.extend((all.len() > MAX_LISTED).then(|| format!("and {} more", all.len() - MAX_LISTED)));
}

fn results(runs: &RunTotals) -> String {
    if runs.due == 0 {
        return "no run was due".into();
    }
    let [due, succeeded, failed, missed] = [runs.due, runs.succeeded, runs.failed, runs.missed].map(grouped);
    format!("{succeeded} of {due} runs succeeded, {failed} failed, {missed} missed")
}
