//! Tests that drive the machine with script commands.

#![allow(clippy::disallowed_methods, unreachable_pub)]

mod backlog_health;
mod bug_reports;
mod hold_pairs;
mod incremental;
mod overlap_rules;
mod queue_parity;
mod random;
mod restores;
mod scripts;
mod transcript;
mod week;
