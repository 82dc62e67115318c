//! What a new leader may conclude from the votes that it got.
#![allow(clippy::unwrap_used)]

use std::future::ready;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use campanile_raft::ClusterSecret;
use campanile_raft::transport::handshake::Credentials;
use campanile_raft::transport::lanes::HttpPool;
use campanile_raft::transport::network::{Body, Network, Request, RequestFailed, Response};
use campanile_raft::transport::{Purpose, path};
use futures_util::future::{BoxFuture, join_all};

use crate::cluster::{Cluster, Disk, poll, tick};

/// More than twice as many as one append carries, so that the search for the end of a log has several steps.
const ENTRIES: u64 = 9_000;

static LOSES_APPENDS: AtomicBool = AtomicBool::new(false);

/// A network that can lose all appends and heartbeats, but no votes.
struct LossyNetwork(HttpPool);

impl Network for LossyNetwork {
    fn send(
        &self,
        address: &str,
        purpose: Purpose,
        request: Request<Body>,
    ) -> BoxFuture<'static, Result<Response<Body>, RequestFailed>> {
        if request.uri().path() == path::APPEND && LOSES_APPENDS.load(Ordering::Relaxed) {
            return Box::pin(ready(Err(RequestFailed { sent: false, why: "lost".into() })));
        }
        self.0.send(address, purpose, request)
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_vote_shows_which_entries_a_peer_has_but_is_no_heartbeat() {
    let mut cluster = Cluster::started_with(3, Disk::Memory, |options| {
        let credentials = Credentials::new("test", Some(&ClusterSecret::new("not told")));
        options.network = Some(Arc::new(LossyNetwork(HttpPool::new(credentials))));
        options.watchdog.quorum_leases = None;
    })
    .await;
    while cluster.nodes[&0].applied().0 < ENTRIES {
        let (_, proposer) = cluster.leader().await;
        join_all((0..500).map(|_| proposer.propose(cluster.now(), tick))).await;
    }
    cluster.agreed(cluster.ticks(1).await).await;
    LOSES_APPENDS.store(true, Ordering::Relaxed);
    let term = cluster.nodes.values().map(|node| node.status().term).max().unwrap();

    let elected = poll(|| async {
        cluster.nodes.values().map(|node| node.status()).find(|status| {
            let mut others = status.members.iter().filter(|member| member.node != status.node);
            status.term > term && others.any(|member| member.lag.is_some_and(|lag| lag < ENTRIES / 2))
        })
    })
    .await;
    assert_eq!((elected.quorum_age, elected.leader_with_quorum), (None, None), "no peer has answered");
    let mut others = elected.members.iter().filter(|member| member.node != elected.node);
    assert!(others.all(|member| member.ack_age.is_none()), "{elected:?}");

    LOSES_APPENDS.store(false, Ordering::Relaxed);
    cluster.agreed(cluster.ticks(5).await).await;
    cluster.stop_all().await;
}
