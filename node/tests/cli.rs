//! Tests the command line: in this process against a scripted node, and as the real binary.

mod access;
mod agenda;
mod client;
mod commands;
mod contexts;
mod delivery;
mod edit;
mod guesses;
mod help;
mod import;
mod past_firings;
mod process;
mod real_node;
mod remove;
mod schedule;
mod short_output;
mod teams;
mod terminal;
mod time_ranges;
mod timers;
mod tls;
mod verify;
