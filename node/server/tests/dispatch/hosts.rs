//! Tests hosts that do not respond: their circuit opens, other hosts are not delayed, a probe detects their return, and
//! their firings use up no attempts meanwhile.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use axum::body::Bytes;
use campanile_core::model::event::Event;
use campanile_core::primitives::time::Span;
use campanile_server::dispatch::breaker::{CircuitState, LONGEST_PAUSE, THRESHOLD};
use campanile_server::dispatch::hosts::hosts;
use campanile_server::dispatch::response_verdict::RequestFailure;
use campanile_server::dispatch::transport::{
    OutgoingRequest, TransportError, WebhookResponse, WebhookTransport,
};
use campanile_testkit::ports::free_address;
use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use tokio::time::Instant;

use super::receiver::{Receiver, ok};
use super::test_cluster::{TestCluster, in_time, on_demand, started_attempts, with_policy};

const LONGEST: Span = Span::from_secs(LONGEST_PAUSE.as_secs());

/// Returns an address at which nothing listens.
fn closed() -> String {
    free_address().to_string()
}

/// Returns the circuit of a host, and its number of requests in a row without a response.
fn circuit(cluster: &TestCluster, host: &str) -> Option<(CircuitState, u32)> {
    let breaker = cluster.limiter().breakers().into_iter().find(|breaker| breaker.host == host)?;
    let now = cluster.now();
    let all = hosts(cluster.limiter(), &cluster.log.view(), now);
    assert_eq!(breaker.open_until.is_some(), breaker.state == CircuitState::Open);
    let reported = all.into_iter().find(|reported| reported.host == host).unwrap();
    assert_eq!((reported.state.as_str(), reported.failures), (breaker.state.as_str(), breaker.failures));
    assert!(
        reported.open_until.is_none_or(|until| until.0 >= now && until.0 <= now + LONGEST),
        "{reported:?}"
    );
    Some((breaker.state, breaker.failures))
}

/// Starts a cluster whose host is down, and triggers `firings` for it. Returns once the circuit is open and no earlier
/// request is in flight. Such a request could still reach a receiver that starts at the address.
async fn unreachable_host(firings: usize) -> (TestCluster, String) {
    let (cluster, host) = (TestCluster::one_node(), closed());
    let definition =
        with_policy(on_demand(&format!("http://{host}/hook")), |policy| policy.retry.max_attempts = 100);
    cluster.put("down/d", &definition).await;
    for _ in 0..firings {
        cluster.trigger("down/d").await;
    }
    in_time(async {
        while !matches!(circuit(&cluster, &host), Some((CircuitState::Open, _)))
            || cluster.limiter().in_flight() > 0
        {
            tokio::time::sleep(Duration::from_millis(2)).await;
        }
    })
    .await;
    (cluster, host)
}

/// Returns the number of attempts with status 200.
fn successful_attempts(events: &[Event]) -> usize {
    let is_ok = |event: &&Event| matches!(event, Event::AttemptEnded { report: Some(report), .. } if report.status == Some(200));
    events.iter().filter(is_ok).count()
}

#[tokio::test(start_paused = true)]
async fn a_host_with_an_open_circuit_gets_only_probes_and_delays_no_other_host() {
    let (cluster, host) = unreachable_host(30).await;
    let quick = Receiver::start(ok).await;
    cluster.put("quick/q", &on_demand(&quick.url)).await;
    let start = Instant::now();
    for n in 1..=10 {
        cluster.trigger("quick/q").await;
        quick.wait_for(n).await;
    }
    assert!(start.elapsed() < Duration::from_millis(100), "{:?}", start.elapsed());
    let (_, failures) = circuit(&cluster, &host).unwrap();
    assert!(failures >= THRESHOLD, "{failures}");
    // Requests that were in flight when the circuit opened have ended. After that, only one probe per pause is sent.
    let probes = usize::try_from(start.elapsed().as_secs()).unwrap() + 1;
    let to_host = started_attempts(&cluster.log.events()) - 10;
    assert!(to_host <= 64 + THRESHOLD as usize + probes, "{to_host} attempts of 30 firings");
    cluster.events(|events| successful_attempts(events) == 10).await;
    assert_eq!(cluster.log.view().live_count(), 30, "the firings still wait");
    cluster.close().await;
}

#[tokio::test(start_paused = true)]
async fn a_single_probe_detects_that_a_host_responds_again() {
    let (cluster, host) = unreachable_host(20).await;
    let receiver = Receiver::holding_at(&host, "/", ok).await;
    receiver.wait_for(1).await;
    assert!(
        matches!(circuit(&cluster, &host), Some((CircuitState::HalfOpen, _))),
        "{:?}",
        circuit(&cluster, &host)
    );
    // 19 firings wait for the probe, whatever else is sent meanwhile.
    let quick = Receiver::start(ok).await;
    cluster.put("quick/q", &on_demand(&quick.url)).await;
    for n in 1..=10 {
        cluster.trigger("quick/q").await;
        quick.wait_for(n).await;
    }
    assert_eq!(receiver.requests().len(), 1);
    let reported = hosts(cluster.limiter(), &cluster.log.view(), cluster.now());
    let reported = reported.iter().find(|reported| reported.host == host).unwrap();
    assert_eq!((reported.in_flight, &*reported.state), (1, "half_open"));
    assert_eq!(cluster.limiter().open_circuits(), 1);
    receiver.release(1_000);
    cluster.events(|events| successful_attempts(events) == 30).await;
    in_time(cluster.limiter().wait_idle()).await;
    assert_eq!(circuit(&cluster, &host), Some((CircuitState::Returning, 0)));
    assert_eq!(cluster.limiter().hosts(), []);
    cluster.close().await;
}

#[tokio::test(start_paused = true)]
async fn error_responses_keep_the_circuit_of_a_host_closed() {
    fn fails(_: u32) -> axum::response::Response {
        axum::response::IntoResponse::into_response(axum::http::StatusCode::INTERNAL_SERVER_ERROR)
    }
    let (cluster, receiver) = (TestCluster::one_node(), Receiver::start(fails).await);
    cluster.put("a/b", &on_demand(&receiver.url)).await;
    for _ in 0..10 {
        cluster.trigger("a/b").await;
    }
    cluster.settled(50).await;
    assert_eq!(cluster.limiter().breakers(), []);
    cluster.close().await;
}

/// Rejects every request until the outage ends, then responds at once. Records the times of the responses.
#[derive(Debug)]
struct Outage {
    back_at: Instant,
    responses: Mutex<Vec<Instant>>,
}

impl WebhookTransport for Outage {
    fn send(&self, _: OutgoingRequest) -> BoxFuture<'_, Result<WebhookResponse, TransportError>> {
        let now = Instant::now();
        let result = if now < self.back_at {
            Err(TransportError::new(RequestFailure::NotConnected, "connection refused"))
        } else {
            self.responses.lock().unwrap().push(now);
            Ok(WebhookResponse::from_bytes(200, None, Bytes::new()))
        };
        async move { result }.boxed()
    }
}

#[tokio::test(start_paused = true)]
async fn a_recovered_host_receives_waiting_requests_at_a_growing_rate() {
    const WAITING: usize = 300;
    let back_at = Instant::now() + Duration::from_secs(5);
    let outage = Arc::new(Outage { back_at, responses: Mutex::default() });
    let cluster = TestCluster::with_transport(&(Arc::clone(&outage) as Arc<dyn WebhookTransport>));
    let definition = with_policy(on_demand("http://down.world/"), |policy| policy.retry.max_attempts = 1_000);
    cluster.put("down/d", &definition).await;
    for _ in 0..WAITING {
        // Two triggers within one millisecond would be the same firing.
        tokio::time::sleep(Duration::from_millis(1)).await;
        cluster.trigger("down/d").await;
    }
    cluster.events(|events| successful_attempts(events) == WAITING).await;
    let responses = outage.responses.lock().unwrap().clone();
    let mut seconds = [0; 5];
    responses.iter().for_each(|at| seconds[at.duration_since(responses[0]).as_secs() as usize] += 1);
    // The first one is the probe.
    assert_eq!(seconds, [11, 20, 40, 80, 149]);
    cluster.close().await;
}

#[tokio::test(start_paused = true)]
async fn the_open_circuit_of_one_namespace_does_not_hold_the_requests_of_another() {
    let (cluster, host) = unreachable_host(20).await;
    cluster.put("other/o", &on_demand(&format!("http://{host}/other"))).await;
    let mut fired = Vec::new();
    for _ in 0..5 {
        fired.push(cluster.trigger("other/o").await);
    }
    // As probes, the older firings would come first, and five would take half a minute.
    let is_started = |events: &[Event], id| {
        events.iter().any(|event| matches!(event, Event::AttemptStarted { firing, .. } if *firing == id))
    };
    cluster.events(|events| fired.iter().all(|id| is_started(events, *id))).await;
    assert_eq!(cluster.limiter().open_circuits(), 1, "hosts are counted, not namespaces");
    cluster.close().await;
}
