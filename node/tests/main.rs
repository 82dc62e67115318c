//! The integration tests of this crate. They are one binary, because each binary links the whole crate again.

#![allow(clippy::unwrap_used)]

mod cli;
mod dispatch;
mod http_api;
mod reference;
mod serve;
mod worker;

// Shared by the suites.
mod cli_support;
mod fake_cluster;
mod family;
mod serve_support;
