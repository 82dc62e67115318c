//! Connects the authentication of OIDC users to their issuer over HTTP.

use std::sync::Arc;
use std::time::Duration;

use campanile_client::outgoing::{TrustStore, describe_redirect};
use campanile_core::model::token::Access;
use futures_util::{FutureExt, TryStreamExt};

use super::ServeError;
use crate::auth::oidc::{
    Fetch, HttpRequest, HttpResponse, Oidc, OidcOptions, Provider, Registration, Role, SignIn, Transport,
};
use crate::config::{Config, OidcRole};
use crate::dispatch::transport::{certificate_problem, read_certificates};

/// The maximum time for a response of the issuer. API requests with an unknown key wait for it.
const TIMEOUT: Duration = Duration::from_secs(5);
/// The maximum size of a response of the issuer. Usual ones have less than 10 KiB.
const MAX_RESPONSE: usize = 1 << 20;

/// Returns the authentication for the issuer in the configuration, if there is one.
pub(super) fn oidc(config: &Config) -> Result<Option<Arc<Oidc>>, ServeError> {
    let (Some(issuer), Some(session_secret)) = (config.oidc.issuer.clone(), config.api.token.clone()) else {
        return Ok(None);
    };
    let roles = config.oidc.roles.iter().map(role).collect::<Result<_, _>>().map_err(ServeError::Usage)?;
    let options = OidcOptions {
        issuer,
        audience: config.oidc.audience.clone().or_else(|| config.oidc.client_id.clone()).unwrap_or_default(),
        user_claim: config.oidc.user_claim.clone(),
        roles,
        session_secret,
    };
    Ok(Some(Arc::new(Oidc::new(options, fetch(client(config)?)))))
}

/// Returns the sign-in at the issuer, if the configuration has a client.
pub(super) fn sign_in(config: &Config, oidc: Option<&Arc<Oidc>>) -> Result<Option<Arc<SignIn>>, ServeError> {
    let (Some(oidc), Some(client_id)) = (oidc, config.oidc.client_id.clone()) else { return Ok(None) };
    let settings = config.oidc.clone();
    let pairs = |params: &[String]| {
        let pairs = params.iter().filter_map(|param| param.split_once('='));
        pairs.map(|(name, value)| (name.to_owned(), value.to_owned())).collect()
    };
    let provider = Provider {
        client: Registration { id: client_id, secret: settings.client_secret },
        device_client: settings
            .device_client_id
            .map(|id| Registration { id, secret: settings.device_client_secret }),
        scopes: settings.scopes,
        has_fixed_scopes: settings.has_fixed_scopes,
        browser_params: pairs(&settings.browser_params),
        device_params: pairs(&settings.device_params),
        transport: transport(client(config)?),
    };
    Ok(Some(Arc::new(SignIn::new(Arc::clone(oidc), provider))))
}

fn role(role: &OidcRole) -> Result<Role, String> {
    let scopes = role.scopes.iter().map(|scope| scope.parse()).collect::<Result<_, _>>()?;
    let namespaces = role.namespaces.iter().map(|name| name.as_str().into()).collect();
    let access = Arc::new(Access { scopes, namespaces });
    Ok(Role { claim: role.claim.clone(), value: role.value.clone(), access })
}

/// Returns the HTTP client. The issuer is part of the configuration, so the rules for webhook targets do not apply to
/// it.
fn client(config: &Config) -> Result<reqwest::Client, ServeError> {
    let usage = |why: String| ServeError::Usage(format!("cannot create a client for oidc.issuer: {why}"));
    let certificates = config.dispatch.ca_file.as_deref().map(read_certificates).transpose();
    let certificates = certificates.map_err(|error| usage(error.to_string()))?.unwrap_or_default();
    let store = TrustStore::new(certificates).map_err(|error| usage(error.to_string()))?;
    // Without `egress.proxy`, the client follows the variables `HTTPS_PROXY` and `NO_PROXY`.
    let (mut builder, egress) = (store.add_to(reqwest::Client::builder()), config.egress.clone());
    if !egress.proxy.is_empty() {
        builder = builder
            .proxy(reqwest::Proxy::custom(move |url| egress.uses_proxy(url).then(|| egress.proxy.clone())));
    }
    builder
        .timeout(TIMEOUT)
        .redirect(reqwest::redirect::Policy::none())
        .build()
        .map_err(|error| usage(error.to_string()))
}

fn fetch(client: reqwest::Client) -> Fetch {
    Arc::new(move |url| {
        let response = client.get(url).send();
        async move {
            let response = response.await.and_then(reqwest::Response::error_for_status);
            body(response.map_err(describe)?).await.map(Into::into)
        }
        .boxed()
    })
}

fn transport(client: reqwest::Client) -> Transport {
    Arc::new(move |request: HttpRequest| {
        let (head, content) = request.into_parts();
        let response =
            client.request(head.method, head.uri.to_string()).headers(head.headers).body(content).send();
        async move {
            let response = response.await.map_err(describe)?;
            let (status, headers) = (response.status(), response.headers().clone());
            let mut whole = HttpResponse::new(body(response).await?);
            (*whole.status_mut(), *whole.headers_mut()) = (status, headers);
            Ok(whole)
        }
        .boxed()
    })
}

async fn body(response: reqwest::Response) -> Result<Vec<u8>, String> {
    if let Some(redirect) = describe_redirect(response.status(), response.headers()) {
        return Err(format!("the issuer {redirect}"));
    }
    let chunks = response.bytes_stream().map_err(describe);
    let body = chunks.try_fold(Vec::new(), async |mut body, chunk| {
        body.extend_from_slice(&chunk);
        if body.len() > MAX_RESPONSE { Err("the response is too large".to_owned()) } else { Ok(body) }
    });
    body.await
}

/// Returns the innermost cause, such as "connection refused".
fn describe(error: reqwest::Error) -> String {
    certificate_problem(&error)
        .unwrap_or_else(|| anyhow::Error::new(error.without_url()).root_cause().to_string())
}
