//! Three nodes in one process: elections, proposals, reads, forwarding and failover.

use std::sync::Arc;
use std::time::Duration;

use crate::cluster::{Cluster, Disk, poll, short_lease, tick, within};
use bytes::Bytes;
use campanile_core::machine::command::{OnTime, Operation, Tick};
use campanile_core::model::reply::Reply;
use campanile_core::primitives::id::{LogIndex, NodeId, Revision, ScheduleUid};
use campanile_core::primitives::time::Timestamp;
use campanile_raft::{Consensus, ForwardError, MembershipError, ProposeError};

#[tokio::test(start_paused = true)]
async fn three_nodes_bootstrap_a_cluster_and_elect_a_leader() {
    let mut cluster = Cluster::new(3, Disk::Sled).await;
    cluster.bootstrap(|_, _| ()).await;
    let (leader, proposer) = cluster.leader().await;
    assert_eq!(cluster.nodes[&leader].machine().epoch(), proposer.epoch());
    assert_eq!(cluster.voters(leader), [1, 2, 3].map(NodeId));
    let members = cluster.nodes[&leader].status().members;
    let apis: Vec<_> = members.iter().map(|member| member.peer.api_address.as_str()).collect();
    assert_eq!(apis, ["http://api-0", "http://api-1", "http://api-2"]);
    let ticked = cluster.ticks(20).await;
    cluster.agreed(ticked).await;
    cluster.stop_all().await;
}

#[tokio::test(start_paused = true)]
async fn a_single_node_elects_itself_also_after_a_restart() {
    let mut cluster = Cluster::started(1, Disk::Sled).await;
    let ticked = cluster.ticks(5).await;
    cluster.stop(0).await;
    cluster.start(0).await;
    let (_, proposer) = cluster.leader().await;
    assert!(proposer.epoch().0 > ticked.0);
    assert_eq!(cluster.nodes[&0].incarnation(), 2);
    cluster.stop_all().await;
}

#[tokio::test(start_paused = true)]
async fn timestamps_never_decrease_even_if_the_clock_goes_back() {
    let mut cluster = Cluster::started(1, Disk::Memory).await;
    let (_, proposer) = cluster.leader().await;
    let mut timestamps = Vec::new();
    for now in [2_000_000, 1_500_000, 2_000_001, 0] {
        let plan = |at: Timestamp, _: &_| {
            timestamps.push(at.as_millis());
            Some(Operation::Tick(Tick::default()))
        };
        let reply = within(proposer.propose(Timestamp::from_millis(now), plan)).await.unwrap();
        assert!(matches!(reply, Some(Reply::TickResult(_))), "{reply:?}");
    }
    assert_eq!(timestamps, [2_000_000, 2_000_000, 2_000_001, 2_000_001]);
    let nothing = within(proposer.propose(Timestamp::EPOCH, |_, _| None)).await.unwrap();
    assert_eq!(nothing, None);
    cluster.stop_all().await;
}

#[tokio::test(start_paused = true)]
async fn a_tick_has_room_when_other_commands_have_none() {
    let mut cluster = Cluster::started_with(1, Disk::Memory, |options| options.in_flight = 8).await;
    let (_, proposer) = cluster.leader().await;
    let other = || proposer.submit(cluster.now(), |_, _| Some(Operation::LeaseOps(Default::default())));
    while other().is_ok() {}
    let pending = proposer.submit(cluster.now(), tick).unwrap().unwrap();
    assert!(matches!(within(pending.reply()).await, Ok(Reply::TickResult(_))));
    cluster.stop_all().await;
}

#[tokio::test(start_paused = true)]
async fn the_number_of_commands_in_flight_is_limited() {
    let mut cluster = Cluster::started_with(1, Disk::Memory, |options| options.in_flight = 8).await;
    let (_, proposer) = cluster.leader().await;
    let mut pending = Vec::new();
    let refused = loop {
        match proposer.submit(cluster.now(), tick) {
            Ok(Some(submitted)) => pending.push(submitted),
            Ok(None) => unreachable!("the plan always proposes"),
            Err(error) => break error,
        }
    };
    assert_eq!(refused, ProposeError::Busy);
    assert!(pending.len() >= 8);
    for submitted in pending {
        assert!(matches!(within(submitted.reply()).await, Ok(Reply::TickResult(_))));
    }
    // The queue has room again, but only after openraft has released the entries.
    poll(|| async { proposer.submit(cluster.now(), tick).ok() }).await;
    cluster.stop_all().await;
}

#[tokio::test(start_paused = true)]
async fn a_command_that_is_too_large_is_refused_before_it_is_appended() {
    let mut cluster = Cluster::started(1, Disk::Memory).await;
    let (_, proposer) = cluster.leader().await;
    let before = cluster.nodes[&0].status().last_log;
    let due = OnTime {
        uid: ScheduleUid(1),
        revision: Revision(1),
        scheduled_at: Timestamp::EPOCH,
        next_at: Timestamp::NEVER,
    };
    let large = Tick { on_time: vec![due; 10_000], ..Tick::default() };
    let refused = within(proposer.propose(cluster.now(), |_, _| Some(Operation::Tick(large)))).await;
    assert!(matches!(refused, Err(ProposeError::TooLarge { .. })), "{refused:?}");
    assert_eq!(cluster.nodes[&0].status().last_log, before);
    cluster.stop_all().await;
}

#[tokio::test(start_paused = true)]
async fn a_follower_reads_everything_that_was_committed_before_the_request() {
    let mut cluster = Cluster::started(3, Disk::Memory).await;
    for _ in 0..20 {
        let ticked = cluster.ticks(1).await;
        for node in cluster.nodes.values() {
            let index = poll(|| async { node.read_barrier().await.ok() }).await;
            assert!(index >= ticked, "{index} < {ticked}");
            assert!(node.machine().applied() >= index);
        }
    }
    cluster.stop_all().await;
}

#[tokio::test(start_paused = true)]
async fn a_request_is_forwarded_to_the_leader() {
    let mut cluster = Cluster::started(3, Disk::Memory).await;
    let (leader, _) = cluster.leader().await;
    let follower = (0..3).find(|node| *node != leader).unwrap();
    let not_yet = cluster.nodes[&follower].forward(Bytes::from("early"), Duration::from_secs(5)).await;
    assert!(matches!(not_yet, Err(ForwardError::NotSent(_))), "{not_yet:?}");
    for (number, node) in &cluster.nodes {
        let number = *number;
        node.set_forward_handler(Arc::new(move |request| {
            Box::pin(async move { Bytes::from(format!("{number}:{}", String::from_utf8_lossy(&request))) })
        }));
    }
    let response =
        cluster.nodes[&follower].forward(Bytes::from("put"), Duration::from_secs(5)).await.unwrap();
    assert_eq!(response, format!("{leader}:put"));
    let itself = cluster.nodes[&leader].forward(Bytes::from("put"), Duration::from_millis(50)).await;
    assert!(matches!(itself, Err(ForwardError::NotSent(_))), "{itself:?}");
    cluster.stop_all().await;
}

#[tokio::test(start_paused = true)]
async fn another_node_leads_with_a_later_epoch_after_the_leader_stops() {
    let mut cluster = Cluster::started(3, Disk::Sled).await;
    let ticked = cluster.ticks(10).await;
    let (leader, proposer) = cluster.leader().await;
    cluster.stop(leader).await;
    let (_, next) = cluster.next_leader(&proposer).await;
    assert!(next.epoch() > proposer.epoch() && next.term() > proposer.term());
    let stale = within(proposer.propose(cluster.now(), tick)).await;
    assert!(matches!(stale, Err(ProposeError::Stopped(_) | ProposeError::Unknown(_))), "{stale:?}");
    let later = cluster.ticks(10).await;
    assert!(later > ticked);
    cluster.start(leader).await;
    cluster.agreed(later).await;
    cluster.stop_all().await;
}

#[tokio::test(start_paused = true)]
async fn proposals_of_the_old_leader_are_rejected_after_a_transfer() {
    // A transfer ends the lease, so only the election timeout keeps the third node from competing with the successor.
    let mut cluster =
        Cluster::started_with(3, Disk::Memory, |options| options.election_min = Duration::from_millis(2_500))
            .await;
    cluster.ticks(10).await;
    let (leader, proposer) = cluster.leader_in_contact().await;
    let successor = (0..3).find(|node| *node != leader).unwrap();
    let successor_id = cluster.nodes[&successor].node();
    within(cluster.nodes[&leader].transfer(successor_id)).await.unwrap();
    let (new_leader, next) = cluster.next_leader(&proposer).await;
    assert_eq!(new_leader, successor);
    poll(|| async { cluster.nodes[&leader].proposer().borrow().is_none().then_some(()) }).await;
    let stale = within(proposer.propose(cluster.now(), tick)).await;
    assert!(matches!(stale, Err(ProposeError::NotLeader)), "{stale:?}");
    assert!(matches!(within(next.propose(cluster.now(), tick)).await, Ok(Some(Reply::TickResult(_)))));
    cluster.stop_all().await;
}

#[tokio::test(start_paused = true)]
async fn an_impossible_transfer_is_rejected_and_the_leader_continues() {
    for size in [1, 3] {
        let mut cluster = Cluster::started(size, Disk::Memory).await;
        cluster.ticks(3).await;
        let (leader, proposer) = cluster.leader().await;
        let leader_id = cluster.nodes[&leader].node();
        let refused = |why: &str| Err(MembershipError::Failed(why.into()));
        let transfer = async |to| within(cluster.nodes[&leader].transfer(to)).await;
        assert_eq!(transfer(leader_id).await, refused(&format!("node {leader_id} is the leader already")));
        assert_eq!(transfer(NodeId(9)).await, Err(MembershipError::NoSuchNode(NodeId(9))));
        assert!(matches!(
            within(proposer.propose(cluster.now(), tick)).await,
            Ok(Some(Reply::TickResult(_)))
        ));
        cluster.stop_all().await;
    }
}

#[tokio::test(start_paused = true)]
async fn leadership_is_not_transferred_to_a_node_that_does_not_respond() {
    let mut cluster = Cluster::started(3, Disk::Memory).await;
    let (leader, _) = cluster.leader_in_contact().await;
    let dead = cluster.nodes[&((leader + 1) % 3)].node();
    cluster.stop((leader + 1) % 3).await;
    let is_silent = |node: &&Consensus| {
        let members = node.status().members;
        members.iter().any(|member| member.node == dead && member.answers() == Some(false))
    };
    let leader = poll(|| async { cluster.nodes.values().find(is_silent).cloned() }).await;
    let refused = MembershipError::Failed(format!("node {dead} does not answer the leader"));
    assert_eq!(within(leader.transfer(dead)).await, Err(refused));
    cluster.ticks(3).await;
    drop(leader);
    cluster.stop_all().await;
}

#[tokio::test(start_paused = true)]
async fn another_node_leads_if_the_successor_stops_during_a_transfer() {
    let mut cluster = Cluster::started(3, Disk::Memory).await;
    cluster.ticks(3).await;
    let (leader, proposer) = cluster.leader_in_contact().await;
    let dying = cluster.nodes.remove(&((leader + 1) % 3)).unwrap();
    let (transferred, ()) = tokio::join!(cluster.nodes[&leader].transfer(dying.node()), within(dying.stop()));
    transferred.unwrap();
    cluster.next_leader(&proposer).await;
    cluster.ticks(3).await;
    cluster.stop_all().await;
}

#[tokio::test(start_paused = true)]
async fn without_a_quorum_nothing_is_committed_and_nothing_is_read() {
    let mut cluster = Cluster::started_with(3, Disk::Memory, short_lease).await;
    cluster.ticks(3).await;
    let (leader, proposer) = cluster.leader().await;
    for node in (0..3).filter(|node| *node != leader) {
        cluster.stop(node).await;
    }
    let alone = &cluster.nodes[&leader];
    let read = within(alone.read_barrier()).await;
    assert!(read.is_err(), "{read:?}");
    let applied = alone.applied();
    let pending = proposer.submit(cluster.now(), tick);
    assert!(!matches!(pending, Err(ProposeError::TooLarge { .. } | ProposeError::Busy)));
    drop(pending);
    assert_eq!(alone.applied(), applied);
    let follower = (0..3).find(|node| *node != leader).unwrap();
    cluster.start(follower).await;
    let ticked = cluster.ticks(3).await;
    cluster.agreed(ticked).await;
    cluster.stop_all().await;
}

#[tokio::test(start_paused = true)]
async fn a_cluster_loses_nothing_if_all_nodes_restart() {
    let mut cluster = Cluster::started(3, Disk::Sled).await;
    let ticked = cluster.ticks(50).await;
    let head = cluster.nodes[&0].ledger().head();
    cluster.stop_all().await;
    for node in 0..3 {
        cluster.start(node).await;
    }
    let (leader, _) = cluster.leader().await;
    let after = cluster.nodes[&leader].machine();
    assert!(after.applied() > ticked);
    assert!(after.applied() > LogIndex(50));
    assert!(cluster.nodes[&leader].ledger().head().rows > head.rows, "a new leader writes a row");
    cluster.agreed(after.applied()).await;
    cluster.stop_all().await;
}
