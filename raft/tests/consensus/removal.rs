//! Removed nodes: each detects its removal and stops for good, and the other nodes continue.

use std::time::Duration;

use super::short_logs;
use crate::cluster::{Cluster, Disk, dialer, fatal_reason, poll, short_lease, within};
use campanile_core::primitives::id::NodeId;
use campanile_raft::transport::auth::ANY_NODE;
use campanile_raft::transport::client::Target;
use campanile_raft::transport::digest::DigestResponse;
use campanile_raft::transport::message::{self, JoinRequest, JoinResponse, KnownMember};
use campanile_raft::transport::{Purpose, path};
use campanile_raft::{Options, Peer, REMOVED, StartError};
use campanile_storage::ledger::Digest;

/// Removes a node through the leader. Returns its id.
async fn remove(cluster: &Cluster, node: NodeId) {
    let (leader, _) = cluster.leader_in_contact().await;
    within(cluster.nodes[&leader].remove_node(node)).await.unwrap();
}

/// Waits until a node stops. Asserts that it refuses to start again, every time.
async fn stops_for_good(cluster: &mut Cluster, node: usize) {
    let consensus = cluster.nodes.remove(&node).unwrap();
    assert_eq!(fatal_reason(&consensus).await, REMOVED);
    assert!(consensus.is_removed());
    within(consensus.stop()).await;
    for _ in 0..2 {
        let refused = cluster.try_start(node).await;
        assert!(matches!(refused, Err(StartError::Removed)), "{refused:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_removed_follower_stops_and_rejoins_with_an_empty_disk() {
    let mut cluster = Cluster::new(3, Disk::Memory).await;
    // The removed node may need eight leases to notice. It is the second node, because the first one leads.
    let tune_node = |node: usize, options: &mut Options| {
        if node == 1 {
            short_lease(options);
        }
    };
    cluster.start_all_with(tune_node).await;
    cluster.ticks(3).await;
    let (leader, _) = cluster.leader().await;
    let removed = (leader + 1) % 3;
    remove(&cluster, cluster.nodes[&removed].node()).await;
    stops_for_good(&mut cluster, removed).await;
    cluster.ticks(3).await;
    cluster.wipe(removed);
    cluster.start(removed).await;
    let id = cluster.nodes[&removed].node();
    poll(|| async { cluster.voters(removed).contains(&id).then_some(()) }).await;
    assert_eq!(cluster.voters(removed).len(), 3);
    cluster.stop_all().await;
}

#[tokio::test(start_paused = true)]
async fn a_node_that_is_removed_while_it_is_down_stops_when_it_is_started() {
    // Short logs, so that a node that was down cannot learn of its removal from the log alone.
    let mut cluster = Cluster::started_with(3, Disk::Memory, short_logs).await;
    cluster.ticks(3).await;
    let (leader, _) = cluster.leader().await;
    let removed = (leader + 1) % 3;
    let (id, last) = (cluster.nodes[&removed].node(), cluster.nodes[&removed].status().last_log);
    cluster.stop(removed).await;
    remove(&cluster, id).await;
    while cluster.nodes[&leader].status().log.purged.is_none_or(|purged| purged <= last) {
        cluster.ticks(60).await;
    }
    // It asks about its membership after eight leases without a leader.
    cluster.tune = short_lease;
    cluster.start(removed).await;
    stops_for_good(&mut cluster, removed).await;
    cluster.ticks(3).await;
    cluster.stop_all().await;
}

#[tokio::test(start_paused = true)]
async fn a_leader_that_removes_itself_stops_and_another_node_leads() {
    let mut cluster = Cluster::started(3, Disk::Memory).await;
    cluster.ticks(3).await;
    let (leader, proposer) = cluster.leader().await;
    remove(&cluster, cluster.nodes[&leader].node()).await;
    let (next, _) = cluster.next_leader(&proposer).await;
    assert_ne!(next, leader);
    stops_for_good(&mut cluster, leader).await;
    cluster.ticks(3).await;
    cluster.stop_all().await;
}

/// Sends a join request to the leader, as node `node` with this knowledge of its own membership.
async fn send_join(cluster: &Cluster, node: u64, known: KnownMember) -> JoinResponse {
    let dialer = dialer("test", "not told");
    let (leader, _) = cluster.leader().await;
    let target = Target { address: cluster.address(leader).into(), node: ANY_NODE };
    let peer = Peer { peer_address: "nowhere:1".into(), api_address: String::new() };
    let request =
        message::encode(&JoinRequest { peer: (&peer).into(), node: Some(node), known: Some(known) });
    let response =
        dialer.request(&target, Purpose::Forward, path::JOIN, request, Duration::from_secs(10)).await;
    message::decode(&response.unwrap()).unwrap()
}

#[tokio::test(start_paused = true)]
async fn only_a_later_committed_membership_of_the_same_cluster_removes_a_node() {
    let mut cluster = Cluster::started(3, Disk::Memory).await;
    cluster.ticks(3).await;
    let (leader, _) = cluster.leader().await;
    let removed = (leader + 1) % 3;
    // A follower may not have applied anything yet.
    let ledger = poll(|| async {
        let end = DigestResponse::from(Digest::from(cluster.nodes[&removed].ledger().head()));
        matches!(end, DigestResponse::At { .. }).then_some(end)
    })
    .await;
    let id = cluster.nodes[&removed].node();
    cluster.stop(removed).await;
    remove(&cluster, id).await;
    let now = cluster.nodes[&leader].status().last_log.0;
    let DigestResponse::At { index, n, hash } = ledger else { panic!("{ledger:?}") };
    let (later, other) =
        (DigestResponse::At { index: now + 9, n, hash }, DigestResponse::At { index, n, hash: [7; 16] });
    // The leader's metrics show the committed removal a moment later.
    let before = KnownMember { index: 0, ledger };
    poll(|| async { (send_join(&cluster, id.0, before).await == JoinResponse::Removed).then_some(()) }).await;
    for (what, known, is_removed) in [
        ("it was a member before", before, true),
        ("it was made a member since", KnownMember { index: now + 1, ledger }, false),
        ("a node without a ledger", KnownMember { index: 0, ledger: DigestResponse::Empty }, false),
        ("a node that is further", KnownMember { index: 0, ledger: later }, false),
        ("a node of another cluster", KnownMember { index: 0, ledger: other }, false),
    ] {
        let response = send_join(&cluster, id.0, known).await;
        assert_eq!(response == JoinResponse::Removed, is_removed, "{what}: {response:?}");
    }
    assert_eq!(cluster.voters(leader).len(), 2, "no node was added again");
    cluster.stop_all().await;
}
