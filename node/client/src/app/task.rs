//! Tasks, and the timers that run them.

use std::collections::HashSet;
use std::fmt;
use std::marker::PhantomData;
use std::pin::Pin;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use campanile_core::model::definition::ScheduleName;
use campanile_core::model::timer::MAX_CHANGES;
use campanile_core::primitives::time::Span;
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::Value;
use serde_json::value::RawValue;

use super::link::{Backend, Link, encode_payload, system_time, time_text};
use super::listing::Listing;
use super::timer_queue::{Change, TimerQueue};
use crate::lease::{parse, read};
use crate::{ApiRequest, Error, random_key};
use campanile_api::page::Page;
use campanile_api::time::DurationText;
use campanile_api::timer::{self, NewTimer, TimerRequest, key_error};

/// The longest delay: 100 years.
const MAX_DELAY: Duration = Duration::from_secs(36_525 * 86_400);

/// A function without a time, whose firings have a payload of the type `P`.
///
/// Each of its timers fires once, however late. Calls return when the cluster has committed them. Concurrent calls of
/// a task and its clones share requests, with up to 500 timers each. A call that is dropped may still take effect.
///
/// If the cluster does not have the task, a change of its timers first creates the missing tasks of the application.
#[non_exhaustive]
pub struct Task<P> {
    queue: Arc<TimerQueue>,
    /// The options that schedules of the task inherit.
    fields: Arc<Value>,
    payload: PhantomData<fn(P) -> P>,
}

/// A timer that waits.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Timer<P> {
    /// The key, which identifies it within its task.
    pub key: String,
    /// When it fires.
    pub at: SystemTime,
    /// The payload of its firing. `None` means that of the task.
    pub payload: Option<P>,
}

/// A timer that is set when this is awaited. The result is its key.
///
/// It fails with [`Error::InvalidConfig`] for an invalid key, delay or payload. The code `too_many_timers` means that
/// the namespace or the cluster is full, and `not_found` that the task does not exist and could not be created.
#[derive(Debug)]
#[non_exhaustive]
#[must_use = "a timer is not set until it is awaited"]
pub struct SetTimer {
    queue: Arc<TimerQueue>,
    request: Result<TimerRequest, Error>,
    key: Option<String>,
    if_absent: bool,
    timeout: Option<Duration>,
    traceparent: Option<String>,
}

impl<P> Task<P> {
    pub(super) fn new(link: Arc<Link>, schedule: ScheduleName, fields: Value) -> Self {
        Self {
            queue: Arc::new(TimerQueue::new(link, schedule)),
            fields: Arc::new(fields),
            payload: PhantomData,
        }
    }

    /// Returns the name of its schedule, `namespace/name`.
    #[must_use]
    pub fn name(&self) -> &str {
        self.schedule().as_str()
    }

    pub(super) fn schedule(&self) -> &ScheduleName {
        &self.queue.schedule
    }

    pub(super) fn fields(&self) -> &Value {
        &self.fields
    }

    /// Cancels a timer. Returns false if none waited: it has fired, was cancelled or was never set.
    ///
    /// # Errors
    /// Fails if the key is invalid, the task does not exist, or the request fails.
    pub async fn cancel(&self, key: &str) -> Result<bool, Error> {
        check_key(key)?;
        self.queue.submit(Change::Cancel(key.to_owned()), None).await
    }
}

impl<P: Serialize> Task<P> {
    /// Runs the task after `delay`, at most 100 years. A payload that is `null` in JSON means that of the task.
    pub fn later(&self, delay: Duration, payload: &P) -> SetTimer {
        let mut request = TimerRequest::default();
        request.delay = Some(DurationText(Span::from(delay)));
        let too_long = || Error::InvalidConfig("the delay is longer than 100 years: shorten it".into());
        self.timer((delay <= MAX_DELAY).then_some(request).ok_or_else(too_long), payload)
    }

    /// Runs the task at `time`, to the millisecond. A past time means now.
    pub fn at(&self, time: SystemTime, payload: &P) -> SetTimer {
        let mut request = TimerRequest::default();
        request.at = Some(time_text(time));
        self.timer(Ok(request), payload)
    }

    fn timer(&self, request: Result<TimerRequest, Error>, payload: &P) -> SetTimer {
        let request = request.and_then(|mut request| {
            request.payload = encode_payload(payload)?;
            Ok(request)
        });
        SetTimer {
            queue: self.queue.clone(),
            request,
            key: None,
            if_absent: false,
            timeout: None,
            traceparent: None,
        }
    }

    /// Sets up to 10,000 timers of this task, all or none, and returns their keys. Their shortest timeout counts.
    ///
    /// # Errors
    /// See [`SetTimer`]. Also fails if a key occurs twice, or the request has more than 16 MiB.
    pub fn later_many<I: IntoIterator<Item = SetTimer>>(
        &self,
        timers: I,
    ) -> impl Future<Output = Result<Vec<String>, Error>> + Send + use<P, I> {
        let (queue, timers) = (self.queue.clone(), self.check_many(timers));
        async move {
            let (timers, timeout) = timers?;
            let keys = timers.iter().map(|timer| timer.key.clone()).collect();
            if !timers.is_empty() {
                queue.submit(Change::Set(timers), timeout).await?;
            }
            Ok(keys)
        }
    }

    fn check_many(
        &self,
        timers: impl IntoIterator<Item = SetTimer>,
    ) -> Result<(Vec<NewTimer>, Option<Duration>), Error> {
        let (mut checked, mut keys, mut timeout) = (Vec::new(), HashSet::new(), None);
        for timer in timers {
            timeout = timer.timeout.into_iter().chain(timeout).min();
            let (other, timer) = (timer.queue.clone(), timer.check()?);
            let why = if other.schedule != *self.schedule() {
                format!("a timer of {} is among those of {}: set it there", other.schedule, self.name())
            } else if !keys.insert(timer.key.clone()) {
                format!("the key {:?} occurs twice: keep its last timer", timer.key)
            } else if keys.len() > MAX_CHANGES {
                format!("there are more than {MAX_CHANGES} timers: make several calls")
            } else {
                checked.push(timer);
                continue;
            };
            return Err(Error::InvalidConfig(why));
        }
        Ok((checked, timeout))
    }
}

impl<P: DeserializeOwned> Task<P> {
    /// Returns the timer that waits under a key.
    ///
    /// # Errors
    /// As [`Task::cancel`]. Also fails if the payload is not a `P`.
    pub async fn get(&self, key: &str) -> Result<Option<Timer<P>>, Error> {
        check_key(key)?;
        // The key is the first with this prefix. Unlike a path, a query can have the keys `.` and `..`.
        let found: Vec<Box<RawValue>> = match &self.queue.link.backend {
            Backend::Memory(memory) => memory.list(self.schedule(), key),
            Backend::Cluster(_) => {
                let call = ApiRequest::get(self.queue.path()).query("prefix", key).query("limit", &1);
                read::<Page<_>>(&self.queue.link.send(call).await?)?.items
            }
        };
        let first = found.first().map(|timer| parse::<timer::Timer>(timer.get())).transpose()?;
        first.filter(|timer| timer.key == key).map(Timer::from_response).transpose()
    }

    /// Returns the waiting timers whose keys start with `prefix`, in the order of their keys.
    pub fn timers(&self, prefix: &str) -> Listing<Timer<P>> {
        let (first, call) = match &self.queue.link.backend {
            Backend::Memory(memory) => (memory.list(self.schedule(), prefix), None),
            Backend::Cluster(_) => {
                let call = ApiRequest::get(self.queue.path()).query("sort", "key");
                (Vec::new(), Some(call.query_if("prefix", Some(prefix).filter(|prefix| !prefix.is_empty()))))
            }
        };
        Listing::new(self.queue.link.clone(), first, call, |text| Timer::from_response(parse(text)?))
    }
}

impl<P> Clone for Task<P> {
    fn clone(&self) -> Self {
        Self { queue: self.queue.clone(), fields: self.fields.clone(), payload: PhantomData }
    }
}

impl<P> fmt::Debug for Task<P> {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.debug_tuple("Task").field(&self.name()).finish()
    }
}

impl<P: DeserializeOwned> Timer<P> {
    fn from_response(timer::Timer { key, at, payload, .. }: timer::Timer) -> Result<Self, Error> {
        let payload = (!payload.0.is_empty()).then(|| serde_json::from_str(&payload.0)).transpose();
        let payload = payload.map_err(|error| {
            Error::InvalidConfig(format!(
                "the payload of the timer {key:?} is not of the task's type: {error}"
            ))
        })?;
        Ok(Self { key, at: system_time(at), payload })
    }
}

impl SetTimer {
    /// Sets the key: any text of 1 to 256 bytes. A timer that waits under it is replaced. The default is a random key.
    pub fn with_key(mut self, key: impl Into<String>) -> Self {
        self.key = Some(key.into());
        self
    }

    /// Keeps a timer that already waits under the key.
    pub fn if_absent(mut self) -> Self {
        self.if_absent = true;
        self
    }

    /// Sets how long the call tries to reach the cluster. The default is the time limit of the client.
    pub fn with_timeout(mut self, timeout: Duration) -> Self {
        self.timeout = Some(timeout.min(MAX_DELAY));
        self
    }

    /// Lets the attempts continue a trace: they get this W3C `traceparent`.
    pub fn with_traceparent(mut self, traceparent: impl Into<String>) -> Self {
        self.traceparent = Some(traceparent.into());
        self
    }

    fn check(self) -> Result<NewTimer, Error> {
        let mut timer = NewTimer::default();
        (timer.key, timer.timer, timer.if_absent) =
            (self.key.map_or_else(random_key, Ok)?, self.request?, self.if_absent);
        timer.traceparent = self.traceparent;
        check_key(&timer.key).map(|()| timer)
    }
}

impl IntoFuture for SetTimer {
    type Output = Result<String, Error>;
    type IntoFuture = Pin<Box<dyn Future<Output = Self::Output> + Send>>;

    fn into_future(self) -> Self::IntoFuture {
        Box::pin(async move {
            let (queue, timeout, timer) = (self.queue.clone(), self.timeout, self.check()?);
            let key = timer.key.clone();
            queue.submit(Change::Set(vec![timer]), timeout).await.map(|_| key)
        })
    }
}

fn check_key(key: &str) -> Result<(), Error> {
    key_error(key).map_or(Ok(()), |why| Err(Error::InvalidConfig(format!("{why}: use an id, or a hash"))))
}
