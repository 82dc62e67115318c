//! Proposes commands on behalf of the leader of one term.
//!
//! ```text
//!   propose(now, plan):  under one lock { at = max(limited now, last timestamp, log's time); plan(at, view); submit }
//!                        then wait for the reply
//! ```
//! Timestamps are assigned under a lock, so they never decrease in log order. Each proposal carries its term: openraft
//! rejects it if the leadership has changed, and the state machine checks its epoch again. Nothing is retried here: an
//! unknown outcome is reported as unknown.

use std::sync::Arc;
use std::time::Duration;

use campanile_core::machine::Machine;
use campanile_core::machine::command::{Command, Operation};
use campanile_core::model::event::LedgerDigest;
use campanile_core::model::reply::Reply;
use campanile_core::primitives::format::{FormatVersion, NeedsUpgrade};
use campanile_core::primitives::id::{Epoch, LogIndex, NodeId, Term};
use campanile_core::primitives::mutant::{self, Mutant};
use campanile_core::primitives::time::Timestamp;
use campanile_storage::CodecError;
use campanile_storage::ledger::LedgerReader;
use campanile_storage::log::ENTRY_LIMIT;
use futures_util::FutureExt;
use openraft::async_runtime::WatchReceiver;
use openraft::errors::ClientWriteError;
use openraft::raft::ClientWriteResult;
use openraft::type_config::alias::OneshotReceiverOf;
use parking_lot::Mutex;
use tokio::sync::Semaphore;
use tokio::time::Instant;

use crate::encoding::ENTRY_HEADER;
use crate::fatal::Fatal;
use crate::ledger_check::{self, LedgerChecker};
use crate::state_machine::Node;
use crate::timestamp_limit::TimestampLimiter;
use crate::transport::peer_info::OutdatedPeer;
use crate::types::{ApplyResult, Proposal, ProposalResponder, TypeConfig};
use crate::view::AppliedState;

/// The maximum size of a command: that of a log entry without its header.
pub const COMMAND_LIMIT: usize = ENTRY_LIMIT - ENTRY_HEADER;

/// The number of permits that are reserved for ticks, so that a flood of writes cannot make a tick fail with `Busy`. A
/// leader has at most two ticks in flight.
pub(crate) const TICK_PERMITS: usize = 4;

/// Why a proposal has no reply.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ProposeError {
    /// This node has lost the leadership. The command was never appended.
    #[error("this node does not lead")]
    NotLeader,
    /// Too many proposals are in flight; the command was never appended. Try again later.
    #[error("too many proposals are in flight")]
    Busy,
    /// The command is larger than a log entry may be. It was never appended. Split it.
    #[error("the command has {bytes} bytes, more than {COMMAND_LIMIT}")]
    TooLarge { bytes: usize },
    /// Not all nodes can read the command. It was never appended.
    #[error(transparent)]
    NeedsUpgrade(NeedsUpgrade),
    /// The command may have been committed, or may still be. Check the state of the next leader.
    #[error("the outcome is unknown: {0}")]
    Unknown(String),
    /// This node stops. The command was never appended.
    #[error("this node stops: {0}")]
    Stopped(String),
}

/// What all proposers of a node share.
pub struct ProposerContext {
    pub(crate) raft: Node,
    pub(crate) view: Arc<AppliedState>,
    pub(crate) ledger: LedgerReader,
    pub(crate) ledger_checker: LedgerChecker,
    pub(crate) fatal: Fatal,
    pub(crate) in_flight: Arc<Semaphore>,
    pub(crate) tick_permits: Arc<Semaphore>,
    pub(crate) limiter: TimestampLimiter,
    pub(crate) heartbeat: Duration,
    /// The newest format version that this node reads.
    pub(crate) max_format: FormatVersion,
}

impl ProposerContext {
    /// Submits a proposal to openraft, for this term only, without waiting.
    pub(crate) fn submit(&self, term: Term, command: &Command) -> Result<PendingProposal, ProposeError> {
        let is_tick = matches!(command.body, Operation::Tick(_));
        let mut semaphores = is_tick.then_some(&self.tick_permits).into_iter().chain([&self.in_flight]);
        let permit = semaphores
            .find_map(|semaphore| Arc::clone(semaphore).try_acquire_owned().ok())
            .ok_or(ProposeError::Busy)?;
        let proposal = Proposal::encode(self.view.machine().format_level(), command).map_err(not_encoded)?;
        if proposal.bytes().len() > COMMAND_LIMIT {
            return Err(ProposeError::TooLarge { bytes: proposal.bytes().len() });
        }
        let (responder, result) = ProposalResponder::channel(permit);
        let write = self.raft.write(proposal).responder(responder);
        let write = if mutant::is_on(Mutant::NoEpochCheck) { write } else { write.with_leader(term.0) };
        // One poll is enough unless openraft's queue is full. `unconstrained`, because tokio's task budget must not
        // cause a `Busy`.
        match tokio::task::unconstrained(write.into_future()).now_or_never() {
            Some(Ok(())) => Ok(PendingProposal { result, fatal: self.fatal.clone() }),
            Some(Err(stopped)) => Err(ProposeError::Stopped(self.why(&stopped))),
            None => Err(self.fatal.reason().map_or(ProposeError::Busy, ProposeError::Stopped)),
        }
    }

    /// Returns `now`, or the latest timestamp that an entry may carry if that is earlier. `log` is the log's time. See
    /// [`crate::timestamp_limit`].
    pub(crate) fn limit_timestamp(&self, now: Timestamp, log: Timestamp) -> Timestamp {
        let metrics = self.raft.server_metrics();
        let metrics = metrics.borrow_watched();
        self.limiter.clamp(now, log, metrics.membership_config.membership().voter_ids())
    }

    /// Stops this node if it has not switched to [`FormatVersion::PREVIOUS`] yet, and a peer could not follow that switch.
    /// It has then written nothing that the older release cannot read.
    pub(crate) fn stop_beside_outdated_peer(&self) -> Result<(), OutdatedPeer> {
        let peers = &self.limiter.peers;
        if self.view.machine().format_level().max(peers.cluster_format_version()) >= FormatVersion::PREVIOUS {
            return Ok(());
        }
        peers
            .check_releases(Instant::now())
            .inspect_err(|peer| self.fatal.stop_for_operator(peer.to_string()))
    }

    fn why(&self, stopped: &impl ToString) -> String {
        self.fatal.reason().unwrap_or_else(|| stopped.to_string())
    }
}

fn not_encoded(error: CodecError) -> ProposeError {
    match error {
        CodecError::TooLarge { bytes, .. } => ProposeError::TooLarge { bytes },
        CodecError::NeedsSchema { schema, needed, .. } => ProposeError::NeedsUpgrade(NeedsUpgrade {
            needed: FormatVersion(needed),
            current: FormatVersion(schema),
        }),
        // Any other command that cannot be encoded is a bug of the caller. Nothing was sent.
        other => ProposeError::Stopped(other.to_string()),
    }
}

/// Proposes commands on behalf of the leader of one term. Clones share it.
#[derive(Clone)]
pub struct Proposer {
    context: Arc<ProposerContext>,
    epoch: Epoch,
    term: Term,
    /// The timestamp of the last command.
    last_timestamp: Arc<Mutex<Timestamp>>,
}

impl std::fmt::Debug for Proposer {
    fn fmt(&self, out: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        out.debug_struct("Proposer")
            .field("epoch", &self.epoch)
            .field("term", &self.term)
            .finish_non_exhaustive()
    }
}

impl Proposer {
    pub(crate) fn new(
        context: Arc<ProposerContext>,
        epoch: Epoch,
        term: Term,
        last_timestamp: Timestamp,
    ) -> Self {
        Self { context, epoch, term, last_timestamp: Arc::new(Mutex::new(last_timestamp)) }
    }

    /// Returns the node that leads.
    pub fn node(&self) -> NodeId {
        self.context.limiter.node
    }

    /// Returns the index of the entry that began this leadership. Every command carries it.
    pub fn epoch(&self) -> Epoch {
        self.epoch
    }

    pub fn term(&self) -> Term {
        self.term
    }

    /// Returns the machine as of the last applied entry.
    pub fn machine(&self) -> Arc<Machine> {
        self.context.view.machine()
    }

    /// Waits until an entry after `index` is applied.
    pub async fn wait_applied_after(&self, index: LogIndex) {
        self.context.view.wait_applied_after(index).await;
    }

    /// Returns true if an entry may carry `now`, a current reading of the wall clock. Returns false if this clock is
    /// too far ahead of the other clocks or of the log's time.
    pub fn trusts_clock(&self, now: Timestamp) -> bool {
        let context = &self.context;
        context.limit_timestamp(now, context.view.machine().clock()) == now
    }

    /// Proposes the operation that `plan` returns, and waits for its reply. `plan` receives the timestamp of the
    /// command and the current machine. Returns `None` if `plan` does. The reply may be a rejection.
    ///
    /// The timestamp is later than `now` if the log's time is. It is earlier than `now` if this clock is too far ahead
    /// of the others. So `plan` must compare due times with the timestamp, not with `now`.
    pub async fn propose(
        &self,
        now: Timestamp,
        plan: impl FnOnce(Timestamp, &Machine) -> Option<Operation>,
    ) -> Result<Option<Reply>, ProposeError> {
        match self.submit(now, plan)? {
            Some(pending) => pending.reply().await.map(Some),
            None => Ok(None),
        }
    }

    /// Proposes like [`Proposer::propose`], with a clock that an operator has confirmed. The command may move the log's
    /// time ahead by any span. The clocks of the other voters still limit it.
    pub async fn propose_accepted(
        &self,
        now: Timestamp,
        plan: impl FnOnce(Timestamp, &Machine) -> Option<Operation>,
    ) -> Result<Option<Reply>, ProposeError> {
        match self.submit_at(|_| self.context.limit_timestamp(now, now), plan)? {
            Some(pending) => pending.reply().await.map(Some),
            None => Ok(None),
        }
    }

    /// Proposes like [`Proposer::propose`], but returns as soon as the order of the command is fixed. `plan` runs under
    /// the lock that defines the order: it must be short and must not propose. See [`ProposeError`]. Nothing was
    /// appended.
    pub fn submit(
        &self,
        now: Timestamp,
        plan: impl FnOnce(Timestamp, &Machine) -> Option<Operation>,
    ) -> Result<Option<PendingProposal>, ProposeError> {
        let timestamp = |log: Timestamp| {
            // A step of one millisecond after the log's time does not come from a clock, and is not limited. It
            // separates two requests of the same moment while the clocks catch up with the log.
            let is_step = now <= log.next_millis();
            if is_step { now } else { self.context.limit_timestamp(now, log) }
        };
        self.submit_at(timestamp, plan)
    }

    /// Returns the digest of this node's ledger, which the other nodes then compare with theirs
    /// ([`Operation::CompareLedger`]). Compares it with the other voters first. `None` if the ledger is empty. Also
    /// `None` if most voters agree on another digest: then this node stops, because its digest would stop them.
    pub async fn verified_digest(&self) -> Option<LedgerDigest> {
        let context = &self.context;
        let end = ledger_check::digest_of(context.ledger.head())?;
        // Waits until the others have learned that the entry is committed, because a voter that has not applied it has
        // no digest to compare.
        tokio::time::sleep(2 * context.heartbeat).await;
        let metrics = context.raft.metrics().borrow_watched().clone();
        let (agreed, members) =
            (self.machine().keeping().last_digest, metrics.membership_config.membership());
        match context.ledger_checker.check_with_majority(end, agreed, members).await {
            Ok(()) => Some(end),
            Err(error) => {
                context.fatal.stop(error.to_string());
                None
            }
        }
    }

    /// Returns the newest format version that all members read, including learners. `None` if one has not reported its
    /// version recently.
    pub fn common_format_version(&self) -> Option<FormatVersion> {
        let ProposerContext { raft, limiter, max_format, .. } = &*self.context;
        let metrics = raft.server_metrics();
        let metrics = metrics.borrow_watched();
        let members = metrics.membership_config.membership().nodes().map(|(node, _)| NodeId(*node));
        limiter.peers.common_format_version(
            *max_format,
            members.filter(|node| *node != limiter.node),
            Instant::now(),
        )
    }

    /// `timestamp` returns the timestamp of the command for the log's time. If the log's time is later, the command
    /// carries that.
    fn submit_at(
        &self,
        timestamp: impl FnOnce(Timestamp) -> Timestamp,
        plan: impl FnOnce(Timestamp, &Machine) -> Option<Operation>,
    ) -> Result<Option<PendingProposal>, ProposeError> {
        let mut last_timestamp = self.last_timestamp.lock();
        let machine = self.context.view.machine();
        let at = timestamp(machine.clock()).max(*last_timestamp).max(machine.clock());
        let Some(body) = plan(at, &machine) else { return Ok(None) };
        let command = Command { at, epoch: self.epoch, body };
        let pending = self.context.submit(self.term, &command)?;
        *last_timestamp = at;
        Ok(Some(pending))
    }
}

/// A submitted proposal.
pub struct PendingProposal {
    result: OneshotReceiverOf<TypeConfig, ClientWriteResult<TypeConfig>>,
    fatal: Fatal,
}

impl PendingProposal {
    /// Waits for the reply. Fails with [`ProposeError::NotLeader`] or [`ProposeError::Unknown`].
    pub async fn reply(self) -> Result<Reply, ProposeError> {
        match self.result.await {
            Ok(Ok(response)) => match response.data {
                ApplyResult::Reply(reply) => Ok(reply),
                ApplyResult::Nothing => Err(ProposeError::Unknown("the entry held no command".into())),
            },
            // openraft returns this error only before it appends, and other errors afterwards.
            Ok(Err(ClientWriteError::ForwardToLeader(_))) => {
                tracing::debug!("proposal rejected: this node has lost the leadership");
                Err(ProposeError::NotLeader)
            }
            Ok(Err(error)) => Err(ProposeError::Unknown(error.to_string())),
            Err(_) => Err(ProposeError::Unknown(
                self.fatal.reason().unwrap_or_else(|| "the answer was dropped".into()),
            )),
        }
    }
}
