//! What a new leader may conclude from the votes that it got.

use std::sync::{Arc, Mutex};

use campanile_raft::transport::network::{
    Body, Network, Request, RequestFailed, Response, full_body, read_body,
};
use campanile_raft::transport::{Purpose, message, path};
use futures_util::future::{BoxFuture, join_all};

use crate::cluster::paused_time::MemoryNetwork;
use crate::cluster::{Cluster, Disk, tick};

/// For each append that a node has sent: its term, and the index of its first entry.
static APPENDS: Mutex<Vec<(u64, u64)>> = Mutex::new(Vec::new());

struct RecordingNetwork;

impl Network for RecordingNetwork {
    fn send(
        &self,
        address: &str,
        purpose: Purpose,
        request: Request<Body>,
    ) -> BoxFuture<'static, Result<Response<Body>, RequestFailed>> {
        let address = address.to_owned();
        Box::pin(async move {
            let (head, body) = request.into_parts();
            let body = read_body(body).await.unwrap();
            if head.uri.path() == path::APPEND {
                let append = message::append(body.clone()).unwrap();
                let first =
                    append.entries.first().map(|entry| (append.vote.leader_id.term, entry.log_id.index));
                APPENDS.lock().unwrap().extend(first);
            }
            MemoryNetwork.send(&address, purpose, Request::from_parts(head, full_body(body))).await
        })
    }
}

#[tokio::test(start_paused = true)]
async fn a_new_leader_does_not_search_for_the_end_of_the_log_of_a_voter() {
    let mut cluster = Cluster::started_with(3, Disk::Memory, |options| {
        options.network = Some(Arc::new(RecordingNetwork));
    })
    .await;
    while cluster.nodes[&0].applied().0 < 500 {
        let (_, proposer) = cluster.leader().await;
        join_all((0..500).map(|_| proposer.propose(cluster.now(), tick))).await;
    }
    let shared = cluster.ticks(1).await;
    cluster.agreed(shared).await;
    let behind = (cluster.leader().await.0 + 1) % 3;
    cluster.stop(behind).await;
    cluster.agreed(cluster.ticks(20).await).await;
    let (leader, proposer) = cluster.leader().await;
    cluster.stop(leader).await;

    // The third node needs the vote of this one.
    cluster.start(behind).await;
    let (_, successor) = cluster.next_leader(&proposer).await;
    cluster.agreed(cluster.ticks(1).await).await;
    let appends = APPENDS.lock().unwrap().clone();
    let earliest =
        appends.iter().filter(|(term, _)| *term == successor.term().0).map(|(_, first)| *first).min();
    assert!(earliest > Some(shared.0), "{earliest:?} is not after {shared}");
    cluster.stop_all().await;
}
