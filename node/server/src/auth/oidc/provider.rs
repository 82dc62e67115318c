//! The requests of OAuth 2.0 to the issuer: authorization codes with PKCE, device codes, refresh, revocation and user
//! info.
//!
//! This module returns ID tokens and user info unchecked. Its errors contain no codes and no tokens.

use std::fmt::Display;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use campanile_api::problem::{Code, Problem};
use campanile_api::sign_in::DeviceAuthorization;
use futures_util::future::BoxFuture;
use oauth2::basic::{
    BasicErrorResponse, BasicRevocationErrorResponse, BasicTokenIntrospectionResponse, BasicTokenType,
};
use oauth2::http::header::{ACCEPT, AUTHORIZATION};
use oauth2::{
    AsyncHttpClient, AuthType, AuthUrl, AuthorizationCode, ClientId, ClientSecret, CsrfToken,
    DeviceAuthorizationUrl, ErrorResponseType, ExtraTokenFields, PkceCodeChallenge, PkceCodeVerifier,
    RedirectUrl, RefreshToken, RequestTokenError, RevocationUrl, Scope, StandardDeviceAuthorizationResponse,
    StandardErrorResponse, StandardRevocableToken, StandardTokenResponse, TokenResponse, TokenUrl,
};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use tokio::sync::mpsc;
use url::Url;

use crate::config::Secret;

pub use oauth2::{HttpRequest, HttpResponse};

/// Sends a request to the issuer, and returns its response with any status.
pub type Transport =
    Arc<dyn Fn(HttpRequest) -> BoxFuture<'static, Result<HttpResponse, String>> + Send + Sync>;

/// How the nodes are registered at the issuer, and what they ask it for.
pub struct Provider {
    /// The client for browsers, and for programs unless they have their own.
    pub client: Registration,
    /// The client for the device flow, if it has its own.
    pub device_client: Option<Registration>,
    pub scopes: Vec<String>,
    /// True to ask also for scopes that the issuer does not list.
    pub has_fixed_scopes: bool,
    /// Further parameters for the sign-in of a browser.
    pub browser_params: Vec<(String, String)>,
    /// Further parameters for the start of the device flow.
    pub device_params: Vec<(String, String)>,
    pub transport: Transport,
}

/// A client that is registered at the issuer.
pub struct Registration {
    pub id: String,
    /// Its secret. A public client has none.
    pub secret: Option<Secret>,
}

/// Selects one of the registered clients. A token is valid only with the client that it was issued to.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum ClientKind {
    Main,
    Device,
}

/// What the issuer offers, from its discovery document.
pub(super) struct Endpoints {
    authorization: Option<Url>,
    device: Option<Url>,
    token: Option<Url>,
    revocation: Option<Url>,
    user_info: Option<Url>,
    has_basic_auth: bool,
    /// `None` if the issuer does not list its scopes.
    scopes: Option<Vec<Value>>,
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
    pub(super) client: ClientKind,
    pub(super) access: String,
    pub(super) id: Option<String>,
    pub(super) refresh: Option<String>,
}

/// Why the issuer has sent no user info.
pub(super) struct UserInfoError {
    pub(super) why: String,
    pub(super) is_temporary: bool,
}

/// The state of the sign-in of a program.
pub(crate) enum DeviceState<T> {
    /// The user has not confirmed yet.
    Waiting {
        /// True if the program must ask less often.
        slow_down: bool,
    },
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
    pub(super) fn from_discovery(document: &Value) -> Self {
        let is_plain = document["issuer"].as_str().is_some_and(|issuer| issuer.starts_with("http://"));
        let url = |name: &str| {
            let url = Url::parse(document[name].as_str()?).ok()?;
            (url.scheme() == "https" || (is_plain && url.scheme() == "http")).then_some(url)
        };
        let methods = document["token_endpoint_auth_methods_supported"].as_array();
        Self {
            authorization: url("authorization_endpoint"),
            device: url("device_authorization_endpoint"),
            token: url("token_endpoint"),
            revocation: url("revocation_endpoint"),
            user_info: url("userinfo_endpoint"),
            has_basic_auth: methods.is_none_or(|methods| methods.contains(&json!("client_secret_basic"))),
            scopes: document["scopes_supported"].as_array().filter(|scopes| !scopes.is_empty()).cloned(),
        }
    }

    fn token(&self) -> Result<TokenUrl, Problem> {
        offered(self.token.as_ref(), "token_endpoint").map(TokenUrl::from_url)
    }
}

impl Provider {
    /// Returns the page of the issuer at which a browser signs in.
    pub(super) fn authorize(
        &self,
        endpoints: &Endpoints,
        redirect_uri: Url,
    ) -> Result<(Url, Pending), Problem> {
        let url = AuthUrl::from_url(offered(endpoints.authorization.as_ref(), "authorization_endpoint")?);
        let (challenge, verifier) = PkceCodeChallenge::new_random_sha256();
        let (nonce, redirect) = (CsrfToken::new_random().into_secret(), redirect_uri.to_string());
        let client = self.client(endpoints, ClientKind::Main).set_auth_uri(url);
        let client = client.set_redirect_uri(RedirectUrl::from_url(redirect_uri));
        let mut request = client
            .authorize_url(CsrfToken::new_random)
            .add_scopes(self.scopes(endpoints))
            .add_extra_param("nonce", &nonce)
            .set_pkce_challenge(challenge);
        for (name, value) in &self.browser_params {
            request = request.add_extra_param(name, value);
        }
        let (url, state) = request.url();
        let (state, verifier) = (state.into_secret(), verifier.into_secret());
        Ok((url, Pending { state, nonce, verifier, redirect_uri: redirect }))
    }

    /// Exchanges the code with which a browser has returned.
    pub(super) async fn exchange(
        &self,
        endpoints: &Endpoints,
        code: &str,
        pending: &Pending,
    ) -> Result<Tokens, Problem> {
        let client = self.client(endpoints, ClientKind::Main).set_token_uri(endpoints.token()?);
        let request = client
            .exchange_code(AuthorizationCode::new(code.to_owned()))
            .set_pkce_verifier(PkceCodeVerifier::new(pending.verifier.clone()))
            .add_extra_param("redirect_uri", &pending.redirect_uri);
        let response = request.request_async(&self.http()).await.map_err(problem)?;
        Ok(tokens(ClientKind::Main, &response))
    }

    /// Starts the sign-in of a program. The device code in the result begins with the verifier of PKCE, because
    /// Keycloak requires PKCE in both flows or in none.
    pub(super) async fn start_device(&self, endpoints: &Endpoints) -> Result<DeviceAuthorization, Problem> {
        let url = offered(endpoints.device.as_ref(), "device_authorization_endpoint")?;
        let kind = self.device_flow_client();
        let client =
            self.client(endpoints, kind).set_device_authorization_url(DeviceAuthorizationUrl::from_url(url));
        let (challenge, verifier) = PkceCodeChallenge::new_random_sha256();
        let mut request = client
            .exchange_device_code()
            .add_scopes(self.scopes(endpoints))
            .add_extra_param("code_challenge", challenge.as_str())
            .add_extra_param("code_challenge_method", challenge.method().as_str());
        // With Basic, the library leaves the id out of the form. Dex and Google read it only there.
        let Registration { id, secret } = self.registration(kind);
        if endpoints.has_basic_auth && secret.is_some() {
            request = request.add_extra_param("client_id", id);
        }
        for (name, value) in &self.device_params {
            request = request.add_extra_param(name, value);
        }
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
    pub(super) async fn poll(
        &self,
        endpoints: &Endpoints,
        code: &str,
    ) -> Result<DeviceState<Tokens>, Problem> {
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
        // The library would repeat the request by itself. Its first wait ends the attempt, and the program waits
        // instead.
        let (waits, mut first_wait) = mpsc::channel(1);
        let wait = move |interval: Duration| {
            let _ = waits.try_send(interval);
            std::future::pending()
        };
        let kind = self.device_flow_client();
        let (client, http) = (self.client(endpoints, kind).set_token_uri(endpoints.token()?), self.http());
        let request =
            client.exchange_device_access_token(&started).add_extra_param("code_verifier", verifier);
        tokio::select! {
            biased;
            result = request.request_async(&http, wait, None) => {
                result.map(|response| DeviceState::Confirmed(tokens(kind, &response))).map_err(problem)
            }
            Some(interval) = first_wait.recv() => Ok(DeviceState::Waiting { slow_down: interval > started.interval() }),
        }
    }

    pub(super) async fn refresh(
        &self,
        endpoints: &Endpoints,
        kind: ClientKind,
        token: &str,
    ) -> Result<Tokens, Problem> {
        let (client, token) = (
            self.client(endpoints, kind).set_token_uri(endpoints.token()?),
            RefreshToken::new(token.to_owned()),
        );
        let response = client.exchange_refresh_token(&token).request_async(&self.http()).await;
        response
            .map(|response| tokens(kind, &response))
            .map_err(|error| classify_error(error, Fault::from_renewal_error))
    }

    /// Returns what the issuer says about the user of an access token. `None` if it does not offer that.
    pub(super) async fn user_info(
        &self,
        endpoints: &Endpoints,
        access_token: &str,
    ) -> Result<Option<Value>, UserInfoError> {
        let Some(url) = &endpoints.user_info else { return Ok(None) };
        let lasting = |why: &str| UserInfoError { why: why.to_owned(), is_temporary: false };
        let request = oauth2::http::Request::get(url.as_str())
            .header(AUTHORIZATION, format!("Bearer {access_token}"))
            .header(ACCEPT, "application/json");
        let request = request.body(Vec::new()).map_err(|_| lasting("the access token is malformed"))?;
        let response = self.http().call(request).await;
        let response =
            response.map_err(|error| UserInfoError { why: error.to_string(), is_temporary: true })?;
        if !response.status().is_success() {
            return Err(lasting(&format!("HTTP {}", response.status())));
        }
        serde_json::from_slice(response.body()).map(Some).map_err(|_| lasting("the response is not JSON"))
    }

    /// Revokes a refresh token. Does nothing if the issuer does not offer that.
    pub(super) async fn revoke(
        &self,
        endpoints: &Endpoints,
        kind: ClientKind,
        token: &str,
    ) -> Result<(), Problem> {
        let Some(url) = &endpoints.revocation else { return Ok(()) };
        // The library insists on TLS, which an issuer on this machine does not need. So the request gets its URL later.
        let placeholder = RevocationUrl::new("https://localhost".into()).expect("a URL");
        let client = self.client(endpoints, kind).set_revocation_url(placeholder);
        let uri = url.as_str().parse().map_err(|_| not_offered("revocation_endpoint"))?;
        let http = Http { uri: Some(uri), ..self.http() };
        let request =
            client.revoke_token(RefreshToken::new(token.to_owned()).into()).expect("the URL has TLS");
        request.request_async(&http).await.map_err(problem)
    }

    pub(super) fn registration(&self, kind: ClientKind) -> &Registration {
        self.device_client.as_ref().filter(|_| kind == ClientKind::Device).unwrap_or(&self.client)
    }

    /// Returns the client with which a program signs in now.
    fn device_flow_client(&self) -> ClientKind {
        if self.device_client.is_some() { ClientKind::Device } else { ClientKind::Main }
    }

    fn client(&self, endpoints: &Endpoints, kind: ClientKind) -> Client {
        let Registration { id, secret } = self.registration(kind);
        let auth_type = if endpoints.has_basic_auth { AuthType::BasicAuth } else { AuthType::RequestBody };
        let client = Client::new(ClientId::new(id.clone())).set_auth_type(auth_type);
        match secret {
            Some(secret) => client.set_client_secret(ClientSecret::new(secret.expose().to_owned())),
            None => client,
        }
    }

    /// Returns the scopes to ask for. Google refuses a sign-in with one that it does not know.
    fn scopes(&self, endpoints: &Endpoints) -> Vec<Scope> {
        let listed = endpoints.scopes.as_ref().filter(|_| !self.has_fixed_scopes);
        let is_known =
            |scope: &&String| *scope == "openid" || listed.is_none_or(|all| all.contains(&json!(scope)));
        self.scopes.iter().filter(is_known).cloned().map(Scope::new).collect()
    }

    fn http(&self) -> Http {
        Http { transport: Arc::clone(&self.transport), uri: None }
    }
}

/// The HTTP client for the library. An overloaded issuer counts as one that does not respond.
struct Http {
    transport: Transport,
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
            let response = (self.transport)(request).await.map_err(io::Error::other)?;
            match response.status() {
                status if status.is_server_error() || status == 429 => {
                    Err(io::Error::other(format!("HTTP {status}")))
                }
                _ => Ok(response),
            }
        })
    }
}

fn tokens(client: ClientKind, response: &Response) -> Tokens {
    Tokens {
        client,
        access: response.access_token().secret().clone(),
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

type RequestError<T> = RequestTokenError<io::Error, StandardErrorResponse<T>>;

fn problem<T: ErrorResponseType + Display>(error: RequestError<T>) -> Problem {
    classify_error(error, Fault::from_sign_in_error)
}

fn classify_error<T: ErrorResponseType + Display>(
    error: RequestError<T>,
    fault: fn(&str) -> Fault,
) -> Problem {
    let why = match error {
        RequestTokenError::ServerResponse(refused) => {
            let error = refused.error().to_string();
            return fault(&error).problem(&error, refused.error_description().map(String::as_str));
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

/// What an error of OAuth 2.0 is about.
pub(super) enum Fault {
    /// This sign-in cannot continue, but a new one can work.
    SignIn,
    Temporary,
    Configuration,
}

impl Fault {
    pub(super) fn from_sign_in_error(error: &str) -> Self {
        match error {
            "invalid_grant"
            | "access_denied"
            | "expired_token"
            | "authorization_declined"
            | "bad_verification_code"
            | "interaction_required"
            | "login_required"
            | "consent_required" => Self::SignIn,
            "server_error" | "temporarily_unavailable" | "slow_down" => Self::Temporary,
            _ => Self::Configuration,
        }
    }

    /// Classifies the error of a token refresh. An unknown error counts as an ended sign-in, because the configuration
    /// has worked before, and issuers differ in how they say so. Dex, for example, says `invalid_request`.
    fn from_renewal_error(error: &str) -> Self {
        match (Self::from_sign_in_error(error), error) {
            (Self::Temporary, _) => Self::Temporary,
            (_, "invalid_client" | "unauthorized_client" | "unsupported_grant_type") => Self::Configuration,
            _ => Self::SignIn,
        }
    }

    pub(super) fn problem(self, error: &str, description: Option<&str>) -> Problem {
        let why =
            description.map_or_else(|| error.to_owned(), |description| format!("{description} ({error})"));
        let (code, hint) = match self {
            Self::SignIn => (Code::Unauthenticated, "sign in again"),
            Self::Temporary => (Code::NotReady, "try again"),
            Self::Configuration => {
                (Code::Conflict, "compare [oidc] in the configuration with the client at the issuer")
            }
        };
        Problem::new(code, format!("the OIDC issuer has refused: {why}; {hint}"))
    }
}
