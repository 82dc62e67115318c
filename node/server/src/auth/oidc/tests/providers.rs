//! Tests the sign-in with the rules in which common issuers differ.

use super::scripted::{Scripted, failure};
use super::*;

fn with_all_endpoints(more: &Value, configure: impl FnOnce(&mut Provider, &mut OidcOptions)) -> Scripted {
    let mut offers = more.clone();
    for name in ["device_authorization", "revocation", "userinfo"] {
        offers[format!("{name}_endpoint")] = format!("{ISSUER}/{name}").into();
    }
    Scripted::with(&offers, configure)
}

fn with_secret(id: &str) -> Registration {
    Registration { id: id.into(), secret: Some(Secret::new("0123456789abcdef").unwrap()) }
}

async fn start_device(issuer: &Scripted) {
    // Google has its own name for the address.
    issuer.respond(
        200,
        json!({"device_code": "d", "user_code": "u", "verification_url": ISSUER, "expires_in": 60}),
    );
    issuer.sign_in.start_device().await.unwrap();
}

#[tokio::test]
async fn the_device_request_names_its_client_once_in_the_form_and_the_secret_only_if_it_must() {
    for (methods, has_secret, in_header, in_form) in [
        (json!(["client_secret_basic", "client_secret_post"]), true, 1, 0),
        (json!(null), true, 1, 0),
        (json!(["client_secret_post"]), true, 0, 1),
        (json!(["client_secret_basic"]), false, 0, 0),
    ] {
        let issuer =
            with_all_endpoints(&json!({"token_endpoint_auth_methods_supported": methods}), |provider, _| {
                provider.client.secret = with_secret("").secret.filter(|_| has_secret);
            });
        start_device(&issuer).await;
        assert_eq!(issuer.sent("client_id"), ["client"], "{methods}");
        let secrets = (issuer.sent("Authorization").len(), issuer.sent("client_secret").len());
        assert_eq!(secrets, (in_header, in_form), "{methods}");
    }
}

#[tokio::test]
async fn each_token_stays_with_the_client_that_has_got_it() {
    let in_form = json!({"token_endpoint_auth_methods_supported": ["client_secret_post"]});
    let issuer = with_all_endpoints(&in_form, |provider, _| {
        provider.client = with_secret("client");
        provider.device_client = Some(Registration { id: "native".into(), secret: None });
    });
    let renew_and_revoke = async |grant: Grant, claims: &Value| {
        issuer.grant(Some("second"), claims);
        let renewed = issuer.sign_in.refresh(&grant.refresh_token.unwrap()).await.unwrap();
        issuer.respond(200, json!({}));
        issuer.sign_in.revoke(&renewed.refresh_token.unwrap()).await.unwrap();
    };
    let native = json!({"aud": "native", "azp": "native"});
    start_device(&issuer).await;
    renew_and_revoke(issuer.signed_in(&native).await, &native).await;
    assert_eq!((issuer.sent("client_id"), issuer.sent("client_secret")), (vec!["native".into(); 4], vec![]));

    let (cookie, back, nonce) = issuer.authorize().await;
    issuer.grant(Some("first"), &json!({"nonce": nonce}));
    renew_and_revoke(issuer.sign_in.complete(Some(&cookie), &back).await.unwrap(), &json!({})).await;
    assert_eq!(issuer.sent("client_id")[4..], ["client"; 4]);
    assert_eq!(issuer.sent("client_secret").len(), 3);

    issuer.grant(None, &json!({}));
    assert!(failure(issuer.confirmed().await).detail.contains("another audience"));
}

#[tokio::test]
async fn a_sign_in_continues_after_a_device_client_is_added() {
    let before = Scripted::new().signed_in(&json!({})).await.refresh_token.unwrap();
    let issuer =
        Scripted::with(&json!({}), |provider, _| provider.device_client = Some(with_secret("native")));
    issuer.grant(None, &json!({}));
    issuer.sign_in.refresh(&before).await.unwrap();
    assert_eq!(issuer.sent("client_id"), ["client"]);
}

#[tokio::test]
async fn only_default_scopes_that_the_issuer_does_not_list_are_left_out() {
    for (listed, are_fixed, asked) in [
        (json!(["openid", "email", "profile"]), false, "openid email"),
        (json!(["offline_access"]), false, "openid offline_access"),
        (json!(["openid"]), true, "openid email offline_access"),
        (json!(null), false, "openid email offline_access"),
    ] {
        let issuer = with_all_endpoints(&json!({"scopes_supported": listed}), |provider, _| {
            provider.has_fixed_scopes = are_fixed
        });
        issuer.authorize().await;
        start_device(&issuer).await;
        assert_eq!(issuer.sent("scope"), [asked; 2], "{listed}");
    }
}

#[tokio::test]
async fn each_flow_has_its_own_further_parameters() {
    let issuer = with_all_endpoints(&json!({}), |provider, _| {
        provider.browser_params = vec![("access_type".into(), "offline".into())];
        provider.device_params = vec![("audience".into(), "https://cron/?a=b&c".into())];
    });
    issuer.authorize().await;
    start_device(&issuer).await;
    assert_eq!([issuer.sent("access_type"), issuer.sent("audience")], [["offline"], ["https://cron/?a=b&c"]]);
}

#[tokio::test]
async fn a_refused_renewal_ends_the_sign_in_unless_it_is_temporary_or_about_the_client() {
    let issuer = Scripted::new();
    let first = issuer.signed_in(&json!({})).await.refresh_token.unwrap();
    for (errors, code, hint) in [
        (
            "invalid_grant invalid_request interaction_required invalid_scope other",
            Code::Unauthenticated,
            "sign in again",
        ),
        ("invalid_client unauthorized_client unsupported_grant_type", Code::Conflict, "compare [oidc]"),
        ("temporarily_unavailable server_error", Code::NotReady, "try again"),
    ] {
        for error in errors.split(' ') {
            issuer.respond(400, json!({"error": error}));
            let problem = failure(issuer.sign_in.refresh(&first).await);
            assert!(problem.code == code && problem.detail.contains(hint), "{problem:?}");
        }
    }
}

/// Platform by group, and reading for everyone of the company.
fn with_a_role_by_domain(_: &mut Provider, options: &mut OidcOptions) {
    let access = Arc::new(Access { scopes: vec![Scope::Read], namespaces: Vec::new() });
    options.roles.push(Role { claim: "hd".into(), value: "example.com".into(), access });
}

#[tokio::test]
async fn the_user_info_adds_the_claims_that_the_id_token_lacks() {
    let issuer = with_all_endpoints(&json!({}), with_a_role_by_domain);
    let platform = json!({"sub": "7", "email": "eve@example.com", "realm": {"groups": ["platform"]}});
    for (claims, name) in [
        (json!({"sub": "7", "realm": null}), "ada"),
        (json!({"sub": "7", "realm": {"groups": []}}), "ada"),
        (json!({"sub": "7", "realm": null, "hd": "example.com"}), "ada"),
        (json!({"sub": "7", "realm": null, "email": null}), "eve"),
    ] {
        issuer.grant(None, &claims);
        issuer.respond(200, platform.clone());
        let user = issuer.confirmed().await.unwrap().user;
        assert_eq!(
            (user.name, &*user.access),
            (format!("oidc:{name}@example.com"), &Access::admin()),
            "{claims}"
        );
    }
    // This token has all that matters, so the issuer gets no second request.
    assert_eq!(issuer.signed_in(&json!({})).await.user.access.scopes, [Scope::Write]);
    assert_eq!(issuer.sent("Authorization"), ["Bearer x"; 4]);

    for (claims, info, why) in [
        (json!({"sub": "8", "realm": null}), platform.clone(), "another user"),
        (json!({"realm": null}), json!({"realm": {"groups": ["platform"]}}), "another user"),
        (json!({"sub": "7", "realm": {"groups": ["staff"]}}), platform, "no role"),
        (
            json!({"sub": "7", "email": null}),
            json!({"sub": "7", "email": "e", "email_verified": false}),
            "not verified",
        ),
        (
            json!({"sub": "7", "realm": null}),
            json!({"sub": "7", "hd": "example.com", "hd_verified": false}),
            "no role",
        ),
    ] {
        issuer.grant(None, &claims);
        issuer.respond(200, info);
        let problem = failure(issuer.confirmed().await);
        assert!(problem.detail.contains(why), "{claims}: {problem:?}");
    }
}

/// The ID tokens of Okta's default server have `email`, and only its user info has `email_verified`.
#[tokio::test]
async fn an_address_without_a_flag_gives_a_role_only_if_the_user_info_does_not_deny_it() {
    let issuer = with_all_endpoints(&json!({}), |_, options| {
        options.user_claim = "sub".into();
        options.roles = vec![Role {
            claim: "email".into(),
            value: "ada@example.com".into(),
            access: Arc::new(Access::admin()),
        }];
    });
    for (status, info, refusal) in [
        (200, json!({"sub": "7", "email": "ada@example.com", "email_verified": true}), None),
        (200, json!({"sub": "7"}), None),
        (
            200,
            json!({"sub": "7", "email": "ada@example.com", "email_verified": false}),
            Some("has verified it"),
        ),
        (
            200,
            json!({"sub": "7", "email": "eve@example.com", "email_verified": true}),
            Some("has verified it"),
        ),
        (503, json!({}), Some("whether your address is verified")),
    ] {
        issuer.grant(None, &json!({"sub": "7"}));
        issuer.respond(status, info.clone());
        let result = issuer.confirmed().await;
        match refusal {
            None => assert_eq!(*result.unwrap().user.access, Access::admin(), "{info}"),
            Some(why) => assert!(failure(result).detail.contains(why), "{info}"),
        }
    }
}

#[tokio::test]
async fn without_the_user_info_the_id_token_must_be_enough() {
    let (issuer, thin) = (with_all_endpoints(&json!({}), with_a_role_by_domain), json!({"realm": null}));
    issuer.grant(Some("first"), &json!({"realm": null, "hd": "example.com"}));
    issuer.respond(503, json!({}));
    let grant = issuer.confirmed().await.unwrap();
    assert_eq!(grant.user.access.scopes, [Scope::Read]);
    for (status, code) in [(403, Code::Forbidden), (503, Code::Unauthenticated)] {
        issuer.grant(None, &thin);
        issuer.respond(status, json!({}));
        let problem = failure(issuer.confirmed().await);
        assert!(
            problem.code == code && problem.detail.contains(&format!("read: HTTP {status}")),
            "{problem:?}"
        );
    }
    // Only a refresh token that the issuer has not replaced is worth another try.
    for (next, code) in [(None, Code::NotReady), (Some("second"), Code::Unauthenticated)] {
        issuer.grant(next, &thin);
        issuer.respond(503, json!({}));
        assert_eq!(failure(issuer.sign_in.refresh(grant.refresh_token.as_ref().unwrap()).await).code, code);
    }
}
