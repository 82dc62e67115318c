//! The quick tests of the `campanile` program. They are one binary, because each binary links all crates again.

#![allow(clippy::unwrap_used)]

mod cli;
mod cli_with_api;
mod failover;
mod reference;

// Shared by the suites.
#[allow(dead_code, reason = "processes.rs uses other parts")]
mod serve_support;

// Helpers of the two crates that the binary joins. These suites use only a part of each.
#[allow(dead_code, unused_imports)]
#[path = "../cli/tests/cli_support/mod.rs"]
mod cli_support;
#[allow(dead_code, unused_imports)]
#[path = "../server/tests/fake_api/mod.rs"]
mod fake_api;
#[allow(dead_code, unused_imports)]
#[path = "../server/tests/fake_cluster/mod.rs"]
mod fake_cluster;
