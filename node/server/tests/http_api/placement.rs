//! Tests which worker gets a firing when others are dead, broken, idle or paused.

use std::time::Duration;

use campanile_core::primitives::time::Span;
use serde_json::{Value, json};
use tokio::time::sleep;

use crate::fake_api::{Api, Response, minutely_with};
use crate::http_api::access::authenticator;

const SECOND: Duration = Duration::from_secs(1);

async fn put(api: &Api, name: &str, fields: &Value) {
    let mut body = minutely_with(fields);
    body["target"] = json!({"queue": {"name": "q"}});
    assert_eq!(api.put(&format!("/v1/schedules/a/{name}"), &body).await.status, 201);
}

async fn ask(api: &Api, worker: &str, wait: &str, prefer: &str) -> Response {
    let body = json!({"worker": worker, "max": 16, "wait": wait, "ttl": "10s"});
    api.send("POST", "/v1/queues/q/lease", &[("prefer", prefer)], &body.to_string()).await
}

async fn lease(api: &Api, worker: &str) -> Vec<Value> {
    ask(api, worker, "0s", "ask-again").await.body.as_array().unwrap().clone()
}

async fn settle(api: &Api, lease: &Value, report: &Value) -> Response {
    api.post(&format!("/v1/leases/{}/settle", lease["lease"].as_str().unwrap()), report).await
}

async fn next_minute_after_a_second(api: &Api) {
    sleep(SECOND).await;
    api.next_minute();
}

#[tokio::test(start_paused = true)]
async fn a_request_that_has_waited_gets_no_lease_until_its_worker_asks_again() {
    let api = Api::leader();
    put(&api, "b", &json!({})).await;
    let (old, ()) = tokio::join!(ask(&api, "w", "20s", "ask-again"), next_minute_after_a_second(&api));
    assert_eq!((&old.body, old.header("preference-applied")), (&json!([]), "ask-again"));
    assert_eq!(lease(&api, "w").await[0]["attempt"], 1);
}

#[tokio::test(start_paused = true)]
async fn a_client_that_cannot_ask_again_gets_its_work_in_the_response() {
    let api = Api::leader();
    put(&api, "b", &json!({})).await;
    let (old, ()) = tokio::join!(ask(&api, "w", "20s", "wait=1"), next_minute_after_a_second(&api));
    assert_eq!(old.body[0]["attempt"], 1);
}

#[tokio::test(start_paused = true)]
async fn dead_workers_that_wait_first_delay_a_living_one_by_less_than_a_second() {
    let (api, began) = (Api::leader(), tokio::time::Instant::now());
    put(&api, "b", &json!({"delivery": "at_most_once"})).await;
    let names: Vec<String> = (0..50).map(|number| format!("dead{number}")).collect();
    let dead = futures_util::future::join_all(names.iter().map(|name| ask(&api, name, "20s", "ask-again")));
    let living = async {
        sleep(SECOND / 10).await;
        ask(&api, "living", "20s", "ask-again").await;
        (lease(&api, "living").await.len(), began.elapsed() < 2 * SECOND)
    };
    let (dead, living, ()) = tokio::join!(dead, living, next_minute_after_a_second(&api));
    assert!(dead.iter().all(|response| response.body == json!([])));
    assert_eq!(living, (1, true));
}

#[tokio::test(start_paused = true)]
async fn firings_that_are_due_together_are_spread_over_the_idle_workers_of_all_nodes() {
    let leader = Api::leader();
    let follower = Api::peer_of(&leader);
    for number in 0..12 {
        put(&leader, &format!("s{number}"), &json!({})).await;
    }
    let work = async |api, worker| {
        let mut response = ask(api, worker, "20s", "ask-again").await;
        if response.body == json!([]) {
            response = ask(api, worker, "1s", "ask-again").await;
        }
        response.body.as_array().unwrap().len()
    };
    let due = async {
        sleep(2 * SECOND).await;
        next_minute_after_a_second(&leader).await;
    };
    let (one, two, three, ()) =
        tokio::join!(work(&leader, "w1"), work(&leader, "w2"), work(&follower, "w3"), due);
    assert!([one, two, three].iter().all(|count| (2..=6).contains(count)), "{one} {two} {three}");
}

#[tokio::test(start_paused = true)]
async fn firings_are_spread_also_over_workers_that_serve_different_namespaces() {
    let leader = Api::leader();
    let follower = Api::peer_of(&leader);
    for number in 0..12 {
        put(&leader, &format!("s{number}"), &json!({})).await;
    }
    let work = async |api: &Api, worker: &str, query: &str| {
        let body = json!({"worker": worker, "max": 16, "wait": "20s"});
        api.post(&format!("/v1/queues/q/lease{query}"), &body).await.body.as_array().unwrap().len()
    };
    let due = async {
        sleep(2 * SECOND).await;
        next_minute_after_a_second(&leader).await;
    };
    let (one, two, other, ()) = tokio::join!(
        work(&leader, "own", "?namespace=a"),
        work(&follower, "shared", ""),
        work(&leader, "other", "?namespace=z"),
        due
    );
    assert!([one, two].iter().all(|count| (3..=6).contains(count)) && other == 0, "{one} {two} {other}");
}

#[tokio::test(start_paused = true)]
async fn a_retry_waits_a_minute_for_another_worker_but_not_for_one_that_does_not_exist() {
    for other in [Some("good"), None] {
        let api = Api::leader();
        put(&api, "b", &json!({"retry": {"max_attempts": 2}, "deadline": "1h"})).await;
        if let Some(other) = other {
            lease(&Api::peer_of(&api), other).await;
        }
        api.next_minute();
        let first = lease(&api, "bad").await.remove(0);
        assert_eq!(settle(&api, &first, &json!({"outcome": "retry"})).await.body["state"], "waiting");
        api.log.pass(Span::from_secs(10));
        if other.is_some() {
            assert_eq!(lease(&api, "bad").await.len(), 0);
            let reason = api.get("/v1/explain/a/b?at=2026-12-01T00:01:00Z").await.text;
            assert!(reason.contains("it has failed on worker bad, and waits for another one"), "{reason}");
            api.log.pass(Span::from_secs(55));
        }
        assert_eq!(lease(&api, "bad").await[0]["attempt"], 2, "{other:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_retry_does_not_wait_for_a_worker_that_has_left() {
    let api = Api::leader();
    put(&api, "b", &json!({"retry": {"max_attempts": 2}, "deadline": "1h"})).await;
    lease(&api, "leaves").await;
    api.next_minute();
    settle(&api, &lease(&api, "stays").await[0], &json!({"outcome": "retry"})).await;
    api.log.pass(Span::from_secs(2));
    assert_eq!(lease(&api, "stays").await.len(), 0);
    assert_eq!(ask(&api, "stays", "6s", "wait=1").await.body[0]["attempt"], 2);
}

#[tokio::test(start_paused = true)]
async fn a_refusal_is_no_attempt_until_every_worker_has_refused() {
    let api = Api::leader();
    put(&api, "b", &json!({"delivery": "at_most_once"})).await;
    lease(&api, "w2").await;
    api.next_minute();
    let refusal = json!({"outcome": "failed", "error": "no such user", "refused": true});
    let first = lease(&api, "w1").await.remove(0);
    for _repeated in 0..2 {
        assert_eq!(settle(&api, &first, &refusal).await.body["state"], "waiting");
    }
    assert_eq!(lease(&api, "w1").await.len(), 0);
    let second = lease(&api, "w2").await.remove(0);
    assert_eq!(settle(&api, &first, &refusal).await.status, 200);
    let success = settle(&api, &second, &json!({"outcome": "succeeded", "refused": true})).await;
    assert_eq!(success.error_pointers(), json!(["/refused"]));
    assert_eq!(settle(&api, &second, &refusal).await.body["state"], "failed");
    assert!(api.firing_of(&second).await.to_string().contains("no such user"));
}

#[tokio::test(start_paused = true)]
async fn a_paused_worker_finishes_its_job_and_gets_no_new_one() {
    let api = Api::leader();
    put(&api, "b", &json!({})).await;
    api.next_minute();
    let running = lease(&api, "w").await.remove(0);
    assert_eq!(api.post("/v1/queues/q/workers/w/pause", &json!({})).await.status, 204);
    assert_eq!(api.post("/v1/queues/q/workers/typo/pause", &json!({})).await.status, 404);
    assert_eq!(settle(&api, &running, &json!({"outcome": "succeeded"})).await.body["state"], "succeeded");
    api.next_minute();
    api.send("DELETE", "/v1/queues/q/workers/w", &[], "").await;
    assert_eq!(Api::follower_of(&api).get("/v1/workers").await.body["items"][0]["state"], "paused");
    assert_eq!(lease(&api, "w").await.len(), 0);
    let explained = api.get("/v1/explain/a/b?at=2026-12-01T00:02:00Z").await.text;
    assert!(explained.contains("worker w is paused"), "{explained}");
    let resume = async {
        sleep(SECOND).await;
        api.post("/v1/queues/q/workers/w/resume", &json!({})).await
    };
    let (waiting, _) = tokio::join!(ask(&api, "w", "20s", "wait=1"), resume);
    assert_eq!(waiting.body[0]["scheduled_at"], "2026-12-01T00:02:00Z");
}

#[tokio::test(start_paused = true)]
async fn the_pause_of_a_host_outlasts_its_processes_and_cannot_be_forgotten_while_they_run() {
    let api = Api::leader();
    put(&api, "b", &json!({})).await;
    lease(&api, "web/1").await;
    assert_eq!(api.post("/v1/queues/q/workers/web%2F*/pause", &json!({})).await.status, 204);
    assert_eq!(api.post("/v1/queues/q/workers/web%2F*/forget", &json!({})).await.status, 409);
    api.next_minute();
    assert_eq!(lease(&api, "web/2").await.len(), 0);
    assert_eq!(api.all_items("/v1/workers?paused=true").await.len(), 3);
    assert_eq!(api.post("/v1/queues/q/workers/web%2F2/resume", &json!({})).await.status, 204);
    assert_eq!(lease(&api, "web/2").await.len(), 1);
}

#[tokio::test(start_paused = true)]
async fn a_refused_firing_waits_for_a_paused_worker_and_the_skips_behind_it_say_so() {
    let api = Api::leader();
    put(&api, "b", &json!({"delivery": "at_most_once", "overlap": "skip", "catch_up": {"mode": "all"}}))
        .await;
    lease(&api, "able").await;
    api.post("/v1/queues/q/workers/able/pause", &json!({})).await;
    api.next_minute();
    let (first, refusal) =
        (lease(&api, "unable").await.remove(0), json!({"outcome": "failed", "refused": true}));
    assert_eq!(settle(&api, &first, &refusal).await.body["state"], "waiting");
    api.next_minute();
    let skipped = api.get("/v1/explain/a/b?at=2026-12-01T00:02:00Z").await.text;
    assert!(skipped.contains("was still waiting (worker able is paused by"), "{skipped}");
    api.post("/v1/queues/q/workers/able/resume", &json!({})).await;
    settle(&api, &lease(&api, "able").await[0], &json!({"outcome": "succeeded"})).await;
    let ran = api.get("/v1/explain/a/b?at=2026-12-01T00:01:00Z").await.text;
    assert!(ran.contains("and succeeded.") && ran.contains("It was refused by worker unable"), "{ran}");
}

#[tokio::test]
async fn a_team_can_pause_only_its_own_workers() {
    let api = Api::with_authenticator(authenticator());
    for (worker, query) in [("of-a", "?namespace=a"), ("of-z", "?namespace=z"), ("shared", "")] {
        api.send_as("right", "POST", &format!("/v1/queues/q/lease{query}"), &json!({"worker": worker})).await;
    }
    api.send_as("right", "POST", "/v1/queues/q/lease?namespace=a", &json!({"worker": "host/1"})).await;
    for action in ["pause", "resume"] {
        for (worker, status) in [("host%2F*", 403), ("of-a", 204), ("of-z", 403), ("shared", 403)] {
            let path = format!("/v1/queues/q/workers/{worker}/{action}");
            assert_eq!(api.send_as("write@a", "POST", &path, &json!({})).await.status, status, "{path}");
            assert_eq!(api.send_as("right", "POST", &path, &json!({})).await.status, 204, "{path}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn two_live_processes_with_one_name_are_reported_but_a_restart_is_not() {
    let leader = Api::leader();
    let follower = Api::peer_of(&leader);
    for second in 0..10 {
        ask(&leader, "restarted", "0s", if second < 5 { "process=old" } else { "process=new" }).await;
        ask(&leader, "cloned", "0s", "process=one").await;
        ask(&follower, "cloned", "0s", "process=two").await;
        sleep(SECOND).await;
    }
    let shared = leader.all_items("/v1/workers?shared_name=true").await;
    assert_eq!(shared.iter().map(|worker| &worker["name"]).collect::<Vec<_>>(), ["cloned"]);
    for _ in 0..4 {
        ask(&leader, "cloned", "0s", "process=one").await;
        ask(&leader, "cloned", "0s", "process=two").await;
        sleep(SECOND).await;
    }
    assert_eq!(ask(&leader, "cloned", "0s", "process=one").await.header("campanile-shared-name"), "true");
}

#[tokio::test(start_paused = true)]
async fn a_retry_does_not_wait_for_a_worker_that_is_paused_or_cannot_run_it() {
    let api = Api::leader();
    let mut job = minutely_with(&json!({"retry": {"max_attempts": 2}, "deadline": "1h"}));
    job["target"] = json!({"queue": {"name": "q", "worker_labels": {"gpu": "yes"}}});
    api.put("/v1/schedules/a/b", &job).await;
    let ask = async |worker: &str, gpu: &str| {
        api.post("/v1/queues/q/lease", &json!({"worker": worker, "labels": {"gpu": gpu}})).await.body
    };
    ask("other", "yes").await;
    ask("without", "no").await;
    api.next_minute();
    settle(&api, &ask("failing", "yes").await[0], &json!({"outcome": "retry"})).await;
    api.log.pass(Span::from_secs(2));
    assert_eq!(ask("failing", "yes").await, json!([]));
    api.post("/v1/queues/q/workers/other/pause", &json!({})).await;
    assert_eq!(ask("failing", "yes").await[0]["attempt"], 2);
}

#[tokio::test(start_paused = true)]
async fn workers_that_are_paused_while_they_wait_do_not_delay_the_others() {
    let (api, began) = (Api::leader(), tokio::time::Instant::now());
    put(&api, "b", &json!({})).await;
    let names: Vec<String> = (0..40).map(|number| format!("web/{number}")).collect();
    let paused = futures_util::future::join_all(names.iter().map(|name| ask(&api, name, "20s", "wait=1")));
    let other = async {
        sleep(SECOND / 10).await;
        (ask(&api, "other", "30s", "wait=1").await.body[0]["attempt"].clone(), began.elapsed() < 5 * SECOND)
    };
    let pause = async {
        sleep(SECOND).await;
        api.post("/v1/queues/q/workers/web%2F*/pause", &json!({})).await;
        next_minute_after_a_second(&api).await;
    };
    assert_eq!(tokio::join!(paused, other, pause).1, (json!(1), true));
}

#[tokio::test(start_paused = true)]
async fn a_team_ends_only_the_pauses_of_its_own_workers() {
    let api = Api::with_authenticator(authenticator());
    let post = async |token: &str, path: &str| {
        api.send_as(token, "POST", &format!("/v1/queues/q/workers/{path}"), &json!({})).await.status
    };
    api.send_as("right", "PUT", "/v1/queues/q", &json!({"namespaces": ["a", "z"]})).await;
    for (worker, team) in [("web/1", "a"), ("web/2", "z"), ("db/1", "z")] {
        api.send_as(
            "right",
            "POST",
            &format!("/v1/queues/q/lease?namespace={team}"),
            &json!({"worker": worker}),
        )
        .await;
    }
    assert_eq!(post("write@a", "web%2F*/pause").await, 204);
    assert_eq!(post("write@a", "db%2F*/pause").await, 403);
    assert_eq!(post("right", "db%2F*/pause").await, 204);
    for path in ["db%2F1/resume", "db%2F*/resume", "db%2F*/forget"] {
        assert_eq!(post("write@a", path).await, 403, "{path}");
    }
    let read = async |token: &str, path: &str, field: &str| {
        let page = api.send_as(token, "GET", path, &Value::Null).await.body;
        Value::from_iter(page["items"].as_array().unwrap().iter().map(|item| item[field].clone()))
    };
    assert_eq!(
        read("right", "/v1/workers?paused=true", "name").await,
        json!(["db/*", "db/1", "web/*@a", "web/1"])
    );
    assert_eq!(post("write@a", "web%2F*/resume").await, 204);
    assert_eq!(read("right", "/v1/workers?paused=true", "name").await, json!(["db/*", "db/1"]));
}

#[tokio::test(start_paused = true)]
async fn a_worker_that_never_asks_again_gets_its_share_of_single_firings() {
    let api = Api::leader();
    put(&api, "b", &json!({})).await;
    let work = async |worker, prefer| {
        let mut response = ask(&api, worker, "2s", prefer).await;
        if !response.header("preference-applied").is_empty() {
            // The round trip.
            sleep(SECOND / 50).await;
            response = ask(&api, worker, "0s", prefer).await;
        }
        let leases = response.body.as_array().unwrap();
        for lease in leases {
            settle(&api, lease, &json!({"outcome": "succeeded"})).await;
        }
        leases.len()
    };
    let mut taken = 0;
    for _ in 0..45 {
        let (old, one, two, ()) = tokio::join!(
            work("old", "wait=1"),
            work("new-1", "ask-again"),
            work("new-2", "ask-again"),
            next_minute_after_a_second(&api)
        );
        assert_eq!(old + one + two, 1);
        taken += old;
    }
    assert!((8..=23).contains(&taken), "{taken}");
}

#[tokio::test(start_paused = true)]
async fn the_pause_of_the_last_worker_names_the_runs_at_risk_and_their_wait_names_it() {
    let api = Api::leader();
    put(&api, "patient", &json!({"catch_up": {"mode": "all"}})).await;
    put(&api, "skips", &json!({"overlap": "skip", "catch_up": {"mode": "all"}})).await;
    put(&api, "hurried", &json!({"deadline": "10s"})).await;
    let pause = async |worker: &str| {
        lease(&api, worker).await;
        let path = format!("/v1/queues/q/workers/{worker}/pause");
        api.send("POST", &path, &[("prefer", "return=representation")], "{}").await.body["at_risk"].clone()
    };
    lease(&api, "last").await;
    assert_eq!(pause("first").await, json!([]));
    let expected = json!([
        {"schedule": "a/hurried", "lost_at": "2026-12-01T00:01:10Z", "cause": "deadline"},
        {"schedule": "a/skips", "lost_at": "2026-12-01T00:02:00Z", "cause": "overlap"},
    ]);
    assert_eq!(pause("last").await, expected);
    (0..3).for_each(|_| api.next_minute());
    assert_eq!(api.get("/v1/schedules/a/patient").await.body["status"]["health"]["paused_worker"], "first");
    assert_eq!(api.get("/v1/explain/a/skips?at=2026-12-01T00:02:00Z").await.body["paused_worker"], "first");
    let advice = &api.get("/v1/incidents").await.body["items"][0]["next"][0];
    assert_eq!(advice, "campanile worker resume --queue=q first");
}

#[tokio::test(start_paused = true)]
async fn a_worker_is_told_to_ask_again_before_a_known_firing_and_then_gets_it_without_a_round_trip() {
    let api = Api::leader();
    put(&api, "b", &json!({})).await;
    let ask = async || {
        let headers = [("prefer", "ask-again"), ("campanile-session", "s")];
        api.send("POST", "/v1/queues/q/lease", &headers, r#"{"worker": "w", "wait": "20s"}"#).await
    };
    let almost_due = async {
        sleep(SECOND).await;
        api.log.pass(Span::from_millis(59_900));
    };
    let (early, ()) = tokio::join!(ask(), almost_due);
    assert_eq!(early.header("preference-applied"), "ask-again");
    let due = async {
        sleep(SECOND / 10).await;
        api.advance(Span::from_millis(100));
    };
    assert_eq!(tokio::join!(ask(), due).0.body[0]["attempt"], 1);
}

#[tokio::test(start_paused = true)]
async fn a_worker_leaves_the_last_slot_to_a_webhook_with_a_higher_priority_for_half_a_second() {
    let api = Api::leader();
    api.put("/v1/queues/q", &json!({"max_in_flight": 3})).await;
    let webhook = json!({"webhook": {"url": "https://partner.example/", "queue": "q", "priority": 1}});
    for (name, target, runs) in [("hook", webhook, 1), ("job", json!({"queue": {"name": "q"}}), 9)] {
        api.put(
            &format!("/v1/schedules/a/{name}"),
            &json!({"specs": [], "overlap": "allow", "target": target}),
        )
        .await;
        for _ in 0..runs {
            api.advance(Span::from_millis(1));
            api.post(&format!("/v1/schedules/a/{name}/trigger"), &json!({})).await;
        }
    }
    let leases = lease(&api, "w").await;
    assert_eq!(leases.len(), 2);
    let reports = json!([{"lease": leases[0]["lease"], "outcome": "succeeded"}]);
    let batch = json!({"reports": reports, "lease": {"worker": "w", "max": 9}});
    assert_eq!(api.post("/v1/queues/q/settle", &batch).await.body["leases"], json!([]));
    assert_eq!(lease(&api, "w").await.len(), 1);

    // No node sends webhooks in this test.
    let began = tokio::time::Instant::now();
    assert_eq!(ask(&api, "w", "5s", "wait=1").await.body.as_array().unwrap().len(), 1);
    assert!((SECOND / 2..SECOND).contains(&began.elapsed()), "{:?}", began.elapsed());
}
