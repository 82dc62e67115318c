//! Tests a node as an operator runs it: its configuration, its start, and the real binary.

mod application;
mod backup;
mod config_files;
mod config_security;
mod config_sign_in;
mod disk_guard;
mod egress;
mod exit_codes;
mod monitoring_files;
mod notify;
mod prerelease;
mod secrets;
mod start;
mod tls;
mod user_files;
