//! HTTP client of the command line, of workers and of applications.
//!
//! A request goes to the endpoint that responded last, then to the others. Every write has an
//! `Idempotency-Key`, which stays the same in all retries. A retry on another node after a lost response
//! therefore takes effect only once. The client follows no redirects and uses no proxy, so that the token
//! is sent only to addresses from the user.
//!
//! Responses stay JSON values, so that the command line can print fields of newer versions. The API for
//! workers is typed: [`Client::lease`], [`Client::heartbeat`], [`Client::settle`], and [`worker`], which
//! runs the whole loop. Applications start with [`app`]: it has tasks, timers and schedules.

#![warn(missing_docs)]

pub mod app;
pub mod draft;
mod endpoint;
mod environment;
mod error;
mod health_check;
mod json;
mod lease;
mod ledger_stream;
#[doc(hidden)]
pub mod outgoing;
mod output;
mod pages;
mod request;
mod retry;
mod route;
#[doc(hidden)]
pub mod runtime;
mod s3;
mod sse;
mod streaming;
mod tls;
mod transport;
mod watched;
pub mod worker;

use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::{Duration, Instant};

pub use endpoint::{Endpoint, NewToken, Token, TokenSource};
pub use error::{Error, FieldError, ProblemResponse, TryOutcome};
pub use ledger_stream::{LedgerFilter, LedgerStream, StreamEvent};
pub use output::{AttemptOutput, OutputRange};
pub use pages::Pages;
pub use request::{ApiRequest, Precondition};
pub use s3::S3Bucket;
pub use streaming::Download;
pub use tls::ClientTls;
pub use transport::ApiResponse;

use campanile_api::ledger::hex;
use parking_lot::Mutex;
use route::Route;
use runtime::{SimulatedHost, now, random_bytes};
use tls::Pems;
use transport::TryError;

/// Number of rounds over all endpoints while the cluster is unavailable. The waits between them (250, 500
/// and 1,000 ms) are longer than an election.
const ROUNDS: u32 = 4;
const FIRST_WAIT: Duration = Duration::from_millis(250);
/// A running node accepts a connection immediately, so after this time it is better to try the next endpoint.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(3);

/// Configuration of a [`Client`].
#[derive(Debug, Clone)]
pub struct Options {
    /// Endpoints of the nodes, in the order in which they are tried. At least one.
    pub endpoints: Vec<Endpoint>,
    /// Bearer token, if the cluster requires one.
    pub token: Option<Token>,
    /// Time limit of a request, including its retries.
    pub timeout: Duration,
    /// Certificates for `https`.
    pub tls: ClientTls,
}

/// HTTP client for one cluster.
#[derive(Debug)]
pub struct Client {
    options: Options,
    pems: Arc<Pems>,
    /// The endpoint that responded last. It is tried first, so that a dead endpoint does not delay every request.
    preferred: Arc<AtomicUsize>,
    states: Arc<[EndpointState]>,
    /// True if the requests are meant for one particular node, whatever its health.
    is_pinned: bool,
    commit_time: Arc<worker::CommitTime>,
    simulated_host: Option<Arc<dyn SimulatedHost>>,
}

/// The index of an endpoint, and one of the addresses of its name.
#[doc(hidden)]
#[derive(Debug, Clone, Copy, serde::Serialize, serde::Deserialize)]
pub struct PreferredNode {
    endpoint: usize,
    address: Option<std::net::IpAddr>,
}

/// What a client has learned about an endpoint.
#[derive(Debug)]
struct EndpointState {
    route: Mutex<Route>,
    /// True after a response with the header that all responses of a node have.
    has_identified: AtomicBool,
}

impl EndpointState {
    fn new(route: Route) -> Self {
        Self { route: Mutex::new(route), has_identified: AtomicBool::default() }
    }

    fn route(&self) -> Route {
        self.route.lock().clone()
    }

    fn set_route(&self, route: Route) {
        *self.route.lock() = route;
    }

    /// Moves to the next address of the name, unless another request has already left the route that has `failed`.
    fn leave(&self, failed: &Route) {
        let mut route = self.route.lock();
        if route.is_same(failed)
            && let Some(next) = failed.alternatives().next()
        {
            *route = next;
        }
    }
}

impl Client {
    /// Creates a client without connecting.
    ///
    /// # Errors
    /// [`Error::InvalidConfig`] if there is no endpoint, or a certificate file cannot be used.
    pub fn new(options: Options) -> Result<Self, Error> {
        let pems = options.tls.read()?;
        Self::with_pems(options, pems)
    }

    /// Creates a client whose certificate files were read before.
    fn with_pems(options: Options, pems: Pems) -> Result<Self, Error> {
        if options.endpoints.is_empty() {
            return Err(Error::InvalidConfig("the list of endpoints is empty".into()));
        }
        let is_encrypted = options.tls.is_set() || options.endpoints.iter().any(Endpoint::is_encrypted);
        let route = Route::new(is_encrypted.then(|| options.tls.http_config(&pems)).transpose()?)?;
        let states = options.endpoints.iter().map(|_| EndpointState::new(route.sibling())).collect();
        Ok(Self {
            options,
            pems: Arc::new(pems),
            preferred: Arc::default(),
            states,
            is_pinned: false,
            commit_time: Arc::default(),
            simulated_host: None,
        })
    }

    /// Returns a client that uses only the endpoint at `index`.
    ///
    /// # Panics
    /// Panics if the index is out of range.
    #[must_use]
    pub fn with_endpoint(&self, index: usize) -> Self {
        self.at(self.options.endpoints[index].clone())
    }

    /// Returns a client that uses only `endpoint`, with the same token and timeout.
    #[must_use]
    pub fn at(&self, endpoint: Endpoint) -> Self {
        let route = match self.options.endpoints.iter().position(|known| *known == endpoint) {
            Some(index) => self.states[index].route(),
            None => self.states[0].route().sibling(),
        };
        let options = Options { endpoints: vec![endpoint], ..self.options.clone() };
        let states = Arc::new([EndpointState::new(route)]);
        Self {
            options,
            preferred: Arc::default(),
            states,
            is_pinned: true,
            ..self.with_timeout(self.timeout())
        }
    }

    /// Returns a client for the same endpoints with another time limit.
    #[must_use]
    pub fn with_timeout(&self, timeout: Duration) -> Self {
        Self {
            options: Options { timeout, ..self.options.clone() },
            pems: self.pems.clone(),
            preferred: self.preferred.clone(),
            states: self.states.clone(),
            is_pinned: self.is_pinned,
            commit_time: self.commit_time.clone(),
            simulated_host: self.simulated_host.clone(),
        }
    }

    /// Returns a client for the same endpoints that keeps its own record of the endpoint that responded last.
    fn with_own_preference(&self) -> Self {
        Self { preferred: Arc::new(self.preferred().into()), ..self.with_timeout(self.timeout()) }
    }

    /// Returns the index of the endpoint that the next request tries first.
    #[must_use]
    pub fn preferred(&self) -> usize {
        self.preferred.load(Ordering::Relaxed)
    }

    /// Makes the next request start with the endpoint at `index`. An index past the last one wraps around.
    pub fn set_preferred(&self, index: usize) {
        self.preferred.store(index % self.options.endpoints.len(), Ordering::Relaxed);
    }

    /// Returns the node that the next request tries first, for the client of another process.
    #[doc(hidden)]
    #[must_use]
    pub fn preferred_node(&self) -> PreferredNode {
        let endpoint = self.preferred();
        PreferredNode { endpoint, address: self.states[endpoint].route().address() }
    }

    /// Makes the first request go to the node that another client with the same endpoints uses. The others may be dead.
    #[doc(hidden)]
    pub fn begin_with(&self, node: PreferredNode) {
        self.set_preferred(node.endpoint);
        self.states[self.preferred()].route().begin_with(node.address);
    }

    /// Returns the time limit of a request, including its retries.
    #[must_use]
    pub fn timeout(&self) -> Duration {
        self.options.timeout
    }

    /// Returns the endpoints in their configured order.
    #[must_use]
    pub fn endpoints(&self) -> &[Endpoint] {
        &self.options.endpoints
    }

    /// Returns the file with the additional CA certificates that it trusts.
    #[must_use]
    pub fn ca_file(&self) -> Option<&std::path::Path> {
        self.options.tls.ca_file.as_deref()
    }

    /// Sends a request and retries until a node responds or the client's timeout has passed.
    ///
    /// # Errors
    /// See [`Error`]. After [`Error::TimedOut`], a write may have taken effect. It is safe to retry it with
    /// the same key.
    pub async fn send(&self, call: &ApiRequest) -> Result<ApiResponse, Error> {
        let call = self.with_key(call)?;
        let deadline = now() + self.options.timeout;
        let mut failed = FailureLog::default();
        for round in 0..ROUNDS {
            if round > 0 && !wait_before(round, deadline).await {
                break;
            }
            if let Some(response) = self.try_each_endpoint(&call, deadline, &mut failed).await? {
                return Ok(response);
            }
            if !failed.should_retry() {
                break;
            }
        }
        // A redirect can pass while a worker runs. For a single request, it means that the address is wrong.
        match (failed.redirect.take(), failed.into_error()) {
            (Some(advice), Error::Unreachable { .. }) => Err(Error::InvalidConfig(advice)),
            (_, error) => Err(error),
        }
    }

    /// Sends a request to each endpoint at most once, without waiting for a better state. Used to check nodes.
    ///
    /// # Errors
    /// See [`Client::send`].
    pub async fn try_once(&self, call: &ApiRequest) -> Result<ApiResponse, Error> {
        let call = self.with_key(call)?;
        let mut failed = FailureLog::default();
        let response = self.try_each_endpoint(&call, now() + self.options.timeout, &mut failed).await?;
        response.ok_or_else(|| failed.into_error())
    }

    /// Tries each endpoint once. Returns `None` if all failed with errors that a retry can fix.
    async fn try_each_endpoint(
        &self,
        call: &ApiRequest,
        deadline: Instant,
        failed: &mut FailureLog,
    ) -> Result<Option<ApiResponse>, Error> {
        let response =
            self.rotate(call, deadline, failed, |index, limit| self.send_once(index, call, limit)).await?;
        Ok(response.map(|(_, response)| response))
    }

    /// Calls `send` with the index and the time limit of each endpoint, starting with the one that responded last.
    /// Returns the first response with its index.
    async fn rotate<T, F: Future<Output = Result<T, TryError>>>(
        &self,
        call: &ApiRequest,
        deadline: Instant,
        failed: &mut FailureLog,
        send: impl Fn(usize, Duration) -> F,
    ) -> Result<Option<(usize, T)>, Error> {
        let (count, mut index) = (self.options.endpoints.len(), self.preferred());
        for tried in 0..count {
            let left = deadline.saturating_duration_since(now());
            if left.is_zero() {
                failed.out_of_time = true;
                break;
            }
            // Divide the remaining time, so that a node that hangs leaves time for the others.
            let fair = (left / (count - tried) as u32).max(Duration::from_secs(1));
            let route = self.states[index].route();
            let response = pin!(send(index, call.attempt_timeout.unwrap_or(fair).min(left)));
            let (error, next) = match self.while_healthy(index, &route, response).await {
                Ok(Ok(response)) => {
                    self.set_preferred(index);
                    return Ok(Some((index, response)));
                }
                Ok(Err(error)) => (error, (index + 1) % count),
                Err(ready) => (TryError::NoResponse("it failed a health check".into()), ready),
            };
            failed.record(&self.options.endpoints[index], call, error)?;
            self.states[index].leave(&route);
            // The retry can be a long poll, so other requests must not wait for its success to leave this endpoint.
            let _ = self.preferred.compare_exchange(index, next, Ordering::Relaxed, Ordering::Relaxed);
            index = next;
        }
        Ok(None)
    }

    /// Makes the next request start with another endpoint.
    fn prefer_another(&self) {
        self.set_preferred(self.preferred() + 1);
    }

    fn with_key(&self, call: &ApiRequest) -> Result<ApiRequest, Error> {
        let mut call = call.clone();
        if !call.is_read() && call.key.is_none() {
            call.key = Some(random_key()?);
        }
        Ok(call)
    }
}

/// Returns 32 random hex digits.
fn random_key() -> Result<String, Error> {
    Ok(hex(&random_bytes::<16>()?))
}

/// Returns the common settings of all HTTP clients. `is_encrypted` is true if an address starts with `https`.
fn http_client(is_encrypted: bool) -> reqwest::ClientBuilder {
    // An error means that a provider is already installed.
    #[expect(deprecated, reason = "ring is our only provider; see deny.toml")]
    let _ = rustls::crypto::ring::default_provider().install_default();
    let builder = reqwest::Client::builder()
        .user_agent(concat!("campanile/", env!("CARGO_PKG_VERSION")))
        .connect_timeout(CONNECT_TIMEOUT)
        .redirect(reqwest::redirect::Policy::none());
    match is_encrypted {
        true => builder,
        // Without this, reqwest reads the system certificates and fails in containers that have none.
        false => builder.tls_certs_only(std::iter::empty()),
    }
}

fn client_error(error: &reqwest::Error) -> Error {
    Error::InvalidConfig(format!("cannot create the HTTP client: {}", outgoing::error_chain(error)))
}

/// Failures of one request so far.
#[derive(Debug, Default)]
struct FailureLog {
    /// A node responded that the cluster is unavailable.
    problem: Option<Box<ProblemResponse>>,
    /// A server that is no node responded.
    foreign: Option<Error>,
    /// Says where such a server redirects to.
    redirect: Option<String>,
    /// At least one request was sent and got no response.
    lost: bool,
    may_have_acted: bool,
    out_of_time: bool,
    tried: Vec<TryOutcome>,
}

impl FailureLog {
    /// Returns true if another round can help: a node responded, or a request was lost on the way. If no
    /// endpoint accepts connections, the address is wrong or the cluster is down, and the user should know at once.
    fn should_retry(&self) -> bool {
        self.problem.is_some() || self.lost
    }

    /// Records the result of a failed try. Returns errors that a retry cannot fix.
    fn record(&mut self, endpoint: &Endpoint, call: &ApiRequest, outcome: TryError) -> Result<(), Error> {
        match outcome {
            TryError::Final(error) => return Err(error),
            TryError::Retryable(problem) => {
                self.record_endpoint(endpoint, problem.to_string());
                self.problem = Some(problem);
            }
            TryError::Foreign(status) => {
                self.record_endpoint(endpoint, format!("HTTP {status}, which is not from a Campanile node"));
                self.foreign = Some(Error::UnexpectedResponse { endpoint: endpoint.to_string(), status });
            }
            TryError::Redirected(why) => {
                self.redirect = Some(format!("{endpoint} {why}"));
                self.record_endpoint(endpoint, why);
            }
            TryError::NotSent(why) => self.record_endpoint(endpoint, why),
            TryError::NoResponse(why) => {
                self.lost = true;
                self.may_have_acted |= !call.is_read();
                self.record_endpoint(endpoint, why);
            }
        }
        Ok(())
    }

    /// Keeps the last failure of each endpoint.
    fn record_endpoint(&mut self, endpoint: &Endpoint, why: String) {
        let endpoint = endpoint.to_string();
        self.tried.retain(|tried| tried.endpoint != endpoint);
        self.tried.push(TryOutcome { endpoint, why });
    }

    fn into_error(self) -> Error {
        let Self { problem, foreign, lost, may_have_acted, out_of_time, tried, .. } = self;
        match problem {
            // A node without a quorum does not prove that the write failed: another node may have accepted it.
            Some(problem) if !may_have_acted => Error::Problem(problem),
            _ if lost || out_of_time => Error::TimedOut { may_have_acted, tried },
            _ => foreign.unwrap_or(Error::Unreachable { tried }),
        }
    }
}

/// Waits before the next round. Returns false if the deadline is earlier.
async fn wait_before(round: u32, deadline: Instant) -> bool {
    let wait = FIRST_WAIT * 2_u32.pow(round - 1);
    if now() + wait >= deadline {
        return false;
    }
    tokio::time::sleep(wait).await;
    true
}
