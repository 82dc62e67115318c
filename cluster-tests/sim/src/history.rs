//! The history of a run, which the invariants check: the committed log, entry by entry, and all calls and requests.
//!
//! ```text
//!   nodes ── committed entries ──>  CommittedEntry (applied to the checker's state machine)  ┐
//!   clients, workers ── calls ──>  Call                                                     ├─> invariants ──> findings
//!   receivers ── requests ──>       WebhookRequest                                           ┘
//! ```
//! All moments are virtual milliseconds since the start of the run. `now` is the true time, which no node can read.

use std::collections::BTreeMap;

use campanile_api::explain::Explanation;
use campanile_core::machine::Machine;
use campanile_core::machine::command::Command;
use campanile_core::model::event::EventRow;
use campanile_core::model::firing::FiringId;
use campanile_core::model::reply::Reply;
use campanile_core::primitives::time::Timestamp;
use campanile_testkit::step::Step;
use serde_json::Value;

use super::backup::OpenedBackup;
use super::fault::Fault;

/// Virtual milliseconds since the start of the run.
pub type SimMillis = u64;

/// A committed entry with a command, applied to the checker's own state machine. Entries without a command are skipped.
#[derive(Debug)]
pub struct CommittedEntry<'a> {
    /// Its log index.
    pub index: u64,
    pub term: u64,
    /// When the first node had applied it.
    pub seen: SimMillis,
    /// The true time at that moment.
    pub now: Timestamp,
    pub command: &'a Command,
    /// The state before the entry.
    pub before: &'a Machine,
    /// The state after the entry.
    pub after: &'a Machine,
    /// The result of the command.
    pub reply: &'a Reply,
    /// The ledger rows that the entry created.
    pub rows: &'a [EventRow],
}

impl<'a> CommittedEntry<'a> {
    /// Returns it for the oracles that the random transcripts use too.
    pub const fn as_step(&self) -> Step<'a> {
        let Self { before, command, reply, rows, after, .. } = *self;
        Step { before, command, reply, rows, after }
    }
}

/// An API call of a client or a worker.
#[derive(Debug, Clone)]
pub struct Call {
    /// The number of the client. Clients and workers are numbered together.
    pub client: usize,
    /// The number of the called node, from 0.
    pub node: usize,
    pub method: &'static str,
    /// The path with its query.
    pub path: String,
    /// The idempotency key, if any. A retry uses the same one.
    pub key: Option<String>,
    /// The request body. A string is sent as plain text.
    pub body: Option<Value>,
    /// When the call was sent.
    pub sent_at: SimMillis,
    /// When it ended, and the result. `None` if the run ended first.
    pub ended: Option<(SimMillis, CallResult)>,
}

/// What a client knows of its call.
#[derive(Debug, Clone, PartialEq)]
pub enum CallResult {
    /// It succeeded: the status (2xx) and the body.
    Ok(u16, Value),
    /// It was certainly not applied: the status and the error code.
    Fail(u16, String),
    /// The result is unknown: there was no response, or an error that leaves open whether the call was applied.
    Unknown,
}

/// A webhook request that a node sent.
#[derive(Debug, Clone)]
pub struct WebhookRequest {
    /// The Raft id of the node.
    pub node: u64,
    /// The firing, from the request header.
    pub firing: FiringId,
    pub attempt: u32,
    /// The fencing token.
    pub token: u64,
    /// The URL of the receiver.
    pub url: String,
    /// When it was sent.
    pub sent: SimMillis,
    /// When it reached the receiver; `None` if it was lost.
    pub arrived: Option<SimMillis>,
    /// The status that the receiver returned, even if the response was lost.
    pub answered: Option<u16>,
    /// When it did.
    pub answered_at: Option<SimMillis>,
}

/// An alert that a node sent to a notification channel.
#[derive(Debug, Clone)]
pub struct Message {
    /// The URL of the notification channel.
    pub url: String,
    /// The body: a `NotifyMessage`, or what Slack or PagerDuty expects.
    pub body: Value,
    /// When it was sent.
    pub sent: SimMillis,
    /// When it reached the recipient; `None` if it was lost.
    pub arrived: Option<SimMillis>,
    /// The status that the recipient returned, even if the response was lost.
    pub answered: Option<u16>,
}

/// A backup that a node has returned.
#[derive(Debug, Clone)]
pub struct Backup {
    /// The number of the node, from 0.
    pub node: usize,
    /// When it was received.
    pub taken_at: SimMillis,
    pub file: Vec<u8>,
    /// Its content, or why it does not open.
    pub opened: Result<OpenedBackup, String>,
}

/// The condition of a write.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Condition {
    /// `If-Match`: the resource still has this entity tag.
    Unchanged(String),
    /// `If-None-Match: *`: the resource does not exist.
    Absent,
}

/// A job that a real worker has started.
#[derive(Debug, Clone)]
pub struct JobRun {
    pub firing: FiringId,
    pub attempt: u32,
    pub started: SimMillis,
    /// When its work ended, and why. `None` if the run ended first.
    pub ended: Option<(SimMillis, JobEnd)>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum JobEnd {
    Finished,
    /// Its worker has told it to stop.
    Stopped,
    /// Its worker was killed.
    Killed,
}

/// A lease of a bad worker, with all its heartbeats and results.
#[derive(Debug, Clone)]
pub struct LeaseHistory {
    /// The number of the worker, as in [`Call::client`].
    pub worker: usize,
    pub queue: String,
    /// The lease id.
    pub lease: String,
    pub firing: FiringId,
    /// Its schedule, `namespace/name`.
    pub schedule: String,
    pub attempt: u32,
    /// The fencing token.
    pub token: u64,
    /// When the lease began, by the log's time.
    pub started_at: Timestamp,
    /// When the lease ends, as first reported, by the log's time.
    pub until: Timestamp,
    /// When the worker received it.
    pub got: SimMillis,
    /// How the worker behaves.
    pub behavior: &'static str,
    /// The successful heartbeats: when, and the new end of the lease.
    pub beats: Vec<(SimMillis, Timestamp)>,
    /// The results that the worker reported, in the order of the responses.
    pub settles: Vec<SettleCall>,
    /// When the worker finished, and what it knows of the lease. `None` if the run ended first.
    pub ended: Option<(SimMillis, LeaseResult)>,
}

/// A result that a worker reported.
#[derive(Debug, Clone, PartialEq)]
pub struct SettleCall {
    /// `succeeded`, `failed`, `retry` or `cancelled`.
    pub outcome: &'static str,
    /// When it was first sent. The worker retries if the response is lost.
    pub sent_at: SimMillis,
    /// When the last response or timeout occurred.
    pub ended_at: SimMillis,
    /// The last response.
    pub response: CallResult,
}

/// What a worker knows of a finished lease.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum LeaseResult {
    /// The server accepted its result.
    Settled,
    /// The server reported that the lease is lost.
    Lost,
    /// It got no usable response.
    Unknown,
    /// It reported nothing.
    Silent,
}

/// Everything except the committed log.
#[derive(Debug, Default)]
pub struct History {
    /// All calls, in the order in which they were sent.
    pub calls: Vec<Call>,
    /// The conditions of calls, by the position of the call.
    pub conditions: BTreeMap<usize, Condition>,
    /// Responses with an internal error, even if they were lost: the position of the call, and the error.
    pub defects: Vec<(usize, String)>,
    /// All leases of bad workers, in the order in which they were received.
    pub leases: Vec<LeaseHistory>,
    /// All jobs of real workers, in the order in which they started.
    pub job_runs: Vec<JobRun>,
    /// All webhook requests, in the order in which they were sent.
    pub sends: Vec<WebhookRequest>,
    /// All alerts, in the order in which they were sent.
    pub messages: Vec<Message>,
    /// All backups, in the order in which they were received.
    pub backups: Vec<Backup>,
    /// Periods without a working majority of voters: from, to.
    pub outages: Vec<(SimMillis, SimMillis)>,
    /// From each of these moments on, how many milliseconds a sync takes in the fastest majority that works. `None` if there
    /// is none.
    pub quorum_syncs: Vec<(SimMillis, Option<u64>)>,
    /// The periods of all faults other than slow disks: from, to.
    pub disturbances: Vec<(SimMillis, SimMillis)>,
    /// The faults of the nodes and their network.
    pub faults: Vec<Fault>,
    /// The periods in which a real worker could reach no node: its name, from, to.
    pub partitions: Vec<(&'static str, SimMillis, SimMillis)>,
    /// Whether a node has said that jobs run, with the moments of the question and of its response. The nodes are asked only
    /// while nothing is committed.
    pub status_reports: Vec<(SimMillis, SimMillis, bool)>,
    /// Periods in which a process was stopped: its Raft id, from, to.
    pub stalls: Vec<(u64, SimMillis, SimMillis)>,
    /// What the leader says at the end about runs that have waited.
    pub explanations: Vec<(FiringId, Explanation)>,
    /// When all faults had ended.
    pub healed: SimMillis,
}

/// The state at the end of a run.
#[derive(Debug)]
pub struct FinalState<'a> {
    /// The history of the run.
    pub history: &'a History,
    /// The checker's state machine after the last committed entry.
    pub machine: &'a Machine,
    /// All rows of the committed log with their log index, as the checker's state machine created them.
    pub rows: &'a [(u64, EventRow)],
    /// The Raft id of each running node, and the rows in its ledger files.
    pub ledgers: &'a BTreeMap<u64, Vec<(u64, EventRow)>>,
    /// The true time.
    pub now: Timestamp,
    /// The virtual time.
    pub moment: SimMillis,
}
