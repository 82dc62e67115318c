//! Waits until a cluster has finished its work, then collects the history that the checker needs.
//!
//! If the work does not finish in time, the history is collected anyway, and the checker reports what is missing.

use std::time::Duration;

use anyhow::Result;
use campanile_core::primitives::time::Timestamp;
use tokio::time::{Instant, sleep};

use crate::cluster::Cluster;
use crate::history_checker::{CheckResult, Expectation, History, check_history, has_unfinished_firings};
use crate::ledger_reader::{Ledger, Position};
use crate::receiver::{Call, Receiver};
use crate::verify_command;
use crate::wait;

/// After a node is killed, its firings are retried when their leases end: the longest timeout in the tests (30 s), the
/// lease margin (10 s), and one retry.
const FINISH_WITHIN: Duration = Duration::from_secs(75);
/// How long a node may take to receive the rows that another node has.
const CAUGHT_UP_WITHIN: Duration = Duration::from_secs(20);
const POLL_INTERVAL: Duration = Duration::from_millis(300);

/// Waits until everything up to `until` is decided and delivered, then verifies and checks all ledgers. Fails if a node
/// does not answer, or `campanile verify` prints no result.
pub async fn check_after_delivery(
    cluster: &Cluster,
    receiver: &Receiver,
    until: Timestamp,
) -> Result<CheckResult> {
    Ok(check_history(&collect_history(cluster, receiver, until).await?))
}

/// As [`check_after_delivery`], for receivers that may reject a firing permanently: waits until every firing up to
/// `until` has ended. `calls` returns the calls that have arrived at receivers and workers.
pub async fn check_after_settling(
    cluster: &Cluster,
    calls: impl Fn() -> Vec<Call>,
    until: Timestamp,
) -> Result<CheckResult> {
    Ok(check_history(&collect_history_for(Expectation::Settled, cluster, &calls, until).await?))
}

/// Collects the history without checking it.
pub async fn collect_history(cluster: &Cluster, receiver: &Receiver, until: Timestamp) -> Result<History> {
    collect_history_for(Expectation::Delivered, cluster, &|| receiver.calls(), until).await
}

/// Collects the history for the given expectation.
pub async fn collect_history_for(
    expectation: Expectation,
    cluster: &Cluster,
    calls: &impl Fn() -> Vec<Call>,
    until: Timestamp,
) -> Result<History> {
    let mut history = History {
        ledgers: vec![(1, Ledger::default())],
        position: Position { index: 0, n: 0 },
        verify_outputs: Vec::new(),
        calls: Vec::new(),
        until,
        expectation,
    };
    finish(cluster, calls, &mut history).await?;
    // Collect the calls before the ledgers. Otherwise a call could arrive whose lease is not in the rows that were
    // read.
    history.calls = calls();
    history.ledgers.extend(cluster.node_numbers().skip(1).map(|node| (node, Ledger::default())));
    read_all_to_same_end(cluster, &mut history).await?;
    // Verify when all nodes have the same rows and before the ledgers are read on, because the reported ends must be in
    // the rows.
    history.verify_outputs = verify_command::verify_every_ledger(cluster, until).await?;
    read_all_to_same_end(cluster, &mut history).await?;
    Ok(history)
}

/// Waits until the first node's ledger has no unfinished firing, up to [`FINISH_WITHIN`].
async fn finish(cluster: &Cluster, calls: &impl Fn() -> Vec<Call>, history: &mut History) -> Result<()> {
    let deadline = Instant::now() + FINISH_WITHIN;
    loop {
        let (node, ledger) = &mut history.ledgers[0];
        let api = cluster.api(*node);
        // The order matters: everything that the node reports as decided is in the rows that are read afterwards.
        let is_decided = verify_command::has_decided_all(cluster, history.until).await;
        ledger.read_on(&api).await?;
        history.position = ledger.last().unwrap_or(history.position);
        history.calls = calls();
        let is_over = is_decided && !has_unfinished_firings(history);
        if is_over || Instant::now() >= deadline {
            return Ok(());
        }
        sleep(POLL_INTERVAL).await;
    }
}

/// Reads every ledger up to the end of the longest.
async fn read_all_to_same_end(cluster: &Cluster, history: &mut History) -> Result<()> {
    for (node, ledger) in &mut history.ledgers {
        ledger.read_on(&cluster.api(*node)).await?;
    }
    let furthest = history.ledgers.iter().filter_map(|(_, ledger)| ledger.last()).max();
    history.position = furthest.unwrap_or(history.position);
    for (node, ledger) in &mut history.ledgers {
        read_up_to(cluster, *node, ledger, history.position).await;
    }
    Ok(())
}

/// Waits until a node has the row at `position`. If it never does, the checker reports it.
async fn read_up_to(cluster: &Cluster, node: usize, ledger: &mut Ledger, position: Position) {
    let api = cluster.api(node);
    wait::poll_until(CAUGHT_UP_WITHIN, async || {
        let read = ledger.read_on(&api).await;
        (read.is_ok() && ledger.last() >= Some(position)).then_some(())
    })
    .await;
}
