//! Tests which times a definition has: cron specs, recurrence rules, calendars, and their descriptions.

mod calendar;
mod cron_differential;
mod cron_english;
mod cron_options;
mod cron_properties;
mod cron_reference;
mod cron_tables;
mod descriptions;
mod ical;
mod moved_days;
mod rrule_properties;
mod rrule_reference;
mod rrule_rfc;
mod rrule_rules;
mod series;

use campanile_core::primitives::time::Timestamp;
use campanile_core::recurrence::cron::{Cron, CronSpec, DstEffect, Occurrence, parse_timestamp};

fn at(text: &str) -> Timestamp {
    parse_timestamp(text).expect("a timestamp")
}

fn second(second: i64) -> Timestamp {
    Timestamp::from_millis(second * 1000)
}

fn time_and_effect(found: Occurrence) -> (i64, DstEffect) {
    (found.at.as_millis() / 1000, found.note)
}

/// Parses a generated spec. Returns `None` if it never fires, which is the only error that such a spec may have.
fn parse_if_it_fires(spec: &CronSpec) -> Option<Cron> {
    match Cron::parse(spec) {
        Ok(cron) => Some(cron),
        Err(error) if error.detail.contains("never fires") => None,
        Err(error) => panic!("{}: {error:?}", spec.text),
    }
}
