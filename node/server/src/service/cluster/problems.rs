//! Lists what is wrong with the cluster itself. The status shows this list, and the leader reports its changes.

use campanile_api::cluster::{ClusterProblem, Node};
use campanile_core::machine::Machine;
use campanile_core::time::Timestamp;

use super::{Survey, summary};
use crate::cluster_handle::ClusterStatus;
use crate::disk_guard::DiskGuard;
use crate::fitness::Fitness;
use crate::service::cluster_warnings::{certificates, secrets_without_key, unsound_snapshot};

/// Returns the problems of all nodes, the gravest first.
pub(super) fn of_cluster(
    survey: &Survey,
    machine: &Machine,
    fitness: &Fitness,
    now: Timestamp,
) -> Vec<ClusterProblem> {
    let Survey { status: ClusterStatus { nodes, .. }, progress, reports, .. } = survey;
    let stop = (!summary::is_committing(nodes, progress)).then(|| {
        // A subject has room for only a few words.
        let summary = summary::of(nodes, progress).1;
        let (up, consequence) = summary.trim_end_matches('.').split_once(": ").unwrap_or_default();
        ClusterProblem::of_cluster(ClusterProblem::JOBS_STOPPED, format!("{consequence} ({up})"))
    });
    let held = machine.held_gap_at(now).map(|_| {
        let detail =
            "no jobs start, because the cluster is held after a restore: see `campanile cluster release`";
        ClusterProblem::of_cluster(ClusterProblem::RESTORE_HELD, detail.into())
    });
    let secrets =
        secrets_without_key(fitness).map(|detail| ClusterProblem::of_cluster("secrets_key", detail));
    let seen = nodes.iter().filter_map(lost).chain(nodes.iter().filter_map(unfit));
    let stated = reports.values().flat_map(|report| report.problems.iter().cloned());
    stop.into_iter().chain(held).chain(seen).chain(secrets).chain(stated).collect()
}

/// Returns the problems that this node tells the others about.
pub(super) fn of_this_node(status: &ClusterStatus, disk: &DiskGuard, now: Timestamp) -> Vec<ClusterProblem> {
    let id = status.node.0;
    let low = disk.own_free().zip(disk.limit()).filter(|(free, limit)| free < limit).map(|(free, limit)| {
        let (free, limit) = (free >> 20, limit >> 20);
        let detail = format!("the disk of node {id} has {free} MiB left, and needs {limit} MiB: make room");
        ClusterProblem::of_node("disk_low", id, detail)
    });
    let unsound = status.unsound_snapshot.as_deref().map(|why| unsound_snapshot(status, why));
    let backup = unsound.map(|detail| ClusterProblem::of_node("backup", id, detail));
    low.into_iter().chain(backup).chain(certificates(status, now)).collect()
}

fn lost(node: &Node) -> Option<ClusterProblem> {
    let why = node.problem.as_ref().map_or("it does not respond", |problem| &problem.detail);
    let detail = format!("node {} ({}) is not up: {why}", node.id, node.peer_address);
    (!node.is_up()).then(|| ClusterProblem::of_node(ClusterProblem::NODE_LOST, node.id, detail))
}

fn unfit(node: &Node) -> Option<ClusterProblem> {
    let detail = format!("node {} is not fit: {}", node.id, node.unfit.as_ref()?.detail);
    node.is_up().then(|| ClusterProblem::of_node("node_unfit", node.id, detail))
}
