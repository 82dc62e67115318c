//! The integration tests of this crate. They are one binary, because each binary links the whole crate again.

#![allow(clippy::unwrap_used)]

mod access;
mod agenda;
mod client;
mod commands;
mod delivery;
mod guesses;
mod help;
mod import;
mod incidents;
mod past_firings;
mod remove;
mod schedule;
mod time_ranges;
mod timers;
mod verify;

#[allow(dead_code, reason = "the tests of the binary use other parts")]
mod cli_support;
