//! Attempts to deliver a firing: leases, reports and results.

use std::fmt;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::primitives::format::Since;
use crate::primitives::id::{AttemptNumber, FencingToken, NodeId, Revision};
use crate::primitives::time::{Span, Timestamp};

/// The maximum length of the error or output that is reported with an attempt, in bytes. Nodes keep the rest
/// of an output in files of their own.
pub const MAX_OUTPUT: usize = 2 * 1024;
/// The length to which the state machine cuts longer reports. It must not change, because every version must
/// write the same rows for the same entry.
pub(crate) const MAX_STORED_TEXT: usize = 16 * 1024;

/// The longest timeout of a request that its first lease covers. For a longer one, the node renews the lease.
pub const UNRENEWED_TIMEOUT: Span = Span::from_secs(30);

/// The duration of the lease of such a request, including the time to report its result.
pub const NODE_LEASE: Span = Span::from_secs(40);

/// Returns the last `max` bytes of a text, or slightly fewer to start at a character boundary.
pub fn tail(text: &str, max: usize) -> &str {
    let mut start = text.len().saturating_sub(max);
    while !text.is_char_boundary(start) {
        start += 1;
    }
    &text[start..]
}

/// Returns the error of an attempt whose worker has not reported before its lease ended.
pub fn lost_contact(worker: &str) -> String {
    format!("worker {worker} stopped responding; the job may have finished, or may still run")
}

/// The node or worker that holds a lease.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Holder {
    /// A node of the cluster, which sends a webhook request.
    Node(NodeId),
    /// A worker that leased the firing from a queue, by the name that it chose.
    Worker(Arc<str>),
}

impl fmt::Display for Holder {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Node(node) => write!(out, "{node}"),
            Self::Worker(name) => out.write_str(name),
        }
    }
}

/// The right of one holder to work on one attempt until a certain time.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Lease {
    pub attempt: AttemptNumber,
    pub holder: Holder,
    /// When the lease was granted, in the log's time.
    pub started_at: Timestamp,
    /// When it ends, unless the holder extends it.
    pub until: Timestamp,
    /// The number that the receiver compares, to reject a stale sender.
    pub fencing_token: FencingToken,
    /// See [`Firing::last_success`](super::firing::Firing::last_success).
    pub last_success: Since<11, Option<Timestamp>>,
    /// The revision whose definition the attempt uses.
    pub revision: Since<12, Option<Revision>>,
}

/// The report of a holder about its attempt.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct AttemptReport {
    pub result: AttemptResult,
    /// When the request was sent, by the holder's clock.
    pub sent_at: Timestamp,
    /// The HTTP status, if the receiver responded.
    pub status: Option<u16>,
    /// A human-readable error. Empty if there was none.
    pub error: Box<str>,
    /// The last lines of the output, at most [`MAX_OUTPUT`] bytes. Empty if there was none.
    pub output: Box<str>,
    /// How long the work has taken, if its holder says so. The report can come much later.
    pub duration: Since<10, Option<Span>>,
    /// True if it was not sent only because its lease has reached the worker late or never.
    pub never_arrived: Since<10, bool>,
    /// When the work ended, if that was well before the report and a fixed delay counts from it.
    pub ended_at: Since<11, Option<Timestamp>>,
}

impl AttemptReport {
    /// Returns how long the attempt has taken, if this report was made at `reported_at`.
    pub fn took(&self, reported_at: Timestamp) -> Span {
        self.duration.0.unwrap_or_else(|| reported_at.since(self.sent_at))
    }

    /// Creates a report without a status and without output.
    pub fn new(result: AttemptResult, sent_at: Timestamp, error: &str) -> Self {
        let (duration, never_arrived, ended_at) = Default::default();
        Self {
            result,
            sent_at,
            status: None,
            error: error.into(),
            output: "".into(),
            duration,
            never_arrived,
            ended_at,
        }
    }
}

/// The result of one attempt.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum AttemptResult {
    /// The receiver accepted it.
    Succeeded,
    /// It failed. Another attempt can follow, but not before the time that the receiver requested.
    Retry {
        /// The time from `Retry-After`.
        not_before: Option<Timestamp>,
    },
    /// No response came in time. Another attempt can follow.
    TimedOut,
    /// The job or the receiver has failed, and another attempt would not help.
    Failed,
    /// The receiver no longer exists (410). The firing fails, and the schedule is paused.
    Gone,
    /// Nothing has started, so it cannot have had an effect: a request got no connection, or a worker has refused the job.
    NotSent,
    /// The holder stopped it on request.
    Stopped,
    /// The connection broke before a response, so the request may have had an effect. Another attempt can
    /// follow.
    Broken,
}

/// How an attempt ended.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum AttemptEnd {
    /// The holder reported a result.
    Reported(AttemptResult),
    /// The lease ended without a report.
    LeaseEnded,
}
