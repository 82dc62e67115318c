//! The domain logic of Campanile: schedules, firings and the replicated state machine.
//!
//! [`plan`] creates proposals, [`machine`] applies them, and [`query`] reads the state. [`verify`] checks the
//! ledger rows that they produce. The same command at the same log index gives the same state, reply and
//! events on every replica.
//!
//! This crate has no IO, async code, clock, randomness or hash order. `clippy.toml` and `Cargo.toml` enforce
//! that. The modules are declared in reading order.

pub mod time;

pub mod id;

pub mod hash;

pub mod text;

mod lru;

mod packed;

pub mod shares;

pub mod places;

pub mod mutant;

pub mod cron;

pub mod rrule;

pub mod calendar;

pub mod ical;

pub mod spec;

pub mod definition;

pub mod occurrences;

pub mod describe;

pub mod trace;

pub mod attempt;

pub mod firing;

pub mod timer;

pub mod queue;

pub mod secret;

pub mod token;

pub mod namespace;

pub mod maintenance;

pub mod follow_up;

pub mod join;

pub mod earliest;

pub mod period;
pub mod ping;

pub mod gap;

pub mod dead_letter;

pub mod problem;

pub mod notice;

pub mod unreported;

pub mod roster;

pub mod identities;

pub mod deployment;

pub mod schedule;

pub mod task;

pub mod retry;

pub mod backfill;

pub mod reply;

pub mod format;

pub mod idempotency;

pub mod staged;

pub mod capacity;

pub mod event;

pub mod due;

pub mod intern;

pub mod state;

pub mod machine;
pub use machine::command;

pub mod recreate;

pub mod plan;

pub mod query;

pub mod hold;

pub mod repair;

pub mod health;

mod in_doubt;
pub mod invariant;

pub mod verify;

pub mod snapshot;
