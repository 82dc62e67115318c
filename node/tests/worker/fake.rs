//! An in-memory queue with leases: they expire, can be extended, and a worker that lost one gets an error.

use std::collections::VecDeque;
use std::sync::{Arc, Condvar, Mutex, MutexGuard};
use std::time::{Duration, Instant};

use campanile_api::time::Rfc3339 as At;
use campanile_core::primitives::time::{Span, Timestamp};
use campanile_server::clock::Clock;
use serde_json::{Value, json};
use tokio::sync::Notify;

/// Timeout of a test. Much longer than any test takes on a busy machine.
pub(crate) const TIMEOUT: Duration = Duration::from_secs(60);

/// Queues that several nodes can serve.
#[derive(Clone, Default)]
pub(crate) struct Queue(Arc<Shared>);

#[derive(Default)]
struct Shared {
    state: Mutex<State>,
    changed: Condvar,
    more: Notify,
}

/// The state that tests check.
#[derive(Default)]
pub(crate) struct State {
    ready: VecDeque<Firing>,
    pub(crate) leases: Vec<Lease>,
    /// The bodies of the requests for leases.
    pub(crate) polls: Vec<Value>,
    /// Their idempotency keys.
    pub(crate) poll_keys: Vec<String>,
    pub(crate) answered_polls: usize,
    /// The method, the path with the query, and the `User-Agent` of all requests.
    pub(crate) requests: Vec<(String, String, String)>,
    /// The highest number of leases that were held at the same time.
    pub(crate) max_held: usize,
}

/// A firing that waits for a worker.
struct Firing {
    /// The fields of the lease that a test sets, such as `payload` or `command`.
    fields: Value,
    /// Maximum time from the lease to the end of the firing.
    deadline: Duration,
}

#[derive(Debug, Clone)]
pub(crate) struct Lease {
    pub(crate) id: String,
    pub(crate) until: Instant,
    deadline: Instant,
    /// True if requests count also after `until`.
    may_outlive: bool,
    pub(crate) beats: usize,
    /// True if another worker has the firing. All requests of this holder are rejected.
    pub(crate) lost: bool,
    /// True if the holder should cancel its work.
    pub(crate) stop: bool,
    pub(crate) settled: Option<Value>,
    /// The idempotency keys of all reported results, including those with response 503.
    pub(crate) settle_keys: Vec<String>,
    /// How often a request of the holder was rejected.
    pub(crate) refused: usize,
    /// The last result that the holder reported, accepted or not.
    pub(crate) reported: Option<Value>,
}

impl Lease {
    fn is_held(&self) -> bool {
        self.settled.is_none() && !self.lost && (self.may_outlive || Instant::now() < self.until)
    }

    /// Returns the settled outcome and error.
    pub(crate) fn result(&self) -> (String, String) {
        let text = |name: &str| self.settled.as_ref().unwrap()[name].as_str().unwrap_or_default().to_owned();
        (text("outcome"), text("error"))
    }

    pub(crate) fn output(&self) -> String {
        self.settled.as_ref().unwrap()["output"].as_str().unwrap().to_owned()
    }
}

impl Queue {
    pub(crate) fn with(payloads: impl IntoIterator<Item = Value>) -> Self {
        let queue = Self::default();
        payloads.into_iter().for_each(|payload| queue.push(payload));
        queue
    }

    /// Returns a queue with one firing that may outlive its lease. It is for tests that use a short lease only to get
    /// frequent heartbeats, because a stall of a second would end an exclusive one.
    pub(crate) fn with_outliving_firing() -> Self {
        let queue = Self::default();
        queue.push_fields(json!({"may_outlive_lease": true}));
        queue
    }

    pub(crate) fn push(&self, payload: Value) {
        self.push_until(payload, Duration::from_secs(900));
    }

    pub(crate) fn push_until(&self, payload: Value, deadline: Duration) {
        let fields = Value::Object([("payload".to_owned(), payload)].into_iter().collect());
        self.push_firing(Firing { fields, deadline });
    }

    /// Adds a firing whose lease has these fields.
    pub(crate) fn push_fields(&self, fields: Value) {
        self.push_firing(Firing { fields, deadline: Duration::from_secs(900) });
    }

    fn push_firing(&self, firing: Firing) {
        self.change(|state| state.ready.push_back(firing));
        self.0.more.notify_waiters();
    }

    /// Changes the state, and wakes up all waiting tests.
    pub(crate) fn change<T>(&self, change: impl FnOnce(&mut State) -> T) -> T {
        let changed = change(&mut self.lock());
        self.0.changed.notify_all();
        changed
    }

    /// Waits until `find` returns a value.
    #[track_caller]
    pub(crate) fn wait<T>(&self, what: &str, find: impl Fn(&State) -> Option<T>) -> T {
        let started = Instant::now();
        let mut state = self.lock();
        loop {
            if let Some(found) = find(&state) {
                return found;
            }
            assert!(started.elapsed() < TIMEOUT, "{what} did not come; leases: {:#?}", state.leases);
            state = self.0.changed.wait_timeout(state, Duration::from_millis(100)).unwrap().0;
        }
    }

    /// Waits until `count` leases are settled, and returns all leases.
    #[track_caller]
    pub(crate) fn settled(&self, count: usize) -> Vec<Lease> {
        self.wait("an outcome", |state| {
            let settled = state.leases.iter().filter(|lease| lease.settled.is_some()).count();
            (settled >= count).then(|| state.leases.clone())
        })
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.0.state.lock().unwrap()
    }

    /// Handles a request for leases of the queue `name`.
    pub(super) async fn lease(&self, name: &str, body: &Value, key: &str) -> (u16, Value) {
        self.change(|state| {
            state.polls.push(body.clone());
            state.poll_keys.push(key.to_owned());
        });
        let until = tokio::time::Instant::now() + parse_duration(&body["wait"]);
        loop {
            let more = self.0.more.notified();
            let given = self.change(|state| state.give(name, body));
            if !given.is_empty() || tokio::time::timeout_at(until, more).await.is_err() {
                self.change(|state| state.answered_polls += usize::from(body["wait"] != "0s"));
                return (200, Value::Array(given));
            }
        }
    }

    pub(super) fn heartbeat(&self, id: &str, body: &Value) -> (u16, Value) {
        self.change(|state| {
            let Some(lease) = state.held(id) else { return lost() };
            lease.beats += 1;
            lease.until = (Instant::now() + parse_duration(&body["ttl"])).min(lease.deadline);
            let (until, deadline) = (instant(lease.until), instant(lease.deadline));
            (200, json!({"until": until, "deadline": deadline, "stop": lease.stop}))
        })
    }

    /// Handles a reported result.
    pub(super) fn settle(&self, id: &str, body: &Value, key: &str) -> (u16, Value) {
        self.note_settle(id, key);
        self.change(|state| {
            if let Some(lease) = state.leases.iter_mut().find(|lease| lease.id == id) {
                lease.reported = Some(body.clone());
            }
            let again =
                state.leases.iter().any(|lease| lease.id == id && lease.settled.as_ref() == Some(body));
            if !again {
                let Some(lease) = state.held(id) else { return lost() };
                lease.settled = Some(body.clone());
            }
            (200, json!({"firing": "frg_1", "attempt": 1, "state": body["outcome"], "retry_at": null}))
        })
    }

    /// Records a reported result, whatever the response is.
    pub(super) fn note_settle(&self, id: &str, key: &str) {
        self.change(|state| {
            if let Some(lease) = state.leases.iter_mut().find(|lease| lease.id == id) {
                lease.settle_keys.push(key.to_owned());
            }
        });
    }
}

impl State {
    fn give(&mut self, queue: &str, body: &Value) -> Vec<Value> {
        let max = usize::try_from(body["max"].as_u64().unwrap()).unwrap();
        let is_in_queue = |firing: &Firing| firing.fields["queue"].as_str().unwrap_or("batch") == queue;
        let mut firings = Vec::new();
        while firings.len() < max
            && let Some(index) = self.ready.iter().position(is_in_queue)
        {
            firings.extend(self.ready.remove(index));
        }
        let given = firings.iter().map(|firing| self.grant(firing, parse_duration(&body["ttl"]))).collect();
        let held = self.leases.iter().filter(|lease| lease.is_held()).count();
        self.max_held = self.max_held.max(held);
        given
    }

    fn grant(&mut self, firing: &Firing, ttl: Duration) -> Value {
        let number = self.leases.len() + 1;
        let (now, id) = (Instant::now(), format!("lse_{number}"));
        let deadline = now + firing.deadline;
        let until = (now + ttl).min(deadline);
        self.leases.push(Lease {
            id: id.clone(),
            until,
            deadline,
            may_outlive: firing.fields["may_outlive_lease"] == true,
            beats: 0,
            lost: false,
            stop: false,
            settled: None,
            settle_keys: Vec::new(),
            refused: 0,
            reported: None,
        });
        let mut lease = json!({
            "lease": id, "firing": format!("frg_{number}"), "schedule": "ns/name", "uid": "u1", "revision": 3,
            "queue": "batch", "scheduled_at": "2026-12-01T01:30:00Z", "run": 0, "kind": "scheduled", "cause": null,
            "attempt": 2, "fencing_token": 4096 + number, "started_at": instant(now), "until": instant(until),
            "deadline": instant(deadline), "traceparent": "00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01",
            "labels": {},
        });
        lease.as_object_mut().unwrap().extend(firing.fields.as_object().unwrap().clone());
        lease
    }

    fn held(&mut self, id: &str) -> Option<&mut Lease> {
        let lease = self.leases.iter_mut().find(|lease| lease.id == id)?;
        if lease.is_held() {
            return Some(lease);
        }
        lease.refused += 1;
        None
    }
}

fn lost() -> (u16, Value) {
    (
        409,
        json!({"code": "lease_lost", "status": 409, "title": "the lease is lost", "detail": "another attempt began"}),
    )
}

/// Converts an `Instant` of this process to a time for the API.
fn instant(at: Instant) -> At {
    let (now, wall) = (Instant::now(), Clock::system().now());
    let ms = |duration: Duration| Span::from_millis(u64::try_from(duration.as_millis()).unwrap());
    let wall: Timestamp = match at.checked_duration_since(now) {
        Some(ahead) => wall + ms(ahead),
        None => wall - ms(now - at),
    };
    At(wall)
}

fn parse_duration(text: &Value) -> Duration {
    let span: Span = text.as_str().unwrap_or("0s").parse().unwrap();
    Duration::from_millis(span.as_millis())
}

/// Returns the fields of a lease that runs this shell command.
pub(crate) fn command(line: &str) -> Value {
    json!({"command": {"run": line}})
}
