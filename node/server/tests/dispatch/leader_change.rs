//! Tests requests in flight when the leader changes, and when a node stops.

use std::sync::atomic::Ordering;

use campanile_core::model::attempt::AttemptResult;
use campanile_core::model::event::{AfterAttempt, Event};
use campanile_core::model::firing::{FiringId, FiringResult};

use super::receiver::{Receiver, ok};
use super::test_cluster::{HIGH_LIMITS, TestCluster, in_time, on_demand, started_attempts};
use crate::fake_cluster::faults::Fault;

/// Returns the reports, each with the result of its firing.
fn reports(events: &[Event]) -> Vec<(FiringId, Option<AttemptResult>, Option<FiringResult>)> {
    let ended_attempt = |event: &Event| match event {
        Event::AttemptEnded { firing, report, outcome, .. } => {
            let end = match outcome {
                AfterAttempt::Retry { .. } => None,
                AfterAttempt::End { state, .. } => Some(*state),
            };
            Some((*firing, report.as_ref().map(|report| report.result), end))
        }
        _ => None,
    };
    events.iter().filter_map(ended_attempt).collect()
}

const DONE: (Option<AttemptResult>, Option<FiringResult>) =
    (Some(AttemptResult::Succeeded), Some(FiringResult::Succeeded));

#[tokio::test(start_paused = true)]
async fn a_report_is_settled_once_after_a_leader_failure_and_a_lost_reply() {
    let (cluster, receiver) = (TestCluster::with_nodes(2, HIGH_LIMITS), Receiver::held(ok).await);
    cluster.members[0].stop.drain.cancel();
    cluster.put("a/b", &on_demand(&receiver.url)).await;
    let id = cluster.trigger("a/b").await;
    assert_eq!(receiver.wait_for(1).await[0].header_text("campanile-node"), "2");
    let sender = &cluster.members[1];
    assert!(
        sender.node.forwarded.load(Ordering::Relaxed) > 0,
        "the attempt did not start through the leader"
    );
    cluster.remove_leader();
    receiver.release(1);
    sender.node.wait_for_state_reads(10).await;
    assert_eq!(reports(&cluster.log.events()), [], "there is no leader");
    assert!(cluster.log.view().firing(id).is_some());
    // The first leader returns, but gets no reply. Then the node with the report leads itself.
    sender.node.faults.inject(Fault::ReplyLost, 1);
    cluster.elect(1);
    cluster.settled(1).await;
    cluster.elect(2);
    in_time(sender.context.limiter.wait_idle()).await;
    assert_eq!(reports(&cluster.log.events()), [(id, DONE.0, DONE.1)]);
    assert_eq!(receiver.requests().len(), 1);
    cluster.close().await;
}

#[tokio::test(start_paused = true)]
async fn waiting_firings_start_as_soon_as_there_is_a_leader() {
    let (cluster, receiver) = (TestCluster::one_node(), Receiver::start(ok).await);
    cluster.put("a/b", &on_demand(&receiver.url)).await;
    cluster.trigger("a/b").await;
    cluster.settled(1).await;
    in_time(cluster.limiter().wait_idle()).await;
    cluster.elect(2);
    for _ in 0..5 {
        cluster.trigger("a/b").await;
    }
    // Its `Begin` is retried for two seconds before the node reads the state again.
    cluster.members[0].node.wait_for_state_reads(1).await;
    assert_eq!(started_attempts(&cluster.log.events()), 1, "the leader does not respond");
    cluster.elect(1);
    cluster.settled(6).await;
    assert_eq!(receiver.requests().len(), 6);
    cluster.close().await;
}

#[tokio::test(start_paused = true)]
async fn a_draining_node_starts_no_attempt_and_settles_those_in_flight() {
    let (cluster, receiver) = (TestCluster::one_node(), Receiver::held(ok).await);
    cluster.put("a/b", &on_demand(&receiver.url)).await;
    cluster.trigger("a/b").await;
    receiver.wait_for(1).await;
    cluster.members[0].stop.drain.cancel();
    tokio::task::yield_now().await;
    let waiting = cluster.trigger("a/b").await;
    receiver.release(100);
    cluster.settled(1).await;
    in_time(cluster.limiter().wait_idle()).await;
    let firing = cluster.log.view().firing(waiting).cloned().unwrap();
    assert_eq!(firing.attempt.0, 0, "the draining node did not start it");
    cluster.close().await;
}

#[tokio::test(start_paused = true)]
async fn an_attempt_that_starts_while_its_node_drains_is_not_lost() {
    let (cluster, receiver) = (TestCluster::with_nodes(2, HIGH_LIMITS), Receiver::start(ok).await);
    cluster.members[0].stop.drain.cancel();
    cluster.put("a/b", &on_demand(&receiver.url)).await;
    // The first reply is lost, so for a while the log knows the `Begin` and the node does not.
    cluster.members[1].node.faults.inject(Fault::ReplyLost, 1);
    cluster.trigger("a/b").await;
    cluster.events(|events| started_attempts(events) == 1).await;
    cluster.members[1].stop.drain.cancel();
    cluster.settled(1).await;
    in_time(cluster.members[1].context.limiter.wait_idle()).await;
    assert_eq!(receiver.requests().len(), 1);
    cluster.close().await;
}
