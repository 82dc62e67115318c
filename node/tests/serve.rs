//! Tests a node as an operator runs it: as a process of the real binary.

mod application;
mod backup;
mod concurrent_edits;
mod credentials;
mod disk_guard;
mod egress;
mod exit_codes;
mod monitoring_files;
mod notify;
mod secrets;
mod start;
mod user_files;
