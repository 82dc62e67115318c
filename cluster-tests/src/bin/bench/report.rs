//! The results of the benchmark: name, runs and median, as a table and as JSON.

use std::fmt;

use serde_json::{Map, Value, json};

#[derive(Debug, Clone)]
struct Figure {
    name: &'static str,
    unit: &'static str,
    runs: Vec<f64>,
    /// A short description of the measurement.
    how: String,
}

#[derive(Debug, Default)]
pub(crate) struct Report {
    figures: Vec<Figure>,
    /// Leader changes in each phase without faults.
    changes: Vec<f64>,
}

/// The targets: the name of a result, and its limit.
const TARGETS: &[(&str, &str)] = &[
    ("year_of_seconds_ms", "50 or less"),
    ("year_of_a_union_ms", "50 or less"),
    ("healthy_lateness_p99_ms", "50 or less"),
    ("ledger_bytes_per_firing", "below 200"),
    ("verify_week_s", "60 or less"),
    ("verify_week_rss_mb", "1,024 or less"),
    ("explain_p50_ms", "50 or less"),
    ("explain_p99_ms", "10 or less"),
    ("explain_max_ms", "50 or less"),
    ("history_page_p99_ms", "10 or less"),
    ("history_after_start_s", "2 or less"),
    ("disk_bytes_per_firing", "250 or less"),
    ("created_per_s", "5,000 or more"),
    ("committed_per_s", "90,000 or more"),
    ("delivered_per_s", "8,000 or more"),
    ("drained_per_s", "6,500 or more"),
    ("drain_flatness", "0.8 or more"),
    ("supervisor_private_kb", "1,000 or less"),
    ("command_start_ratio", "2 or less"),
    ("lateness_p99_ms", "8 or less"),
    ("failover_median_ms", "700 or less"),
    ("rss_bytes_per_schedule", "1,024 or less"),
    ("rss_restarted_bytes_per_schedule", "1,200 or less"),
    ("leader_changes_under_load", "0"),
];

impl Report {
    /// Adds a result and prints it, because the benchmark takes minutes.
    pub(crate) fn add(
        &mut self,
        name: &'static str,
        unit: &'static str,
        runs: Vec<f64>,
        how: impl Into<String>,
    ) {
        let figure = Figure { name, unit, runs, how: how.into() };
        println!("{figure}");
        self.figures.push(figure);
    }

    /// Adds the number of leader changes in a phase without faults.
    pub(crate) fn add_changes(&mut self, changes: f64) {
        self.changes.push(changes);
    }

    /// Adds the summary after the last phase.
    pub(crate) fn end(&mut self) {
        if self.changes.is_empty() {
            return;
        }
        let how = format!("all together, in {} undisturbed phases", self.changes.len());
        let all = self.changes.iter().sum();
        self.add("leader_changes_under_load", "changes", vec![all], how);
    }

    /// Formats the results as `{name: {value, unit, runs}}`.
    pub(crate) fn json(&self) -> String {
        let figures = self.figures.iter().map(|figure| {
            let Figure { name, unit, runs, .. } = figure;
            ((*name).to_owned(), json!({ "value": median(runs), "unit": unit, "runs": runs }))
        });
        let all: Map<String, Value> = figures.collect();
        format!("{:#}\n", Value::Object(all))
    }
}

/// Returns the median. For an even number of runs, it is the mean of the middle two.
pub(crate) fn median(runs: &[f64]) -> f64 {
    let mut sorted = runs.to_vec();
    sorted.sort_by(f64::total_cmp);
    match sorted.len() {
        0 => f64::NAN,
        odd if odd % 2 == 1 => sorted[odd / 2],
        even => f64::midpoint(sorted[even / 2 - 1], sorted[even / 2]),
    }
}

impl fmt::Display for Figure {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let target = TARGETS.iter().find(|(name, _)| *name == self.name).map_or("", |(_, bound)| bound);
        write!(
            out,
            "{:<34} {:>10} {:<12} {:<16} {}",
            self.name,
            text(median(&self.runs)),
            self.unit,
            target,
            self.how
        )
    }
}

impl fmt::Display for Report {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(out, "{:<34} {:>10} {:<12} {:<16} how", "figure", "median", "unit", "target")?;
        self.figures.iter().try_for_each(|figure| writeln!(out, "{figure}"))
    }
}

fn text(value: f64) -> String {
    if value >= 1000.0 { format!("{value:.0}") } else { format!("{value:.1}") }
}
