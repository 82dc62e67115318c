//! Tests the sign-in with responses that a real issuer does not give on request. The tests of the dashboard have a real one.

use std::collections::{HashMap, VecDeque};

use campanile_api::sign_in::CallbackRequest;
use url::{Url, form_urlencoded};

use super::*;

type Form = HashMap<String, String>;

/// A sign-in whose issuer gives scripted responses.
struct Scripted {
    sign_in: Arc<SignIn>,
    key: EncodingKey,
    responses: Arc<SyncMutex<VecDeque<(u16, Value)>>>,
    requests: Arc<SyncMutex<Vec<Form>>>,
}

impl Scripted {
    fn new() -> Self {
        let issuer = Arc::new(Issuer::default());
        let (responses, requests) = (Arc::<SyncMutex<VecDeque<(u16, Value)>>>::default(), Arc::default());
        let (script, log): (_, Arc<SyncMutex<Vec<Form>>>) = (Arc::clone(&responses), Arc::clone(&requests));
        let post: Post = Arc::new(move |request| {
            log.lock().unwrap().push(form_urlencoded::parse(request.body()).into_owned().collect());
            let (status, body) = script.lock().unwrap().pop_front().expect("no further request");
            let mut response = HttpResponse::new(body.to_string().into_bytes());
            *response.status_mut() = status.try_into().unwrap();
            Box::pin(std::future::ready(Ok(response)))
        });
        let provider =
            Provider { client_id: "client".into(), client_secret: None, scopes: vec!["openid".into()], post };
        let key = issuer.add_key("a");
        Self {
            sign_in: Arc::new(SignIn::new(Arc::new(issuer.authenticator()), provider)),
            key,
            responses,
            requests,
        }
    }

    fn respond(&self, status: u16, body: Value) {
        self.responses.lock().unwrap().push_back((status, body));
    }

    /// Responds with an ID token of a valid user, changed by `over`.
    fn grant(&self, refresh_token: Option<&str>, over: &Value) {
        let mut claims = json!({"aud": "client", "iat": get_current_timestamp()});
        claims.as_object_mut().unwrap().extend(over.as_object().unwrap().clone());
        let id_token = token(&self.key, "a", &claims);
        let body = json!({"access_token": "x", "token_type": "Bearer", "id_token": id_token, "refresh_token": refresh_token});
        self.respond(200, body);
    }

    /// Starts the sign-in of a browser. Returns its cookie, its way back, and the nonce.
    async fn authorize(&self) -> (String, CallbackRequest, String) {
        let (url, cookie) =
            self.sign_in.authorize(Url::parse("https://cron.example.com/").unwrap()).await.unwrap();
        let query: Form = url.query_pairs().into_owned().collect();
        let state = query["state"].clone();
        let back = CallbackRequest { state, code: Some("code".into()), error: None, error_description: None };
        (cookie, back, query["nonce"].clone())
    }

    async fn signed_in(&self, over: &Value) -> Grant {
        self.grant(Some("first"), over);
        match self.sign_in.poll_device("verifier.code").await.unwrap() {
            DeviceState::Confirmed(grant) => grant,
            DeviceState::Waiting { .. } => panic!("the user has confirmed"),
        }
    }

    fn sent(&self, field: &str) -> Vec<String> {
        self.requests.lock().unwrap().iter().filter_map(|form| form.get(field).cloned()).collect()
    }
}

fn failure<T>(result: Result<T, Problem>) -> Problem {
    result.err().expect("a failure")
}

#[tokio::test]
async fn a_code_counts_only_in_the_browser_that_has_started_the_sign_in() {
    let issuer = Scripted::new();
    let ((cookie, back, nonce), (other, ..)) = (issuer.authorize().await, issuer.authorize().await);
    for cookie in [None, Some("damaged"), Some(other.as_str())] {
        assert!(failure(issuer.sign_in.complete(cookie, &back).await).detail.contains("has not started"));
    }
    assert!(issuer.sent("code").is_empty());
    for (claims, why) in [
        (json!({}), "another sign-in"),
        (json!({"nonce": "other"}), "another sign-in"),
        (json!({"nonce": nonce, "aud": "campanile"}), "another audience"),
        (json!({"nonce": nonce, "aud": ["client", "wiki"], "azp": "wiki"}), "another client"),
        (json!({"nonce": nonce, "exp": 1}), "expired"),
    ] {
        issuer.grant(None, &claims);
        let problem = failure(issuer.sign_in.complete(Some(&cookie), &back).await);
        assert!(
            problem.code == Code::Unauthenticated && problem.detail.contains(why),
            "{claims}: {problem:?}"
        );
    }
    issuer.grant(None, &json!({"nonce": nonce}));
    assert_eq!(
        issuer.sign_in.complete(Some(&cookie), &back).await.unwrap().user.name,
        "oidc:ada@example.com"
    );
}

#[tokio::test]
async fn a_session_lasts_as_long_as_the_id_token_whatever_the_clock_of_the_issuer_shows() {
    let (issuer, now) = (Scripted::new(), get_current_timestamp());
    for issued in [now - 50, now, now + 50] {
        let grant = issuer.signed_in(&json!({"iat": issued, "exp": issued + 30})).await;
        assert!((20..=30).contains(&grant.expires_in()), "{}", grant.expires_in());
    }
}

#[tokio::test]
async fn a_program_learns_whether_to_wait_to_slow_down_or_to_give_up() {
    let issuer = Scripted::new();
    for (status, error, expected) in [
        (400, "authorization_pending", Ok(false)),
        (400, "slow_down", Ok(true)),
        (503, "", Ok(true)),
        (400, "access_denied", Err(Code::Unauthenticated)),
        (400, "expired_token", Err(Code::Unauthenticated)),
        (401, "invalid_client", Err(Code::Conflict)),
    ] {
        issuer.respond(status, json!({"error": error}));
        let state = issuer.sign_in.poll_device("verifier.a.b").await.map_err(|problem| problem.code);
        assert_eq!(
            state.map(|state| matches!(state, DeviceState::Waiting { slow_down: true })),
            expected,
            "{error}"
        );
    }
    assert_eq!(issuer.sent("device_code"), ["a.b"; 6]);
}

#[tokio::test(start_paused = true)]
async fn a_replaced_refresh_token_reaches_the_issuer_once_within_a_minute() {
    let issuer = Scripted::new();
    let first = issuer.signed_in(&json!({})).await.refresh_token.unwrap();
    issuer.grant(Some("second"), &json!({"realm": {"groups": ["platform"]}}));
    let (one, other) = tokio::join!(issuer.sign_in.refresh(&first), issuer.sign_in.refresh(&first));
    let (one, later) = (one.unwrap(), issuer.sign_in.refresh(&first).await.unwrap());
    assert_eq!([&other.unwrap().refresh_token, &later.refresh_token], [&one.refresh_token; 2]);
    assert_eq!(
        (issuer.sent("refresh_token"), &*one.user.access),
        (vec!["first".to_owned()], &Access::admin())
    );

    tokio::time::sleep(Duration::from_secs(61)).await;
    issuer.respond(400, json!({"error": "invalid_grant"}));
    assert_eq!(failure(issuer.sign_in.refresh(&first).await).code, Code::Unauthenticated);
}

#[tokio::test]
async fn only_the_issuer_or_a_lost_role_ends_a_sign_in() {
    let issuer = Scripted::new();
    let first = issuer.signed_in(&json!({})).await.refresh_token.unwrap();
    for (status, body) in
        [(502, json!("proxy")), (429, json!({"error": "x"})), (200, json!({"expires_in": "s3cret"}))]
    {
        issuer.respond(status, body);
        let problem = failure(issuer.sign_in.refresh(&first).await);
        assert!(problem.code == Code::NotReady && !problem.detail.contains("s3cret"), "{problem:?}");
    }
    // This issuer keeps the refresh token, so each renewal must reach it.
    issuer.grant(None, &json!({}));
    assert_eq!(issuer.sign_in.refresh(&first).await.unwrap().refresh_token.as_ref(), Some(&first));
    issuer.grant(None, &json!({"realm": null}));
    let problem = failure(issuer.sign_in.refresh(&first).await);
    assert!(problem.code == Code::Unauthenticated && problem.detail.contains("no role"), "{problem:?}");
}

#[tokio::test(start_paused = true)]
async fn strangers_cannot_send_the_issuer_refresh_tokens_or_many_requests() {
    let issuer = Scripted::new();
    let first = issuer.signed_in(&json!({})).await.refresh_token.unwrap();
    for forged in ["first", "", ".first", &first.replace("first", "other")] {
        assert_eq!(failure(issuer.sign_in.refresh(forged).await).code, Code::Unauthenticated);
        assert_eq!(failure(issuer.sign_in.revoke(forged).await).code, Code::Unauthenticated);
    }
    let admitted =
        |last| (0..50).filter(|_| issuer.sign_in.admit(Some([127, 0, 0, last].into())).is_ok()).count();
    assert_eq!((admitted(1), admitted(2)), (20, 20));
}

#[tokio::test]
async fn an_endpoint_without_tls_is_not_used() {
    let problem = failure(Scripted::new().sign_in.start_device().await);
    assert!(problem.detail.contains("no device_authorization_endpoint with TLS"), "{problem:?}");
}
