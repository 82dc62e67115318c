//! Sends requests to a running node over its own connection.
#![allow(clippy::unwrap_used)]

use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};

use campanile_core::command::{Operation, Tick};
use campanile_core::time::Timestamp;
use campanile_storage::log::{Limits, Log};
use openraft::raft::AppendEntriesRequest;
use tokio::net::TcpListener;
use tokio::time::timeout;

use super::*;
use crate::transport::Purpose;
use crate::transport::auth::ANY_NODE;
use crate::transport::client::{CallError, Target};
use crate::transport::transfer_progress::Transfer;
use crate::types::Peer;
use crate::{Consensus, Options};

const DEADLINE: Duration = Duration::from_secs(60);

/// Starts a cluster with one node. Its log is written only while `writes` is true.
async fn founder(data: &Path, writes: Arc<AtomicBool>) -> Consensus {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap().to_string();
    let mut options = Options::new("alpha", data, &address, Arc::new(|| Timestamp::from_millis(1_000)));
    options.start_log = Arc::new(move |store| {
        let (log, mut writer) = Log::without_thread(store, Limits::default())?;
        let writes = Arc::clone(&writes);
        std::thread::spawn(move || {
            while !writer.is_finished() {
                if writes.load(Ordering::Relaxed) {
                    writer.run_once();
                }
                std::thread::sleep(Duration::from_millis(1));
            }
        });
        Ok(log)
    });
    let consensus = Consensus::start(options, listener).await.unwrap();
    timeout(DEADLINE, consensus.proposer().wait_for(Option::is_some)).await.unwrap().unwrap();
    consensus
}

/// Starts a cluster with one voter and a learner that never answers.
async fn alone(data: &Path, writes: Arc<AtomicBool>) -> Consensus {
    let consensus = founder(data, writes).await;
    // A node that has always been the only member stops when another leader replicates to it.
    let other = Peer { peer_address: "127.0.0.1:1".into(), api_address: "127.0.0.1:1".into() };
    consensus.0.raft.add_learner(7, other, false).await.unwrap();
    consensus
}

/// Tells a node several times at once that it has lost an entry, and returns why it stops.
async fn report_lost_entry(node: &Consensus) -> String {
    let target = Target { address: node.0.options.peer_address.clone(), node: ANY_NODE };
    let body = message::encode(&100_u64);
    let report =
        |_| node.0.client.request(&target, Purpose::Heartbeat, path::REVERTED, body.clone(), DEADLINE);
    futures_util::future::join_all((0..20).map(report)).await;
    node.0.fatal.reason().unwrap()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_that_founded_a_second_cluster_is_not_taken_for_an_old_copy() {
    let dir = tempfile::tempdir().unwrap();
    let node = founder(dir.path(), Arc::new(AtomicBool::new(true))).await;
    let reason = report_lost_entry(&node).await;
    assert!(reason.contains("write all nodes into cluster.peers"), "{reason}");
    node.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn simultaneous_reports_of_a_lost_entry_need_no_operator() {
    let dir = tempfile::tempdir().unwrap();
    let node = alone(dir.path(), Arc::new(AtomicBool::new(true))).await;
    let reason = report_lost_entry(&node).await;
    assert!(reason.ends_with("it joins under a new id at its next start"), "{reason}");
    assert!(!node.0.fatal.needs_operator());
    node.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_rejected_append_does_not_count_as_leader_contact() {
    let dir = tempfile::tempdir().unwrap();
    let node = alone(dir.path(), Arc::new(AtomicBool::new(true))).await;
    let (vote, entries) = (Vote::new_committed(0, 7), Vec::new());
    let request = AppendEntriesRequest { vote, prev_log_id: None, entries, leader_commit: None };
    let target = Target { address: node.0.options.peer_address.clone(), node: ANY_NODE };
    let body = message::append_bytes(&request);
    let response =
        node.0.client.request(&target, Purpose::Heartbeat, path::APPEND, body, DEADLINE).await.unwrap();
    let response = message::append_response(&response, &request).unwrap();
    assert!(matches!(response, Err(AppendError::HigherVote(_))), "{response:?}");
    assert_eq!(node.0.peer_service.time_since_leader(), None);
    node.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_snapshot_blocks_others_until_it_is_installed_even_if_its_sender_disconnects() {
    let (dir, writes) = (tempfile::tempdir().unwrap(), Arc::new(AtomicBool::new(true)));
    let [from, to] = ["from", "to"].map(|name| dir.path().join(name));
    let sender = alone(&from, Arc::new(AtomicBool::new(true))).await;
    let proposer = sender.proposer().borrow().clone().unwrap();
    for _ in 0..50 {
        let tick = |_: Timestamp, _: &_| Some(Operation::Tick(Tick::default()));
        proposer.propose(Timestamp::from_millis(1_000), tick).await.unwrap();
    }
    let snapshot = timeout(DEADLINE, sender.snapshot_now()).await.unwrap().unwrap();
    let receiver = alone(&to, Arc::clone(&writes)).await;
    let address = receiver.0.options.peer_address.clone();
    let target = Target { address, node: ANY_NODE };
    let transfer = Arc::new(Transfer::new(snapshot.index().0));
    let send = || {
        let note = message::snapshot_note_bytes(&Vote::new_committed(90, 7), None);
        let body = snapshot_stream::body(note, snapshot.clone().open().unwrap(), Arc::downgrade(&transfer));
        receiver.0.client.send(&target, Purpose::Snapshot, path::SNAPSHOT, body)
    };
    let is_refused = |sent: Option<Result<Bytes, CallError>>| {
        matches!(sent, Some(Err(CallError::Refused { status: StatusCode::SERVICE_UNAVAILABLE, .. })))
    };

    // openraft has received the snapshot and waits for its log. The sender gives up.
    writes.store(false, Ordering::Relaxed);
    let is_writing = async {
        while !receiver.0.log.stats().is_busy {
            tokio::time::sleep(Duration::from_millis(1)).await;
        }
    };
    tokio::select! {
        sent = send() => panic!("installed without a log write: {sent:?}"),
        is_writing = timeout(DEADLINE, is_writing) => is_writing.unwrap(),
    }
    for _ in 0..20 {
        let sent = timeout(DEADLINE, send()).await.ok();
        assert!(is_refused(sent.clone()), "{sent:?}");
    }
    writes.store(true, Ordering::Relaxed);
    while is_refused(timeout(DEADLINE, send()).await.ok()) {
        tokio::time::sleep(Duration::from_millis(1)).await;
    }
    assert!(receiver.applied().0 >= sender.0.snapshots.newest_index());
    receiver.stop().await;
    sender.stop().await;
}
