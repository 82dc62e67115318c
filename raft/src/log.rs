//! Implements openraft's log storage with the log of `campanile-storage`.
//!
//! This only encodes entries and waits for results. Order, durability, group commit and the cached tail are part of
//! storage. A failed write makes the log unusable. The callback reports that to openraft, which stops, and so does the
//! node.

use std::fmt::Debug;
use std::io;
use std::ops::{Bound, Range, RangeBounds};
use std::time::Duration;

use bytes::Bytes;
use campanile_storage::StorageError;
use campanile_storage::log::{Bounds, Log, OnDurable, QueueFull};
use openraft::async_runtime::OneshotSender;
use openraft::storage::{IOFlushed, RaftLogStorage};
use openraft::type_config::TypeConfigExt;
use openraft::{LogState, OptionalSend, RaftLogReader};

use crate::encoding;
use crate::runtime;
use crate::steps::{Stage, StepTimes};
use crate::types::{Entry, LogId, Payload, TypeConfig, Vote};
use crate::write_timer::WriteTimer;

/// A log that has written nothing for this long is idle.
const IDLE_AFTER: Duration = Duration::from_millis(500);

/// Openraft's view of a [`Log`]. Clones share the log.
#[derive(Clone)]
pub struct LogAdapter {
    log: Log,
    /// See [`crate::Limits::append_bytes`].
    append_bytes: usize,
    pub(crate) steps: StepTimes,
    pub(crate) writes: WriteTimer,
}

impl LogAdapter {
    pub fn new(log: Log, append_bytes: usize) -> Self {
        Self { log, append_bytes, steps: StepTimes::default(), writes: WriteTimer::default() }
    }

    /// Returns the entries of `range` up to `max_bytes`, but at least one if the first exists. Fails if the result is
    /// not the beginning of `range`: openraft checks that only in debug builds.
    fn read(&self, range: Range<u64>, max_bytes: usize) -> Result<Vec<Entry>, io::Error> {
        let stored = self.log.read_range(range.clone(), max_bytes).map_err(io::Error::other)?;
        stored.iter().zip(range).map(|((_, bytes), index)| read_entry(index, bytes)).collect()
    }
}

/// Stores the commit position of an idle log. A node that restarts without a quorum applies only the entries up to the
/// stored position, so its backup would lack the last acknowledged write, however long ago that was. A log that waits for a
/// slow write is not idle: a further sync would delay the next entries.
pub(crate) async fn flush_commit_position(log: Log, writes: WriteTimer) {
    let mut batches = log.stats().batches;
    loop {
        tokio::time::sleep(runtime::poll_interval(IDLE_AFTER)).await;
        let before = std::mem::replace(&mut batches, log.stats().batches);
        if batches == before && !writes.is_pending() {
            log.flush_committed();
        }
    }
}

/// Part of the mutant in which a restarted leader continues its term. openraft always campaigns for the next term, so
/// the stored vote is moved back by one. [`crate::transport::link`] then grants the votes.
pub(crate) fn forget_own_term(log: &Log, node: u64) {
    let vote = log.vote().and_then(|bytes| encoding::decode_vote(&bytes).ok());
    if let Some(led) = vote.filter(|vote| vote.committed && vote.leader_id.voted_for == node) {
        let earlier = Vote::new_committed(led.leader_id.term.saturating_sub(1), node);
        log.save_vote(encoding::encode_vote(&earlier), Box::new(|_| ()));
    }
}

fn read_entry(index: u64, bytes: &Bytes) -> Result<Entry, io::Error> {
    let entry = encoding::decode_entry(bytes).map_err(io::Error::other)?;
    if entry.log_id.index != index {
        return Err(io::Error::other(format!(
            "the log returned entry {} instead of {index}",
            entry.log_id.index
        )));
    }
    Ok(entry)
}

fn mark(bytes: &Bytes) -> Result<LogId, io::Error> {
    encoding::decode_log_id(bytes).map_err(io::Error::other)
}

impl RaftLogReader<TypeConfig> for LogAdapter {
    async fn try_get_log_entries<RB: RangeBounds<u64> + Clone + Debug + OptionalSend>(
        &mut self,
        range: RB,
    ) -> Result<Vec<Entry>, io::Error> {
        let start = match range.start_bound() {
            Bound::Included(index) => *index,
            Bound::Excluded(index) => index + 1,
            Bound::Unbounded => 0,
        };
        let end = match range.end_bound() {
            Bound::Included(index) => index + 1,
            Bound::Excluded(index) => *index,
            Bound::Unbounded => u64::MAX,
        };
        // openraft expects the part of the range that is in the log.
        let Bounds { first: Some(first), last: Some(last), .. } = self.log.bounds() else {
            return Ok(Vec::new());
        };
        let range = start.max(first)..end.min(last + 1);
        if range.is_empty() {
            return Ok(Vec::new());
        }
        let entries = self.read(range.clone(), usize::MAX)?;
        // It would count the missing entries as applied.
        if entries.len() as u64 != range.end - range.start {
            return Err(io::Error::other(format!(
                "the log returned only {} of the entries {range:?}",
                entries.len()
            )));
        }
        Ok(entries)
    }

    async fn limited_get_log_entries(&mut self, start: u64, end: u64) -> Result<Vec<Entry>, io::Error> {
        self.read(start..end, self.append_bytes)
    }

    async fn read_vote(&mut self) -> Result<Option<Vote>, io::Error> {
        self.log.vote().map(|bytes| encoding::decode_vote(&bytes).map_err(io::Error::other)).transpose()
    }
}

impl RaftLogStorage<TypeConfig> for LogAdapter {
    type LogReader = Self;

    async fn get_log_state(&mut self) -> Result<LogState<TypeConfig>, io::Error> {
        let last_purged_log_id = self.log.purged().map(|(_, bytes)| mark(&bytes)).transpose()?;
        let last = self.log.last().map_err(io::Error::other)?;
        let last = last.map(|(index, bytes)| read_entry(index, &bytes)).transpose()?;
        Ok(LogState {
            last_purged_log_id,
            last_log_id: last.map(|entry| entry.log_id).or(last_purged_log_id),
        })
    }

    async fn get_log_reader(&mut self) -> Self {
        self.clone()
    }

    async fn save_vote(&mut self, vote: &Vote) -> Result<(), io::Error> {
        let bytes = encoding::encode_vote(vote);
        durable(|done| self.log.save_vote(bytes, self.writes.measure(done))).await
    }

    async fn save_committed(&mut self, committed: Option<LogId>) -> Result<(), io::Error> {
        if let Some(committed) = committed {
            self.steps.reach(Stage::Committed, committed.index);
            self.log.save_committed(encoding::encode_log_id(committed));
        }
        Ok(())
    }

    async fn read_committed(&mut self) -> Result<Option<LogId>, io::Error> {
        let Some(bytes) = self.log.committed() else { return Ok(None) };
        let committed = mark(&bytes)?;
        // Releases up to 0.1.0 could store the position before its entries. Those that did reach the disk are committed
        // too, because a truncation is durable before the next append. The leader sends the others again.
        let last = self.get_log_state().await?.last_log_id;
        Ok(last.map(|last| if last.index < committed.index { last } else { committed }))
    }

    async fn append<I>(&mut self, entries: I, callback: IOFlushed<TypeConfig>) -> Result<(), io::Error>
    where
        I: IntoIterator<Item = Entry> + OptionalSend,
        I::IntoIter: OptionalSend,
    {
        let entries: Vec<Entry> = entries.into_iter().collect();
        let last = entries.last().map_or(0, |entry| entry.log_id.index);
        if let Some(first) = entries.first() {
            let proposed_at = match &first.payload {
                Payload::Normal(proposal) => proposal.proposed_at,
                Payload::Blank | Payload::Membership(_) => None,
            };
            self.steps.begin(first.log_id.index, last, proposed_at);
        }
        let mut entries: Vec<_> =
            entries.into_iter().map(|entry| (entry.log_id.index, encoding::encode_entry(&entry))).collect();
        let steps = self.steps.clone();
        let mut done = self.writes.measure(Box::new(move |result| {
            steps.reach(Stage::Durable, last);
            callback.io_completed(result.map_err(io::Error::other));
        }));
        while let Err(busy) = self.log.append(entries, done) {
            // The disk is too slow. openraft waits here, and every proposal with it: this is intended backpressure.
            QueueFull { entries, done } = busy;
            let (has_capacity, wait) = TypeConfig::oneshot();
            self.log.on_capacity(Box::new(|| {
                let _ = has_capacity.send(());
            }));
            let _ = wait.await;
        }
        self.steps.reach(Stage::Accepted, last);
        // Lets the requests that are ready propose first, so that they share the next append.
        runtime::yield_while_busy().await;
        Ok(())
    }

    async fn truncate_after(&mut self, last: Option<LogId>) -> Result<(), io::Error> {
        let from = last.map_or(0, |id| id.index + 1);
        durable(|done| self.log.truncate_from(from, self.writes.measure(done))).await
    }

    async fn purge(&mut self, upto: LogId) -> Result<(), io::Error> {
        // Do not wait: openraft's core would block for a sync that guarantees nothing. If the purge fails, the log
        // becomes unusable, and the next append reports that.
        self.log.purge_to(upto.index, encoding::encode_log_id(upto), Box::new(|_| ()));
        Ok(())
    }
}

/// Waits for the result of a write.
async fn durable(write: impl FnOnce(OnDurable)) -> Result<(), io::Error> {
    let (sender, receiver) = TypeConfig::oneshot();
    write(Box::new(|result| {
        let _ = sender.send(result);
    }));
    let result: Result<(), StorageError> = receiver.await.unwrap_or(Err(StorageError::Closed));
    result.map_err(io::Error::other)
}
