//! Tests targets over HTTP: queues and workers, deadlines, secrets by name, and follow-up jobs.

use campanile_core::machine::command::{
    ExtendLease, LeaseFromQueue, LeaseOps, Operation, Precondition, PutSecret, RequestMeta, SettleAttempt,
};
use campanile_core::model::attempt::{AttemptReport, AttemptResult};
use campanile_core::model::definition::WorkerLabels;
use campanile_core::model::reply::{LeasedFiring, Reply};
use campanile_core::model::secret::SecretText;
use campanile_core::primitives::format::Since;
use campanile_core::primitives::time::Span;
use serde_json::{Value, json};

use crate::fake_api::{Api, minutely_with};

fn request() -> RequestMeta {
    RequestMeta { origin: None, by: "ann".into(), key: None }
}

fn batch() -> Value {
    json!({"queue": {"name": "batch"}})
}

impl Api {
    fn work(&self, work: LeaseOps) {
        let reply = self.log.commit(|_, _| Some(Operation::LeaseOps(work)));
        assert!(matches!(reply, Some(Reply::LeaseOpsResult(_))), "{reply:?}");
    }

    /// Leases the next firing of the queue for a worker.
    fn take(&self, worker: &str) -> LeasedFiring {
        let take = LeaseFromQueue {
            queue: "batch".into(),
            worker: worker.into(),
            labels: WorkerLabels::new(),
            most: 1,
            ttl: Span::from_secs(60),
            request: request(),
            handlers: Since::default(),
            namespaces: Since::default(),
            owners: Since::default(),
            is_alone: Since::default(),
            exempt: Since::default(),
            session: Default::default(),
            is_final: Default::default(),
        };
        let takes = vec![take];
        let reply =
            self.log.commit(|_, _| Some(Operation::LeaseOps(LeaseOps { takes, ..LeaseOps::default() })));
        let Some(Reply::LeaseOpsResult(worked)) = reply else { panic!("{reply:?}") };
        worked.taken.into_iter().next().unwrap().unwrap().pop().unwrap()
    }

    fn settle(&self, leased: &LeasedFiring, result: AttemptResult) {
        let report = AttemptReport {
            result,
            sent_at: self.log.now(),
            status: None,
            error: "no".into(),
            output: "".into(),
            duration: Since::default(),
            never_arrived: Default::default(),
            ended_at: Default::default(),
        };
        let item = SettleAttempt::new(leased.firing, leased.lease.attempt, report);
        self.work(LeaseOps::settle(vec![item]));
    }

    /// Returns the firings of a schedule, latest scheduled time first.
    async fn firings(&self, name: &str) -> Vec<Value> {
        let list = self.get(&format!("/v1/schedules/{name}/firings")).await;
        list.body["items"].as_array().unwrap().clone()
    }
}

#[tokio::test]
async fn a_queue_target_is_shown_with_its_key_and_put_back_unchanged() {
    let api = Api::leader();
    let body = minutely_with(&json!({"target": batch(), "concurrency_key": "db"}));
    let first = api.put("/v1/schedules/a/b", &body).await;
    assert_eq!(first.status, 201, "{}", first.text);
    let queue = json!({"queue": {"name": "batch", "priority": 0, "concurrency_key": "db"}});
    assert_eq!((&first.body["target"], &first.body["concurrency_key"]), (&queue, &Value::Null));
    let again = api.put("/v1/schedules/a/b", &first.body).await;
    assert_eq!((again.status.as_u16(), &again.body), (200, &first.body));

    let patch = json!({"target": {"queue": {"priority": 7}}}).to_string();
    let patched = api.send("PATCH", "/v1/schedules/a/b", &[], &patch).await;
    let queue = json!({"queue": {"name": "batch", "priority": 7, "concurrency_key": "db"}});
    assert_eq!((&patched.body["target"], &patched.body["revision"]), (&queue, &json!(2)));

    let patch = json!({"target": {"webhook": {"url": "http://a/"}}}).to_string();
    let both = api.send("PATCH", "/v1/schedules/a/b", &[], &patch).await;
    assert_eq!(both.problem(), (422, "invalid_schedule"));
    assert_eq!(both.body["errors"][0]["pointer"], "/target");
    let patch = json!({"target": {"webhook": {"url": "http://a/"}, "queue": null}}).to_string();
    let moved = api.send("PATCH", "/v1/schedules/a/b", &[], &patch).await;
    assert_eq!(moved.status, 200, "{}", moved.text);
    assert_eq!(moved.body["target"]["queue"], Value::Null);
}

#[tokio::test]
async fn follow_ups_and_the_deadline_can_be_put_back_unchanged() {
    let api = Api::leader();
    let body = minutely_with(&json!({
        "deadline": "15m", "on_failure": {"queue": {"name": "told", "priority": 3}}, "on_success": {"schedule": "next"},
    }));
    let first = api.put("/v1/schedules/a/b", &body).await;
    assert_eq!(first.status, 201, "{}", first.text);
    assert_eq!(first.body["on_success"], json!({"schedule": "a/next"}), "the namespace of the schedule");
    assert_eq!(first.body["deadline"], "15m");
    assert_eq!(first.body["status"]["warnings"][0]["code"], "no_such_schedule");
    let again = api.put("/v1/schedules/a/b", &first.body).await;
    assert_eq!((again.status.as_u16(), &again.body), (200, &first.body));
}

#[tokio::test]
async fn a_secret_that_is_named_must_exist() {
    let api = Api::leader();
    let signed = json!({"webhook": {"url": "http://a/", "secret_ref": "hook"}});
    let body = minutely_with(&json!({"target": signed, "on_failure": signed}));
    for path in ["/v1/schedules/a/b", "/v1/schedules/a/b?dry_run=true"] {
        let response = api.put(path, &body).await;
        assert_eq!(response.problem(), (422, "invalid_schedule"), "{path}");
        let errors = response.body["errors"].as_array().unwrap();
        let pointers: Vec<&Value> = errors.iter().map(|error| &error["pointer"]).collect();
        assert_eq!(pointers, ["/target/webhook/secret_ref", "/on_failure/webhook/secret_ref"], "{path}");
        assert_eq!(
            errors[0]["hint"],
            "create the secret first: `campanile secret put hook`, or PUT /v1/secrets/hook"
        );
    }
    assert_eq!(api.log.committed(), 0);
    let put = PutSecret {
        name: "hook".into(),
        text: SecretText::new("whsec_MfKQ9r8GKYqrTwjUPD8ILPZIo2LaLaSw"),
        keep_previous: Span::ZERO,
        condition: Precondition::None,
        request: request(),
    };
    api.log.commit(|_, _| Some(Operation::PutSecret(put))).unwrap();
    let response = api.put("/v1/schedules/a/b", &body).await;
    assert_eq!(response.status, 201, "{}", response.text);
    assert_eq!(response.body["on_failure"]["webhook"]["secret_ref"], "hook");
    let ledger = api.get("/v1/ledger").await;
    assert!(ledger.text.contains("\"secret_put\"") && !ledger.text.contains("MfKQ9r8G"), "{}", ledger.text);
}

#[tokio::test]
async fn follow_ups_that_form_a_cycle_are_rejected_with_the_path() {
    let api = Api::leader();
    let follows = |name: &str| minutely_with(&json!({"on_success": {"schedule": name}}));
    assert_eq!(api.put("/v1/schedules/a/b", &follows("a/c")).await.status, 201);
    assert_eq!(api.put("/v1/schedules/a/c", &follows("a/d")).await.status, 201);
    for path in ["/v1/schedules/a/d?dry_run=true", "/v1/schedules/a/d"] {
        let response = api.put(path, &follows("b")).await;
        assert_eq!(response.problem(), (422, "invalid_schedule"), "{path}");
        let detail = response.body["detail"].as_str().unwrap();
        assert!(detail.contains("a/d -> a/b -> a/c -> a/d"), "{detail}");
    }
}

#[tokio::test]
async fn a_queued_firing_names_its_worker_and_the_end_of_its_lease() {
    let api = Api::leader();
    api.put("/v1/schedules/a/b", &minutely_with(&json!({"target": batch()}))).await;
    api.next_minute();
    let waiting = &api.firings("a/b").await[0];
    assert_eq!(
        (&waiting["state"], &waiting["reason"]),
        (&json!("queued"), &json!("no worker has taken it from queue \"batch\""))
    );

    let leased = api.take("host/1");
    let running = &api.firings("a/b").await[0];
    let attempt = &running["attempts"][0];
    assert_eq!((&running["state"], &attempt["holder"]), (&json!("running"), &json!({"worker": "host/1"})));
    assert_eq!(attempt["until"], "2026-12-01T00:02:00Z");
    api.log.pass(Span::from_secs(30));
    let (firing, attempt) = (leased.firing, leased.lease.attempt);
    let extend = ExtendLease {
        firing,
        attempt,
        ttl: Span::from_secs(60),
        checkpoint: Default::default(),
        sequence: Default::default(),
        is_starting: Default::default(),
    };
    api.work(LeaseOps { extends: vec![extend], ..LeaseOps::default() });
    assert_eq!(api.firings("a/b").await[0]["attempts"][0]["until"], "2026-12-01T00:02:30Z");

    api.settle(&leased, AttemptResult::Succeeded);
    let done = &api.firings("a/b").await[0];
    assert_eq!((&done["state"], &done["attempts"][0]["until"]), (&json!("succeeded"), &Value::Null));
    let rows = api.get("/v1/ledger").await;
    let started =
        rows.body["items"].as_array().unwrap().iter().find(|row| row["type"] == "attempt_started").unwrap();
    assert_eq!(started["holder"], json!({"worker": "host/1"}));
}

#[tokio::test]
async fn a_firing_that_did_not_start_before_its_deadline_is_timed_out() {
    let api = Api::leader();
    api.put("/v1/schedules/a/b", &minutely_with(&json!({"target": batch(), "deadline": "10s"}))).await;
    api.next_minute();
    api.advance(Span::from_secs(10));
    let late = &api.firings("a/b").await[0];
    assert_eq!(
        (&late["state"], &late["reason"], &late["attempts"]),
        (&json!("timed_out"), &json!("no attempt started in time"), &json!([]))
    );
}

#[tokio::test]
async fn a_follow_up_names_its_cause_and_a_missing_follow_up_its_reason() {
    let api = Api::leader();
    let follows =
        json!({"target": batch(), "retry": {"max_attempts": 1}, "on_failure": {"schedule": "clean"}});
    api.put("/v1/schedules/a/b", &minutely_with(&follows)).await;
    let rare = json!({"specs": [{"cron": "0 0 1 1 *"}], "target": batch()});
    api.put("/v1/schedules/a/clean", &rare).await;
    api.next_minute();
    api.settle(&api.take("w"), AttemptResult::Failed);
    api.advance(Span::from_millis(1));
    let failed = &api.firings("a/b").await[0];
    let chained = &api.firings("a/clean").await[0];
    assert_eq!((&chained["kind"], &chained["cause"]), (&json!("follow_up"), &failed["id"]));
    assert_eq!((&failed["state"], &failed["cause"]), (&json!("failed"), &Value::Null));

    api.settle(&api.take("w"), AttemptResult::Succeeded);
    api.send("DELETE", "/v1/schedules/a/clean", &[], "").await;
    api.next_minute();
    api.settle(&api.take("w"), AttemptResult::Failed);
    api.advance(Span::from_millis(1));
    let failed = &api.firings("a/b").await[0];
    assert_eq!(failed["not_followed"], json!({"schedule": "a/clean", "reason": "no_schedule"}), "{failed}");
}

#[tokio::test]
async fn a_notification_is_listed_with_the_firings_of_its_schedule() {
    let api = Api::leader();
    let changes = json!({"target": batch(), "on_success": {"queue": {"name": "told"}}});
    api.put("/v1/schedules/a/b", &minutely_with(&changes)).await;
    api.next_minute();
    api.settle(&api.take("w"), AttemptResult::Succeeded);
    api.advance(Span::from_millis(1));
    let firings = api.firings("a/b").await;
    let actual: Vec<[&Value; 3]> =
        firings.iter().map(|firing| [&firing["kind"], &firing["state"], &firing["cause"]]).collect();
    let (done, nothing) = (&firings[1]["id"], Value::Null);
    assert_eq!(
        actual,
        [
            [&json!("notification"), &json!("queued"), done],
            [&json!("scheduled"), &json!("succeeded"), &nothing],
        ]
    );
    assert_eq!(firings[0]["reason"], "no worker has taken it from queue \"told\"");
}
