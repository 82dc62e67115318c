//! Tests a custom webhook transport: the request that it receives, and how its result is used.

use std::sync::{Arc, Mutex};

use axum::body::Bytes;
use campanile_core::model::attempt::AttemptResult;
use campanile_core::model::event::Event;
use campanile_server::dispatch::response_verdict::RequestFailure;
use campanile_server::dispatch::transport::{
    OutgoingRequest, TransportError, WebhookResponse, WebhookTransport,
};
use futures_util::future::BoxFuture;
use futures_util::{FutureExt, StreamExt, stream};

use super::test_cluster::{TestCluster, on_demand};

/// Returns these responses one after the other, and records the requests.
#[derive(Debug)]
struct ScriptedTransport {
    responses: Mutex<Vec<Result<WebhookResponse, TransportError>>>,
    requests: Mutex<Vec<OutgoingRequest>>,
}

impl WebhookTransport for ScriptedTransport {
    fn send(&self, request: OutgoingRequest) -> BoxFuture<'_, Result<WebhookResponse, TransportError>> {
        self.requests.lock().unwrap().push(request);
        let response = self.responses.lock().unwrap().remove(0);
        async move { response }.boxed()
    }
}

#[tokio::test(start_paused = true)]
async fn a_custom_transport_sends_each_attempt_and_its_responses_are_used() {
    let broken = stream::iter([Ok(Bytes::from_static(b"half an ")), Err("the cable was cut".into())]).boxed();
    let responses = vec![
        Err(TransportError::new(RequestFailure::NotConnected, "connection refused")),
        Ok(WebhookResponse::from_bytes(503, Some("0".into()), Bytes::from_static(b"later"))),
        Ok(WebhookResponse { status: 200, retry_after: None, advice: None, body: broken }),
    ];
    let transport =
        Arc::new(ScriptedTransport { responses: Mutex::new(responses), requests: Mutex::default() });
    let cluster = TestCluster::with_transport(&(Arc::clone(&transport) as Arc<dyn WebhookTransport>));
    // A custom transport has no egress check, so this name is never resolved.
    cluster.put("billing/run", &on_demand("http://receiver.world/hook")).await;
    let id = cluster.trigger("billing/run").await;
    let events = cluster.settled(3).await;
    let reports = events.iter().filter_map(|event| match event {
        Event::AttemptEnded { report: Some(report), .. } => {
            Some((report.result, report.status, report.error.to_string(), report.output.to_string()))
        }
        _ => None,
    });
    let reports: Vec<_> = reports.collect();
    assert_eq!(reports[0], (AttemptResult::NotSent, None, "connection refused".into(), String::new()));
    assert!(matches!(reports[1].0, AttemptResult::Retry { not_before: Some(_) }), "{reports:?}");
    assert_eq!((reports[1].1, reports[1].3.as_str()), (Some(503), "later"));
    let cut = "the response is incomplete: the cable was cut".to_owned();
    assert_eq!(reports[2], (AttemptResult::Succeeded, Some(200), cut, "half an ".into()));
    let requests = transport.requests.lock().unwrap().clone();
    let attempts: Vec<_> = requests.iter().map(|request| &request.headers["campanile-attempt"]).collect();
    assert_eq!(attempts, ["1", "2", "3"]);
    assert!(requests.iter().all(|request| request.headers["campanile-firing"] == id.to_string().as_str()));
    assert_eq!((requests[0].url.path(), &requests[0].body[..]), ("/hook", &b"{\"kind\":\"full\"}"[..]));
    cluster.close().await;
}
