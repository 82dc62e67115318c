//! Ledger rows about the cluster itself: membership changes and outages. Also tests retention on all nodes.

use super::short_logs_and_segments;
use crate::cluster::{Cluster, Disk, poll, within};
use campanile_core::machine::command::{Operation, TruncateLedger, WriteCheckpoint};
use campanile_core::model::event::{Event, EventRow};
use campanile_core::model::reply::Reply;
use campanile_core::primitives::id::{LogIndex, NodeId};
use campanile_core::primitives::time::Timestamp;
use campanile_raft::versioned;
use campanile_storage::ledger::Position;

/// Returns every row in the ledger of a node.
fn events(cluster: &Cluster, node: usize) -> Vec<EventRow> {
    let rows = cluster.nodes[&node].ledger().read(None, usize::MAX, usize::MAX).unwrap();
    rows.iter().map(|row| versioned::decode_row(&row.body).unwrap()).collect()
}

fn outages(cluster: &Cluster, node: usize) -> Vec<(Timestamp, Timestamp)> {
    let outages = events(cluster, node).into_iter().filter_map(|row| match row.event {
        Event::Outage { from, to } => Some((from, to)),
        _ => None,
    });
    outages.collect()
}

/// Writes a ledger checkpoint. Returns the index at which it starts.
async fn write_checkpoint(cluster: &Cluster) -> LogIndex {
    assert_eq!(
        cluster.commit(&Operation::WriteCheckpoint(WriteCheckpoint { after: None, most: 10 })).await.0,
        Reply::Changed(true)
    );
    let (leader, _) = cluster.leader().await;
    cluster.nodes[&leader].machine().keeping().restated.last().unwrap().from
}

/// Returns the oldest visible row. Asserts that it is the same on all running nodes.
async fn oldest(cluster: &Cluster) -> Option<Position> {
    let firsts: Vec<_> = cluster.nodes.values().map(|node| node.ledger().first().unwrap()).collect();
    assert!(firsts.iter().all(|first| *first == firsts[0]), "{firsts:?}");
    firsts[0]
}

#[tokio::test(start_paused = true)]
async fn a_membership_change_writes_the_same_row_on_all_nodes() {
    let mut cluster = Cluster::started(3, Disk::Memory).await;
    cluster.rows(1).await;
    let (leader, _) = cluster.leader_in_contact().await;
    let out = (0..3).find(|node| *node != leader).unwrap();
    let id = cluster.nodes[&out].node();
    within(cluster.nodes[&leader].remove_node(id)).await.unwrap();
    cluster.stop(out).await;
    let now = cluster.rows(1).await;
    cluster.agreed(now).await;
    let left: Vec<NodeId> = [1, 2, 3].map(NodeId).into_iter().filter(|node| *node != id).collect();
    let changes: Vec<_> = events(&cluster, leader)
        .into_iter()
        .filter_map(|row| match row.event {
            Event::MembersChanged { voters, .. } => Some(voters),
            _ => None,
        })
        .collect();
    assert_eq!(changes.last(), Some(&left), "{changes:?}");
    cluster.stop_all().await;
}

#[tokio::test(start_paused = true)]
async fn an_outage_is_recorded_after_all_nodes_were_down_but_not_after_a_transfer() {
    let mut cluster = Cluster::started(3, Disk::Sled).await;
    cluster.rows(3).await;
    let (leader, proposer) = cluster.leader_in_contact().await;
    let successor = (0..3).find(|node| *node != leader).unwrap();
    let successor_id = cluster.nodes[&successor].node();
    within(cluster.nodes[&leader].transfer(successor_id)).await.unwrap();
    let (leader, _) = cluster.next_leader(&proposer).await;
    let now = cluster.rows(3).await;
    cluster.agreed(now).await;
    assert_eq!(outages(&cluster, leader), []);
    let down = cluster.now();
    cluster.stop_all().await;
    cluster.advance_clock(60_000);
    for node in 0..3 {
        cluster.start(node).await;
    }
    let (leader, _) = cluster.leader().await;
    let now = cluster.rows(1).await;
    cluster.agreed(now).await;
    assert_eq!(outages(&cluster, leader), [(down, cluster.now())]);
    cluster.stop_all().await;
}

#[tokio::test(start_paused = true)]
#[ignore = "slow"]
async fn rows_deleted_by_retention_stay_deleted_on_every_node() {
    let mut cluster = Cluster::started_with(3, Disk::Sled, short_logs_and_segments).await;
    cluster.rows(120).await;
    let (leader, _) = cluster.leader().await;
    let away = (0..3).find(|node| *node != leader).unwrap();
    cluster.agreed(cluster.nodes[&leader].applied()).await;
    let last = cluster.nodes[&away].status().last_log;
    cluster.stop(away).await;
    // Its own rows end before those that retention keeps, so the transfer cannot continue them.
    cluster.rows(1).await;
    let checkpoint = write_checkpoint(&cluster).await;
    let (dropped, _) =
        cluster.commit(&Operation::TruncateLedger(TruncateLedger { before: checkpoint })).await;
    assert_eq!(dropped, Reply::Changed(true));
    let now = cluster.rows(1).await;
    cluster.agreed(now).await;
    let first = Some(Position::new(checkpoint.0, 0));
    assert_eq!(oldest(&cluster).await, first);
    // Files are removed only up to the newest snapshot. A slow machine may have removed all dropped rows already.
    let after = cluster.rows(60).await;
    poll(|| async {
        cluster.rows(1).await;
        let node = &cluster.nodes[&leader];
        (node.status().log.snapshot >= Some(checkpoint) && node.ledger().base().rows > 60).then_some(())
    })
    .await;
    assert!(cluster.nodes[&leader].ledger().base().rows < after.0);
    // A node that was down receives a snapshot, and ledger rows from the floor on.
    while cluster.nodes[&leader].status().log.purged.is_none_or(|purged| purged <= last) {
        cluster.rows(60).await;
    }
    cluster.start(away).await;
    let now = cluster.rows(1).await;
    cluster.agreed(now).await;
    assert_eq!(oldest(&cluster).await, first);
    assert_eq!(
        cluster.nodes[&away].ledger().base().index() + 1,
        checkpoint.0,
        "the node received no older rows"
    );
    // After a restart, a node hides the same rows.
    cluster.stop_all().await;
    for node in 0..3 {
        cluster.start(node).await;
    }
    let now = cluster.rows(1).await;
    cluster.agreed(now).await;
    assert_eq!(oldest(&cluster).await, first);
    cluster.stop_all().await;
}
