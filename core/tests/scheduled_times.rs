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
