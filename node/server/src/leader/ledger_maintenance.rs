//! Maintains the ledger on the leader: compares it across nodes, writes checkpoints, and truncates old rows.
//!
//! ```text
//!   a checkpoint has begun ──> write its next part
//!   a checkpoint is due    ──> begin it
//!   old rows               ──> truncate them
//!   new rows, many or old  ──> commit the ledger's digest, which every node compares with its own
//! ```
//! The ledger can only be truncated at a checkpoint, so eight are written per retention period. All progress is in the
//! state machine and in the ledger, so a new leader continues there. The ledger is read on blocking threads only. Rows
//! younger than the retention are deleted only if the ledger exceeds its maximum size.

use campanile_raft::runtime;
use std::collections::BTreeMap;
use std::time::Duration;

use campanile_core::command::{Operation, TruncateLedger, WriteCheckpoint};
use campanile_core::id::{LogIndex, ScheduleUid};
use campanile_core::state::{Checkpoint, RetentionState};
use campanile_core::time::{Span, Timestamp};
use campanile_storage::StorageError;
use campanile_storage::ledger::LedgerReader;
use tokio::time::Instant;

use super::handle::LeaderHandle;
use super::task::LeaderTask;
use crate::clock::Clock;
use crate::history::read_row;

/// Checkpoints per retention period. Rows can stay up to an eighth longer than the retention.
const CHECKPOINTS_PER_RETENTION: u64 = 8;
/// Maximum number of schedules in one entry of a checkpoint.
const CHECKPOINT_BATCH: u32 = 200;
/// Time after which the ledger is compared again if it has any new rows.
const CHECK_AFTER: Duration = Duration::from_secs(60);

/// How much of the ledger is kept, and how often it is maintained.
#[derive(Debug, Clone, Copy)]
pub struct Retention {
    /// Minimum age of the rows that are deleted, unless the ledger exceeds `max_bytes`.
    pub age: Span,
    /// Above this size, the oldest rows are deleted whatever their age.
    pub max_bytes: u64,
    /// Minimum time between two checkpoints. If the ledger grows fast, a sixtieth of it.
    pub min_checkpoint_interval: Span,
    /// Number of new rows after which the ledger is compared again.
    pub check_rows: u64,
    /// Time between two checks for work.
    pub poll_interval: Duration,
    /// Pause after each proposal, so that others are not blocked.
    pub pause: Duration,
}

impl Default for Retention {
    /// Returns 30 days, 8 GiB, and 10,000 rows between comparisons.
    fn default() -> Self {
        Self {
            age: Span::from_secs(30 * 24 * 60 * 60),
            max_bytes: 8 << 30,
            min_checkpoint_interval: Span::from_secs(60 * 60),
            check_rows: 10_000,
            poll_interval: Duration::from_secs(1),
            pause: Duration::from_millis(20),
        }
    }
}

/// The size of the ledger, as read on a blocking thread.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Size {
    /// Bytes of the rows that are kept.
    kept: u64,
    /// Bytes since the last checkpoint, or since the start of the ledger.
    since_checkpoint: u64,
    /// Time of the oldest row. Read only if there is no checkpoint yet.
    oldest_at: Option<Timestamp>,
}

/// Maintains the ledger while this node leads.
#[derive(Debug)]
pub struct LedgerMaintenance<O> {
    leader_handle: O,
    clock: Clock,
    ledger: LedgerReader,
    retention: Retention,
    /// Number of rows at the last comparison, and its time. `None` before the first one in this term.
    checked_at: Option<(u64, Instant)>,
    /// Caches the number of bytes before a log index, because reading it scans a segment.
    bytes_before: BTreeMap<LogIndex, u64>,
}

impl<O: LeaderHandle> LedgerMaintenance<O> {
    /// Creates the task for one term as leader.
    pub fn new(leader_handle: O, clock: Clock, ledger: LedgerReader, retention: Retention) -> Self {
        Self { leader_handle, clock, ledger, retention, checked_at: None, bytes_before: BTreeMap::new() }
    }
}

impl<O: LeaderHandle> LeaderTask for LedgerMaintenance<O> {
    /// Does the most urgent maintenance operation, or waits.
    async fn step(&mut self) {
        let wall = self.clock.now();
        if !self.leader_handle.clock_is_trusted(wall) {
            return tokio::time::sleep(self.retention.poll_interval).await;
        }
        if let Some(body) = self.due_check().await {
            return self.propose(body).await;
        }
        let view = self.leader_handle.state();
        let state = view.keeping().clone();
        if let Some(in_progress) = state.restating {
            return self.propose(checkpoint(Some(in_progress.after))).await;
        }
        match self.size(&state).await {
            Ok(size) => match self.decide(&state, size, wall.max(view.clock())) {
                Some(body) => self.propose(body).await,
                None => tokio::time::sleep(self.retention.poll_interval).await,
            },
            Err(error) => {
                tracing::warn!(%error, "cannot read the size of the ledger; no rows are deleted");
                tokio::time::sleep(self.retention.poll_interval).await;
            }
        }
    }
}

impl<O: LeaderHandle> LedgerMaintenance<O> {
    /// Returns the comparison to propose if enough rows are new. The first call in a term only asks the peers, because
    /// the `LeaderEpoch` entry already contains the digest.
    async fn due_check(&mut self) -> Option<Operation> {
        let rows = self.ledger.head().rows;
        let is_due = self.checked_at.is_none_or(|(checked, at)| {
            // A comparison writes a row itself, which must not trigger the next one.
            let is_old = rows > checked + 1 && at.elapsed() >= runtime::poll_interval(CHECK_AFTER);
            is_old || rows >= checked.saturating_add(self.retention.check_rows)
        });
        if !is_due {
            return None;
        }
        let is_first = self.checked_at.replace((rows, Instant::now())).is_none();
        self.leader_handle.compared_ledger_head().await.filter(|_| !is_first).map(Operation::CompareLedger)
    }

    /// Reads the sizes on a blocking thread.
    async fn size(&mut self, state: &RetentionState) -> Result<Size, StorageError> {
        let last_checkpoint = state.restated.last().map(|checkpoint| checkpoint.from);
        let floor = state.first_index;
        let indexes: Vec<LogIndex> = [Some(floor), last_checkpoint].into_iter().flatten().collect();
        self.bytes_before.retain(|index, _| indexes.contains(index));
        let missing: Vec<LogIndex> =
            indexes.iter().filter(|index| !self.bytes_before.contains_key(index)).copied().collect();
        let (ledger, read_oldest) = (self.ledger.clone(), last_checkpoint.is_none());
        let read = runtime::blocking(move || measure(&ledger, &missing, read_oldest)).await;
        // The panic hook has logged a panic. The next check measures again.
        let (found, oldest_at) = read.unwrap_or_else(|_| Ok((Vec::new(), None)))?;
        self.bytes_before.extend(found);
        let total = self.ledger.head().bytes;
        let behind =
            |index: &LogIndex| self.bytes_before.get(index).map_or(0, |before| total.saturating_sub(*before));
        let kept = behind(&floor);
        Ok(Size { kept, since_checkpoint: last_checkpoint.as_ref().map_or(kept, behind), oldest_at })
    }

    fn decide(&self, state: &RetentionState, size: Size, now: Timestamp) -> Option<Operation> {
        let retention = &self.retention;
        if let Some(before) = truncation_point(state, size, now, retention) {
            tracing::info!(%before, kept_bytes = size.kept, "deleting old ledger rows");
            return Some(Operation::TruncateLedger(TruncateLedger { before }));
        }
        let last_checkpoint_at = state.restated.last().map(|checkpoint| checkpoint.at).or(size.oldest_at)?;
        let interval = Span::from_millis(retention.age.as_millis() / CHECKPOINTS_PER_RETENTION)
            .max(retention.min_checkpoint_interval);
        let is_old = now.since(last_checkpoint_at) >= interval;
        // Checkpoints need space too. With a million schedules and a small limit they would otherwise never stop.
        let may_repeat =
            now.since(last_checkpoint_at).as_millis() >= retention.min_checkpoint_interval.as_millis() / 60;
        let is_large =
            may_repeat && size.since_checkpoint >= (retention.max_bytes / CHECKPOINTS_PER_RETENTION).max(1);
        (is_old || is_large).then(|| {
            tracing::debug!(bytes_since_checkpoint = size.since_checkpoint, "starting a ledger checkpoint");
            checkpoint(None)
        })
    }

    async fn propose(&self, body: Operation) {
        match self.leader_handle.propose(self.clock.now(), move |_, _| Some(body)).await {
            Ok(_) => {}
            Err(why) => tracing::debug!(%why, "ledger maintenance failed; retrying"),
        }
        tokio::time::sleep(self.retention.pause).await;
    }
}

const fn checkpoint(after: Option<Option<ScheduleUid>>) -> Operation {
    Operation::WriteCheckpoint(WriteCheckpoint { after, most: CHECKPOINT_BATCH })
}

/// Returns the first entry to keep if older rows can be deleted. That is the newest checkpoint older than the
/// retention. If there is none and the ledger is too large, it is the next checkpoint.
fn truncation_point(
    state: &RetentionState,
    size: Size,
    now: Timestamp,
    retention: &Retention,
) -> Option<LogIndex> {
    let later = || state.restated.iter().filter(|checkpoint| checkpoint.from > state.first_index);
    let is_old = |checkpoint: &&Checkpoint| now.since(checkpoint.at) >= retention.age;
    let by_age = later().filter(is_old).map(|checkpoint| checkpoint.from).next_back();
    by_age.or_else(|| later().map(|checkpoint| checkpoint.from).next().filter(|_| size.kept > retention.max_bytes))
}

/// The number of bytes before each log index, and the time of the oldest row.
type Measurement = (Vec<(LogIndex, u64)>, Option<Timestamp>);

/// Reads the bytes before each index from disk, and the time of the oldest row if `read_oldest` is true.
fn measure(ledger: &LedgerReader, indexes: &[LogIndex], read_oldest: bool) -> Result<Measurement, StorageError> {
    let bytes = |index: &LogIndex| Ok((*index, ledger.head_before(index.0)?.bytes));
    let found = indexes.iter().map(bytes).collect::<Result<_, StorageError>>()?;
    let first = if read_oldest { ledger.read(None, 1, 0)?.pop() } else { None };
    let oldest_at = first.and_then(|row| read_row(&row).ok()).map(|row| row.at);
    Ok((found, oldest_at))
}

#[cfg(test)]
mod tests;
