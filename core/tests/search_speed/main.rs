//! Time limits for the search of scheduled times. They are apart from other tests, which would slow them down.

mod cron;
mod recurrence_rules;
