//! The integration tests of this crate. They are one binary, because each binary links the whole crate again.

#![allow(clippy::unwrap_used)]

mod config;
mod dispatch;
mod http_api;

// Shared by the suites, and by those of the binary.
mod fake_api;
mod fake_cluster;
