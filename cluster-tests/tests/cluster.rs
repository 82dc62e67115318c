//! Tests with clusters of real processes. They mostly wait, so `make test` runs several at a time.
//!
//! The feature `long` adds tests that build the product again, with a known bug (`make test-all`).

#![allow(clippy::unwrap_used, clippy::print_stdout, clippy::print_stderr)]

mod at_most_once;
mod backfill_failover;
mod backup_restore;
mod clock_faults;
mod cluster_members;
mod commands;
mod connections;
mod delivery_faults;
mod demo;
mod deploy;
mod disk_damage;
mod failover;
mod fitness;
mod follow_output;
mod full_restart;
mod input_validation;
mod large_apply;
mod ledger_stream;
mod node_replacement;
mod paused_leader;
mod preferred_leader;
mod retry_durability;
mod self_reports;
mod stalled_worker;
mod teams;
mod timers;
mod write_forwarding;
mod wrong_disks;
