//! Tests the sign-in with OpenID Connect against an issuer in memory, which signs real tokens.

#![allow(clippy::unwrap_used)]

mod providers;
mod scripted;
mod sign_in;

use std::sync::Mutex as SyncMutex;
use std::sync::atomic::{AtomicUsize, Ordering};

use campanile_core::model::token::Scope;
use jsonwebtoken::{EncodingKey, Header, encode, get_current_timestamp};
use ring::rand::SystemRandom;
use ring::signature::{Ed25519KeyPair, KeyPair};
use serde_json::json;

use super::*;

const ISSUER: &str = "https://login.example.com";

/// An issuer whose keys can be replaced.
#[derive(Default)]
struct Issuer {
    keys: SyncMutex<Vec<Value>>,
    requests: AtomicUsize,
    is_down: SyncMutex<bool>,
    /// Replaces fields of the discovery document.
    offers: Map<String, Value>,
}

impl Issuer {
    /// Adds a key to the published ones, and returns its private part.
    fn add_key(&self, id: &str) -> EncodingKey {
        let pair = Ed25519KeyPair::generate_pkcs8(&SystemRandom::new()).unwrap();
        let public = Ed25519KeyPair::from_pkcs8(pair.as_ref()).unwrap();
        let x = URL_SAFE_NO_PAD.encode(public.public_key().as_ref());
        self.keys
            .lock()
            .unwrap()
            .push(json!({"kty": "OKP", "crv": "Ed25519", "kid": id, "x": x, "alg": "EdDSA"}));
        EncodingKey::from_ed_der(pair.as_ref())
    }

    fn authenticator(self: &Arc<Self>) -> Oidc {
        let role = |value: &str, scope, namespaces: &[&str]| Role {
            claim: "realm.groups".into(),
            value: value.into(),
            access: Arc::new(Access {
                scopes: vec![scope],
                namespaces: namespaces.iter().map(|name| (*name).into()).collect(),
            }),
        };
        let options = OidcOptions {
            issuer: ISSUER.into(),
            audience: "campanile".into(),
            user_claim: "email".into(),
            session_secret: Secret::new("0123456789abcdef").unwrap(),
            roles: vec![role("platform", Scope::Admin, &[]), role("shop", Scope::Write, &["shop"])],
        };
        let issuer = Arc::clone(self);
        Oidc::new(options, Arc::new(move |url| Box::pin(std::future::ready(issuer.answer(&url)))))
    }

    fn answer(&self, url: &str) -> Result<Bytes, String> {
        self.requests.fetch_add(1, Ordering::Relaxed);
        if *self.is_down.lock().unwrap() {
            return Err("connection refused".into());
        }
        let keys_url = format!("{ISSUER}/keys");
        let body = if url == keys_url {
            json!({"keys": *self.keys.lock().unwrap()})
        } else {
            assert_eq!(url, format!("{ISSUER}/.well-known/openid-configuration"));
            let mut document = json!({
                "issuer": ISSUER, "jwks_uri": keys_url, "authorization_endpoint": format!("{ISSUER}/authorize"),
                "token_endpoint": format!("{ISSUER}/token"), "device_authorization_endpoint": "http://login.example.com",
            });
            document.as_object_mut().unwrap().extend(self.offers.clone());
            document
        };
        Ok(body.to_string().into())
    }
}

/// Signs the claims of a valid user, changed by `over`.
fn token(key: &EncodingKey, id: &str, over: &Value) -> String {
    let mut claims = json!({
        "iss": ISSUER, "aud": "campanile", "exp": get_current_timestamp() + 600, "email": "ada@example.com",
        "realm": {"groups": ["staff", "shop"]},
    });
    claims.as_object_mut().unwrap().extend(over.as_object().unwrap().clone());
    encode(&Header { kid: Some(id.into()), ..Header::new(Algorithm::EdDSA) }, &claims, key).unwrap()
}

#[tokio::test]
async fn the_first_matching_role_decides_what_a_user_may_do() {
    let issuer = Arc::new(Issuer::default());
    let key = issuer.add_key("a");
    let oidc = issuer.authenticator();
    let user = oidc.authenticate(&token(&key, "a", &json!({}))).await.unwrap();
    assert_eq!(user.name, "oidc:ada@example.com");
    assert_eq!((&user.access.scopes[..], &*user.access.namespaces[0]), (&[Scope::Write][..], "shop"));
    let both = json!({"realm": {"groups": ["shop", "platform"]}});
    assert_eq!(*oidc.authenticate(&token(&key, "a", &both)).await.unwrap().access, Access::admin());
    let none = json!({"realm": {"groups": "staff"}});
    assert_eq!(oidc.authenticate(&token(&key, "a", &none)).await.unwrap_err().code, Code::Forbidden);
}

#[tokio::test]
async fn a_role_does_not_match_a_claim_that_the_user_has_not_proved() {
    let issuer = Arc::new(Issuer::default());
    let key = issuer.add_key("a");
    for name in ["email", "https://example.com/email", "phone_number"] {
        let mut oidc = issuer.authenticator();
        oidc.options.user_claim = "sub".into();
        oidc.options.roles[0].claim = name.into();
        let user = async |verified: Option<Value>, groups: &str| {
            let mut claims = json!({"sub": "7", name: "platform", "realm": {"groups": groups}});
            if let Some(verified) = verified {
                claims[format!("{name}_verified")] = verified;
            }
            oidc.authenticate(&token(&key, "a", &claims)).await
        };
        for verified in [Some(json!(true)), Some(json!("true")), None] {
            assert_eq!(*user(verified, "staff").await.unwrap().access, Access::admin(), "{name}");
        }
        for verified in [json!(false), json!("false"), json!(null)] {
            let problem = user(Some(verified.clone()), "staff").await.unwrap_err();
            assert_eq!(problem.code, Code::Forbidden, "{name}: {verified}");
            assert!(problem.detail.contains("has verified it"), "{}", problem.detail);
            let by_group = user(Some(verified), "shop").await.unwrap();
            assert_eq!(by_group.access.scopes, [Scope::Write], "a later role still applies");
        }
    }
}

#[tokio::test]
async fn invalid_tokens_are_rejected_with_the_reason() {
    let issuer = Arc::new(Issuer::default());
    let key = issuer.add_key("a");
    let (oidc, other) = (issuer.authenticator(), Issuer::default().add_key("a"));
    let secret = EncodingKey::from_secret(b"public key of the issuer");
    let symmetric = encode(&Header::default(), &json!({"iss": ISSUER}), &secret).unwrap();
    for (token, why) in [
        (token(&key, "a", &json!({"exp": get_current_timestamp() - 120})), "expired"),
        (token(&key, "a", &json!({"nbf": get_current_timestamp() + 120})), "not valid yet"),
        (token(&key, "a", &json!({"nbf": (get_current_timestamp() + 120).to_string()})), "not a number"),
        (token(&key, "a", &json!({"aud": "wiki"})), "another audience"),
        (token(&key, "a", &json!({"iss": "https://other.example.com"})), "another issuer"),
        (token(&key, "a", &json!({"email": null})), "no claim \"email\""),
        (token(&key, "a", &json!({"email": "ada\u{200b}@example.com"})), "visible characters"),
        (token(&key, "a", &json!({"email_verified": "false"})), "not verified"),
        (token(&key, "a", &json!({"aud": null})), "no claim \"aud\""),
        (token(&key, "a", &json!({"exp": null})), "no claim \"exp\""),
        (token(&key, "a", &json!({"email_verified": false})), "not verified"),
        (token(&other, "a", &json!({})), "signature"),
        (token(&key, "b", &json!({})), "not one of the issuer's"),
        (symmetric, "HS256"),
        (format!("{}.e30.x", URL_SAFE_NO_PAD.encode(r#"{"alg":"ES512"}"#)), "sign with one of RS256,"),
        ("eyJ.eyJ.x".into(), "malformed"),
    ] {
        let problem = oidc.authenticate(&token).await.unwrap_err();
        assert_eq!(problem.code, Code::Unauthenticated, "{why}");
        assert!(problem.detail.contains(why), "{why}: {}", problem.detail);
    }
}

#[tokio::test(start_paused = true)]
async fn replaced_keys_are_read_again_but_not_for_each_unknown_key() {
    let issuer = Arc::new(Issuer::default());
    issuer.keys.lock().unwrap().push(json!({"kty": "unknown", "kid": "other"}));
    let old = issuer.add_key("old");
    let oidc = issuer.authenticator();
    oidc.authenticate(&token(&old, "old", &json!({}))).await.unwrap();
    issuer.keys.lock().unwrap().clear();
    let new = issuer.add_key("new");
    for _ in 0..50 {
        oidc.authenticate(&token(&new, "new", &json!({}))).await.unwrap_err();
    }
    assert_eq!(issuer.requests.load(Ordering::Relaxed), 2, "the configuration and the keys, once");
    tokio::time::advance(RETRY_INTERVAL).await;
    oidc.authenticate(&token(&new, "new", &json!({}))).await.unwrap();
    oidc.authenticate(&token(&old, "old", &json!({}))).await.unwrap_err();
    *issuer.is_down.lock().unwrap() = true;
    tokio::time::advance(KEYS_MAX_AGE).await;
    oidc.authenticate(&token(&new, "new", &json!({}))).await.expect("the last keys still count");
    tokio::time::advance(KEYS_MAX_AGE_WITHOUT_ISSUER).await;
    let problem = oidc.authenticate(&token(&new, "new", &json!({}))).await.unwrap_err();
    assert_eq!(problem.code, Code::NotReady, "{}", problem.detail);
}

#[tokio::test]
async fn names_times_and_roles_are_read_as_real_issuers_write_them() {
    let issuer = Arc::new(Issuer::default());
    let (key, mut oidc) = (issuer.add_key("a"), issuer.authenticator());
    let scope = Role { claim: "scope".into(), ..oidc.options.roles[1].clone() };
    oidc.options.roles.push(scope);
    for claims in [
        json!({"email": "pat.o'brien@example.com", "email_verified": "true"}),
        json!({"email": "pat_example.com#EXT#@example.onmicrosoft.com"}),
        json!({"email": "DOMAIN\\pat"}),
        json!({"exp": get_current_timestamp() as f64 + 600.25}),
        json!({"realm": {"groups": {"shop": {"1": "example.com"}, "platform": false}}}),
        json!({"realm": null, "scope": "openid shop"}),
    ] {
        let user = oidc.authenticate(&token(&key, "a", &claims)).await.unwrap();
        assert_eq!(user.access.scopes, [Scope::Write], "{claims}");
    }
}

#[tokio::test]
async fn a_token_with_many_groups_gets_a_short_session_that_only_this_cluster_accepts() {
    let issuer = Arc::new(Issuer::default());
    let (key, mut oidc) = (issuer.add_key("a"), issuer.authenticator());
    assert_eq!(oidc.authenticate(&token(&key, "a", &json!({}))).await.unwrap().session, None);
    let many = json!({"other": vec!["6f9619ff-8b86-d011-b42d-00cf4fc964ff"; 200]});
    let user = oidc.authenticate(&token(&key, "a", &many)).await.unwrap();
    let session = user.session.clone().unwrap();
    assert!(session.len() < 400 && Oidc::is_jwt(&session), "{session}");
    assert_eq!(oidc.authenticate(&session).await.unwrap(), Principal { session: None, ..user });
    let expired =
        session::for_long_token(&oidc.options, &"x".repeat(5_000), ("a", &oidc.options.roles[0]), 1.0);
    assert!(oidc.authenticate(&expired.unwrap()).await.unwrap_err().detail.contains("expired"));
    oidc.options.roles.pop();
    assert!(oidc.authenticate(&session).await.unwrap_err().detail.contains("role no longer exists"));
    oidc.options.session_secret = Secret::new("fedcba9876543210").unwrap();
    assert!(oidc.authenticate(&session).await.unwrap_err().detail.contains("signature"));
}
