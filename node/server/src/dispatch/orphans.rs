//! Ends the webhook attempts of a node that is gone, so that they are retried before their leases expire.
//!
//! The node may only be unreachable, and the receiver may still be working on its request. So this applies only to
//! firings whose attempts can overlap. It is an ordinary report of a broken connection, after which the retry policy
//! decides. A run that holds its job or its key is ended only if its request has just begun. An older one is probably a long
//! job, and the next run would start beside it.

use std::time::Duration;

use campanile_core::machine::command::SettleAttempt;
use campanile_core::model::attempt::{AttemptReport, AttemptResult, Holder};
use campanile_core::model::definition::Delivery;
use campanile_core::model::firing::Firing;
use campanile_core::model::retry::wait_after;
use campanile_core::primitives::format::FormatVersion;
use campanile_core::primitives::id::NodeId;
use campanile_core::primitives::time::{Span, Timestamp};
use campanile_raft::runtime::poll_interval;
use tokio::time::{Instant, sleep};

use super::{DispatchContext, webhook_of};
use crate::cluster::handle::ClusterStatus;
use crate::lease_commands::split_reports;

/// How often the leader checks whether all nodes respond.
const POLL: Duration = Duration::from_millis(100);
/// Time between two scans of all leases while a node is unreachable.
const RESCAN: Duration = Duration::from_secs(1);
/// Time limit for committing the reports.
const TIMEOUT: Duration = Duration::from_secs(2);

/// The age up to which the request of a run that holds its job is ended.
const YOUNG: Span = Span::from_secs(5);

/// Ends the attempts of unreachable nodes whenever this node leads. Never returns.
pub(super) async fn watch_nodes(context: &DispatchContext) {
    loop {
        sleep(poll_interval(POLL)).await;
        let suspects =
            if context.cluster.is_leader() { unreachable(&context.cluster.status()) } else { Vec::new() };
        if suspects.is_empty() {
            continue;
        }
        let mut orphans = find(context, &suspects);
        if !orphans.is_empty() {
            // A node with a slow disk acknowledges no log entries either, but it responds to a probe.
            let gone = unreachable(&context.cluster.probed_status().await);
            // A leader that is cut off itself must not end the attempts of the others when it returns.
            if context.cluster.read_barrier().await.is_ok() && context.cluster.is_leader() {
                orphans.retain(|(node, _)| gone.iter().any(|(other, _)| other == node));
                report(context, orphans).await;
            }
        }
        sleep(RESCAN).await;
    }
}

/// Ends the attempts of an earlier process of this node. Call it before this process starts any.
pub(super) async fn end_own(context: &DispatchContext) {
    report(context, find(context, &[(context.cluster.node(), None)])).await;
}

/// Returns the unreachable nodes, each with the time since when it is, if that is known.
fn unreachable(status: &ClusterStatus) -> Vec<(NodeId, Option<Timestamp>)> {
    let gone = status.nodes.iter().filter(|node| node.reachable == Some(false));
    gone.map(|node| (NodeId(node.id), node.problem.as_ref().and_then(|it| it.since).map(|at| at.0))).collect()
}

/// Returns a report for each attempt of these nodes that can be retried now.
fn find(context: &DispatchContext, nodes: &[(NodeId, Option<Timestamp>)]) -> Vec<(NodeId, SettleAttempt)> {
    let (state, now) = (context.cluster.state(), context.clock.now());
    let orphan = |firing: &Firing| {
        let lease = firing.lease()?;
        let (node, gone_at) = *nodes.iter().find(|(node, _)| lease.holder == Holder::Node(*node))?;
        if firing.claim.0.is_some() && gone_at.unwrap_or(now).since(lease.started_at) > YOUNG {
            return None;
        }
        let error = format!("node {node} stopped responding before it reported a result");
        let (result, sent_at) = (AttemptResult::Broken, lease.started_at);
        let report = AttemptReport::new(result, sent_at, &error);
        Some((node, SettleAttempt::new(firing.id, lease.attempt, report)))
    };
    let running = state.due().leases().filter_map(|(_, id)| state.firing(id));
    running
        .filter(|firing| can_retry(firing, now, state.format_level()))
        .filter_map(|firing| orphan(firing))
        .collect()
}

/// Returns true if another attempt would follow, and may run beside this one. A last attempt keeps its lease, because
/// its node can still return with a success.
fn can_retry(firing: &Firing, now: Timestamp, format: FormatVersion) -> bool {
    let policy = &firing.definition.policy;
    let retry_at = now + wait_after(&policy.retry, firing.id, firing.attempt);
    webhook_of(firing).is_some()
        && policy.delivery == Delivery::AtLeastOnce
        && firing.may_outlive_lease()
        && !firing.awaits_timeout()
        && firing.cancel_requested_at.is_none()
        && firing.attempt.0 < policy.retry.max_attempts
        && retry_at < firing.deadline()
        && !firing.yields_to_next_run(now, retry_at, format)
}

async fn report(context: &DispatchContext, orphans: Vec<(NodeId, SettleAttempt)>) {
    for reports in split_reports(orphans.into_iter().map(|(_, report)| report).collect(), None) {
        let attempts = reports.settles.len();
        match context
            .lease_commands
            .submit(reports, Instant::now() + TIMEOUT + context.cluster.allowance())
            .await
        {
            Ok(_) => tracing::info!(attempts, "retrying the webhooks that were in flight on a lost node"),
            Err(error) => return tracing::debug!(%error, "the attempts of a lost node were not ended"),
        }
    }
}
