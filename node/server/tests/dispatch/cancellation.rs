//! Tests requests in flight whose firing was cancelled or has ended: they are aborted at once, and reported only if
//! needed.

use std::time::Duration;

use campanile_core::machine::command::{CancelFiring, Operation, RequestMeta};
use campanile_core::model::attempt::AttemptResult;
use campanile_core::model::definition::Overlap;
use campanile_core::model::event::{AfterAttempt, Event};
use campanile_core::model::firing::FiringResult;
use campanile_core::model::reply::Reply;
use tokio::time::Instant;

use super::receiver::{Receiver, ok};
use super::test_cluster::{TestCluster, in_time, on_demand, with_policy};

/// Much less than the timeout of the request (20 s).
const AT_ONCE: Duration = Duration::from_millis(100);

/// Starts a schedule with this overlap policy. One of its firings is in flight at a receiver that never responds.
async fn with_hanging_firing(
    overlap: Overlap,
) -> (TestCluster, Receiver, campanile_core::model::firing::FiringId) {
    let (cluster, receiver) = (TestCluster::one_node(), Receiver::held(ok).await);
    let definition = with_policy(on_demand(&receiver.url), |policy| policy.overlap = overlap);
    cluster.put("a/b", &definition).await;
    let first = cluster.trigger("a/b").await;
    receiver.wait_for(1).await;
    (cluster, receiver, first)
}

#[tokio::test(start_paused = true)]
async fn a_replaced_firing_is_aborted_and_the_newer_one_is_sent() {
    let (cluster, receiver, first) = with_hanging_firing(Overlap::Replace).await;
    let start = Instant::now();
    let second = cluster.trigger("a/b").await;
    receiver.wait_for_aborted(1).await;
    let requests = receiver.wait_for(2).await;
    assert!(start.elapsed() < AT_ONCE, "{:?}", start.elapsed());
    assert_eq!(requests[1].header_text("campanile-firing"), second.to_string());
    let events = cluster.settled(1).await;
    let settled = events.iter().find_map(|event| match event {
        Event::AttemptEnded {
            firing,
            report: Some(report),
            outcome: AfterAttempt::End { state, .. },
            ..
        } => Some((*firing, report.result, report.status, *state)),
        _ => None,
    });
    assert_eq!(settled, Some((first, AttemptResult::Stopped, None, FiringResult::Cancelled)));
    receiver.release(1);
    cluster.settled(2).await;
    cluster.close().await;
}

#[tokio::test(start_paused = true)]
async fn a_terminated_firing_is_aborted_without_a_report() {
    let (cluster, receiver, first) = with_hanging_firing(Overlap::Terminate).await;
    let second = cluster.trigger("a/b").await;
    receiver.wait_for_aborted(1).await;
    receiver.wait_for(2).await;
    receiver.release(1);
    in_time(cluster.limiter().wait_idle()).await;
    let events = cluster.settled(2).await;
    let ends: Vec<_> = events
        .iter()
        .filter_map(|event| match event {
            Event::AttemptEnded { firing, report, .. } => Some((*firing, report.is_some())),
            _ => None,
        })
        .collect();
    assert_eq!(ends, [(first, false), (second, true)], "the first attempt has no report");
    cluster.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_firing_that_a_user_cancels_is_aborted_and_frees_its_slot() {
    let (cluster, receiver, first) = with_hanging_firing(Overlap::Allow).await;
    let request = RequestMeta { origin: None, by: "alice".into(), key: None };
    let cancel = Operation::CancelFiring(CancelFiring { firing: first, request });
    let reply = cluster.propose(move |_, _| Some(cancel)).await;
    assert!(matches!(reply, Some(Reply::FiringCancelled(cancelled)) if cancelled.id == first));
    receiver.wait_for_aborted(1).await;
    in_time(cluster.limiter().wait_idle()).await;
    assert_eq!(cluster.limiter().in_flight(), 0);
    assert_eq!(
        cluster.log.settles.load(std::sync::atomic::Ordering::Relaxed),
        0,
        "a cancelled attempt is not settled"
    );
    cluster.close().await;
}
