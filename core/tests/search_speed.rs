//! Limits of processor time for the search of scheduled times.

mod cron;
mod recurrence_rules;
