//! Tests that drive the machine with script commands.

#![allow(clippy::unwrap_used, clippy::disallowed_methods, unreachable_pub)]

mod bug_reports;
mod overlap_rules;
mod scripts;
mod transcript;
