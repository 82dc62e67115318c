//! Tests secrets over HTTP: no response contains a secret, not even an error about an invalid one.

use campanile_core::model::attempt::AttemptResult;
use campanile_core::primitives::time::Span;
use serde_json::{Value, json};

use crate::fake_api::{Api, Response, minutely_with, schedule};

const PATH: &str = "/v1/secrets/hook";
/// Two secrets for tests. The first one is "campanile-tests-first-key-000001".
const FIRST: &str = "whsec_Y2FtcGFuaWxlLXRlc3RzLWZpcnN0LWtleS0wMDAwMDE=";
const SECOND: &str = "whsec_Y2FtcGFuaWxlLXRlc3RzLW90aGVyLWtleS0wMDAwMDI=";

/// Checks that a response contains no secret, and no part of one.
fn check_no_secret(response: &Response) {
    for text in [FIRST, SECOND] {
        assert!(!response.text.contains(&text[6..20]), "{}", response.text);
    }
}

async fn put(api: &Api, body: Value) -> Response {
    let response = api.put(PATH, &body).await;
    check_no_secret(&response);
    response
}

fn user() -> Value {
    let mut body = schedule(&json!([{"every": "1m"}]));
    body["target"]["webhook"]["secret_ref"] = "hook".into();
    body
}

#[tokio::test]
async fn a_secret_is_put_rotated_listed_and_removed_and_never_shown() {
    let leader = Api::leader();
    let follower = Api::follower_of(&leader);
    let created = put(&follower, json!({"secret": FIRST})).await;
    let expected = json!({"name": "hook", "created_at": "2026-12-01T00:00:00Z", "rotated_at": "2026-12-01T00:00:00Z",
        "previous_until": null, "users": 0, "updated_by": "anonymous"});
    assert_eq!((created.status.as_u16(), &created.body), (201, &expected), "{}", created.text);
    let again = put(&leader, json!({"secret": format!(" {FIRST}\n")})).await;
    assert_eq!(
        (again.status.as_u16(), again.header("etag")),
        (200, created.header("etag")),
        "it is the same"
    );
    leader.log.pass(Span::from_secs(60));
    let rotated = put(&leader, json!({"secret": SECOND, "keep_previous": "1h"})).await;
    assert_eq!(
        (&rotated.body["rotated_at"], &rotated.body["previous_until"]),
        (&json!("2026-12-01T00:01:00Z"), &json!("2026-12-01T01:01:00Z"))
    );
    let view = leader.log.view();
    let signing: Vec<&str> =
        view.secret("hook").unwrap().signing(leader.log.now()).map(|text| text.expose()).collect();
    assert_eq!(signing, [SECOND, FIRST], "both sign for an hour");
    leader.log.pass(Span::from_secs(3_600));
    for path in [PATH, "/v1/secrets", "/v1/ledger", "/v1/secrets?consistency=stale"] {
        check_no_secret(&leader.get(path).await);
    }
    let listed = leader.get("/v1/secrets").await.body["items"][0].clone();
    assert_eq!((&listed["name"], &listed["previous_until"]), (&json!("hook"), &Value::Null));
    for _ in 0..2 {
        assert_eq!(follower.send("DELETE", PATH, &[], "").await.status, 204, "delete is idempotent");
    }
    assert_eq!(leader.get(PATH).await.problem(), (404, "not_found"));
}

#[tokio::test]
async fn a_secret_in_use_cannot_be_deleted_and_the_error_names_its_schedules() {
    let api = Api::leader();
    let early = api.put("/v1/schedules/x/a", &user()).await;
    assert_eq!(early.status, 422, "it does not exist yet: {}", early.text);
    put(&api, json!({"secret": FIRST})).await;
    for name in ["b", "a"] {
        assert_eq!(api.put(&format!("/v1/schedules/x/{name}"), &user()).await.status, 201);
    }
    assert_eq!(api.get(PATH).await.body["users"], 2);
    let refused = api.send("DELETE", PATH, &[], "").await;
    assert_eq!(refused.problem(), (409, "in_use"));
    assert!(refused.body["detail"].as_str().unwrap().contains("x/a, x/b"), "{}", refused.text);
}

#[tokio::test]
async fn an_invalid_secret_is_rejected_and_not_included_in_the_error() {
    let api = Api::leader();
    let (bare, cut) = (&FIRST[6..], &FIRST[..20]);
    for (body, pointer) in [
        (json!({}), "/secret"),
        (json!({"secret": " "}), "/secret"),
        (json!({"secret": cut}), "/secret"),
        (json!({"secret": format!("{bare}\0")}), "/secret"),
        (json!({"secret": bare.repeat(200)}), "/secret"),
        (json!({"secret": FIRST.repeat(9)}), "/secret"),
        (json!({"secret": [FIRST]}), "/secret"),
        (json!({"secret": FIRST, "keep_previous": "31d"}), "/keep_previous"),
        (json!({"secret": FIRST, "keep": "1h"}), "/keep"),
    ] {
        let response = put(&api, body).await;
        assert_eq!(
            (response.status.as_u16(), &response.body["errors"][0]["pointer"]),
            (422, &json!(pointer)),
            "{}",
            response.text
        );
    }
    let broken = api.send("PUT", PATH, &[], &format!("{{\"secret\": \"{FIRST}\"")).await;
    assert_eq!(broken.problem(), (400, "bad_request"));
    check_no_secret(&broken);
    check_no_secret(&api.send("PUT", PATH, &[], FIRST).await);
    assert_eq!(
        api.put("/v1/secrets/a%20b", &json!({"secret": FIRST})).await.body["errors"][0]["pointer"],
        "/name"
    );
    assert_eq!(api.log.committed(), 0);
}

#[tokio::test]
async fn secret_writes_check_their_preconditions_and_debug_output_hides_the_secret() {
    let api = Api::leader();
    let body = json!({"secret": FIRST}).to_string();
    let key = [("idempotency-key", "rotate-1")];
    let tag = api.send("PUT", PATH, &key, &body).await.header("etag").to_owned();
    check_no_secret(&api.send("PUT", PATH, &key, &json!({"secret": SECOND}).to_string()).await);
    assert!(!format!("{:?}", api.log.view().requests()).contains(&FIRST[6..20]));
    assert!(!format!("{:?}", api.log.view()).contains(&FIRST[6..20]));
    assert_eq!(
        api.send("PUT", PATH, &[("if-none-match", "*")], &body).await.problem(),
        (409, "already_exists")
    );
    for method in ["PUT", "DELETE"] {
        let stale = api.send(method, PATH, &[("if-match", "\"999\"")], &body).await;
        assert_eq!(stale.problem(), (412, "version_conflict"));
    }
    let none = api.send("PUT", "/v1/secrets/none", &[("if-match", &tag)], &body).await;
    assert_eq!(none.problem(), (412, "version_conflict"));
}

#[tokio::test]
async fn a_credential_that_the_previous_release_has_stored_in_an_error_is_masked_when_it_is_read() {
    let api = Api::at_version(11);
    let job = |key: &str| {
        minutely_with(
            &json!({"target": {"webhook": {"url": "https://a.example", "headers": {"x-key": key}}}}),
        )
    };
    // Each attempt fails with the error "no database".
    assert_eq!(api.put("/v1/schedules/a/job", &job("database")).await.status, 201);
    api.next_minute();
    api.log.work(AttemptResult::Failed);
    let check = async |paths: &[&str]| {
        for path in paths {
            let shown = api.get(path).await.text;
            assert!(shown.contains("no ********") && !shown.contains("no database"), "{path}: {shown}");
        }
    };
    check(&["/v1/dead_letters", "/v1/schedules/a/job"]).await;
    // The ledger knows the earlier definition.
    assert_eq!(api.put("/v1/schedules/a/job", &job("another")).await.status, 200);
    check(&["/v1/firings", "/v1/ledger", "/v1/ledger?schedule=a/job"]).await;
}
