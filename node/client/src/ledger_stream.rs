//! Follows the ledger: returns every row once and in order, from any node.
//!
//! The stream reconnects after the last row that it returned. If retention has deleted rows that it has not
//! returned, it fails instead of skipping them.

use std::collections::VecDeque;
use std::time::{Duration, Instant};

use reqwest::Response;
use serde_json::Value;

use super::json::parse;
use super::retry::Backoff;
use super::sse::{Message, Parser};
use super::streaming::STREAM_IDLE_TIMEOUT;
use super::{ApiRequest, Client, Error, FailureLog, ProblemResponse};

/// Minimum time for a connection attempt, even after the deadline.
const LAST_TRY: Duration = Duration::from_secs(1);

/// Selects rows of the ledger.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct LedgerFilter {
    /// Start after this position (`index.n`, or `now`). The default is the oldest row.
    pub after: Option<String>,
    /// Only rows of these types. An empty list selects all.
    pub types: Vec<String>,
    /// Only rows of this schedule, `namespace/name`.
    pub schedule: Option<String>,
}

/// Events of a [`LedgerStream`].
#[derive(Debug, Clone, PartialEq)]
pub enum StreamEvent {
    /// The next row.
    Row {
        /// Position of the row, `index.n`.
        position: String,
        /// The row, as in `/v1/ledger`.
        row: Value,
    },
    /// There are no matching rows up to this position.
    Progress {
        /// `index.n`.
        position: String,
    },
    /// The reader is too slow, and rows are waiting.
    Lagging {
        /// Approximate number of waiting rows.
        rows: u64,
    },
}

/// An endless stream of ledger rows.
#[derive(Debug)]
pub struct LedgerStream<'a> {
    client: &'a Client,
    call: ApiRequest,
    position: Option<String>,
    open: Option<OpenStream>,
    backoff: Backoff,
    /// True after the first connection attempt.
    is_reconnect: bool,
}

#[derive(Debug)]
struct OpenStream {
    endpoint: usize,
    response: Response,
    parser: Parser,
    messages: VecDeque<Message>,
}

impl Client {
    /// Follows all rows of the ledger after a position.
    #[must_use]
    pub fn ledger_stream(&self, after: Option<String>) -> LedgerStream<'_> {
        self.follow(LedgerFilter { after, ..LedgerFilter::default() })
    }

    /// Follows the rows that a filter selects. Does not connect yet.
    #[must_use]
    pub fn follow(&self, filter: LedgerFilter) -> LedgerStream<'_> {
        let LedgerFilter { after, types, schedule } = filter;
        let types = (!types.is_empty()).then(|| types.join(","));
        let call = ApiRequest::get("/v1/ledger/stream")
            .query_if("after", after)
            .query_if("type", types)
            .query_if("schedule", schedule);
        LedgerStream {
            client: self,
            call,
            position: None,
            open: None,
            backoff: Backoff::default(),
            is_reconnect: false,
        }
    }
}

impl LedgerStream<'_> {
    /// Returns the next event.
    ///
    /// # Errors
    /// - [`Error::Problem`] with the code `watch_expired` if retention has deleted rows after the position.
    ///   The stream cannot continue.
    /// - A retryable error ([`Error::is_retryable`]) if no node responded within the client's timeout. Call
    ///   `next` again to continue.
    /// - Any error that a retry cannot fix, such as a missing permission.
    pub async fn next(&mut self) -> Result<StreamEvent, Error> {
        let deadline = Instant::now() + self.client.options.timeout;
        loop {
            let Some(open) = &mut self.open else {
                self.open = Some(self.connect(deadline).await?);
                continue;
            };
            if let Some(message) = open.messages.pop_front() {
                if let Some(event) = self.read(message)? {
                    return Ok(event);
                }
                continue;
            }
            let route = self.client.states[open.endpoint].route();
            match self.client.while_healthy(open.endpoint, &route, open.receive(&mut self.backoff)).await {
                Ok(Ok(true)) => {}
                Ok(ended) => {
                    // A node ends its streams when it stops or loses its quorum, so continue with another one.
                    self.client.set_preferred(open.endpoint + 1);
                    self.open = None;
                    ended?;
                }
                Err(_) => self.open = None,
            }
        }
    }

    /// Returns the position after which a new stream would continue.
    #[must_use]
    pub fn position(&self) -> Option<&str> {
        self.position.as_deref()
    }

    async fn connect(&mut self, deadline: Instant) -> Result<OpenStream, Error> {
        let call = self.call.clone().last_event(self.position.as_deref());
        loop {
            if self.is_reconnect {
                tokio::time::sleep(self.backoff.next()).await;
            }
            self.is_reconnect = true;
            let mut failed = FailureLog::default();
            let until = deadline.max(Instant::now() + LAST_TRY);
            let error = match self.client.open_each(&call, until, &mut failed).await {
                Ok(Some((endpoint, response))) => {
                    return Ok(OpenStream {
                        endpoint,
                        response,
                        parser: Parser::default(),
                        messages: VecDeque::new(),
                    });
                }
                Ok(None) => failed.into_error(),
                Err(error) => error,
            };
            if !error.is_retryable() || Instant::now() >= deadline {
                return Err(error);
            }
            self.client.prefer_another();
        }
    }

    fn read(&mut self, message: Message) -> Result<Option<StreamEvent>, Error> {
        let data: Value = parse(&message.data).map_err(|_| unexpected("an event that is not JSON"))?;
        let event = match message.kind.as_str() {
            "row" => StreamEvent::Row { position: self.advance(message.id)?, row: data },
            "at" => StreamEvent::Progress { position: self.advance(message.id)? },
            "behind" => StreamEvent::Lagging { rows: data["rows"].as_u64().unwrap_or_default() },
            "expired" => return Err(self.expired()),
            // Ignore events of newer versions.
            _ => return Ok(None),
        };
        Ok(Some(event))
    }

    fn advance(&mut self, id: Option<String>) -> Result<String, Error> {
        let position = id.ok_or_else(|| unexpected("a row has no position"))?;
        self.position = Some(position.clone());
        Ok(position)
    }

    fn expired(&mut self) -> Error {
        self.open = None;
        let behind = self.position.as_deref().unwrap_or("the beginning");
        Error::Problem(Box::new(ProblemResponse {
            status: 410,
            code: "watch_expired".into(),
            detail: format!("retention has deleted rows after {behind}"),
            ..ProblemResponse::default()
        }))
    }
}

impl OpenStream {
    /// Reads a chunk. Returns false if the connection has ended.
    async fn receive(&mut self, backoff: &mut Backoff) -> Result<bool, Error> {
        let Ok(Ok(Some(chunk))) = tokio::time::timeout(STREAM_IDLE_TIMEOUT, self.response.chunk()).await
        else {
            return Ok(false);
        };
        self.parser.feed(&chunk, &mut self.messages).map_err(unexpected)?;
        if !self.messages.is_empty() {
            *backoff = Backoff::default();
        }
        Ok(true)
    }
}

fn unexpected(what: &str) -> Error {
    Error::InvalidConfig(format!("the node's stream has an unexpected format: {what}"))
}
