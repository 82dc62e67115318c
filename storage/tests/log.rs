//! Tests the Raft log. Tests that kill a process or cut the power are in `log_faults`.

mod conformance;
mod encryption;
mod golden;
mod group_commit;
mod open;
