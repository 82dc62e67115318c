//! Tests of a real node and a real worker that wait on the real clock. `make test-all` runs them.

#![allow(clippy::unwrap_used)]

mod serve;
mod worker;

// Shared with main.rs, which uses other parts of them.
#[allow(dead_code)]
#[path = "../cli/tests/cli_support/mod.rs"]
mod cli_support;
#[allow(dead_code)]
mod serve_support;
