//! The domain logic of Campanile: schedules, firings and the replicated state machine.
//!
//! The crate has nine layers, and each depends only on those before it:
//!
//! | layer | job |
//! |---|---|
//! | [`primitives`] | time, ids and format versions |
//! | [`collections`] | data structures that know nothing about schedules |
//! | [`recurrence`] | calendar arithmetic: cron, RRULE, iCalendar and time zones |
//! | [`model`] | definitions, schedules, firings, replies and ledger events |
//! | [`state`] | the replicated state, with its tables and indexes |
//! | [`query`] | reads the state: what is due, what holds it, and whether it is healthy |
//! | [`machine`] | defines the commands of the log, and applies them to the state |
//! | [`plan`] | turns the state and the current time into commands, on the proposer |
//! | [`verify`] | checks the resulting ledger, without using the planner or the state machine |
//!
//! The same command at the same log index gives the same state, reply and events on every replica. So this crate has no
//! IO, async code, clock, randomness or hash order, which `clippy.toml` and `Cargo.toml` enforce.

pub mod collections;
pub mod machine;
pub mod model;
pub mod plan;
pub mod primitives;
pub mod query;
pub mod recurrence;
pub mod state;
pub mod verify;
