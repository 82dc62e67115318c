//! Stores the output of attempts on this node, and reads outputs from the nodes that have them.
//!
//! ```text
//!   worker ── part ──▶ any node: its OutputStore          last lines ──▶ log
//!   reader ─────────▶ any node: own copy, and those of the other nodes ──▶ the most complete one
//! ```
//! A short output is only in the log. If the node with a long one is down, its last lines are still there.

mod copies;

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use campanile_api::credential;
use campanile_api::firing::Attempt;
use campanile_api::lease_id::LeaseId;
use campanile_api::mask::Mask;
use campanile_api::output::{Output, OutputProgress, is_cut, last_lines};
use campanile_api::problem::{Code, Problem};
use campanile_core::model::attempt::MAX_OUTPUT;
use campanile_core::model::firing::FiringId;
use campanile_core::model::secret::SecretText;
use campanile_core::primitives::id::{AttemptNumber, NodeId};
use campanile_core::primitives::time::Span;
use tokio::time::{Instant, sleep};

use super::Consistency;
use super::blocking_queue::BlockingQueue;
use super::firing_commands::no_such_firing;
use super::lease_lookup::leased;
use super::replica::{QuorumLost, Replica, stopping};
use super::team::RequestSlots;
use crate::auth::secret_cipher::SecretCipher;
use crate::disk::output_store::OutputStore;
use crate::history::HistoryStore;

/// Time between two checks for new output.
const POLL_INTERVAL: Duration = Duration::from_millis(500);
/// How long a worker that was stopped can take to send the rest of its output.
const LATE_OUTPUT: Span = Span::from_secs(30);
/// Maximum number of requests of one team that wait for new output.
const MAX_WAITING: usize = 100;

/// The outputs that this node stores, and the requests that wait for more.
pub struct Outputs {
    replica: Arc<Replica>,
    history: HistoryStore,
    /// The threads that read the history.
    reads: Arc<BlockingQueue>,
    secret_cipher: SecretCipher,
    /// `None` if the node has no disk.
    store: Option<OutputStore>,
    waiting: RequestSlots,
}

/// Selects the output of an attempt.
#[derive(Debug, Clone, Copy)]
pub struct OutputQuery {
    pub firing: FiringId,
    /// The number of the attempt. The default is the last one.
    pub attempt: Option<u32>,
    /// The offset of the first byte.
    pub from: u64,
    /// How long to wait if there is no output after `from` yet.
    pub wait: Duration,
}

/// The output of an attempt.
#[derive(Debug, Clone)]
pub struct AttemptOutput {
    pub attempt: u32,
    /// The kept output from the requested offset on.
    pub output: Output,
    /// True if the attempt has ended and no more output follows.
    pub is_complete: bool,
    /// Why only the last lines are available.
    pub note: Option<String>,
}

impl Outputs {
    pub(super) fn new(
        replica: Arc<Replica>,
        history: HistoryStore,
        reads: Arc<BlockingQueue>,
        secret_cipher: SecretCipher,
        store: Option<OutputStore>,
    ) -> Self {
        Self { replica, history, reads, secret_cipher, store, waiting: RequestSlots::new(MAX_WAITING) }
    }

    /// Stores output of an attempt on this node. Accepts it from the holder of the lease, and from a worker
    /// whose lease has ended before it reported.
    ///
    /// Fails with `lease_lost` if the attempt has ended with a report, or `internal` if the disk fails.
    pub async fn write(
        &self,
        lease: LeaseId,
        offset: u64,
        bytes: impl AsRef<[u8]> + Send + 'static,
        skip: bool,
    ) -> Result<OutputProgress, Problem> {
        let store = self.store.as_ref();
        let store = store.ok_or_else(|| Problem::new(Code::NotReady, "this node has no disk"))?;
        let firing = leased(&self.replica, lease).await?;
        let held = firing.as_ref().and_then(|firing| firing.lease()).map(|held| held.attempt);
        if held != Some(lease.attempt)
            && !self.replica.cluster.state().awaits_report(lease.firing, lease.attempt)
        {
            let detail = "the attempt has ended and was reported; its output is not accepted any more";
            return Err(Problem::new(Code::LeaseLost, detail));
        }
        let written = match self.mask(lease.firing) {
            Some(mask) => store.write(lease, offset, mask.output(bytes.as_ref()), skip).await,
            None => store.write(lease, offset, bytes, skip).await,
        };
        let next = written.map_err(|error| {
            Problem::new(Code::Internal, format!("this node cannot store the output: {error}"))
        })?;
        Ok(OutputProgress { next })
    }

    /// Returns the mask for the secrets and other credentials of a firing, if it has any. `campanile worker` has applied it
    /// already; other holders of a lease may not.
    pub(super) fn mask(&self, id: FiringId) -> Option<Mask> {
        let machine = self.replica.cluster.state();
        let current_definition = || machine.schedule(id.uid).map(|schedule| &schedule.definition);
        let definition = machine.firing(id).map(|firing| &firing.definition).or_else(current_definition)?;
        let names = definition.target.secret_refs().into_iter().flat_map(|refs| refs.values());
        let secrets: Vec<_> =
            names.flat_map(|name| self.secret_cipher.values(&machine, name, self.replica.now())).collect();
        let mut values = credential::of_target(&definition.target);
        values.extend(secrets.iter().map(SecretText::expose));
        (!values.is_empty()).then(|| Mask::new(values))
    }

    /// Returns the part of a reported output that is kept in the log. If that is not all of it, this node
    /// stores the output, unless it has already received some.
    pub(super) async fn store_reported(&self, lease: LeaseId, output: String) -> String {
        let report = last_lines(output.as_bytes(), output.len() as u64);
        if output.len() > MAX_OUTPUT
            && let Some(store) = &self.store
        {
            let stored = match store.read(lease, 0).await {
                Ok(Some(known)) if known.total > 0 => Ok(0),
                Ok(_) => store.write(lease, 0, output, false).await,
                Err(error) => Err(error),
            };
            if let Err(error) = stored {
                tracing::warn!(%error, firing = %lease.firing, "cannot store the output of an attempt");
            }
        }
        report
    }

    /// Returns the output of an attempt, from any node that has it. Waits for more if there is none yet.
    ///
    /// Fails with `not_found` if there is no such attempt, its output was deleted, or the node that may have it does
    /// not respond. Fails with `rate_limited` if too many requests wait.
    pub async fn read(&self, query: OutputQuery) -> Result<AttemptOutput, Problem> {
        let _permit = match query.wait.is_zero() {
            true => None,
            false => Some(self.waiting.try_acquire().ok_or_else(|| {
                let detail = "too many requests wait for output on this node; use another node";
                Problem::new(Code::RateLimited, detail)
            })?),
        };
        self.replica
            .unless_quorum_lost(pin!(self.wait_for_output(query)))
            .await
            .map_err(QuorumLost::no_quorum)?
    }

    async fn wait_for_output(&self, query: OutputQuery) -> Result<AttemptOutput, Problem> {
        let deadline = Instant::now() + query.wait;
        loop {
            // Read the state of the attempt first. If it has ended, its whole output is already stored.
            let (attempt, is_complete) = self.resolve_attempt(query).await?;
            let found = self.assemble_output(query, &attempt, is_complete).await?;
            if !found.output.parts.is_empty() || is_complete || Instant::now() >= deadline {
                return Ok(found);
            }
            tokio::select! {
                biased;
                () = self.replica.stopping.cancelled() => return Err(stopping()),
                () = sleep(POLL_INTERVAL) => {}
            }
        }
    }

    /// Returns the attempt that a query selects, and whether its output is complete.
    async fn resolve_attempt(&self, query: OutputQuery) -> Result<(Attempt, bool), Problem> {
        match self.find_attempt(query, Consistency::Stale).await {
            // This node may be behind.
            Err(problem) if problem.code == Code::NotFound => {
                self.find_attempt(query, Consistency::Linearizable).await
            }
            found => found,
        }
    }

    async fn find_attempt(
        &self,
        query: OutputQuery,
        consistency: Consistency,
    ) -> Result<(Attempt, bool), Problem> {
        let OutputQuery { firing: id, attempt: number, .. } = query;
        let machine = self.replica.read(consistency).await?;
        let (history, state) = (self.history.clone(), Arc::clone(&machine));
        let firing = self.reads.try_run(move || history.firing(&state, id)).await?;
        let firing = firing.ok_or_else(|| no_such_firing(id))?;
        let is_wanted = |attempt: &Attempt| number.is_none_or(|number| attempt.number == number);
        let attempt = firing.attempts.into_iter().rfind(is_wanted).ok_or_else(|| {
            Problem::not_found(match number {
                Some(number) => format!("{id} has no attempt {number}"),
                None => format!("{id} has no output, because no attempt has started; it is {}", firing.state),
            })
        })?;
        let awaits_report = machine.awaits_report(id, AttemptNumber(attempt.number));
        let now = self.replica.now().max(machine.clock());
        let is_complete =
            attempt.settled_at.is_some_and(|ended| !awaits_report || now.since(ended.0) > LATE_OUTPUT);
        Ok((attempt, is_complete))
    }

    /// Returns the most complete copy of an output. Adds the last lines from the log if the copy ends before
    /// them.
    async fn assemble_output(
        &self,
        query: OutputQuery,
        attempt: &Attempt,
        is_complete: bool,
    ) -> Result<AttemptOutput, Problem> {
        let lease = LeaseId { firing: query.firing, attempt: AttemptNumber(attempt.number) };
        let (mut output, missing) = self.best_copy(lease, query.from).await;
        // A value can be split between two writes, and an earlier release has stored credentials as they were.
        if let Some(mask) = self.mask(query.firing) {
            output.parts.iter_mut().for_each(|part| part.bytes = mask.output(&part.bytes));
        }
        let (has_copy, reported) = (output.total > 0, attempt.output.as_deref().unwrap_or_default());
        let is_cut = is_cut(reported);
        // A replacement character is longer than the byte that it replaces, so the offsets after it are
        // wrong.
        if !has_copy || !reported.contains('\u{fffd}') {
            output.extend(Output::from_last_lines(reported));
            output.skip_to(query.from);
        }
        let has_report = attempt.sent_at.is_some() || attempt.output.is_some() || attempt.error.is_some();
        let note = match is_complete && !has_copy && (is_cut || !has_report) {
            true => self.why_missing(attempt, &missing, is_cut),
            false => None,
        };
        match note {
            Some(problem) if output.total == 0 => Err(problem),
            note => {
                let note = note.map(|problem| problem.detail);
                Ok(AttemptOutput { attempt: attempt.number, output, is_complete, note })
            }
        }
    }

    /// Returns the reason why no node has an output. `None` if nothing was written.
    fn why_missing(&self, attempt: &Attempt, missing: &[NodeId], is_cut: bool) -> Option<Problem> {
        if !missing.is_empty() {
            let names: Vec<String> = missing.iter().map(|node| format!("node {node}")).collect();
            let detail = format!(
                "the output may be on {}, which does not respond; try again when it is up",
                names.join(" or ")
            );
            return Some(Problem { missing_nodes: names, ..Problem::not_found(detail) });
        }
        let max_age = self.store.as_ref()?.limits().max_age;
        if attempt.settled_at.is_some_and(|ended| self.replica.now().since(ended.0) > max_age) {
            return Some(Problem::not_found(format!("the output was deleted after {max_age}")));
        }
        is_cut.then(|| Problem::not_found("the output was deleted to free space, or its node was replaced"))
    }
}
