//! Tests of the invariants: each finds the violations that are injected into a history of the real state machine, and
//! none in the original history.

#![allow(clippy::unwrap_used)]

mod no_false_alarms;

mod schedule_times;

mod log;

mod delivery;

mod client_calls;

mod workers;

mod timers;

mod after;

mod requests;

mod backups;

mod holds;

mod pings;

mod selection;

mod health;
