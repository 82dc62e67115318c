//! Limits of processor time for the search of scheduled times.

mod cron;
mod recurrence_rules;
#[path = "../stopwatch/mod.rs"]
mod stopwatch;
