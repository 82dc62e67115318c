//! Tests workers against a simulated queue: `campanile worker` as a process, and the client library. Only the test in
//! `dev` starts a server; the others check the requests and the behavior of the worker.

#![allow(clippy::print_stderr)]

mod archive;
mod as_in_cron;
mod commands;
mod dev;
mod env_file;
mod fake;
mod lease_expiry;
mod library;
mod limits;
mod node;
mod node_failures;
mod output;
#[cfg(feature = "portable")]
mod portable;
mod presence;
mod process;
mod scheduled;
mod service;
mod spool;
mod supervisor;
mod termination;
mod unreachable_cluster;
