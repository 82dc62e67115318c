//! Streams the ledger to a reader: every row once and in order, from any position.
//!
//! ```text
//!   reader takes ──▶ next page after its cursor ──▶ rows
//!        ▲                      │ none yet
//!        └── event ◀─ new log entry, or 15 s without rows, or this node stops
//! ```
//! The reader drives the stream: the next page is read only after the previous one was taken. A slow reader costs one
//! page of memory and one permit. Only rows of applied entries are sent, so no row is ever taken back. A node that is
//! behind the reader's position waits until it has caught up.

pub mod ledger_export;

use std::sync::Arc;
use std::time::Duration;

use campanile_api::ledger::LedgerRow;
use campanile_api::problem::{Code, Problem};
use campanile_storage::ledger::Position;
use tokio::sync::Semaphore;
use tokio::time::{Instant, sleep_until};

use super::replica::{Replica, stopping};
use super::team::{RequestSlots, Slot};
use crate::history::HistoryStore;
use crate::history::event_filter::EventFilter;
use crate::history::tail::{FilteredBatch, LedgerCursor};

/// Maximum number of open streams of one team on a node.
pub const MAX_STREAMS: usize = 256;
/// A reader that is more than this many rows behind gets [`StreamEvent::Lagging`].
pub const LAG_THRESHOLD: u64 = 10_000;
/// Rows that arrive within this time are read together. Readers do not notice the delay, and 256 of them cost little.
const COALESCE_WINDOW: Duration = Duration::from_millis(20);
/// Number of filtered rows after which a reader gets its new position.
const PROGRESS_ROWS: usize = 1_000;

/// The open streams and the running exports of this node.
pub struct LedgerStreams {
    replica: Arc<Replica>,
    history: HistoryStore,
    slots: RequestSlots,
    exports: Arc<Semaphore>,
}

/// The start of a stream.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum StreamStart {
    /// The oldest row that is kept.
    Oldest,
    /// The next row that this node writes.
    Now,
    /// After a position. This node may not have reached it yet.
    After(Position),
}

#[derive(Debug)]
pub enum StreamEvent {
    /// The next rows, at least one.
    Rows(Vec<LedgerRow>),
    /// The reader's new position. There were only rows that the filter removes.
    Progress(Position),
    /// The reader is slow. About this many rows are waiting for it.
    Lagging(u64),
    /// There were no rows for a while.
    KeepAlive,
    /// Retention has deleted the next rows. The stream ends.
    Expired,
}

/// A reader's stream.
pub struct LedgerStream {
    replica: Arc<Replica>,
    history: HistoryStore,
    cursor: LedgerCursor,
    filter: EventFilter,
    /// Time of the last read.
    read_at: Option<Instant>,
    /// Number of rows since the reader last got its position.
    unreported_rows: usize,
    /// The lag that was last reported to the reader, in rows.
    behind: u64,
    pending: Option<StreamEvent>,
    ended: bool,
    _slot: Slot,
}

impl LedgerStreams {
    pub(super) fn new(replica: Arc<Replica>, history: HistoryStore) -> Self {
        let exports = Arc::new(Semaphore::new(ledger_export::MAX_EXPORTS));
        Self { replica, history, slots: RequestSlots::new(MAX_STREAMS), exports }
    }

    /// Opens a stream.
    ///
    /// Fails with `watch_expired` if retention has deleted the start, `rate_limited` if too many streams are open, or
    /// `not_ready` if this node stops.
    pub async fn open(&self, start: StreamStart, event_filter: EventFilter) -> Result<LedgerStream, Problem> {
        if self.replica.stopping.is_cancelled() {
            return Err(stopping());
        }
        let slot = self.slots.try_acquire().ok_or_else(|| {
            Problem::new(
                Code::RateLimited,
                "this node has too many open streams; close one, or use another node",
            )
        })?;
        let bookmark = match start {
            StreamStart::Oldest => LedgerCursor::OLDEST,
            StreamStart::Now => self.history.end(),
            StreamStart::After(position) => LedgerCursor::after(position),
        };
        self.history.check_retained(bookmark).await?;
        Ok(LedgerStream {
            replica: Arc::clone(&self.replica),
            history: self.history.clone(),
            cursor: bookmark,
            filter: event_filter,
            read_at: None,
            unreported_rows: 0,
            behind: 0,
            pending: None,
            ended: false,
            _slot: slot,
        })
    }
}

impl LedgerStream {
    /// Waits for the next event. Returns `None` if this node stops, loses its quorum or cannot read its ledger.
    ///
    /// Not cancel safe: rows that were read are lost. Drop the stream after a cancelled call.
    pub async fn next(&mut self) -> Option<StreamEvent> {
        if let Some(event) = self.pending.take() {
            return Some(event);
        }
        if self.ended {
            return None;
        }
        let replica = Arc::clone(&self.replica);
        let event = tokio::select! {
            biased;
            () = replica.stopping.cancelled() => None,
            event = replica.unless_quorum_lost(self.wait_for_more()) => event.ok().flatten(),
        };
        self.ended = matches!(event, None | Some(StreamEvent::Expired));
        event
    }

    async fn wait_for_more(&mut self) -> Option<StreamEvent> {
        let quiet = Instant::now() + self.replica.options.keepalive_interval;
        loop {
            let machine = self.replica.cluster.state();
            let applied = machine.applied();
            let event_filter = std::mem::take(&mut self.filter);
            let shown = match self.history.follow(machine, self.cursor, event_filter).await {
                Ok((event_filter, shown)) => {
                    self.filter = event_filter;
                    shown
                }
                Err(problem) => {
                    tracing::error!(detail = problem.detail, "ledger stream failed");
                    return None;
                }
            };
            self.read_at = Some(Instant::now());
            let Some(shown) = shown else { return Some(StreamEvent::Expired) };
            let is_caught_up = shown.read == 0;
            if let Some(event) = self.take(shown) {
                return Some(event);
            }
            if is_caught_up {
                let replica = Arc::clone(&self.replica);
                tokio::select! {
                    biased;
                    () = sleep_until(quiet) => return Some(self.position_event().unwrap_or(StreamEvent::KeepAlive)),
                    () = replica.cluster.wait_applied(applied) => self.coalesce().await,
                }
            }
        }
    }

    /// Moves the cursor past a page. Returns the event for the reader, if there is one.
    fn take(&mut self, shown: FilteredBatch) -> Option<StreamEvent> {
        self.cursor = shown.cursor;
        let behind = self.lag_event(shown.left).map(StreamEvent::Lagging);
        if shown.rows.is_empty() {
            self.unreported_rows += shown.read;
            return behind.or_else(|| {
                (self.unreported_rows >= PROGRESS_ROWS).then(|| self.position_event()).flatten()
            });
        }
        // Rows after the last matching one were filtered too. The next page or the next pause reports the position
        // after them.
        self.unreported_rows = usize::from(self.ends_with_filtered_rows(&shown.rows));
        let rows = StreamEvent::Rows(shown.rows);
        match behind {
            None => Some(rows),
            Some(behind) => {
                self.pending = Some(rows);
                Some(behind)
            }
        }
    }

    fn ends_with_filtered_rows(&self, rows: &[LedgerRow]) -> bool {
        let last = rows.last().map(|row| row.position.as_str());
        self.cursor.position.map(|position| position.to_string()).as_deref() != last
    }

    /// Returns the lag if the reader must be notified: when it exceeds the threshold, and again each time it doubles.
    fn lag_event(&mut self, left: u64) -> Option<u64> {
        if left <= LAG_THRESHOLD {
            self.behind = 0;
            return None;
        }
        if self.behind > 0 && left < self.behind.saturating_mul(2) {
            return None;
        }
        self.behind = left;
        Some(left)
    }

    /// Returns the position if it has changed since the reader last got it.
    fn position_event(&mut self) -> Option<StreamEvent> {
        let unreported_rows = std::mem::take(&mut self.unreported_rows);
        self.cursor.position.filter(|_| unreported_rows > 0).map(StreamEvent::Progress)
    }

    /// Waits a moment, so that several rows are read together.
    async fn coalesce(&self) {
        if let Some(read_at) = self.read_at {
            sleep_until(read_at + COALESCE_WINDOW).await;
        }
    }
}
