//! Nodes with empty disks whose list of peers is outdated: it names no node that has the data of the cluster.

use std::ops::Range;

use crate::cluster::{Cluster, Disk, dialer, fatal_reason, hello, poll, short_lease, within};
use campanile_core::primitives::id::NodeId;
use campanile_core::state::FIRST_JOINED_NODE;
use campanile_raft::identity::{Identity, NodeOrigin};
use campanile_raft::transport::auth::ANY_NODE;
use campanile_raft::{Consensus, MembershipError, StartError};
use tokio::task::JoinHandle;

/// The nodes that create the cluster. Each lists only the founders.
const FOUNDERS: Range<usize> = 0..3;
/// The nodes that join later.
const ADDED: Range<usize> = 3..5;

type Starting = (usize, JoinHandle<Result<Consensus, StartError>>);

async fn begin_founder(cluster: &mut Cluster, node: usize) -> Starting {
    let (mut options, listener) = (cluster.options(node), cluster.listener(node).await);
    options.peers.truncate(FOUNDERS.len());
    (node, tokio::spawn(Consensus::start(options, listener)))
}

async fn finish(cluster: &mut Cluster, starts: impl IntoIterator<Item = Starting>) {
    for (node, start) in starts {
        cluster.nodes.insert(node, within(start).await.unwrap().unwrap());
    }
}

async fn start_founders(cluster: &mut Cluster) {
    let mut starts = Vec::new();
    for node in FOUNDERS {
        starts.push(begin_founder(cluster, node).await);
    }
    finish(cluster, starts).await;
}

fn assert_no_founder(cluster: &Cluster) {
    let ids: Vec<NodeId> = cluster.nodes.values().map(Consensus::node).collect();
    assert!(ids.iter().all(|id| id.0 >= FIRST_JOINED_NODE), "{ids:?}");
}

/// Waits until every running node knows exactly the running nodes as voters.
async fn all_vote(cluster: &Cluster) {
    let mut running: Vec<NodeId> = cluster.nodes.values().map(Consensus::node).collect();
    running.sort();
    poll(|| async { cluster.nodes.keys().all(|node| cluster.voters(*node) == running).then_some(()) }).await;
}

/// Returns a cluster that runs on the added nodes alone. The founders are stopped and their disks are empty. The
/// first founder is still a voter, and the others were removed.
async fn cluster_without_founders() -> Cluster {
    let mut cluster = Cluster::new(ADDED.end, Disk::Memory).await;
    cluster.tune = short_lease;
    start_founders(&mut cluster).await;
    for node in ADDED {
        cluster.start(node).await;
        all_vote(&cluster).await;
    }
    for node in FOUNDERS.rev() {
        let id = cluster.nodes[&node].node();
        cluster.stop(node).await;
        cluster.wipe(node);
        if node != FOUNDERS.start {
            poll(|| async {
                let removed = cluster.nodes[&cluster.leader().await.0].remove_node(id).await;
                // After an election, the new leader may have completed an earlier attempt.
                matches!(removed, Ok(()) | Err(MembershipError::NoSuchNode(_))).then_some(())
            })
            .await;
            all_vote(&cluster).await;
        }
    }
    cluster
}

#[tokio::test(start_paused = true)]
async fn a_node_joins_through_the_member_that_contacts_its_address() {
    let mut cluster = cluster_without_founders().await;
    let start = begin_founder(&mut cluster, 0).await;
    finish(&mut cluster, [start]).await;
    all_vote(&cluster).await;
    let applied = cluster.ticks(3).await;
    cluster.agreed(applied).await;
    cluster.stop_all().await;
}

#[tokio::test(start_paused = true)]
async fn founders_that_start_together_join_the_running_cluster() {
    let mut cluster = cluster_without_founders().await;
    start_founders(&mut cluster).await;
    assert_no_founder(&cluster);
    all_vote(&cluster).await;
    cluster.stop_all().await;
}

#[tokio::test(start_paused = true)]
async fn founders_do_not_create_a_second_cluster_while_the_first_has_no_leader() {
    let mut cluster = cluster_without_founders().await;
    cluster.stop(4).await;
    let (dialer, mut starts) = (dialer("test", "not told"), vec![begin_founder(&mut cluster, 0).await]);
    poll(|| async {
        let refused = hello(&dialer, cluster.address(0), ANY_NODE).await.err()?;
        refused.to_string().contains(cluster.address(3)).then_some(())
    })
    .await;
    // No member contacts the other founders, because they were removed.
    for node in [1, 2] {
        starts.push(begin_founder(&mut cluster, node).await);
        poll(|| async { hello(&dialer, cluster.address(node), ANY_NODE).await.ok() }).await;
    }
    cluster.start(4).await;
    finish(&mut cluster, starts).await;
    assert_no_founder(&cluster);
    all_vote(&cluster).await;
    cluster.stop_all().await;
}

#[tokio::test(start_paused = true)]
async fn a_node_that_has_joined_reports_its_cluster_before_it_has_a_log() {
    let mut cluster = Cluster::new(2, Disk::Memory).await;
    std::fs::create_dir(cluster.data(0)).unwrap();
    Identity::new("test", FIRST_JOINED_NODE, NodeOrigin::Joined).write(&cluster.data(0)).unwrap();
    cluster.start(0).await;
    let hello = hello(&dialer("test", "not told"), cluster.address(0), ANY_NODE).await.unwrap();
    assert_eq!((hello.initialised, hello.members), (true, Vec::new()));
    cluster.stop_all().await;
}

#[tokio::test(start_paused = true)]
async fn a_first_founder_stops_if_it_finds_a_cluster_that_it_does_not_belong_to() {
    let mut cluster = Cluster::new(2, Disk::Memory).await;
    cluster.tune = |options| options.peers = vec![options.peer_address.clone()];
    cluster.start(1).await;
    cluster.leader().await;
    std::fs::create_dir(cluster.data(0)).unwrap();
    Identity::new("test", 1, NodeOrigin::Founder).write(&cluster.data(0)).unwrap();
    cluster.tune = |_| ();
    let reason = match cluster.try_start(0).await {
        Ok(()) => {
            let founder = cluster.nodes.remove(&0).unwrap();
            let reason = fatal_reason(&founder).await;
            within(founder.stop()).await;
            reason
        }
        Err(error) => error.to_string(),
    };
    assert!(reason.contains(&format!("{} belongs to another one", cluster.address(1))), "{reason}");
    cluster.stop_all().await;
}
