//! Calendar arithmetic: from cron expressions, recurrence rules and calendars to scheduled times.
//!
//! A [`spec`] says when a schedule is due, and [`occurrences`] evaluates a list of them with its exclusions. Evaluation
//! needs the tz data, which can differ between nodes, so only the planner, the verifier and previews do it. The state
//! machine receives the results as numbers.

pub mod calendar;
pub mod cron;
pub mod ical;
pub mod occurrences;
pub mod period;
pub mod rrule;
pub mod spec;
