//! Runs `campanile verify` for the ledger of every node, and offline for an export.
//!
//! `history_checker/verify_agrees.rs` checks the results.

use std::fs::File;
use std::path::Path;
use std::process::Command;

use anyhow::{Context, Result, ensure};
use campanile_core::primitives::time::Timestamp;
use campanile_core::recurrence::cron::{parse_timestamp, timestamp_text};
use serde_json::Value;

use crate::binary::{self, run_to_end};
use crate::cluster::Cluster;

/// The output of one process.
#[derive(Debug, Clone)]
pub struct VerifyOutput {
    /// The ledger: `node 1`, or `an export`.
    pub source: String,
    /// The printed result.
    pub report: Value,
}

/// Verifies the ledger of every node, then an export of the first node's ledger. Fails if a process fails, or its exit
/// code contradicts its result.
pub async fn verify_every_ledger(cluster: &Cluster, until: Timestamp) -> Result<Vec<VerifyOutput>> {
    let until = timestamp_text(until);
    let mut outputs = Vec::new();
    for node in cluster.node_numbers() {
        let command = cluster.command_at(node, &["verify", "--only", "--until", &until, "-o", "json"]);
        outputs.push(verify(format!("node {node}"), command).await?);
    }
    let folder = tempfile::tempdir().context("a folder for the export")?;
    let file = folder.path().join("ledger.archive");
    let mut export = cluster.command(&["ledger", "export", "-o", "segments"]);
    export.stdout(File::create(&file).context("the export's file")?);
    run(export).await?.code.filter(|code| *code == 0).context("the export failed")?;
    outputs.push(verify("an export".into(), offline(cluster, &file, &until)).await?);
    Ok(outputs)
}

/// The environment is empty, as on a machine that has only the exported file.
fn offline(cluster: &Cluster, file: &Path, until: &str) -> Command {
    let mut command = binary::command(cluster.binary(), ["verify"]);
    command.arg(file).args(["--until", until, "-o", "json"]).env_clear();
    command
}

async fn verify(source: String, command: Command) -> Result<VerifyOutput> {
    let output = run(command).await?;
    let printed: Value =
        serde_json::from_str(&output.stdout).with_context(|| format!("{source}: {output}"))?;
    // `verify` prints a list for nodes and one object for a file.
    let report = printed.get(0).unwrap_or(&printed).clone();
    let clean = report["clean"].as_bool().with_context(|| format!("{source}: no report: {output}"))?;
    ensure!(output.code == Some(i32::from(!clean)), "{source}: unexpected exit code: {output}");
    Ok(VerifyOutput { source, report })
}

/// Runs the command on another thread, so that the receiver can answer meanwhile.
async fn run(command: Command) -> Result<binary::CommandOutput> {
    Ok(tokio::task::spawn_blocking(|| run_to_end(command)).await?)
}

/// Returns whether every node has decided all times up to `until` and `verify` covers them. A node whose clock was just
/// changed covers less.
pub async fn has_decided_all(cluster: &Cluster, until: Timestamp) -> bool {
    for node in cluster.node_numbers() {
        let reply = cluster.api(node).get(&format!("/v1/verify?until={}", timestamp_text(until))).await;
        let is_decided = reply.is_ok_and(|reply| {
            let verified_until = reply.body["until"].as_str().and_then(parse_timestamp);
            verified_until >= Some(until) && ["pending", "missing"].iter().all(|open| reply.body[open] == 0)
        });
        if !is_decided {
            return false;
        }
    }
    true
}
