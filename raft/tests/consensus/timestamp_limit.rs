//! A leader whose clock is ahead must not commit timestamps later than the limit from the other nodes, not even when it
//! becomes leader. Also tests the tzdb version and the clock that peers exchange.

use std::sync::Arc;
use std::time::Duration;

use tokio::time::Instant;

use crate::cluster::{Cluster, Disk, poll, tick, within};
use campanile_core::machine::command::{Operation, Tick};
use campanile_core::model::reply::Reply;
use campanile_core::primitives::id::NodeId;
use campanile_core::primitives::time::Timestamp;
use campanile_raft::{Options, PeerClock};

/// One clock is eight hours ahead. The other two are right.
const AHEAD: i64 = 8 * 3_600_000;

/// Limits a timestamp to the slowest known clock of the other voters.
fn slowest(now: Timestamp, _log: Timestamp, others: &[Option<PeerClock>]) -> Timestamp {
    others.iter().flatten().map(|clock| clock.at(Instant::now())).min().unwrap_or(now)
}

/// Sets the clock of the node with the highest address ahead, and a different tzdb version on each node.
fn tune(options: &mut Options) {
    let clock = Arc::clone(&options.clock);
    if options.peers.iter().max() == Some(&options.peer_address) {
        options.clock = Arc::new(move || Timestamp::from_millis(clock().as_millis() + AHEAD));
    }
    options.timestamp_limit = Arc::new(slowest);
    options.tzdb_version = Some(format!("tz of {}", options.api_address));
}

#[tokio::test(start_paused = true)]
async fn a_leader_whose_clock_is_ahead_commits_with_the_time_of_the_other_nodes() {
    let mut cluster = Cluster::started_with(3, Disk::Memory, tune).await;
    let ahead = 2;
    poll(|| async {
        let (leader, _) = cluster.leader().await;
        if leader != ahead {
            // A node that has just lost leadership rejects this. The next attempt asks the new leader.
            let _ = cluster.nodes[&leader].transfer(NodeId(3)).await;
        }
        (leader == ahead).then_some(())
    })
    .await;
    let proposer = poll(|| async { cluster.nodes[&ahead].proposer().borrow().clone() }).await;
    let real = cluster.now().as_millis() + 60_000;
    assert!(cluster.nodes[&ahead].machine().clock().as_millis() < real, "the first entry is from the future");

    let own = Timestamp::from_millis(cluster.now().as_millis() + AHEAD);
    assert!(!proposer.trusts_clock(own));
    let mut timestamps = Vec::new();
    let plan = |at: Timestamp, _: &_| {
        timestamps.push(at.as_millis());
        Some(Operation::Tick(Tick::default()))
    };
    let reply = within(proposer.propose(own, plan)).await.unwrap();
    assert!(matches!(reply, Some(Reply::TickResult(_))), "{reply:?}");
    assert!(timestamps[0] < real, "{timestamps:?}");
    // A plan that needs the later time proposes nothing.
    let planned = proposer.propose(own, move |at, machine| if at >= own { tick(at, machine) } else { None });
    assert_eq!(within(planned).await.unwrap(), None);
    // The log time can still advance in small steps, even if the clocks differ.
    let next = cluster.nodes[&ahead].machine().clock().next_millis();
    let stepped =
        proposer.propose(next, move |at, machine| if at == next { tick(at, machine) } else { None });
    assert!(matches!(within(stepped).await.unwrap(), Some(Reply::TickResult(_))));
    cluster.stop_all().await;
}

#[tokio::test(start_paused = true)]
async fn nodes_exchange_their_tzdb_versions_and_clocks() {
    let mut cluster = Cluster::started_with(3, Disk::Memory, tune).await;
    for (node, consensus) in &cluster.nodes {
        // A probe fails if a stall makes the handshake of its connection time out.
        let members = poll(|| async {
            consensus.poll_peers(Duration::from_secs(5)).await;
            Some(consensus.status().members)
                .filter(|members| members.iter().all(|member| member.absence.is_none()))
        })
        .await;
        let tz: Vec<_> =
            members.iter().map(|member| member.tzdb_version.as_deref().unwrap_or_default()).collect();
        assert_eq!(tz, ["tz of http://api-0", "tz of http://api-1", "tz of http://api-2"], "node {node}");
        assert!(consensus.voter_clocks().iter().all(Option::is_some), "node {node}");
    }
    cluster.stop_all().await;
}
