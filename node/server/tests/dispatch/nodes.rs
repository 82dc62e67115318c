//! Tests several nodes with one log: which node sends, and that a node with an old state sends nothing twice.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::Ordering;
use std::time::Duration;

use axum::http::StatusCode;
use axum::response::IntoResponse;
use bytes::Bytes;
use campanile_core::model::definition::{Delivery, Overlap, Policy};
use campanile_core::model::event::Event;
use campanile_server::lease_commands;
use tokio::time::sleep;

use super::receiver::{ReceivedRequest, Receiver, ok};
use super::test_cluster::{HIGH_LIMITS, TestCluster, in_time, on_demand, with_policy};
use crate::fake_cluster::faults::Fault;

/// Returns how often each firing arrived.
fn times(requests: &[ReceivedRequest]) -> BTreeMap<String, usize> {
    let mut times = BTreeMap::new();
    for request in requests {
        *times.entry(request.header_text("campanile-firing").to_owned()).or_default() += 1;
    }
    times
}

fn senders(requests: &[ReceivedRequest]) -> BTreeSet<String> {
    requests.iter().map(|request| request.header_text("campanile-node").to_owned()).collect()
}

fn last_index(cluster: &TestCluster) -> u64 {
    cluster.log.view().applied().0
}

#[tokio::test(start_paused = true)]
async fn the_nodes_share_the_schedules_and_send_each_firing_once() {
    let (cluster, receiver) = (TestCluster::with_nodes(3, HIGH_LIMITS), Receiver::start(ok).await);
    for n in 0..30 {
        cluster.put(&format!("a/s{n}"), &on_demand(&receiver.url)).await;
        cluster.trigger(&format!("a/s{n}")).await;
    }
    cluster.settled(30).await;
    let requests = receiver.requests();
    assert_eq!(times(&requests).into_values().collect::<Vec<_>>(), [1; 30]);
    assert_eq!(senders(&requests), ["1", "2", "3"].map(str::to_owned).into());
    cluster.close().await;
}

#[tokio::test(start_paused = true)]
async fn firings_of_a_disconnected_node_are_sent_by_others() {
    let (mut cluster, receiver) = (TestCluster::with_nodes(3, HIGH_LIMITS), Receiver::start(ok).await);
    let third = cluster.members.pop().unwrap();
    third.node.disconnect();
    third.stop.stop.cancel();
    for n in 0..30 {
        cluster.put(&format!("a/s{n}"), &on_demand(&receiver.url)).await;
        cluster.trigger(&format!("a/s{n}")).await;
    }
    cluster.settled(30).await;
    let requests = receiver.requests();
    assert_eq!(times(&requests).into_values().collect::<Vec<_>>(), [1; 30]);
    assert!(!senders(&requests).contains("3"));
    third.kill().await;
    cluster.close().await;
}

#[tokio::test(start_paused = true)]
async fn the_backlog_of_one_team_does_not_delay_the_takeover_of_the_runs_of_another() {
    let (mut cluster, receiver) = (TestCluster::with_nodes(2, HIGH_LIMITS), Receiver::start(ok).await);
    // The first node responds, but sends nothing, like one that lags behind.
    cluster.members.iter().for_each(|member| member.stop.drain.cancel());
    let mut quiet = BTreeSet::new();
    for n in 0..70 {
        let name = if n < 60 { format!("busy/s{n}") } else { format!("quiet{n}/s") };
        cluster.put(&name, &on_demand(&receiver.url)).await;
        quiet.extend(Some(cluster.trigger(&name).await).filter(|_| n >= 60));
    }
    sleep(Duration::from_secs(1)).await;
    let sender = cluster.members.pop().unwrap().restart().await;
    let started = cluster.settled(70).await.into_iter().filter_map(|event| match event {
        Event::AttemptStarted { firing, .. } => Some(firing),
        _ => None,
    });
    assert!(quiet.is_subset(&started.take(11).collect()), "each namespace gets a turn in the first round");
    sender.kill().await;
    cluster.close().await;
}

type Change = fn(&mut Policy);

/// Returns two nodes, of which the second has a request in flight, and only it sends.
async fn with_request_in_flight(change: Change) -> (TestCluster, Receiver) {
    let (cluster, receiver) = (TestCluster::with_nodes(2, HIGH_LIMITS), Receiver::held(ok).await);
    cluster.members[0].stop.drain.cancel();
    cluster.put("a/b", &with_policy(on_demand(&receiver.url), change)).await;
    cluster.trigger("a/b").await;
    receiver.wait_for(1).await;
    (cluster, receiver)
}

#[tokio::test(start_paused = true)]
async fn the_attempt_of_a_lost_node_ends_early_only_if_a_retry_may_run_beside_it() {
    let cases: [(Change, bool); 4] = [
        (|_| {}, true),
        (|policy| policy.overlap = Overlap::Skip, false),
        (|policy| policy.delivery = Delivery::AtMostOnce, false),
        (|policy| policy.retry.max_attempts = 1, false),
    ];
    for (index, (change, ends_early)) in cases.into_iter().enumerate() {
        let (mut cluster, _receiver) = with_request_in_flight(change).await;
        let lost = cluster.members.pop().unwrap();
        lost.node.disconnect();
        // The lease lasts 30 s.
        sleep(Duration::from_secs(if ends_early { 1 } else { 29 })).await;
        let has_ended = cluster.log.events().iter().any(|event| matches!(event, Event::AttemptEnded { .. }));
        assert_eq!(has_ended, ends_early, "case {index}");
        lost.kill().await;
        cluster.close().await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_run_of_a_lost_node_keeps_its_job_unless_its_request_has_just_begun() {
    for (age, ends_early) in [(4, true), (6, false)] {
        let (mut cluster, _receiver) = with_request_in_flight(|policy| policy.overlap = Overlap::AUTO).await;
        sleep(Duration::from_secs(age)).await;
        let lost = cluster.members.pop().unwrap();
        lost.node.disconnect();
        sleep(Duration::from_secs(20)).await;
        let has_ended = cluster.log.events().iter().any(|event| matches!(event, Event::AttemptEnded { .. }));
        assert_eq!(has_ended, ends_early, "after {age} s");
        lost.kill().await;
        cluster.close().await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_node_that_restarts_unnoticed_retries_its_own_requests() {
    let (mut cluster, receiver) = with_request_in_flight(|_| {}).await;
    let restarted = cluster.members.pop().unwrap().restart().await;
    sleep(Duration::from_secs(1)).await;
    assert_eq!(receiver.requests().iter().map(ReceivedRequest::attempt).collect::<Vec<_>>(), [1, 2]);
    restarted.kill().await;
    cluster.close().await;
}

#[tokio::test(start_paused = true)]
async fn an_attempt_is_sent_once_if_the_reply_to_its_start_was_lost() {
    // The second try succeeds, after the node has stopped waiting, and through the leader.
    for (nodes, lost) in [(1, 1), (1, usize::MAX), (2, 1), (2, usize::MAX)] {
        let (cluster, receiver) = (TestCluster::with_nodes(nodes, HIGH_LIMITS), Receiver::start(ok).await);
        if nodes == 2 {
            cluster.members[0].stop.drain.cancel();
        }
        cluster.put("a/b", &on_demand(&receiver.url)).await;
        let sender = cluster.members.last().unwrap();
        sender.node.faults.inject(Fault::ReplyLost, lost);
        cluster.trigger("a/b").await;
        cluster.settled(1).await;
        sender.node.faults.clear();
        in_time(sender.context.limiter.wait_idle()).await;
        let attempts: Vec<u32> = receiver.requests().iter().map(ReceivedRequest::attempt).collect();
        assert_eq!(attempts, [1], "{nodes} nodes, {lost} replies lost");
        let is_start = |event: &&Event| matches!(event, Event::AttemptStarted { .. });
        assert_eq!(cluster.log.events().iter().filter(is_start).count(), 1);
        cluster.close().await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_node_that_applies_late_sends_no_attempt_twice() {
    fn second_time(attempt: u32) -> axum::response::Response {
        if attempt == 1 { StatusCode::INTERNAL_SERVER_ERROR.into_response() } else { ok(attempt) }
    }
    let (cluster, receiver) = (TestCluster::with_nodes(2, HIGH_LIMITS), Receiver::start(second_time).await);
    cluster.wait_for_first_tick().await;
    cluster.members[0].stop.drain.cancel();
    cluster.put("a/b", &on_demand(&receiver.url)).await;
    let late = &cluster.members[1].node;
    // The late node knows that the firing waits, but not that it has begun or settled.
    let fired = last_index(&cluster) + 1;
    late.apply_up_to(fired);
    cluster.trigger("a/b").await;
    cluster.settled(1).await;
    late.wait_for_state_reads(20).await;
    late.apply_up_to(fired + 1);
    late.wait_for_state_reads(20).await;
    assert_eq!(receiver.requests().len(), 1, "the first attempt is not repeated by a node with an old state");
    late.apply_all();
    cluster.settled(2).await;
    assert_eq!(receiver.requests().iter().map(ReceivedRequest::attempt).collect::<Vec<_>>(), [1, 2]);
    cluster.close().await;
}

#[tokio::test(start_paused = true)]
async fn a_restarted_node_does_not_repeat_the_requests_of_its_last_process() {
    let (mut cluster, receiver) = (TestCluster::with_nodes(2, HIGH_LIMITS), Receiver::held(ok).await);
    cluster.wait_for_first_tick().await;
    cluster.members[0].stop.drain.cancel();
    let once = with_policy(on_demand(&receiver.url), |policy| policy.delivery = Delivery::AtMostOnce);
    cluster.put("a/b", &once).await;
    let fired = last_index(&cluster) + 1;
    cluster.trigger("a/b").await;
    receiver.wait_for(1).await;
    // This node was killed and restarted: the log on its disk ends before its `Begin`.
    let killed = cluster.members.pop().unwrap();
    killed.node.apply_up_to(fired);
    let state_reads = killed.node.state_reads.load(Ordering::Relaxed);
    let started = killed.restart().await;
    started.node.wait_for_total_state_reads(state_reads + 2).await;
    started.node.apply_all();
    cluster.put("a/c", &on_demand(&receiver.url)).await;
    let other = cluster.trigger("a/c").await;
    let requests = receiver.wait_for(2).await;
    assert_eq!(requests[1].header_text("campanile-firing"), other.to_string());
    receiver.release(100);
    cluster.settled(2).await;
    assert_eq!(receiver.requests().len(), 2);
    started.kill().await;
    cluster.close().await;
}

#[tokio::test(start_paused = true)]
async fn frames_of_another_kind_are_ignored_and_invalid_ones_are_rejected() {
    let cluster = TestCluster::one_node();
    let member = &cluster.members[0];
    let response_to = |frame: &'static [u8]| {
        let (intake, node) = (member.context.lease_commands.clone(), member.node.clone());
        async move { lease_commands::handle_frame(&intake, &*node, &Bytes::from_static(frame)).await }
    };
    assert_eq!(response_to(&[1, 2, 3]).await, None);
    assert_eq!(response_to(&[]).await, None);
    let response = response_to(b"W\0\0").await.unwrap();
    assert_eq!(response[..2], [b'W', 1], "the request was certainly not executed");
    cluster.close().await;
}
