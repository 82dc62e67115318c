//! Tests the commands for queues, workers, webhook secrets and dead letters.

mod dead_letters;
mod queues;
mod secrets;

use crate::cli_support::{CommandOutput, Node, cli};
use campanile_cli::ExitStatus;

const AT: &str = "2026-12-01T00:00:00Z";

/// Runs a command against a node.
fn run(node: &Node, args: &[&str]) -> CommandOutput {
    cli(&[args, &["--endpoint", &node.url()]].concat())
}

/// Runs a command that must succeed, and returns its output.
fn output(node: &Node, args: &[&str]) -> String {
    let ran = run(node, args);
    assert_eq!(ran.exit, ExitStatus::Done, "{args:?}: {}", ran.err);
    ran.out
}
