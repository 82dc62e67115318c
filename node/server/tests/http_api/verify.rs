//! Tests `GET /v1/verify`: the report of a node about its own ledger, and the progress.

use campanile_core::primitives::time::Span;
use serde_json::{Value, json};

use crate::fake_api::{Api, minutely, schedule};

#[tokio::test]
async fn a_verification_accounts_for_every_scheduled_time() {
    let api = Api::with_firings(5).await;
    let response = api.get("/v1/verify").await;
    assert_eq!(response.status, 200, "{}", response.text);
    let body = &response.body;
    assert_eq!(
        (&body["clean"], &body["node"], &body["chain"]["ok"]),
        (&json!(true), &json!(1), &json!(true))
    );
    assert_eq!((&body["decided"], &body["fired"], &body["missing"]), (&json!(5), &json!(5), &json!(0)));
    let last =
        api.get("/v1/ledger?limit=1000").await.body["items"].as_array().unwrap().last().cloned().unwrap();
    assert_eq!(body["chain"]["head"], json!({"position": last["position"], "hash": last["hash"]}));
    let head =
        |position: &Value, hash: &Value| format!("{}:{}", position.as_str().unwrap(), hash.as_str().unwrap());
    // The head as `/v1/cluster` shows it.
    let cluster = api.get("/v1/cluster").await.body;
    let known = head(&cluster["ledger"]["position"], &cluster["ledger"]["hash"]);
    let reached = api.get(&format!("/v1/verify?head={known},{known}")).await.body;
    assert_eq!((&reached["clean"], &reached["chain"]["heads"]), (&json!(true), &json!(2)), "{reached:#}");
    let ahead = head(&json!("99.0"), &last["hash"]);
    let beyond = api.get(&format!("/v1/verify?head={ahead}&head={known}")).await.body;
    assert_eq!((&beyond["clean"], &beyond["chain"]["heads"]), (&json!(false), &json!(1)), "{beyond:#}");
    assert_eq!(api.get("/v1/verify?head=99.0").await.problem(), (400, "bad_request"));
    let other = api.get("/v1/verify?namespace=other").await.body;
    assert_eq!((&other["clean"], &other["decided"]), (&json!(true), &json!(0)));
    api.log.pass(Span::from_secs(25 * 60));
    let later = api.get("/v1/verify?wait=10ms").await.body;
    let open = (&later["clean"], &later["missing"], &later["pending"]);
    assert_eq!(
        open,
        (&json!(false), &json!(24), &json!(1)),
        "24 times are missing, and the latest is still pending"
    );
    assert_eq!(later["violations"][0]["scheduled_at"], "2026-12-01T00:06:00Z", "{later:#}");
    let refused = api.get("/v1/verify?until=soon").await;
    assert_eq!(refused.problem(), (400, "bad_request"));
}

#[tokio::test]
async fn an_event_stream_reports_the_progress_and_then_the_result() {
    let api = Api::with_firings(5).await;
    let response = api.send("GET", "/v1/verify", &[("accept", "text/event-stream")], "").await;
    assert_eq!(response.header("content-type"), "text/event-stream");
    let events: Vec<(&str, Value)> = response
        .text
        .split_terminator("\n\n")
        .map(|event| {
            let (name, data) = event.strip_prefix("event: ").unwrap().split_once("\ndata: ").unwrap();
            (name, serde_json::from_str(data).unwrap())
        })
        .collect();
    let (last, before) = events.split_last().unwrap();
    assert_eq!((last.0, &last.1["clean"]), ("verdict", &json!(true)));
    assert!(
        before.iter().all(|(name, data)| *name == "progress" && data["rows"].as_u64() <= data["of"].as_u64())
    );
}

#[tokio::test]
async fn an_idle_ledger_is_verified_up_to_the_time_of_the_request() {
    let api = Api::leader();
    api.put("/v1/schedules/a/b", &schedule(&json!([{"every": "24h"}]))).await;
    api.log.pass(Span::from_secs(13 * 60));
    for path in ["/v1/verify", "/v1/verify?until=2099-01-01T00:00:00Z"] {
        let body = api.get(path).await.body;
        assert_eq!(body["until"], json!("2026-12-01T00:13:00Z"), "{body:#}");
        assert_eq!((&body["clean"], &body["up_to_date"]), (&json!(true), &json!(true)), "{body:#}");
        assert_eq!((&body["pending"], &body["retry_at"]), (&json!(0), &Value::Null), "{body:#}");
    }
    api.node.disconnect();
    let body = api.get("/v1/verify?wait=10ms").await.body;
    let last = json!("2026-12-01T00:00:00Z");
    assert_eq!((&body["until"], &body["up_to_date"]), (&last, &json!(false)), "{body:#}");
}

#[tokio::test]
async fn a_verification_waits_for_scheduled_times_that_are_due() {
    let api = Api::leader();
    api.put("/v1/schedules/a/b", &minutely()).await;
    api.log.pass(Span::from_secs(90));
    let early = api.get("/v1/verify?wait=10ms").await.body;
    assert_eq!((&early["pending"], &early["clean"]), (&json!(1), &json!(true)), "{early:#}");
    let (until, retry_at) = (json!("2026-12-01T00:00:59.999Z"), json!("2026-12-01T00:02:30.001Z"));
    assert_eq!((&early["until"], &early["retry_at"]), (&until, &retry_at), "{early:#}");
    let tick = async {
        tokio::task::yield_now().await;
        api.log.tick();
    };
    let (waited, ()) = tokio::join!(api.get("/v1/verify?wait=2m"), tick);
    let until = json!("2026-12-01T00:01:30Z");
    assert_eq!((&waited.body["pending"], &waited.body["until"]), (&json!(0), &until), "{}", waited.text);
    assert_eq!(api.get("/v1/verify?wait=3m").await.status, 400);
}

#[test]
fn a_node_runs_at_most_one_verification_at_a_time() {
    // The only blocking thread is busy, so the first request waits as long as the test needs.
    let runtime =
        tokio::runtime::Builder::new_current_thread().enable_all().max_blocking_threads(1).build().unwrap();
    runtime.block_on(async {
        let api = Api::leader();
        let (release, released) = std::sync::mpsc::sync_channel::<()>(1);
        let taken = tokio::task::spawn_blocking(move || released.recv());
        let second = async {
            let refused = api.get("/v1/verify").await;
            assert_eq!(refused.problem(), (429, "rate_limited"));
            release.send(()).unwrap();
        };
        let (first, ()) = tokio::join!(api.get("/v1/verify"), second);
        assert_eq!(first.status, 200, "{}", first.text);
        taken.await.unwrap().unwrap();
        assert_eq!(api.get("/v1/verify").await.status, 200, "the next verification can start");
    });
}
