//! Tests the verifier against the machine. It finds no violation in the ledgers of random worlds, and it finds a
//! decision that is removed, doubled or changed.
//!
//! `SEEDS=1000 cargo test -p campanile-core --release --test core_tests verify:: -- --nocapture` runs more seeds. Each failure
//! prints its seed, and `SEED=n` runs it alone.

#![allow(clippy::disallowed_methods, clippy::print_stdout, unreachable_pub)]

mod after;
mod ledger;
mod plant;
mod planted;
mod sample_ledger;
mod sound;
mod speed;
mod wide;
