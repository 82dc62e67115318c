//! Tests the content of a request besides its payload: signatures, CloudEvents headers, notifications, the cause of a
//! firing, the key of a timer, and the timeout with a deadline.

use std::time::Duration;

use axum::http::{HeaderMap, StatusCode};
use axum::response::IntoResponse;
use campanile_api::sign::{SignatureHeaders, SigningKey, TOLERANCE, VerifyError, verify};
use campanile_core::machine::command::{
    ChangeTimers, DeleteSecret, LeaseOps, Operation, Precondition, PutSecret, SetTimer, TimerChange, When,
};
use campanile_core::model::attempt::AttemptResult;
use campanile_core::model::definition::{
    Action, After, Deadline, Definition, Policy, QueueTarget, ScheduleName, Target, Webhook,
};
use campanile_core::model::event::{AfterAttempt, Event};
use campanile_core::model::firing::FiringResult;
use campanile_core::model::reply::{Change, Reply};
use campanile_core::model::secret::SecretText;
use campanile_core::model::timer::TimerLimits;
use campanile_core::primitives::format::{FormatVersion, Since};
use campanile_core::primitives::time::{Span, Timestamp};
use campanile_core::recurrence::cron::timestamp_text;
use campanile_core::recurrence::spec::Spec;
use campanile_server::clock::Clock;
use campanile_server::dispatch::DispatchLimits;
use serde_json::{Value, json};
use standardwebhooks::Webhook as Oracle;
use tokio::time::Instant;

use super::receiver::{ReceivedRequest, Receiver, ok};
use super::test_cluster::{TestCluster, on_demand, request, with_policy, with_webhook};

const OLD: &str = "whsec_AAECAwQFBgcICQoLDA0ODxAREhMUFRYXGBkaGxwdHh8=";
const NEW: &str = "whsec_HxAeHRwbGhkYFxYVFBMSERAPDg0MCwoJCAcGBQQDAgE=";

/// Stores a secret. The previous one remains valid for an hour.
async fn put_secret(cluster: &TestCluster, name: &str, text: &str) {
    let put = PutSecret {
        name: name.into(),
        text: SecretText::new(text),
        keep_previous: Span::from_secs(3_600),
        condition: Precondition::None,
        request: request(),
    };
    let reply = cluster.propose(|_, _| Some(Operation::PutSecret(put))).await;
    assert!(matches!(reply, Some(Reply::Secret(Change::Created | Change::Changed, _))), "{reply:?}");
}

fn signed_by(definition: Definition, name: &str) -> Definition {
    with_webhook(definition, |webhook| webhook.secret = Some(name.into()))
}

/// Returns true if a receiver with this key accepts a request, by the crate `standardwebhooks` and by our own check.
fn accepts(key: &str, request: &ReceivedRequest, body: &str) -> bool {
    let mut headers = HeaderMap::new();
    for name in ["webhook-id", "webhook-timestamp", "webhook-signature"] {
        headers.insert(name, request.header_text(name).parse().unwrap());
    }
    let by_oracle = Oracle::new(key).unwrap().verify(body.as_bytes(), &headers).is_ok();
    let signed = SignatureHeaders {
        id: request.header_text("webhook-id"),
        timestamp: request.header_text("webhook-timestamp"),
        signature: request.header_text("webhook-signature"),
    };
    let now = Clock::system().now().as_millis() / 1_000;
    let verified = verify([&SigningKey::parse(key).unwrap()], signed, body.as_bytes(), now, TOLERANCE);
    assert_eq!(verified, if by_oracle { Ok(()) } else { Err(VerifyError::NoMatch) });
    by_oracle
}

/// Returns the report of the last attempt.
fn last_report(events: &[Event]) -> (AttemptResult, String) {
    let report = events.iter().rev().find_map(|event| match event {
        Event::AttemptEnded { report: Some(report), .. } => Some(report),
        _ => None,
    });
    report.map(|report| (report.result, report.error.to_string())).unwrap()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_request_is_signed_with_its_secret_and_during_a_rotation_also_with_the_old_one() {
    let (cluster, receiver) = (TestCluster::one_node(), Receiver::start(ok).await);
    put_secret(&cluster, "hook", OLD).await;
    cluster.put("a/b", &signed_by(on_demand(&receiver.url), "hook")).await;
    cluster.trigger("a/b").await;
    let first = receiver.wait_for(1).await.remove(0);
    assert_eq!(first.header_text("webhook-id"), first.header_text("campanile-firing"));
    assert_eq!(first.header_text("webhook-signature").split(' ').count(), 1);
    assert_eq!([OLD, NEW].map(|key| accepts(key, &first, &first.text)), [true, false]);
    assert!(!accepts(OLD, &first, "{\"kind\":\"none\"}"), "the signature does not match another body");
    put_secret(&cluster, "hook", NEW).await;
    cluster.trigger("a/b").await;
    let second = receiver.wait_for(2).await.remove(1);
    assert_eq!(second.header_text("webhook-signature").split(' ').count(), 2);
    assert_eq!([OLD, NEW].map(|key| accepts(key, &second, &second.text)), [true, true]);
    cluster.close().await;
}

#[tokio::test(start_paused = true)]
async fn the_request_of_a_timer_has_its_payload_and_its_percent_encoded_key() {
    let (cluster, receiver) = (TestCluster::one_node(), Receiver::start(ok).await);
    cluster.propose(|_, _| Some(Operation::SetFormatVersion(FormatVersion(5)))).await;
    cluster.put("a/b", &on_demand(&receiver.url)).await;
    let payload = r#"{"id":1234567890123456789}"#;
    let set = Some(SetTimer {
        when: When::After(Span::ZERO),
        payload: payload.into(),
        if_absent: false,
        trace: Since(None),
    });
    let change = ChangeTimers {
        name: ScheduleName::parse("a/b").unwrap(),
        staged: None,
        changes: [TimerChange { key: " user:42/ü+%\r\nx: y".into(), set }].into(),
        limits: TimerLimits::default(),
        request: request(),
    };
    cluster
        .propose(|_, _| {
            Some(Operation::LeaseOps(LeaseOps { timers: Since(vec![change]), ..LeaseOps::default() }))
        })
        .await;
    let sent = receiver.wait_for(1).await.remove(0);
    assert_eq!(sent.header_text("campanile-timer"), "%20user:42/%C3%BC%2B%25%0D%0Ax:%20y");
    assert_eq!(
        [sent.header_text("campanile-kind"), sent.header_text("campanile-run"), &sent.text],
        ["timer", "0", payload]
    );
    cluster.settled(1).await;
    cluster.trigger("a/b").await;
    assert!(!receiver.wait_for(2).await[1].headers.contains_key("campanile-timer"));
    cluster.close().await;
}

#[tokio::test(start_paused = true)]
async fn without_a_secret_there_is_no_signature() {
    let (cluster, receiver) = (TestCluster::one_node(), Receiver::start(ok).await);
    cluster.put("a/b", &on_demand(&receiver.url)).await;
    cluster.trigger("a/b").await;
    assert!(!receiver.wait_for(1).await[0].headers.contains_key("webhook-signature"));
    cluster.close().await;
}

#[tokio::test(start_paused = true)]
async fn a_missing_or_invalid_secret_fails_the_firing_without_a_request() {
    let cluster = TestCluster::with_limits(DispatchLimits { in_flight: 1, per_host: 2 });
    let receiver = Receiver::held(|_| StatusCode::SERVICE_UNAVAILABLE.into_response()).await;
    put_secret(&cluster, "hook", OLD).await;
    put_secret(&cluster, "word", "sesame").await;
    cluster.put("a/b", &signed_by(on_demand(&receiver.url), "hook")).await;
    cluster.trigger("a/b").await;
    receiver.wait_for(1).await;
    // The retry keeps its definition with the secret, because the new one has another kind of target.
    let target = Target::Queue(QueueTarget { queue: "q".into(), priority: 0, workers: None }.into());
    cluster.put("a/b", &Definition { target, ..on_demand(&receiver.url) }).await;
    let delete = DeleteSecret { name: "hook".into(), condition: Precondition::None, request: request() };
    let deleted = cluster.propose(|_, _| Some(Operation::DeleteSecret(delete))).await;
    assert_eq!(deleted, Some(Reply::Deleted(true)));
    receiver.release(1);
    let events = cluster.settled(2).await;
    assert_eq!(last_report(&events), (AttemptResult::Failed, "there is no secret hook".into()));
    cluster.put("a/c", &signed_by(on_demand(&receiver.url), "word")).await;
    cluster.trigger("a/c").await;
    let (result, error) = last_report(&cluster.settled(3).await);
    assert_eq!(result, AttemptResult::Failed);
    assert!(error.starts_with("the secret word does not begin with whsec_"), "{error}");
    assert!(!error.contains("sesame"), "{error}");
    assert_eq!(receiver.requests().len(), 1);
    cluster.close().await;
}

#[tokio::test(start_paused = true)]
async fn the_cloud_events_option_adds_headers_and_keeps_the_body() {
    let (cluster, receiver) = (TestCluster::one_node(), Receiver::start(ok).await);
    let definition = with_webhook(on_demand(&receiver.url), |webhook| webhook.cloud_events = true);
    cluster.put("billing/run", &definition).await;
    let id = cluster.trigger("billing/run").await;
    let request = receiver.wait_for(1).await.remove(0);
    let event_headers = request.headers.iter().filter(|(name, _)| name.as_str().starts_with("ce-"));
    let mut headers: Vec<_> =
        event_headers.map(|(name, value)| (name.as_str(), value.to_str().unwrap().to_owned())).collect();
    headers.sort();
    let expected = [
        ("ce-id", id.to_string()),
        ("ce-source", "/schedules/billing/run".into()),
        ("ce-specversion", "1.0".into()),
        ("ce-time", timestamp_text(id.scheduled_at)),
        ("ce-type", "dev.campanile.firing".into()),
    ];
    assert_eq!(headers, expected);
    assert_eq!(
        (request.header_text("content-type"), request.text.as_str()),
        ("application/json", "{\"kind\":\"full\"}")
    );
    cluster.close().await;
}

#[tokio::test(start_paused = true)]
async fn a_content_type_header_sends_a_string_as_text_unless_it_names_json() {
    let (cluster, receiver) = (TestCluster::one_node(), Receiver::start(ok).await);
    let cases = [("text/plain", "a=1"), ("application/ld+json; charset=utf-8", "\"a=1\"")];
    for (index, (media_type, body)) in cases.into_iter().enumerate() {
        let mut definition = with_webhook(on_demand(&receiver.url), |webhook| {
            webhook.headers = [("Content-Type".into(), media_type.into())].into();
        });
        definition.payload = "\"a=1\"".into();
        cluster.put("billing/run", &definition).await;
        cluster.trigger("billing/run").await;
        let request = receiver.wait_for(index + 1).await.remove(index);
        assert_eq!((request.header_text("content-type"), request.text.as_str()), (media_type, body));
    }
    cluster.close().await;
}

#[tokio::test(start_paused = true)]
async fn a_notification_sends_the_result_of_a_firing_to_another_target() {
    fn refuses(_: u32) -> axum::response::Response {
        (StatusCode::BAD_REQUEST, "no").into_response()
    }
    let (cluster, receiver, notified) =
        (TestCluster::one_node(), Receiver::start(refuses).await, Receiver::start(ok).await);
    let notify = Action::Notify(Target::Webhook(Box::new(Webhook::new(&format!("{}/notify", notified.url)))));
    let definition = Definition { on_failure: Some(Box::new(notify)), ..on_demand(&receiver.url) };
    cluster.put("a/b", &definition).await;
    let id = cluster.trigger("a/b").await;
    let request = notified.wait_for(1).await.remove(0);
    let mut body: Value = serde_json::from_str(&request.text).unwrap();
    let decided_at = body.as_object_mut().unwrap().remove("decided_at").unwrap();
    assert!(
        campanile_core::recurrence::cron::parse_timestamp(decided_at.as_str().unwrap()).is_some(),
        "{decided_at}"
    );
    let expected = json!({
        "firing": id.to_string(), "schedule": "a/b", "uid": id.uid.to_string(), "scheduled_at": timestamp_text(id.scheduled_at),
        "run": 0, "state": "failed", "attempts": 1, "status": 400, "error": null,
    });
    assert_eq!(body, expected);
    assert_eq!(request.path, "/notify");
    for (name, value) in [
        ("campanile-cause", id.to_string().as_str()),
        ("campanile-kind", "notification"),
        ("campanile-schedule", "a/b"),
        ("campanile-attempt", "1"),
        ("content-type", "application/json"),
    ] {
        assert_eq!(request.header_text(name), value, "{name}");
    }
    assert_ne!(
        request.header_text("campanile-firing"),
        id.to_string(),
        "a notification has its own firing id"
    );
    cluster.close().await;
}

#[tokio::test(start_paused = true)]
async fn a_follow_up_firing_names_its_cause() {
    let (cluster, receiver) = (TestCluster::one_node(), Receiver::start(ok).await);
    cluster.put("a/next", &on_demand(&format!("{}/next", receiver.url))).await;
    let next = Action::Trigger(ScheduleName::parse("a/next").unwrap());
    let first =
        Definition { on_success: Some(Box::new(next)), ..on_demand(&format!("{}/first", receiver.url)) };
    cluster.put("a/first", &first).await;
    let id = cluster.trigger("a/first").await;
    let requests = receiver.wait_for(2).await;
    let headers = |request: &ReceivedRequest| {
        ["campanile-schedule", "campanile-kind", "campanile-cause"]
            .map(|name| request.header_text(name).to_owned())
    };
    assert_eq!(headers(&requests[0]), ["a/first", "manual", ""]);
    assert_eq!(headers(&requests[1]), ["a/next", "follow_up", id.to_string().as_str()]);
    cluster.close().await;
}

#[tokio::test(start_paused = true)]
async fn a_deadline_aborts_a_request_before_its_timeout() {
    let (cluster, receiver) = (TestCluster::one_node(), Receiver::held(ok).await);
    let definition = with_policy(on_demand(&receiver.url), |policy| {
        policy.deadline = Deadline::After(Span::from_secs(1));
        policy.retry.max_attempts = 1;
    });
    cluster.put("a/b", &definition).await;
    let start = Instant::now();
    cluster.trigger("a/b").await;
    receiver.wait_for_aborted(1).await;
    let events = cluster.settled(1).await;
    assert!(
        start.elapsed() < Duration::from_secs(2),
        "the deadline of 1 s did not abort the request: {:?}",
        start.elapsed()
    );
    let lease = events.iter().find_map(|event| match event {
        Event::AttemptStarted { lease, .. } => Some(lease.until.since(lease.started_at)),
        _ => None,
    });
    assert!(lease.unwrap() <= Span::from_secs(1), "{lease:?}");
    let end = events.iter().find_map(|event| match event {
        Event::AttemptEnded { outcome: AfterAttempt::End { state, .. }, .. } => Some(*state),
        _ => None,
    });
    assert_eq!(end, Some(FiringResult::TimedOut));
    cluster.close().await;
}

#[tokio::test(start_paused = true)]
async fn the_request_of_a_schedule_with_after_has_its_period() {
    let (cluster, receiver) = (TestCluster::one_node(), Receiver::start(ok).await);
    cluster.propose(|_, _| Some(Operation::SetFormatVersion(FormatVersion::NEWEST))).await;
    let period = Spec::Every { every: Span::from_secs(3_600), anchor: Timestamp::EPOCH };
    let after = After {
        schedules: [ScheduleName::parse("a/up").unwrap()].into(),
        period: Some(period),
        waits_for_last: Since(false),
    };
    let policy = Policy { after: Since(Some(after)), ..Policy::default() };
    cluster
        .put("a/b", &Definition { policy: policy.into(), specs: [].into(), ..on_demand(&receiver.url) })
        .await;
    let at = cluster.trigger("a/b").await.scheduled_at.as_millis();
    let sent = receiver.wait_for(1).await.remove(0);
    let hours =
        [0, 1].map(|later| timestamp_text(Timestamp::from_millis((at / 3_600_000 + later) * 3_600_000)));
    assert_eq!(
        [sent.header_text("campanile-period-from"), sent.header_text("campanile-period-until")],
        hours
    );
    cluster.close().await;
}
