//! The domain model: what users define, what runs, and what the log and the ledger say about it.
//!
//! Start with [`definition`] (what a user writes), [`schedule`] (a definition with its progress), [`firing`] (one run)
//! and [`attempt`] (one try to deliver a run). Applying a command yields a [`reply`] for the caller and [`event`]s for
//! the ledger.

pub mod attempt;
pub mod backfill;
pub mod decision;
pub mod definition;
pub mod describe;
pub mod event;
pub mod firing;
pub mod follow_up;
pub mod idempotency;
pub mod identities;
pub mod maintenance;
pub mod namespace;
pub mod placement;
pub mod queue;
pub mod reply;
pub mod resource;
pub mod retry;
pub mod schedule;
pub mod secret;
mod skip;
mod sliding_window;
pub mod task;
pub mod timer;
pub mod token;
pub mod trace;
