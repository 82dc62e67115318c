//! Finds the leases that the cluster has granted to this worker and that have never arrived, and gives them back.
//!
//! No response shows that a request has got no leases: an earlier try can still be committed, or a node can read it late. So
//! the worker does not trust responses. Like a kubelet, it regularly lists what is in its name.
//!
//! A lease is either received or requeued, and never both. The first of the two decides, under one lock. So the timing
//! decides only how soon a job starts, and never whether it starts twice.

use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};
use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use campanile_api::lease::{LeasedFiring, SessionLeases};
use futures_util::StreamExt;
use parking_lot::{Mutex, MutexGuard};
use tokio::time::{Instant, sleep};
use tokio_util::sync::CancellationToken;

use crate::error::describe;
use crate::lease::{read, session_call};
use crate::runtime::now;
use crate::{Client, Error};

/// Time between two lists. They also tell the cluster that the jobs of this worker are alive.
pub(super) const LIST_INTERVAL: Duration = Duration::from_secs(2);
/// How long a listed lease gets to arrive at first, and at most.
const FIRST_GRACE: Duration = Duration::from_secs(1);
const MAX_GRACE: Duration = Duration::from_secs(60);
/// Maximum duration of one request to all nodes.
const MAX_ROUND: Duration = Duration::from_secs(30);
/// Maximum number of requeues at the same time.
const CONCURRENT_REQUEUES: usize = 16;
/// With more received leases than this, a new session begins. Only lists remove them, and a proxy can prevent lists.
const MAX_RECEIVED: usize = 100_000;

/// The session of a worker in one queue.
#[derive(Debug)]
pub(super) struct Session {
    state: Mutex<State>,
    /// Cancelled once a response has said that the cluster records sessions.
    is_recorded: CancellationToken,
}

#[derive(Debug, Default)]
struct State {
    id: String,
    /// The fencing tokens of the leases that have arrived, by lease id. Each stays until no list can have it.
    received: HashMap<String, u64>,
    /// The requests whose responses can still bring leases, each with the leases that were requeued meanwhile.
    open: BTreeMap<u64, BTreeSet<String>>,
    last_request: u64,
    /// The listed leases that have not arrived, and since when.
    missing: BTreeMap<String, Instant>,
    grace: Duration,
}

/// A request that can take leases, from its first try to its response.
#[derive(Debug)]
pub(super) struct OpenRequest {
    session: Arc<Session>,
    number: u64,
}

impl Session {
    pub(super) fn new() -> Arc<Self> {
        let state =
            State { id: crate::random_key().unwrap_or_default(), grace: FIRST_GRACE, ..State::default() };
        Arc::new(Self { state: Mutex::new(state), is_recorded: CancellationToken::new() })
    }

    /// Returns the id. It is empty if the machine has no random numbers, and the worker then has no session.
    pub(super) fn id(&self) -> String {
        self.state().id.clone()
    }

    pub(super) fn set_recorded(&self) {
        self.is_recorded.cancel();
    }

    /// Call it before the first try of a request.
    pub(super) fn open_request(self: &Arc<Self>) -> OpenRequest {
        let mut state = self.state();
        state.last_request += 1;
        let number = state.last_request;
        state.open.insert(number, BTreeSet::new());
        OpenRequest { session: Arc::clone(self), number }
    }

    /// Requeues the missing leases, round after round.
    pub(super) async fn run(&self, client: &Client, queue: &str) -> Infallible {
        self.is_recorded.cancelled().await;
        loop {
            let interval = if self.state().missing.is_empty() { LIST_INTERVAL } else { FIRST_GRACE };
            sleep(interval).await;
            let grace = self.state().grace;
            if let Err(error) = self.reconcile(client, queue, grace).await {
                tracing::debug!(queue, error = describe(&error), "cannot list the leases of this worker");
            }
        }
    }

    /// Requeues all missing leases, after the last request has ended. Ignores errors.
    pub(super) async fn close(&self, client: &Client, queue: &str) {
        if self.is_recorded.is_cancelled() {
            let _ = self.reconcile(client, queue, Duration::ZERO).await;
        }
    }

    async fn reconcile(&self, client: &Client, queue: &str, grace: Duration) -> Result<(), Error> {
        let id = self.id();
        let list = read(&client.send_to_each(&session_call(queue, &id)?, now() + MAX_ROUND).await?)?;
        let missing = self.state().compare(&id, &list, grace);
        let requeue = async |lease: String| {
            tracing::warn!(queue, lease, "a lease has not arrived, requeueing its firing");
            // After an error, the next list has the lease again.
            if let Ok(call) = client.requeue_call(&lease) {
                let _ = client.send_to_each(&call, now() + MAX_ROUND).await;
            }
        };
        futures_util::stream::iter(missing).for_each_concurrent(CONCURRENT_REQUEUES, requeue).await;
        Ok(())
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock()
    }
}

impl State {
    /// Takes the list of the session `id`. Returns the leases that have been missing for `grace`, which then never start.
    fn compare(&mut self, id: &str, list: &SessionLeases, grace: Duration) -> Vec<String> {
        if id != self.id {
            return Vec::new();
        }
        let listed: HashSet<&String> = list.leases.iter().map(|listed| &listed.lease).collect();
        self.received.retain(|lease, token| *token > list.complete_through || listed.contains(lease));
        let missing = listed.into_iter().filter(|lease| !self.received.contains_key(*lease));
        let since = |lease: &String| self.missing.get(lease).copied().unwrap_or_else(Instant::now);
        self.missing = missing.map(|lease| (lease.clone(), since(lease))).collect();
        let overdue = self.missing.iter().filter(|(_, since)| since.elapsed() >= grace);
        let overdue: Vec<String> = overdue.map(|(lease, _)| lease.clone()).collect();
        for requeued in self.open.values_mut() {
            requeued.extend(overdue.iter().cloned());
        }
        overdue
    }
}

impl OpenRequest {
    /// Takes the leases of the response, and returns at most `slots` of them, whose jobs may start. The others are requeued.
    pub(super) fn accept(self, mut leases: Vec<LeasedFiring>, slots: usize) -> Vec<LeasedFiring> {
        let mut state = self.session.state();
        let requeued = state.open.remove(&self.number).unwrap_or_default();
        if leases.iter().any(|leased| requeued.contains(&leased.lease)) {
            // Responses are slower than lists. With the same grace, no job might ever start.
            state.grace = (2 * state.grace).min(MAX_GRACE);
        } else if leases.iter().any(|leased| !state.missing.contains_key(&leased.lease)) {
            state.grace = (state.grace / 2).max(FIRST_GRACE);
        }
        leases.retain(|leased| !requeued.contains(&leased.lease));
        leases.truncate(slots);
        state.received.extend(leases.iter().map(|leased| (leased.lease.clone(), leased.fencing_token)));
        if state.received.len() > MAX_RECEIVED {
            state.id = crate::random_key().unwrap_or_default();
            state.received.clear();
        }
        leases
    }
}

impl Drop for OpenRequest {
    fn drop(&mut self) {
        self.session.state().open.remove(&self.number);
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use serde_json::json;
    use tokio::time::advance;

    use super::*;

    fn leased(token: u64) -> LeasedFiring {
        let at = "2026-12-01T12:00:00Z";
        let leased = json!({"lease": format!("lse_{token}"), "firing": "frg_1", "schedule": "a/b", "uid": "u", "revision": 1,
            "queue": "q", "scheduled_at": at, "run": 0, "kind": "scheduled", "attempt": 1, "fencing_token": token,
            "started_at": at, "until": at, "deadline": at});
        serde_json::from_str(&leased.to_string()).unwrap()
    }

    /// Returns the leases that are requeued after a list with these tokens.
    fn list(session: &Session, tokens: &[u64], complete_through: u64) -> Vec<String> {
        let leases: Vec<_> = tokens.iter().map(|token| json!({"lease": format!("lse_{token}")})).collect();
        let list =
            serde_json::from_value(json!({"leases": leases, "complete_through": complete_through})).unwrap();
        let id = session.id();
        session.state().compare(&id, &list, FIRST_GRACE)
    }

    #[tokio::test(start_paused = true)]
    async fn a_lease_is_either_received_or_requeued() {
        let session = Session::new();
        let (fast, slow) = (session.open_request(), session.open_request());
        assert!(list(&session, &[1, 2], 9).is_empty(), "both are on their way");
        assert_eq!(fast.accept(vec![leased(1)], 1), [leased(1)]);
        advance(FIRST_GRACE).await;
        assert_eq!(list(&session, &[1, 2], 9), ["lse_2"]);
        assert!(list(&session, &[1], 9).is_empty());
        assert_eq!(slow.accept(vec![leased(2)], 1), []);
        assert_eq!(session.state().grace, 2 * FIRST_GRACE);
        session.open_request().accept(vec![leased(3)], 1);
        assert_eq!(session.state().grace, FIRST_GRACE, "the response was faster than the list");
    }

    #[tokio::test(start_paused = true)]
    async fn the_list_of_a_node_that_is_behind_does_not_make_a_running_job_missing() {
        let session = Session::new();
        session.open_request().accept(vec![leased(5)], 1);
        for (tokens, complete_through) in [(&[][..], 4), (&[5], 9), (&[5], 9)] {
            assert!(list(&session, tokens, complete_through).is_empty());
            advance(FIRST_GRACE).await;
        }
        list(&session, &[], 9);
        assert!(session.state().received.is_empty());
    }
}
