//! Tests a node as an operator runs it: its configuration, its start, and the real binary.

mod application;
mod backup;
#[path = "../cli_support/mod.rs"]
mod cli_support;
mod config_files;
mod config_security;
mod config_sign_in;
mod disk_guard;
mod egress;
mod exit_codes;
mod monitoring_files;
mod notify;
#[path = "../ports/mod.rs"]
mod ports;
mod prerelease;
mod secrets;
#[path = "../serve_support/mod.rs"]
mod serve_support;
mod start;
mod tls;
mod user_files;
