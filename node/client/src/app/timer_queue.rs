//! Sends the concurrent changes to the timers of one schedule together, without a delay of its own.
//!
//! Two changes of one key never share a request, and never overtake each other.

use std::collections::{HashSet, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use campanile_core::model::definition::ScheduleName;
use parking_lot::{Mutex, MutexGuard};
use tokio::sync::{OwnedSemaphorePermit, Semaphore, oneshot};
use tokio::task::yield_now;
use tokio::time::{Instant, timeout_at};

use super::link::{Backend, Link};
use crate::error::describe;
use crate::lease::read;
use crate::{ApiRequest, Error};
use campanile_api::timer::{NewTimer, TimerBatch, TimerBatchResult};

/// Limits of a request that several calls share. A node commits such a request in one log entry.
const MAX_TIMERS: usize = 500;
const MAX_BYTES: usize = 60_000;
/// About the bytes of a timer in a request, without its key and payload.
const TIMER_BYTES: usize = 40;
/// Maximum number of requests in flight.
const SENDERS: usize = 4;
/// Maximum number of calls in the queue. Further ones wait for a permit.
const MAX_CALLS: usize = 10_000;
/// How long a call waits beyond its deadline, so that it gets the error of its request.
const LAST_RESPONSE: Duration = Duration::from_millis(500);

/// What one call changes, all or nothing.
#[derive(Debug)]
pub(super) enum Change {
    Set(Vec<NewTimer>),
    Cancel(String),
}

impl Change {
    fn timers(&self) -> &[NewTimer] {
        match self {
            Self::Set(timers) => timers,
            Self::Cancel(_) => &[],
        }
    }

    fn cancelled(&self) -> Option<&String> {
        match self {
            Self::Set(_) => None,
            Self::Cancel(key) => Some(key),
        }
    }

    fn keys(&self) -> impl Iterator<Item = &String> {
        self.timers().iter().map(|timer| &timer.key).chain(self.cancelled())
    }

    fn bytes(&self) -> usize {
        let payloads: usize = self.timers().iter().map(|new| new.timer.payload.0.len()).sum();
        payloads + self.keys().map(|key| key.len() + TIMER_BYTES).sum::<usize>()
    }
}

#[derive(Debug)]
struct Call {
    change: Change,
    until: Instant,
    reply: oneshot::Sender<Result<bool, Error>>,
    _permit: OwnedSemaphorePermit,
}

/// The changes to the timers of one schedule that are not committed yet.
#[derive(Debug)]
pub(super) struct TimerQueue {
    pub(super) link: Arc<Link>,
    pub(super) schedule: ScheduleName,
    permits: Arc<Semaphore>,
    state: Mutex<State>,
}

#[derive(Debug, Default)]
struct State {
    waiting: VecDeque<Call>,
    /// The keys of the requests in flight.
    busy: HashSet<String>,
    senders: usize,
}

impl TimerQueue {
    pub(super) fn new(link: Arc<Link>, schedule: ScheduleName) -> Self {
        Self { link, schedule, permits: Arc::new(Semaphore::new(MAX_CALLS)), state: Mutex::default() }
    }

    pub(super) fn path(&self) -> String {
        format!("/v1/schedules/{}/timers", self.schedule)
    }

    /// Waits until the change is committed. Returns true if it has cancelled a timer.
    pub(super) async fn submit(
        self: &Arc<Self>,
        change: Change,
        timeout: Option<Duration>,
    ) -> Result<bool, Error> {
        if let Backend::Memory(memory) = &self.link.backend {
            change.timers().iter().for_each(|timer| memory.set(&self.schedule, timer));
            return Ok(change.cancelled().is_some_and(|key| memory.cancel(&self.schedule, key)));
        }
        let timed_out = |may_have_acted| Error::TimedOut { may_have_acted, tried: Vec::new() };
        let until = self.link.ready(timeout).await?;
        let permit = timeout_at(until, self.permits.clone().acquire_owned()).await.ok().and_then(Result::ok);
        let (reply, replied) = oneshot::channel();
        self.push(Call { change, until, reply, _permit: permit.ok_or_else(|| timed_out(false))? });
        let replied = timeout_at(until + LAST_RESPONSE, replied).await.ok().and_then(Result::ok);
        replied.unwrap_or_else(|| Err(timed_out(true)))
    }

    fn push(self: &Arc<Self>, call: Call) {
        let mut state = self.state();
        state.waiting.push_back(call);
        if state.senders < SENDERS {
            state.senders += 1;
            drop(state);
            tokio::spawn(Sender { queue: self.clone(), keys: Vec::new(), is_counted: true }.run());
        }
    }

    /// Sends the calls, and replies to each. One that the node refuses does not fail the others.
    async fn send(&self, calls: Vec<Call>) {
        let mut parts = vec![calls];
        while let Some(mut calls) = parts.pop() {
            let result =
                self.request(&calls).await.map(|result| HashSet::<String>::from_iter(result.existed));
            let sets = calls.iter().filter(|call| call.change.cancelled().is_none()).count();
            match &result {
                Err(error)
                    if matches!(error.size_limit().or(error.status()), Some(413 | 422))
                        && calls.len() > 1 =>
                {
                    let second = calls.split_off(calls.len() / 2);
                    parts.extend([second, calls]);
                }
                // The limit on timers does not apply to cancellations, so send them separately.
                Err(error) if error.has_code("too_many_timers") && (1..calls.len()).contains(&sets) => {
                    let (sets, cancels) =
                        calls.into_iter().partition(|call| call.change.cancelled().is_none());
                    parts.extend([sets, cancels]);
                }
                _ => {
                    for Call { change, reply, .. } in calls {
                        let cancelled = |existed: &HashSet<_>| {
                            change.cancelled().is_some_and(|key| existed.contains(key))
                        };
                        let _ = reply.send(result.as_ref().map(cancelled).map_err(Error::clone));
                    }
                }
            }
        }
    }

    /// Sends the changes of the calls. If the task does not exist, creates it and sends them again.
    async fn request(&self, calls: &[Call]) -> Result<TimerBatchResult, Error> {
        let mut batch = TimerBatch::default();
        batch.set = calls.iter().flat_map(|call| call.change.timers()).cloned().collect();
        batch.cancel = calls.iter().filter_map(|call| call.change.cancelled()).cloned().collect();
        let until = calls.iter().map(|call| call.until).max().unwrap_or_else(Instant::now);
        // As text, so that the numbers in payloads keep all digits.
        let body = serde_json::to_string(&batch).expect("strings and JSON texts serialize");
        let call = ApiRequest::post_text(self.path(), body, "application/json").raw();
        let (client, sent) = (self.link.client()?, Instant::now());
        let mut missing = match client.send_until(&call, until.into_std()).await {
            Err(Error::Problem(problem)) if problem.code == "not_found" => problem,
            response => return read(&response?),
        };
        if let Err(why) = self.link.catalog.create_missing_tasks(client, sent, until).await {
            missing.detail += &format!("; store the task with `apply` or `run` first ({})", describe(&why));
            return Err(Error::Problem(missing));
        }
        read(&client.send_until(&call, until.into_std()).await?)
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock()
    }
}

impl State {
    /// Removes the calls of the next request from the queue, and marks their keys as busy.
    fn take(&mut self) -> Vec<Call> {
        let (mut taken, mut skipped, mut skipped_keys) = (Vec::new(), VecDeque::new(), HashSet::new());
        let (mut timers, mut bytes) = (0, 0);
        while let Some(call) = self.waiting.pop_front() {
            if call.reply.is_closed() {
                continue;
            }
            if call.change.keys().any(|key| self.busy.contains(key) || skipped_keys.contains(key)) {
                skipped_keys.extend(call.change.keys().cloned());
                skipped.push_back(call);
                continue;
            }
            (timers, bytes) = (timers + call.change.keys().count(), bytes + call.change.bytes());
            if !taken.is_empty() && (timers > MAX_TIMERS || bytes > MAX_BYTES) {
                skipped.push_back(call);
                break;
            }
            self.busy.extend(call.change.keys().cloned());
            taken.push(call);
        }
        skipped.into_iter().rev().for_each(|call| self.waiting.push_front(call));
        taken
    }
}

/// Sends requests until no call is ready. It releases its keys and its sender slot on drop, so that they are not lost
/// when its runtime shuts down.
struct Sender {
    queue: Arc<TimerQueue>,
    keys: Vec<String>,
    is_counted: bool,
}

impl Sender {
    async fn run(mut self) {
        loop {
            // Lets the calls that are ready now join the request.
            yield_now().await;
            let Some(calls) = self.next() else { return };
            self.queue.send(calls).await;
        }
    }

    fn next(&mut self) -> Option<Vec<Call>> {
        let mut state = self.queue.state();
        self.keys.drain(..).for_each(|key| _ = state.busy.remove(&key));
        let calls = state.take();
        self.keys.extend(calls.iter().flat_map(|call| call.change.keys()).cloned());
        if calls.is_empty() {
            // Under the same lock, so that a new call starts a new sender.
            (state.senders, self.is_counted) = (state.senders - 1, false);
            return None;
        }
        Some(calls)
    }
}

impl Drop for Sender {
    fn drop(&mut self) {
        let mut state = self.queue.state();
        self.keys.iter().for_each(|key| _ = state.busy.remove(key));
        state.senders -= usize::from(self.is_counted);
    }
}
