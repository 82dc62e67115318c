//! Requests leases, retries through elections and node failures, and tells the cluster that the worker is there.

use std::future::Future;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, LazyLock};
use std::time::Duration;

use campanile_core::primitives::time::Span;
use campanile_core::state;
use parking_lot::Mutex;
use tokio::time::{Instant, sleep, timeout};
use tokio_util::sync::CancellationToken;

use super::Options;
use super::attempts::Attempts;
use super::contact::Contact;
use super::lease_timer::{AUTO_TTL, Grant};
use super::session::{OpenRequest, Session};
use super::suspension::SuspensionWatch;
use crate::error::describe;
use crate::lease::{read, sign_off_call};
use crate::request::RequestBody;
use crate::retry::Backoff;
use crate::{ApiRequest, ApiResponse, Client, Error};
use campanile_api::lease::{
    ASK_AGAIN, LeaseRequest, LeasedFiring, MAX_HANDLERS, MAX_LEASES, PRIVILEGED, SESSION, SHARED_NAME,
};
use campanile_api::time::DurationText;

/// How long to wait for a pending lease request after `stop`. In a busy queue the node may be granting
/// leases right now, and they would expire unused. In an idle queue nothing is lost.
const SHUTDOWN_GRACE: Duration = Duration::from_millis(500);
/// Minimum time between two requests without a result. A node responds at once for a paused queue.
const MIN_POLL_INTERVAL: Duration = Duration::from_secs(1);
/// Maximum duration of one round over all nodes.
const MAX_ROUND: Duration = Duration::from_secs(600);
/// Time between two requests of a permanent worker that takes no firings.
const KEEP_ALIVE: Duration = Duration::from_secs(15);
/// Maximum time that overdue attempts get to reach a cluster that responds again.
const OVERDUE_REPORT_TIMEOUT: Duration = Duration::from_secs(15);
/// How long a worker waits for a new token in its file, after the cluster has accepted the old one before.
const NEW_TOKEN_TIMEOUT: Duration = Duration::from_secs(60);
/// How long a worker leaves out a part of the API after a node or a proxy has rejected it.
const FEATURE_RETRY_DELAY: Duration = Duration::from_secs(60);
/// Maximum time for each of the last requests: the repeat of an abandoned lease request, the last list of the session, and
/// the sign-off.
pub(super) const SIGN_OFF_TIMEOUT: Duration = Duration::from_secs(2);

/// Tells this process from another one that uses the same name.
static PROCESS_ID: LazyLock<String> = LazyLock::new(|| crate::random_key().unwrap_or_default());

/// Sends the requests of a worker that concern its queue.
#[derive(Debug)]
pub(super) struct Poller {
    pub(super) client: Arc<Client>,
    pub(super) options: Options,
    pub(super) attempts: Attempts,
    pub(super) session: Arc<Session>,
    pub(super) namespaces: Vec<String>,
    /// Lists of further namespaces to ask for. Requests use the first list, which is dropped if the token does not allow it.
    pub(super) own_namespaces: Mutex<Vec<Vec<String>>>,
    pub(super) handlers: Vec<String>,
    pub(super) contact: Contact,
    pub(super) is_permanent: bool,
    pub(super) is_privileged: bool,
    pub(super) has_auto_ttl: bool,
    pub(super) user_agent: Option<&'static str>,
    process_id: String,
    /// True after a node has responded to a lease request.
    was_accepted: AtomicBool,
    /// True while the node says that another process uses the same name.
    shares_name: AtomicBool,
    /// True once a proxy has refused the URL with the handlers. They are then sent in the body.
    has_long_url: AtomicBool,
    handler_filter: OptionalFeature,
}

/// A part of the API that a worker can do without, if it makes requests too large for a proxy.
/// Holds the time of the last rejection.
#[derive(Debug, Default)]
pub(super) struct OptionalFeature(Mutex<Option<Instant>>);

impl OptionalFeature {
    pub(super) fn is_usable(&self) -> bool {
        self.0.lock().is_none_or(|at| at.elapsed() > FEATURE_RETRY_DELAY)
    }

    pub(super) fn set_rejected(&self) {
        *self.0.lock() = Some(Instant::now());
    }
}

/// A lease request that is repeated until a node responds. It keeps its key, because that is the fastest way to get leases
/// whose response was lost. If they are old by then, a heartbeat confirms them before their jobs start.
struct Request {
    call: ApiRequest,
    /// Time of the first try, and start of the lease timers.
    sent: Instant,
    suspension: SuspensionWatch,
    open: OpenRequest,
}

impl Poller {
    pub(super) fn new(client: Client, options: Options) -> Self {
        Self {
            process_id: client
                .simulated_host
                .as_ref()
                .map_or_else(|| PROCESS_ID.clone(), |host| host.process_id()),
            client: Arc::new(client),
            options,
            attempts: Attempts::default(),
            session: Session::new(),
            namespaces: Vec::new(),
            own_namespaces: Mutex::default(),
            handlers: Vec::new(),
            contact: Contact::default(),
            is_permanent: false,
            is_privileged: false,
            has_auto_ttl: false,
            shares_name: AtomicBool::new(false),
            user_agent: None,
            was_accepted: AtomicBool::new(false),
            has_long_url: AtomicBool::new(false),
            handler_filter: OptionalFeature::default(),
        }
    }

    /// Waits until another request should wait for work, and returns the number of slots that it can fill.
    ///
    /// One request waits whenever a slot is free. Each further 100 free slots get their own, because firings that are
    /// due together would otherwise need one commit for each 100. Pending requests have `reserved` slots.
    pub(super) async fn slots_for_poll(&self, reserved: usize) -> usize {
        let (unreserved, full) = (self.options.concurrency - reserved, MAX_LEASES as usize);
        let free = if reserved == 0 {
            self.keep_alive_during(self.attempts.free(unreserved, 1)).await
        } else {
            self.attempts.free(unreserved, full).await
        };
        free.min(full)
    }

    /// Requests leases for `free` slots, and retries until a node responds. The list is empty if there was no
    /// work. Returns `None` after `stop`. Returns errors that a retry cannot fix.
    pub(super) async fn poll(
        &self,
        free: usize,
        stop: &CancellationToken,
    ) -> Result<Option<Vec<Grant>>, Error> {
        let (mut backoff, mut unanswered, mut rejected_at) = (Backoff::default(), None::<Request>, None);
        loop {
            if until_stopped(stop, self.wait_for_overdue()).await.is_none() {
                return Ok(None);
            }
            let request = unanswered.take().map_or_else(|| self.request(free, self.wait()), Ok)?;
            let response = tokio::select! {
                biased;
                response = self.send_request(&request, stop) => response,
                () = self.attempts.overdue(true) => {
                    unanswered = Some(request);
                    continue;
                }
            };
            let error = match response {
                None => return Ok(None),
                Some(Ok((leases, response))) => {
                    self.contact.record(None);
                    if backoff.has_waited() {
                        tracing::info!(queue = self.options.queue, "the cluster responds again");
                    }
                    return Ok(self.grants(leases, &response, free, request, stop).await);
                }
                Some(Err(error)) => error,
            };
            if self.drop_rejected_parameter(&request.call, &error) {
                continue;
            }
            self.contact.record(Some(&error));
            let can_pass = error.is_retryable() || error.has_code("upgrade_required");
            if !can_pass && !self.awaits_token(&error, &mut rejected_at) {
                return Err(error);
            }
            let first_failure = (!backoff.has_waited()).then(|| describe(&error));
            unanswered = Some(request);
            if until_stopped(stop, sleep(backoff.next())).await.is_none() {
                return Ok(None);
            }
            // Logged after the wait, because a worker that stops together with its node does not retry.
            if let Some(error) = first_failure {
                tracing::warn!(queue = self.options.queue, error, "lease request failed, retrying");
            }
        }
    }

    /// Waits for `work`. Meanwhile, a permanent worker tells the cluster that it is not away.
    pub(super) async fn keep_alive_during<T>(&self, work: impl Future<Output = T>) -> T {
        tokio::pin!(work);
        loop {
            let keep_alive = async {
                sleep(KEEP_ALIVE).await;
                self.send_keep_alive().await;
            };
            tokio::select! {
                biased;
                done = &mut work => return done,
                () = keep_alive, if self.is_permanent => {}
            }
        }
    }

    /// Takes the worker off the list of its queue. Ignores errors.
    pub(super) async fn sign_off(&self) {
        if let Ok(call) = sign_off_call(&self.options.queue, &self.options.name) {
            let _ = self.client.with_timeout(SIGN_OFF_TIMEOUT).try_once(&call).await;
        }
    }

    /// Waits until no attempt is overdue, but at most [`OVERDUE_REPORT_TIMEOUT`] after the cluster responds again.
    async fn wait_for_overdue(&self) {
        let timed_out = async {
            tracing::info!(
                queue = self.options.queue,
                "taking no firings until earlier attempts have reported"
            );
            let mut backoff = Backoff::default();
            while !self.send_keep_alive().await {
                sleep(backoff.next()).await;
            }
            sleep(OVERDUE_REPORT_TIMEOUT).await;
        };
        tokio::select! {
            biased;
            () = self.attempts.overdue(false) => {}
            () = timed_out => self.attempts.ignore_overdue(),
        }
    }

    /// Sends a request for no leases. Returns true if a node responds.
    async fn send_keep_alive(&self) -> bool {
        let Ok(request) = self.request(0, Duration::ZERO) else { return true };
        match self.client.send_to_each(&request.call, (Instant::now() + MAX_ROUND).into_std()).await {
            Ok(_) => true,
            Err(error) => !error.is_retryable(),
        }
    }

    /// Sends a request to each node until one responds. Returns `None` after `stop`.
    async fn send_request(
        &self,
        request: &Request,
        stop: &CancellationToken,
    ) -> Option<Result<(Vec<LeasedFiring>, ApiResponse), Error>> {
        if stop.is_cancelled() {
            return None;
        }
        let nodes = u32::try_from(self.client.endpoints().len()).unwrap_or(u32::MAX);
        let until =
            Instant::now() + (self.wait() + self.client.rpc_timeout()).saturating_mul(nodes).min(MAX_ROUND);
        let mut round = Box::pin(self.client.send_to_each(&request.call, until.into_std()));
        let response = match until_stopped(stop, &mut round).await {
            Some(response) => response,
            None => match timeout(SHUTDOWN_GRACE, round).await {
                Ok(response) => response,
                Err(_) => {
                    // Leases can be on their way into the connection that was just closed.
                    let (call, until) =
                        (request.call.clone().query("immediate", &true), Instant::now() + SIGN_OFF_TIMEOUT);
                    Ok(self.client.send_to_each(&call, until.into_std()).await.ok()?)
                }
            },
        };
        Some(response.and_then(|response| Ok((read(&response)?, response))))
    }

    fn request(&self, free: usize, wait: Duration) -> Result<Request, Error> {
        let call = self.client.lease_call(&self.options.queue, &self.lease_request(free, wait))?;
        Ok(Request {
            call: self.with_selection(call),
            sent: Instant::now(),
            suspension: SuspensionWatch::start(),
            open: self.session.open_request(),
        })
    }

    /// Returns the body of a request for `free` leases.
    pub(super) fn lease_request(&self, free: usize, wait: Duration) -> LeaseRequest {
        let max = u32::try_from(free).unwrap_or(MAX_LEASES).min(MAX_LEASES);
        let (ttl, wait) = (DurationText(Span::from(self.ttl())), DurationText(Span::from(wait)));
        let (worker, labels) = (self.options.name.clone(), self.options.labels.clone());
        LeaseRequest { worker, max, ttl, wait, labels }
    }

    /// Returns the duration of a new lease.
    pub(super) fn ttl(&self) -> Duration {
        if self.has_auto_ttl { *AUTO_TTL.start() } else { self.options.ttl }
    }

    /// Returns a lease that has just arrived, for a request of the time `sent`.
    pub(super) fn grant(&self, leased: LeasedFiring, sent: Instant) -> Grant {
        Grant {
            leased: Arc::new(leased),
            ttl: self.ttl(),
            has_auto_ttl: self.has_auto_ttl,
            sent,
            received: Instant::now(),
        }
    }

    /// Adds the user agent, the session, the permanence, and the filters for namespaces and handlers to a request.
    pub(super) fn with_selection(&self, mut call: ApiRequest) -> ApiRequest {
        call.user_agent = self.user_agent;
        let own = self.own_namespaces.lock().first().cloned();
        let owned = if own.is_some() { "include-owned, " } else { "" };
        let privileged = if self.is_privileged { format!("{PRIVILEGED}, ") } else { String::new() };
        call.prefer = Some(format!("{owned}{privileged}{ASK_AGAIN}, process={}", self.process_id));
        call.session = Some(self.session.id()).filter(|id| !id.is_empty());
        let namespaces = self.namespaces.iter().chain(own.iter().flatten());
        let mut call = namespaces.fold(call, |call, namespace| call.query("namespace", namespace));
        if self.handlers.len() <= state::MAX_HANDLERS && self.handler_filter.is_usable() {
            let needs_body = self.handlers.len() > MAX_HANDLERS || self.has_long_url.load(Ordering::Relaxed);
            match &mut call.body {
                Some(RequestBody::Json(body)) if needs_body => {
                    body["handlers"] = self.handlers.as_slice().into();
                }
                _ => call = self.handlers.iter().fold(call, |call, handler| call.query("handler", handler)),
            }
        }
        call.query_if("permanent", self.is_permanent.then_some(true))
    }

    /// If a size limit or the token does not allow a parameter, changes the next requests and returns true.
    pub(super) fn drop_rejected_parameter(&self, call: &ApiRequest, error: &Error) -> bool {
        let has = |parameter: &str| call.query.iter().any(|(name, _)| name == parameter);
        let in_body = matches!(&call.body, Some(RequestBody::Json(body)) if body.get("handlers").is_some());
        let has_own = has("namespace") && self.namespaces.is_empty();
        if has("handler") && matches!(error.size_limit(), Some(414 | 431)) {
            self.has_long_url.store(true, Ordering::Relaxed);
        } else if in_body && error.size_limit() == Some(413) {
            self.handler_filter.set_rejected();
        } else if has_own && error.status() == Some(403) {
            let named = call.query.iter().filter(|(name, _)| name == "namespace").count();
            self.own_namespaces.lock().retain(|choice| choice.len() < named);
        } else {
            return false;
        }
        true
    }

    /// Returns how long a request waits for work. A lease that arrives a third of the ttl after its request needs a
    /// heartbeat before its job starts. Of several requests, one would often be that old, so they end earlier. An automatic
    /// ttl would make an idle worker ask every two seconds, so its maximum counts here.
    fn wait(&self) -> Duration {
        let Options { wait, ttl, concurrency, .. } = self.options;
        let ttl = if self.has_auto_ttl { *AUTO_TTL.end() } else { ttl };
        let wait = wait.min(ttl / 3);
        if concurrency > MAX_LEASES as usize { wait.min(MIN_POLL_INTERVAL.max(ttl / 4)) } else { wait }
    }

    /// Returns true if the token was rejected a short time ago, and its file may still get a new one.
    fn awaits_token(&self, error: &Error, rejected_at: &mut Option<Instant>) -> bool {
        let has_file = self.client.options.token.as_ref().is_some_and(|token| token.file().is_some());
        let may_change = error.status() == Some(401) && has_file && self.was_accepted.load(Ordering::Relaxed);
        may_change && rejected_at.get_or_insert_with(Instant::now).elapsed() < NEW_TOKEN_TIMEOUT
    }

    async fn grants(
        &self,
        leases: Vec<LeasedFiring>,
        response: &ApiResponse,
        free: usize,
        request: Request,
        stop: &CancellationToken,
    ) -> Option<Vec<Grant>> {
        self.was_accepted.store(true, Ordering::Relaxed);
        if response.header(SESSION).is_some() {
            self.session.set_recorded();
        }
        let shares_name = response.header(SHARED_NAME).is_some();
        let has_warned = self.shares_name.swap(shares_name, Ordering::Relaxed);
        if shares_name && !has_warned {
            let Options { queue, name, .. } = &self.options;
            tracing::warn!(
                queue,
                name,
                "another process works under the same name: give each worker its own"
            );
        }
        if leases.is_empty() && response.header("preference-applied") != Some(ASK_AGAIN) {
            until_stopped(stop, sleep(MIN_POLL_INTERVAL.saturating_sub(request.sent.elapsed()))).await?;
        }
        let sent = request.suspension.correct(request.sent);
        Some(request.open.accept(leases, free).into_iter().map(|leased| self.grant(leased, sent)).collect())
    }
}

/// Returns the result of `work`, or `None` if `stop` comes first.
async fn until_stopped<T>(stop: &CancellationToken, work: impl Future<Output = T>) -> Option<T> {
    tokio::select! {
        biased;
        () = stop.cancelled() => None,
        done = work => Some(done),
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use futures_util::FutureExt;
    use tokio::io::AsyncReadExt;
    use tokio::net::TcpListener;

    use super::*;
    use crate::worker::{Job, Outcome, Worker};
    use crate::{ClientTls, Endpoint};

    fn worker(node: &TcpListener, concurrency: usize) -> Worker {
        let endpoints = vec![Endpoint::parse(&node.local_addr().unwrap().to_string()).unwrap()];
        let options =
            crate::Options { endpoints, token: None, timeout: MAX_ROUND, tls: ClientTls::default() };
        Worker::new(Client::new(options).unwrap(), Options { concurrency, ..Options::new("q", "w") }).unwrap()
    }

    #[tokio::test]
    async fn a_further_request_needs_100_slots_that_are_neither_taken_nor_reserved() {
        let poller = worker(&TcpListener::bind("127.0.0.1:0").await.unwrap(), 200).poller;
        let slots = |reserved| poller.slots_for_poll(reserved).now_or_never();
        assert_eq!([0, 100, 101, 200].map(slots), [Some(100), Some(100), None, None]);
        let _running: Vec<_> = (0..199)
            .map(|attempt| {
                poller.attempts.enter(&crate::worker::report::Attempt::numbered("f", attempt), true)
            })
            .collect();
        assert_eq!([0, 1].map(slots), [Some(1), None]);
    }

    #[tokio::test]
    async fn several_requests_end_before_their_leases_need_a_heartbeat() {
        let node = TcpListener::bind("127.0.0.1:0").await.unwrap();
        assert_eq!(
            [100, 101].map(|concurrency| worker(&node, concurrency).poller.wait().as_secs()),
            [20, 15]
        );
    }

    #[tokio::test]
    async fn a_request_waits_for_each_100_slots() {
        let node = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let work = worker(&node, 300).run(|_: Job| async { Outcome::succeeded() }, CancellationToken::new());
        let three_requests = async {
            let mut unanswered = Vec::new();
            for _ in 0..3 {
                let (mut connection, mut request) = (node.accept().await.unwrap().0, Vec::new());
                while !String::from_utf8_lossy(&request).contains(r#""max":100"#) {
                    assert_ne!(connection.read_buf(&mut request).await.unwrap(), 0);
                }
                unanswered.push(connection);
            }
        };
        let has_all = tokio::select! {
            _ = Box::pin(work) => false,
            received = timeout(Duration::from_secs(60), three_requests) => received.is_ok(),
        };
        assert!(has_all);
    }
}
