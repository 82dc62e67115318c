//! Tests the commands for queues, workers, webhook secrets and dead letters.

mod dead_letters;
mod queues;
mod secrets;

use crate::cli_support::Node;
use campanile_cli::ExitStatus;

const AT: &str = "2026-12-01T00:00:00Z";

/// Runs a command that must succeed, and returns its output.
fn output(node: &Node, args: &[&str]) -> String {
    let ran = node.cli(args);
    assert_eq!(ran.exit, ExitStatus::Done, "{args:?}: {}", ran.err);
    ran.out
}
