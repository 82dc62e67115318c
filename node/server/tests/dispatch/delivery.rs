//! Tests the life of a firing: it begins, is sent, settles, is retried, or fails.

use std::sync::atomic::Ordering;

use axum::http::StatusCode;
use axum::response::IntoResponse;
use campanile_core::model::attempt::{AttemptResult, Holder};
use campanile_core::model::definition::Delivery;
use campanile_core::model::event::{AfterAttempt, Event};
use campanile_core::model::firing::FiringResult;
use campanile_core::model::schedule::ScheduleState;
use campanile_core::primitives::id::NodeId;
use campanile_core::primitives::time::Span;
use campanile_testkit::ports::free_address;
use tokio::io::AsyncReadExt as _;

use super::receiver::{Receiver, ok};
use super::test_cluster::{TestCluster, in_time, on_demand, with_policy, with_webhook};
use crate::fake_cluster::faults::Fault;

/// Returns the attempts from the ledger: the number, the result, and the result of the firing if it ended.
fn attempts(events: &[Event]) -> Vec<(u32, Option<AttemptResult>, Option<FiringResult>)> {
    let ended_attempt = |event: &Event| match event {
        Event::AttemptEnded { attempt, report, outcome, .. } => {
            let end = match outcome {
                AfterAttempt::Retry { .. } => None,
                AfterAttempt::End { state, .. } => Some(*state),
            };
            Some((attempt.0, report.as_ref().map(|report| report.result), end))
        }
        _ => None,
    };
    events.iter().filter_map(ended_attempt).collect()
}

const RETRY: Option<AttemptResult> = Some(AttemptResult::Retry { not_before: None });

#[tokio::test(flavor = "multi_thread")]
async fn a_request_has_the_values_of_its_committed_attempt() {
    let (cluster, receiver) = (TestCluster::one_node(), Receiver::start(ok).await);
    cluster.put("billing/run", &on_demand(&format!("{}/hook", receiver.url))).await;
    let id = cluster.trigger("billing/run").await;
    let request = receiver.wait_for(1).await.remove(0);
    let events = cluster.settled(1).await;
    let started = events.iter().position(|event| matches!(event, Event::AttemptStarted { .. })).unwrap();
    let settled = events.iter().position(|event| matches!(event, Event::AttemptEnded { .. })).unwrap();
    assert!(started < settled);
    let Event::AttemptStarted { firing, lease } = &events[started] else { unreachable!() };
    assert_eq!((*firing, &lease.holder, lease.attempt.0), (id, &Holder::Node(NodeId(1)), 1));
    let lasts = lease.until.since(lease.started_at);
    assert_eq!(lasts, Span::from_secs(30), "20 s for the attempt, 10 s to report it");
    for (name, value) in [
        ("idempotency-key", id.to_string()),
        ("campanile-firing", id.to_string()),
        ("campanile-schedule", "billing/run".into()),
        ("campanile-scheduled-at", campanile_core::recurrence::cron::timestamp_text(id.scheduled_at)),
        ("campanile-attempt", "1".into()),
        ("campanile-kind", "manual".into()),
        ("campanile-run", "0".into()),
        ("campanile-fencing-token", lease.fencing_token.to_string()),
        ("campanile-node", "1".into()),
        ("webhook-id", id.to_string()),
        ("content-type", "application/json".into()),
        ("x-env", "test".into()),
        ("user-agent", concat!("campanile/", env!("CARGO_PKG_VERSION")).into()),
    ] {
        assert_eq!(request.header_text(name), value, "{name}");
    }
    let trace = request.header_text("traceparent");
    assert!(trace.starts_with("00-") && trace.len() == 55, "{trace}");
    assert_eq!((request.path.as_str(), request.text.as_str()), ("/hook", "{\"kind\":\"full\"}"));
    let Event::AttemptEnded { report: Some(report), .. } = &events[settled] else {
        panic!("{:?}", events[settled])
    };
    assert_eq!(
        (report.result, report.status, &*report.output),
        (AttemptResult::Succeeded, Some(200), "done")
    );
    cluster.close().await;
}

#[tokio::test(start_paused = true)]
async fn a_failed_request_is_retried_with_a_greater_fencing_token() {
    fn third_time(attempt: u32) -> axum::response::Response {
        if attempt < 3 { StatusCode::INTERNAL_SERVER_ERROR.into_response() } else { ok(attempt) }
    }
    let (cluster, receiver) = (TestCluster::one_node(), Receiver::start(third_time).await);
    cluster.put("a/b", &on_demand(&receiver.url)).await;
    cluster.trigger("a/b").await;
    let events = cluster.settled(3).await;
    assert_eq!(
        attempts(&events),
        [
            (1, RETRY, None),
            (2, RETRY, None),
            (3, Some(AttemptResult::Succeeded), Some(FiringResult::Succeeded))
        ]
    );
    let requests = receiver.requests();
    let tokens: Vec<u64> = requests
        .iter()
        .map(|request| request.header_text("campanile-fencing-token").parse().unwrap())
        .collect();
    assert!(tokens.is_sorted_by(|a, b| a < b), "{tokens:?}");
    assert!(
        requests
            .iter()
            .all(|request| request.header_text("idempotency-key")
                == requests[0].header_text("idempotency-key"))
    );
    assert!(
        requests.iter().all(|request| request.header_text("traceparent")[..35]
            == requests[0].header_text("traceparent")[..35])
    );
    cluster.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_rejected_webhook_is_not_retried_and_redirects_are_not_followed() {
    fn elsewhere(_: u32) -> axum::response::Response {
        (StatusCode::TEMPORARY_REDIRECT, [("location", "/elsewhere")]).into_response()
    }
    let (cluster, receiver) = (TestCluster::one_node(), Receiver::start(elsewhere).await);
    cluster.put("a/b", &on_demand(&format!("{}/here", receiver.url))).await;
    cluster.trigger("a/b").await;
    assert_eq!(
        attempts(&cluster.settled(1).await),
        [(1, Some(AttemptResult::Failed), Some(FiringResult::Failed))]
    );
    assert_eq!(receiver.requests().iter().map(|request| request.path.clone()).collect::<Vec<_>>(), ["/here"]);
    let names_target = |event: &Event| match event {
        Event::AttemptEnded { report: Some(report), .. } => {
            report.error.starts_with("redirects to /elsewhere;")
        }
        _ => false,
    };
    assert!(cluster.settled(1).await.iter().any(names_target));
    cluster.close().await;
}

#[tokio::test(start_paused = true)]
async fn a_response_with_status_410_fails_a_triggered_firing_and_pauses_nothing() {
    fn gone(_: u32) -> axum::response::Response {
        StatusCode::GONE.into_response()
    }
    let (cluster, receiver) = (TestCluster::one_node(), Receiver::start(gone).await);
    cluster.put("a/b", &on_demand(&receiver.url)).await;
    let id = cluster.trigger("a/b").await;
    assert_eq!(
        attempts(&cluster.settled(1).await),
        [(1, Some(AttemptResult::Gone), Some(FiringResult::Failed))]
    );
    let schedule = cluster.log.view().schedule(id.uid).unwrap().clone();
    assert_eq!(schedule.state, ScheduleState::Active);
    cluster.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_refused_connection_is_retried_even_with_at_most_once_delivery() {
    let cluster = TestCluster::one_node();
    let closed = free_address();
    let once = with_policy(on_demand(&format!("http://{closed}")), |policy| {
        policy.delivery = Delivery::AtMostOnce;
        policy.retry.max_attempts = 2;
    });
    cluster.put("a/b", &once).await;
    cluster.trigger("a/b").await;
    let not_sent = Some(AttemptResult::NotSent);
    assert_eq!(
        attempts(&cluster.settled(2).await),
        [(1, not_sent, None), (2, not_sent, Some(FiringResult::Failed))]
    );
    cluster.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_at_most_once_firing_is_unknown_after_a_broken_connection() {
    let cluster = TestCluster::one_node();
    let breaks = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let once = with_policy(on_demand(&format!("http://{}", breaks.local_addr().unwrap())), |policy| {
        policy.delivery = Delivery::AtMostOnce;
    });
    cluster.put("a/b", &once).await;
    cluster.trigger("a/b").await;
    let (mut connection, _) = breaks.accept().await.unwrap();
    assert!(connection.read_u8().await.is_ok(), "the request was sent");
    drop(connection);
    assert_eq!(
        attempts(&cluster.settled(1).await),
        [(1, Some(AttemptResult::Broken), Some(FiringResult::Unknown))]
    );
    cluster.close().await;
}

#[tokio::test(start_paused = true)]
async fn an_at_most_once_firing_is_unknown_after_a_timeout() {
    let (cluster, receiver) = (TestCluster::one_node(), Receiver::held(ok).await);
    let once = with_policy(on_demand(&receiver.url), |policy| policy.delivery = Delivery::AtMostOnce);
    let once = with_webhook(once, |webhook| webhook.timeout = Span::from_millis(500));
    cluster.put("a/b", &once).await;
    cluster.trigger("a/b").await;
    assert_eq!(
        attempts(&cluster.settled(1).await),
        [(1, Some(AttemptResult::TimedOut), Some(FiringResult::Unknown))]
    );
    assert!(receiver.requests().len() <= 1, "the request is not sent twice");
    cluster.close().await;
}

#[tokio::test(start_paused = true)]
async fn an_invalid_header_fails_the_firing_without_a_retry() {
    let cluster = TestCluster::one_node();
    let definition = with_webhook(on_demand("http://127.0.0.1:1/"), |webhook| {
        webhook.headers.insert("x-broken".into(), "a\nb".into());
    });
    cluster.put("a/b", &definition).await;
    cluster.trigger("a/b").await;
    assert_eq!(
        attempts(&cluster.settled(1).await),
        [(1, Some(AttemptResult::Failed), Some(FiringResult::Failed))]
    );
    cluster.close().await;
}

#[tokio::test(start_paused = true)]
async fn lost_replies_do_not_settle_or_send_an_attempt_twice() {
    let (cluster, receiver) = (TestCluster::one_node(), Receiver::held(ok).await);
    cluster.put("a/b", &on_demand(&receiver.url)).await;
    cluster.trigger("a/b").await;
    receiver.wait_for(1).await;
    cluster.members[0].node.faults.inject(Fault::ReplyLost, 3);
    receiver.release(100);
    in_time(cluster.limiter().wait_idle()).await;
    assert_eq!(
        attempts(&cluster.log.events()),
        [(1, Some(AttemptResult::Succeeded), Some(FiringResult::Succeeded))]
    );
    assert_eq!(receiver.requests().len(), 1);
    let settles = cluster.log.settles.load(Ordering::Relaxed);
    assert_eq!(settles, 4, "three replies were lost, and the fourth arrived");
    cluster.close().await;
}
