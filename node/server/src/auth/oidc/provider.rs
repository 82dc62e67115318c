//! The requests of OAuth 2.0 to the issuer: authorization codes with PKCE, device codes, refresh and revocation.
//!
//! This module returns ID tokens unchecked, and ignores access tokens. Its errors contain no codes and no tokens.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use campanile_api::problem::{Code, Problem};
use campanile_api::sign_in::DeviceAuthorization;
use futures_util::future::BoxFuture;
use oauth2::basic::{
    BasicErrorResponse, BasicRevocationErrorResponse, BasicTokenIntrospectionResponse, BasicTokenType,
};
use oauth2::{
    AsyncHttpClient, AuthType, AuthUrl, AuthorizationCode, ClientId, ClientSecret, CsrfToken,
    DeviceAuthorizationUrl, ErrorResponseType, ExtraTokenFields, PkceCodeChallenge, PkceCodeVerifier,
    RedirectUrl, RefreshToken, RequestTokenError, RevocationUrl, Scope, StandardDeviceAuthorizationResponse,
    StandardErrorResponse, StandardRevocableToken, StandardTokenResponse, TokenResponse, TokenUrl,
};
pub use oauth2::{HttpRequest, HttpResponse};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use tokio::sync::mpsc;
use url::Url;

use crate::config::Secret;

/// Sends a request to the issuer, and returns its response with any status.
pub type Post = Arc<dyn Fn(HttpRequest) -> BoxFuture<'static, Result<HttpResponse, String>> + Send + Sync>;

/// The client that is registered at the issuer.
pub struct Provider {
    /// The id of the client.
    pub client_id: String,
    /// The secret of the client. A public client has none.
    pub client_secret: Option<Secret>,
    /// The scopes to ask for.
    pub scopes: Vec<String>,
    /// Sends the requests.
    pub post: Post,
}

/// What the issuer offers, from its discovery document.
pub(super) struct Endpoints {
    authorization: Option<Url>,
    device: Option<Url>,
    token: Option<Url>,
    revocation: Option<Url>,
    auth_type: AuthType,
}

/// What a node must know to complete the sign-in of a browser. The browser keeps it in a cookie.
#[derive(Serialize, Deserialize)]
pub(super) struct Pending {
    pub(super) state: String,
    pub(super) nonce: String,
    verifier: String,
    redirect_uri: String,
}

/// The tokens of a user.
pub(super) struct Tokens {
    pub(super) id: Option<String>,
    pub(super) refresh: Option<String>,
}

/// The state of the sign-in of a program.
pub(crate) enum DeviceState<T> {
    /// The user has not confirmed yet.
    Waiting {
        /// True if the program must ask less often.
        slow_down: bool,
    },
    /// The user has confirmed.
    Confirmed(T),
}

#[derive(Debug, Serialize, Deserialize)]
struct IdToken {
    id_token: Option<String>,
}

impl ExtraTokenFields for IdToken {}

type Response = StandardTokenResponse<IdToken, BasicTokenType>;
type Client = oauth2::Client<
    BasicErrorResponse,
    Response,
    BasicTokenIntrospectionResponse,
    StandardRevocableToken,
    BasicRevocationErrorResponse,
>;

impl Endpoints {
    /// Reads a discovery document. Ignores an endpoint without TLS, unless the issuer itself has none.
    pub(super) fn of(document: &Value) -> Self {
        let is_plain = document["issuer"].as_str().is_some_and(|issuer| issuer.starts_with("http://"));
        let url = |name: &str| {
            let url = Url::parse(document[name].as_str()?).ok()?;
            (url.scheme() == "https" || (is_plain && url.scheme() == "http")).then_some(url)
        };
        let methods = document["token_endpoint_auth_methods_supported"].as_array();
        let has_basic = methods.is_none_or(|methods| methods.contains(&json!("client_secret_basic")));
        Self {
            authorization: url("authorization_endpoint"),
            device: url("device_authorization_endpoint"),
            token: url("token_endpoint"),
            revocation: url("revocation_endpoint"),
            auth_type: if has_basic { AuthType::BasicAuth } else { AuthType::RequestBody },
        }
    }

    fn token(&self) -> Result<TokenUrl, Problem> {
        offered(self.token.as_ref(), "token_endpoint").map(TokenUrl::from_url)
    }
}

impl Provider {
    /// Returns the page of the issuer at which a browser signs in.
    pub(super) fn authorize(&self, at: &Endpoints, redirect_uri: Url) -> Result<(Url, Pending), Problem> {
        let url = AuthUrl::from_url(offered(at.authorization.as_ref(), "authorization_endpoint")?);
        let (challenge, verifier) = PkceCodeChallenge::new_random_sha256();
        let (nonce, redirect) = (CsrfToken::new_random().into_secret(), redirect_uri.to_string());
        let client = self.client(at).set_auth_uri(url).set_redirect_uri(RedirectUrl::from_url(redirect_uri));
        let (url, state) = client
            .authorize_url(CsrfToken::new_random)
            .add_scopes(self.scopes())
            .add_extra_param("nonce", &nonce)
            .set_pkce_challenge(challenge)
            .url();
        let (state, verifier) = (state.into_secret(), verifier.into_secret());
        Ok((url, Pending { state, nonce, verifier, redirect_uri: redirect }))
    }

    /// Exchanges the code with which a browser has returned.
    pub(super) async fn exchange(&self, at: &Endpoints, code: &str, of: &Pending) -> Result<Tokens, Problem> {
        let client = self.client(at).set_token_uri(at.token()?);
        let request = client
            .exchange_code(AuthorizationCode::new(code.to_owned()))
            .set_pkce_verifier(PkceCodeVerifier::new(of.verifier.clone()))
            .add_extra_param("redirect_uri", &of.redirect_uri);
        request.request_async(&self.http()).await.map(|response| tokens(&response)).map_err(problem)
    }

    /// Starts the sign-in of a program. The device code in the result begins with the verifier of PKCE, because Keycloak
    /// requires PKCE in both flows or in none.
    pub(super) async fn start_device(&self, at: &Endpoints) -> Result<DeviceAuthorization, Problem> {
        let url = offered(at.device.as_ref(), "device_authorization_endpoint")?;
        let client = self.client(at).set_device_authorization_url(DeviceAuthorizationUrl::from_url(url));
        let (challenge, verifier) = PkceCodeChallenge::new_random_sha256();
        let request = client
            .exchange_device_code()
            .add_scopes(self.scopes())
            .add_extra_param("code_challenge", challenge.as_str())
            .add_extra_param("code_challenge_method", challenge.method().as_str());
        let started: StandardDeviceAuthorizationResponse =
            request.request_async(&self.http()).await.map_err(problem)?;
        Ok(DeviceAuthorization {
            device_code: format!("{}.{}", verifier.secret(), started.device_code().secret()),
            user_code: started.user_code().secret().clone(),
            verification_uri: started.verification_uri().to_string(),
            verification_uri_complete: started.verification_uri_complete().map(|url| url.secret().clone()),
            expires_in: started.expires_in().as_secs(),
            interval: started.interval().as_secs(),
        })
    }

    /// Asks once whether the user has confirmed.
    pub(super) async fn poll(&self, at: &Endpoints, code: &str) -> Result<DeviceState<Tokens>, Problem> {
        let (verifier, code) = code.split_once('.').ok_or_else(|| {
            Problem::bad_request(
                "device_code is not the code of a sign-in; start one with POST /v1/session/device",
            )
        })?;
        // The library reads only the code and the times.
        let started = json!({
            "device_code": code, "user_code": "", "verification_uri": "https://localhost", "expires_in": 3_600,
            "interval": 1,
        });
        let started: StandardDeviceAuthorizationResponse =
            serde_json::from_str(&started.to_string()).expect("it has all required fields");
        // The library would repeat the request by itself. Its first wait ends the attempt, and the program waits instead.
        let (waits, mut first_wait) = mpsc::channel(1);
        let wait = move |interval: Duration| {
            let _ = waits.try_send(interval);
            std::future::pending()
        };
        let (client, http) = (self.client(at).set_token_uri(at.token()?), self.http());
        let request =
            client.exchange_device_access_token(&started).add_extra_param("code_verifier", verifier);
        tokio::select! {
            biased;
            result = request.request_async(&http, wait, None) => {
                result.map(|response| DeviceState::Confirmed(tokens(&response))).map_err(problem)
            }
            Some(interval) = first_wait.recv() => Ok(DeviceState::Waiting { slow_down: interval > started.interval() }),
        }
    }

    /// Exchanges a refresh token.
    pub(super) async fn refresh(&self, at: &Endpoints, token: &str) -> Result<Tokens, Problem> {
        let (client, token) =
            (self.client(at).set_token_uri(at.token()?), RefreshToken::new(token.to_owned()));
        let response = client.exchange_refresh_token(&token).request_async(&self.http()).await;
        response.map(|response| tokens(&response)).map_err(problem)
    }

    /// Revokes a refresh token. Does nothing if the issuer does not offer that.
    pub(super) async fn revoke(&self, at: &Endpoints, token: &str) -> Result<(), Problem> {
        let Some(url) = &at.revocation else { return Ok(()) };
        // The library insists on TLS, which an issuer on this machine does not need. So the request gets its URL later.
        let stand_in = RevocationUrl::new("https://localhost".into()).expect("a URL");
        let client = self.client(at).set_revocation_url(stand_in);
        let uri = url.as_str().parse().map_err(|_| not_offered("revocation_endpoint"))?;
        let http = Http { uri: Some(uri), ..self.http() };
        let request =
            client.revoke_token(RefreshToken::new(token.to_owned()).into()).expect("the URL has TLS");
        request.request_async(&http).await.map_err(problem)
    }

    fn client(&self, at: &Endpoints) -> Client {
        let client = Client::new(ClientId::new(self.client_id.clone())).set_auth_type(at.auth_type.clone());
        match &self.client_secret {
            Some(secret) => client.set_client_secret(ClientSecret::new(secret.expose().to_owned())),
            None => client,
        }
    }

    fn scopes(&self) -> impl Iterator<Item = Scope> {
        self.scopes.iter().cloned().map(Scope::new)
    }

    fn http(&self) -> Http {
        Http { post: Arc::clone(&self.post), uri: None }
    }
}

/// The HTTP client for the library. An overloaded issuer counts as one that does not respond.
struct Http {
    post: Post,
    /// Replaces the URL of a request.
    uri: Option<oauth2::http::Uri>,
}

impl<'c> AsyncHttpClient<'c> for Http {
    type Error = io::Error;
    type Future = BoxFuture<'c, io::Result<HttpResponse>>;

    fn call(&'c self, mut request: HttpRequest) -> Self::Future {
        if let Some(uri) = &self.uri {
            *request.uri_mut() = uri.clone();
        }
        Box::pin(async move {
            let response = (self.post)(request).await.map_err(io::Error::other)?;
            match response.status() {
                status if status.is_server_error() || status == 429 => {
                    Err(io::Error::other(format!("HTTP {status}")))
                }
                _ => Ok(response),
            }
        })
    }
}

fn tokens(response: &Response) -> Tokens {
    Tokens {
        id: response.extra_fields().id_token.clone(),
        refresh: response.refresh_token().map(|token| token.secret().clone()),
    }
}

fn offered(url: Option<&Url>, name: &str) -> Result<Url, Problem> {
    url.cloned().ok_or_else(|| not_offered(name))
}

fn not_offered(name: &str) -> Problem {
    let detail =
        format!("the OIDC issuer names no {name} with TLS; enable it there, or use a token of Campanile");
    Problem::new(Code::Conflict, detail)
}

fn problem<T>(error: RequestTokenError<io::Error, StandardErrorResponse<T>>) -> Problem
where
    T: ErrorResponseType + std::fmt::Display,
{
    let why = match error {
        RequestTokenError::ServerResponse(refused) => {
            return refusal(&refused.error().to_string(), refused.error_description().map(String::as_str));
        }
        RequestTokenError::Request(error) => error.to_string(),
        // The message of the parser can quote a token.
        RequestTokenError::Parse(error, _) => format!("its response is malformed at {}", error.path()),
        RequestTokenError::Other(why) => why,
    };
    let detail =
        format!("the request to the OIDC issuer failed: {why}; try again, or use a token of Campanile");
    Problem::new(Code::NotReady, detail)
}

/// Converts an error of OAuth 2.0. Only `unauthenticated` means that this sign-in cannot continue.
pub(super) fn refusal(error: &str, description: Option<&str>) -> Problem {
    let why = description.map_or_else(|| error.to_owned(), |description| format!("{description} ({error})"));
    let (code, hint) = match error {
        "invalid_grant" | "access_denied" | "expired_token" => (Code::Unauthenticated, "sign in again"),
        "server_error" | "temporarily_unavailable" => (Code::NotReady, "try again"),
        _ => (Code::Conflict, "compare [oidc] in the configuration with the client at the issuer"),
    };
    Problem::new(code, format!("the OIDC issuer has refused: {why}; {hint}"))
}
