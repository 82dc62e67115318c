//! What an application, its tasks and its client for schedules share: the connection to the cluster, and the
//! conversions to the types of the API.

use std::sync::Arc;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use campanile_core::model::definition::{ScheduleName, check_payload};
use campanile_core::primitives::time::Timestamp;
use serde::Serialize;
use tokio::sync::watch;
use tokio::time::{Instant, timeout_at};

use super::catalog::Catalog;
use super::health::Status;
use super::memory::Memory;
use crate::{ApiRequest, ApiResponse, Client, Error};
use campanile_api::payload::Payload;
use campanile_api::time::Rfc3339;

/// The range of RFC 3339 in milliseconds: the years 0 to 9999.
const FIRST_TIME: i64 = -62_167_219_200_000;
const LAST_TIME: i64 = 253_402_300_799_999;

/// Where timers and schedules are kept.
#[derive(Debug)]
pub(super) enum Backend {
    Cluster(Arc<Client>),
    Memory(Memory),
}

#[derive(Debug)]
pub(super) struct Link {
    pub(super) backend: Backend,
    pub(super) catalog: Catalog,
    pub(super) status: Status,
    applies: watch::Sender<Applies>,
}

#[derive(Debug, Default)]
struct Applies {
    in_progress: usize,
    has_ended: bool,
}

/// Makes requests wait for an apply until it is dropped.
#[derive(Debug)]
pub(super) struct Applying(watch::Sender<Applies>);

impl Drop for Applying {
    fn drop(&mut self) {
        self.0.send_modify(|applies| applies.in_progress -= 1);
    }
}

impl Applying {
    /// Records that the schedules are stored. Requests do not wait for later applies.
    pub(super) fn finish(self) {
        self.0.send_modify(|applies| applies.has_ended = true);
    }
}

impl Link {
    pub(super) fn new(backend: Backend) -> Self {
        Self {
            backend,
            catalog: Catalog::default(),
            status: Status::default(),
            applies: watch::Sender::default(),
        }
    }

    pub(super) fn client(&self) -> Result<&Arc<Client>, Error> {
        match &self.backend {
            Backend::Cluster(client) => Ok(client),
            Backend::Memory(_) => Err(Error::InvalidConfig(
                "a test application cannot do this: test it against `campanile serve --dev`".into(),
            )),
        }
    }

    pub(super) fn begin_apply(&self) -> Applying {
        self.applies.send_modify(|applies| applies.in_progress += 1);
        Applying(self.applies.clone())
    }

    /// Waits for a first apply that is in progress. Returns the deadline of a request that began before the wait.
    ///
    /// `timeout` replaces the time limit of the client.
    pub(super) async fn ready(&self, timeout: Option<Duration>) -> Result<Instant, Error> {
        let (until, mut applies) =
            (Instant::now() + timeout.unwrap_or(self.client()?.timeout()), self.applies.subscribe());
        match timeout_at(until, applies.wait_for(|applies| applies.has_ended || applies.in_progress == 0))
            .await
        {
            Ok(_) => Ok(until),
            Err(_) => Err(Error::TimedOut { may_have_acted: false, tried: Vec::new() }),
        }
    }

    /// Sends a request after a first apply. The body of the response is a text.
    pub(super) async fn send(&self, call: ApiRequest) -> Result<ApiResponse, Error> {
        let until = self.ready(None).await?;
        self.client()?.send_until(&call.raw(), until.into_std()).await
    }
}

/// Parses `namespace/name`, or a name in `namespace`.
pub(super) fn schedule_name(namespace: &str, text: &str) -> Result<ScheduleName, Error> {
    let (namespace, name) = text.split_once('/').unwrap_or((namespace, text));
    ScheduleName::new(namespace, name)
        .map_err(|bad| Error::InvalidConfig(format!("the {} of {text:?} {}", bad.segment, bad.why)))
}

/// Writes and checks a payload. `null` means that of the schedule.
pub(super) fn encode_payload(payload: &impl Serialize) -> Result<Payload, Error> {
    let text = serde_json::to_string(payload)
        .map_err(|error| Error::InvalidConfig(format!("the payload is not JSON: {error}")))?;
    check_payload(&text)
        .map_err(|(why, hint)| Error::InvalidConfig(format!("the payload has {why}: {hint}")))?;
    Ok(Payload(if text == "null" { "".into() } else { text.into() }))
}

/// Converts a time to the type of the API.
pub(super) fn time_text(time: SystemTime) -> Rfc3339 {
    let millis = |span: Duration| i64::try_from(span.as_millis()).unwrap_or(i64::MAX);
    let since = time.duration_since(UNIX_EPOCH).map_or_else(|before| -millis(before.duration()), millis);
    Rfc3339(Timestamp::from_millis(since.clamp(FIRST_TIME, LAST_TIME)))
}

pub(super) fn system_time(time: Rfc3339) -> SystemTime {
    let span = Duration::from_millis(time.0.as_millis().unsigned_abs());
    if time.0 < Timestamp::EPOCH { UNIX_EPOCH - span } else { UNIX_EPOCH + span }
}
