//! Responses that are read as a stream: downloads, and server-sent events that report progress before a result.

use std::collections::VecDeque;
use std::io;
use std::time::{Duration, Instant};

use bytes::Bytes;
use reqwest::Response;
use serde_json::Value;

use super::outgoing::error_chain;
use super::sse::Parser;
use super::transport;
use super::{ApiRequest, Client, Error, FailureLog, ProblemResponse, TryOutcome};

/// Maximum silence on a stream. Nodes send a keep-alive every 15 seconds, and downloads do not pause.
pub(super) const STREAM_IDLE_TIMEOUT: Duration = Duration::from_secs(45);
/// Maximum silence between two progress events. A node sends one after every few thousand rows.
const EVENT_IDLE_TIMEOUT: Duration = Duration::from_secs(30);

/// A large response that is read in chunks.
#[derive(Debug)]
pub struct Download(Response);

impl Client {
    /// Starts a download. It is not retried after the first byte, because the caller has already used the data.
    ///
    /// # Errors
    /// See [`Client::try_once`].
    pub async fn download(&self, call: &ApiRequest) -> Result<Download, Error> {
        let mut failed = FailureLog::default();
        let deadline = Instant::now() + self.options.timeout;
        match self.open_each(call, deadline, &mut failed).await? {
            Some((_, response)) => Ok(Download(response)),
            None => Err(failed.into_error()),
        }
    }

    /// Downloads `path` and passes each chunk to `take`. Returns the number of bytes. Tries other nodes
    /// only before the first byte.
    ///
    /// # Errors
    /// See [`Client::download`]. Returns [`Error::Interrupted`] if the download ends early or `take` fails;
    /// the data so far is then useless.
    pub async fn download_into(
        &self,
        path: &str,
        take: impl FnMut(&[u8]) -> io::Result<()>,
    ) -> Result<u64, Error> {
        self.download(&ApiRequest::get(path)).await?.copy_into(take).await
    }

    /// Sends a request to the first endpoint and passes each event (name and data) to `on_event`, until it
    /// returns a result.
    ///
    /// # Errors
    /// See [`Client::try_once`]. Returns [`Error::TimedOut`] if the response ends early.
    pub async fn stream_events<T>(
        &self,
        call: &ApiRequest,
        mut on_event: impl FnMut(&str, Value) -> Option<Result<T, Error>>,
    ) -> Result<T, Error> {
        let endpoint = &self.options.endpoints[0];
        let call = call.clone().accept("text/event-stream");
        let within = call.attempt_timeout.unwrap_or(self.options.timeout);
        let mut response = match self.open_stream(0, &call, within).await {
            Ok(response) => response,
            Err(outcome) => {
                let mut failed = FailureLog::default();
                failed.record(endpoint, &call, outcome)?;
                return Err(failed.into_error());
            }
        };
        let broken = |why: String| Error::TimedOut {
            may_have_acted: false,
            tried: vec![TryOutcome { endpoint: endpoint.to_string(), why }],
        };
        let (mut parser, mut messages) = (Parser::default(), VecDeque::new());
        loop {
            let chunk = tokio::time::timeout(EVENT_IDLE_TIMEOUT, response.chunk()).await;
            let chunk = chunk.map_err(|_| broken("the node sent no data for 30 s".into()))?;
            let chunk = chunk.map_err(|error| broken(error_chain(&error)))?;
            let chunk = chunk.ok_or_else(|| broken("the response ended early".into()))?;
            parser.feed(&chunk, &mut messages).map_err(|why| broken(why.into()))?;
            for message in messages.drain(..) {
                let data = serde_json::from_str(&message.data).unwrap_or_default();
                if let Some(result) = on_event(&message.kind, data) {
                    return result;
                }
            }
        }
    }

    /// Tries each endpoint once, starting with the one that responded last. Returns the first response that
    /// starts, with the index of its endpoint.
    pub(super) async fn open_each(
        &self,
        call: &ApiRequest,
        deadline: Instant,
        failed: &mut FailureLog,
    ) -> Result<Option<(usize, Response)>, Error> {
        self.rotate(call, deadline, failed, |index, limit| self.open_stream(index, call, limit)).await
    }
}

impl Download {
    /// Returns a header of the response, if it is text.
    #[must_use]
    pub fn header(&self, name: &str) -> Option<&str> {
        self.0.headers().get(name)?.to_str().ok()
    }

    /// Returns the next chunk, or `None` at the end of the response.
    ///
    /// # Errors
    /// A [`ProblemResponse`] with the code `cut_off` if the response ends early. The data so far is incomplete.
    pub async fn chunk(&mut self) -> Result<Option<Bytes>, Error> {
        match tokio::time::timeout(STREAM_IDLE_TIMEOUT, self.0.chunk()).await {
            Ok(Ok(chunk)) => Ok(chunk),
            Ok(Err(error)) => Err(interrupted(&transport::innermost(&error))),
            Err(_) => Err(interrupted(&format!("no data for {} s", STREAM_IDLE_TIMEOUT.as_secs()))),
        }
    }

    /// Passes each remaining chunk to `take`. Returns the number of bytes.
    ///
    /// # Errors
    /// [`Error::Interrupted`] if the download ends early or `take` fails; the data so far is then useless.
    pub async fn copy_into(mut self, mut take: impl FnMut(&[u8]) -> io::Result<()>) -> Result<u64, Error> {
        let mut bytes = 0;
        loop {
            let chunk = match self.chunk().await {
                Ok(chunk) => chunk,
                Err(error) => return Err(Error::Interrupted { bytes, why: error.to_string() }),
            };
            let Some(chunk) = chunk else { return Ok(bytes) };
            take(&chunk)
                .map_err(|error| Error::Interrupted { bytes, why: format!("cannot write it: {error}") })?;
            bytes += chunk.len() as u64;
        }
    }
}

fn interrupted(why: &str) -> Error {
    let detail = format!("the download was cut off: {why}");
    Error::Problem(Box::new(ProblemResponse {
        status: 0,
        code: "cut_off".into(),
        detail,
        ..ProblemResponse::default()
    }))
}
