//! Tools for tests of whole clusters: real processes of the real binary, a receiver that records every call, and a
//! checker that reads the ledger of every node.
//!
//! ```text
//!   seed ──▶ faults ──▶ cluster (processes, SIGKILL, SIGSTOP, wipe) ──▶ ledgers ──┐
//!            schedules ──▶ API, command line   │                                 ├──▶ checker ──▶ violations
//!                                             └──▶ webhooks ──▶ receiver ───────┘
//! ```
//! The tests use only public interfaces: command line, HTTP, signals. `campanile verify` checks the decisions, the
//! calls that the receiver recorded show the deliveries.
//!
//! The history is checked after the test has run, so the checker does not affect the timing.

pub mod api;
pub mod binary;
pub mod cluster;
pub mod collect_history;
pub mod frozen_program;
pub mod history_checker;
pub mod ledger_reader;
pub mod nemesis;
pub mod receiver;
pub mod schedule_fixtures;
pub mod slow_disk;
pub mod stream_readers;
pub mod verify_command;
pub mod workers;

pub use campanile_testkit::{process, wait};
