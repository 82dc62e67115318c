//! Tests the sign-in with responses that a real issuer does not give on request. The tests of the dashboard have a real
//! one.

use super::scripted::{Scripted, failure};
use super::*;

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
