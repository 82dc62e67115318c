//! The ledger, and the reports and forecasts about schedules and their firings.

pub mod as_of;
pub mod audit;
pub mod dead_letter;
pub mod explain;
pub mod lane;
pub mod ledger;
pub mod missed;
pub mod outage;
pub mod overview;
pub mod redact;
pub mod revision;
pub mod stats;
pub mod timeline;
pub mod upcoming;
pub mod verify;
