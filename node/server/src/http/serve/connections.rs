//! Limits the number of open API connections. At the limit, a new connection replaces an old one.
//!
//! ```text
//!   Unknown   no request with a valid token yet    closed first, oldest first
//!   Idle      no request in progress               closed next, longest idle first
//!   Busy      a request in progress                never closed for another one
//! ```
//! Rejecting new connections at the limit would be simpler. But then a client with many silent connections could lock
//! out all users.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use axum::body::Body;
use axum::extract::Request;
use axum::response::Response;
use campanile_api::problem::{Code, Problem};
use http_body_util::BodyExt;
use parking_lot::{Mutex, MutexGuard};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::{Instant, sleep};
use tokio_util::sync::CancellationToken;

use super::{FIRST_REQUEST_TIMEOUT, KEEP_ALIVE_TIMEOUT};

/// One in this many connections is kept from being busy, so that one can always be evicted for a new client.
const SPARE_DIVISOR: usize = 8;
/// The minimum time between two log messages about the limit.
const WARN_EVERY: Duration = Duration::from_secs(10);

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Rank {
    Unknown,
    Idle,
    Busy,
}

/// Orders connections for eviction: by rank, then by a sequence number from the moment that they got it.
type EvictionKey = (Rank, u64);

pub(super) struct Connections {
    limit: usize,
    /// One permit for each connection. It is returned when the socket is closed.
    sockets: Arc<Semaphore>,
    queue: Mutex<EvictionQueue>,
}

#[derive(Default)]
struct EvictionQueue {
    /// The tokens that close the connections, in the order of eviction.
    close: BTreeMap<EvictionKey, CancellationToken>,
    busy: usize,
    /// The sequence number of the newest key.
    sequence: u64,
    /// When the limit was last logged.
    warned: Option<Instant>,
}

pub(crate) struct Connection {
    all: Arc<Connections>,
    close: CancellationToken,
    state: Mutex<State>,
    _socket: OwnedSemaphorePermit,
}

struct State {
    key: EvictionKey,
    requests: usize,
    /// When the connection is closed, unless a request is active by then.
    deadline: Instant,
}

impl Connections {
    /// Returns an empty collection for at most `limit` connections.
    pub(super) fn new(limit: usize) -> Arc<Self> {
        let limit = limit.clamp(1, Semaphore::MAX_PERMITS);
        Arc::new(Self { limit, sockets: Arc::new(Semaphore::new(limit)), queue: Mutex::default() })
    }

    /// Adds a connection. At the limit, it first closes another one and waits until that socket is closed.
    pub(super) async fn add(self: &Arc<Self>) -> Arc<Connection> {
        if self.sockets.available_permits() == 0 {
            self.queue().evict_first();
            self.warn();
        }
        let socket = Arc::clone(&self.sockets).acquire_owned().await.expect("the semaphore is never closed");
        let close = CancellationToken::new();
        let key = self.queue().insert(Rank::Unknown, close.clone());
        let state = State { key, requests: 0, deadline: Instant::now() + FIRST_REQUEST_TIMEOUT };
        Arc::new(Connection { all: Arc::clone(self), close, state: Mutex::new(state), _socket: socket })
    }

    fn warn(&self) {
        let mut queue = self.queue();
        if queue.warned.is_none_or(|warned| warned.elapsed() >= WARN_EVERY) {
            queue.warned = Some(Instant::now());
            let (limit, busy) = (self.limit, queue.busy);
            tracing::warn!(
                limit,
                busy,
                "the limit for API connections is reached: new connections replace idle ones"
            );
        }
    }

    fn queue(&self) -> MutexGuard<'_, EvictionQueue> {
        self.queue.lock()
    }
}

impl EvictionQueue {
    fn insert(&mut self, rank: Rank, close: CancellationToken) -> EvictionKey {
        self.sequence += 1;
        self.busy += usize::from(rank == Rank::Busy);
        self.close.insert((rank, self.sequence), close);
        (rank, self.sequence)
    }

    fn remove(&mut self, key: EvictionKey) -> Option<CancellationToken> {
        let close = self.close.remove(&key)?;
        self.busy -= usize::from(key.0 == Rank::Busy);
        Some(close)
    }

    /// Changes the rank of a connection. Does nothing if the connection is being closed.
    fn change(&mut self, key: EvictionKey, rank: Rank) -> EvictionKey {
        match self.remove(key) {
            Some(close) => self.insert(rank, close),
            None => key,
        }
    }

    /// Closes the first connection, unless all are busy.
    fn evict_first(&mut self) {
        if let Some((&key, close)) = self.close.first_key_value()
            && key.0 != Rank::Busy
        {
            close.cancel();
            self.close.remove(&key);
        }
    }
}

impl Connection {
    /// Extends the deadline after a request, with or without a valid token.
    pub(super) fn received_request(&self) {
        self.state.lock().deadline = Instant::now() + KEEP_ALIVE_TIMEOUT;
    }

    /// Waits until the connection must be closed: it was idle for too long, or a new connection replaces it.
    pub(super) async fn expired(&self) {
        let idle = async {
            while let Some(left) = self.time_left() {
                sleep(left).await;
            }
        };
        self.close.run_until_cancelled(idle).await;
    }

    fn time_left(&self) -> Option<Duration> {
        let state = self.state.lock();
        if state.requests > 0 {
            return Some(KEEP_ALIVE_TIMEOUT);
        }
        Some(state.deadline.saturating_duration_since(Instant::now())).filter(|left| !left.is_zero())
    }

    /// Marks the connection as busy. Returns `None` if too many connections are busy.
    fn begin(self: &Arc<Self>) -> Option<InProgress> {
        let mut state = self.state.lock();
        if state.requests == 0 {
            let mut queue = self.all.queue();
            if queue.busy >= self.all.limit - self.all.limit / SPARE_DIVISOR {
                return None;
            }
            state.key = queue.change(state.key, Rank::Busy);
        }
        state.requests += 1;
        Some(InProgress(Arc::clone(self)))
    }
}

impl Drop for Connection {
    fn drop(&mut self) {
        let key = self.state.lock().key;
        self.all.queue().remove(key);
    }
}

/// Keeps a connection busy until it is dropped.
pub(crate) struct InProgress(Arc<Connection>);

impl Drop for InProgress {
    fn drop(&mut self) {
        let mut state = self.0.state.lock();
        state.requests -= 1;
        if state.requests == 0 {
            state.key = self.0.all.queue().change(state.key, Rank::Idle);
            state.deadline = Instant::now() + KEEP_ALIVE_TIMEOUT;
        }
    }
}

/// Marks the connection of an authenticated request as busy until the returned value is dropped. Calls within the
/// process have no connection.
///
/// Fails with `rate_limited` if too many connections are busy.
pub(crate) fn begin(request: &Request) -> Result<Option<InProgress>, Problem> {
    let Some(connection) = request.extensions().get::<Arc<Connection>>() else { return Ok(None) };
    connection.begin().map(Some).ok_or_else(|| {
        Problem::new(
            Code::RateLimited,
            "too many connections of this node have an active request: use another node, or try again later",
        )
    })
}

/// Keeps the connection busy until the response is sent.
pub(crate) fn busy_until_sent(in_progress: Option<InProgress>, response: Response) -> Response {
    let Some(in_progress) = in_progress else { return response };
    // The closure owns the guard, and the body owns the closure. Errors are not changed.
    response.map(|body| {
        Body::new(body.map_err(move |error| {
            let _owned = &in_progress;
            error
        }))
    })
}
