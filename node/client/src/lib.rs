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
mod json;
mod lease;
mod ledger_stream;
mod output;
mod pages;
mod request;
mod retry;
mod s3;
mod sse;
mod streaming;
mod tls;
mod transport;
pub mod worker;

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, Instant};

pub use endpoint::{Endpoint, NewToken, Token, TokenSource};
pub use error::{Error, FieldError, Problem, TryOutcome};
pub use ledger_stream::{LedgerFilter, LedgerStream, StreamEvent};
pub use output::{AttemptOutput, OutputRange};
pub use pages::Pages;
pub use request::{ApiRequest, Precondition};
pub use s3::S3Bucket;
pub use streaming::Download;
pub use tls::ClientTls;
pub use transport::ApiResponse;

use campanile_api::ledger::hex;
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
    http: reqwest::Client,
    options: Options,
    pems: Arc<Pems>,
    /// The endpoint that responded last. It is tried first, so that a dead endpoint does not delay every request.
    preferred: AtomicUsize,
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
        // With HTTP/2, all requests to a node would wait for one connection, also after the node has lost its power.
        let builder = http_client(is_encrypted).no_proxy().http1_only();
        let http = options.tls.add_to(&pems, builder)?.build().map_err(client_error)?;
        Ok(Self { http, options, pems: Arc::new(pems), preferred: AtomicUsize::new(0) })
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
        let options = Options { endpoints: vec![endpoint], ..self.options.clone() };
        Self { http: self.http.clone(), options, pems: self.pems.clone(), preferred: AtomicUsize::new(0) }
    }

    /// Returns a client for the same endpoints with another time limit.
    #[must_use]
    pub fn with_timeout(&self, timeout: Duration) -> Self {
        let mut client = self.with_own_preference();
        client.options.timeout = timeout;
        client
    }

    /// Returns a client for the same endpoints that keeps its own record of the endpoint that responded last.
    fn with_own_preference(&self) -> Self {
        let preferred = AtomicUsize::new(self.preferred.load(Ordering::Relaxed));
        Self { http: self.http.clone(), options: self.options.clone(), pems: self.pems.clone(), preferred }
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

    /// Sends a request and retries until a node responds or the client's timeout has passed.
    ///
    /// # Errors
    /// See [`Error`]. After [`Error::TimedOut`], a write may have taken effect. It is safe to retry it with
    /// the same key.
    pub async fn send(&self, call: &ApiRequest) -> Result<ApiResponse, Error> {
        let call = self.with_key(call)?;
        let deadline = Instant::now() + self.options.timeout;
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
        Err(failed.into_error())
    }

    /// Sends a request to each endpoint at most once, without waiting for a better state. Used to check nodes.
    ///
    /// # Errors
    /// See [`Client::send`].
    pub async fn try_once(&self, call: &ApiRequest) -> Result<ApiResponse, Error> {
        let call = self.with_key(call)?;
        let mut failed = FailureLog::default();
        let response =
            self.try_each_endpoint(&call, Instant::now() + self.options.timeout, &mut failed).await?;
        response.ok_or_else(|| failed.into_error())
    }

    /// Tries each endpoint once. Returns `None` if all failed with errors that a retry can fix.
    async fn try_each_endpoint(
        &self,
        call: &ApiRequest,
        deadline: Instant,
        failed: &mut FailureLog,
    ) -> Result<Option<ApiResponse>, Error> {
        let mut rotation = self.rotation(deadline);
        while let Some(next) = rotation.next(call, failed) {
            match transport::send_once(
                &self.http,
                next.endpoint,
                self.options.token.as_ref(),
                call,
                next.timeout,
            )
            .await
            {
                Ok(response) => {
                    self.preferred.store(next.index, Ordering::Relaxed);
                    return Ok(Some(response));
                }
                Err(outcome) => failed.record(next.endpoint, call, outcome)?,
            }
        }
        Ok(None)
    }

    /// Returns an iterator over the endpoints that starts with the one that responded last.
    fn rotation(&self, deadline: Instant) -> EndpointRotation<'_> {
        let first = self.preferred.load(Ordering::Relaxed);
        EndpointRotation { endpoints: &self.options.endpoints, first, tried: 0, deadline }
    }

    /// Makes the next request start with another endpoint.
    fn prefer_another(&self) {
        let next = (self.preferred.load(Ordering::Relaxed) + 1) % self.options.endpoints.len();
        self.preferred.store(next, Ordering::Relaxed);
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
    let mut random = [0; 16];
    getrandom::fill(&mut random)
        .map_err(|error| Error::InvalidConfig(format!("cannot create a random key: {error}")))?;
    Ok(hex(&random))
}

/// Returns the common settings of all HTTP clients. `is_encrypted` is true if an address starts with `https`.
fn http_client(is_encrypted: bool) -> reqwest::ClientBuilder {
    // An error means that a provider is already installed.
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

fn client_error(error: reqwest::Error) -> Error {
    Error::InvalidConfig(format!("cannot create the HTTP client: {}", transport::error_chain(error)))
}

/// Endpoints that are still to be tried for one request.
struct EndpointRotation<'a> {
    endpoints: &'a [Endpoint],
    first: usize,
    tried: usize,
    deadline: Instant,
}

/// One try of a request.
struct EndpointTry<'a> {
    endpoint: &'a Endpoint,
    index: usize,
    /// Time limit of this try.
    timeout: Duration,
}

impl<'a> EndpointRotation<'a> {
    /// Returns the next try, or `None` if all endpoints were tried or the time is up.
    fn next(&mut self, call: &ApiRequest, failed: &mut FailureLog) -> Option<EndpointTry<'a>> {
        let count = self.endpoints.len();
        if self.tried == count {
            return None;
        }
        let left = self.deadline.saturating_duration_since(Instant::now());
        if left.is_zero() {
            failed.out_of_time = true;
            return None;
        }
        // Divide the remaining time, so that a node that hangs leaves time for the others.
        let fair = (left / (count - self.tried) as u32).max(Duration::from_secs(1));
        let timeout = call.attempt_timeout.unwrap_or(fair).min(left);
        let index = (self.first + self.tried) % count;
        self.tried += 1;
        Some(EndpointTry { endpoint: &self.endpoints[index], index, timeout })
    }
}

/// Failures of one request so far.
#[derive(Debug, Default)]
struct FailureLog {
    /// A node responded that the cluster is unavailable.
    problem: Option<Box<Problem>>,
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
        let Self { problem, lost, may_have_acted, out_of_time, tried } = self;
        match problem {
            // A node without a quorum does not prove that the write failed: another node may have accepted it.
            Some(problem) if !may_have_acted => Error::Problem(problem),
            _ if lost || out_of_time => Error::TimedOut { may_have_acted, tried },
            _ => Error::Unreachable { tried },
        }
    }
}

/// Waits before the next round. Returns false if the deadline is earlier.
async fn wait_before(round: u32, deadline: Instant) -> bool {
    let wait = FIRST_WAIT * 2_u32.pow(round - 1);
    if Instant::now() + wait >= deadline {
        return false;
    }
    tokio::time::sleep(wait).await;
    true
}
