//! The log. It applies each entry at once, and keeps the state after each.

use std::sync::atomic::{AtomicI64, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};

use campanile_core::machine::Machine;
use campanile_core::machine::command::{Command, Operation};
use campanile_core::model::event::{Event, EventRow};
use campanile_core::model::reply::Reply;
use campanile_core::primitives::format::FormatVersion;
use campanile_core::primitives::id::{Epoch, LogIndex, NodeId};
use campanile_core::primitives::time::{Span, Timestamp};
use campanile_raft::runtime::watch;
use campanile_raft::versioned;
use campanile_storage::ledger::Ledger;

use super::faults::Faults;

/// The log with the applied states.
pub(crate) struct Log {
    states: Mutex<Vec<Arc<Machine>>>,
    events: Mutex<Vec<Event>>,
    applied: watch::Sender<LogIndex>,
    /// The node that leads, and the epoch in which it began.
    pub(super) leader: Mutex<Option<(NodeId, Epoch)>>,
    /// The earliest time that an entry may carry, in milliseconds. Only the test advances it.
    clock: AtomicI64,
    /// The latest such time. It represents the peers' clocks, for a leader that is ahead.
    pub(crate) latest: AtomicI64,
    /// How far one entry may advance the log's time.
    pub(crate) max_jump: Mutex<Span>,
    /// Maximum number of parts in a tick. A larger one does not fit a log entry.
    pub(crate) largest_tick: AtomicUsize,
    /// True if other tasks run before each proposal, as with a real log.
    pub(crate) yields: bool,
    /// The faults of the next proposals, whoever makes them.
    pub(crate) faults: Faults,
    pub(super) proposals: AtomicUsize,
    /// The number of applied reports.
    pub(crate) settles: AtomicUsize,
    /// Without it, the events are only in memory.
    pub(crate) disk: Option<Disk>,
}

/// A real ledger in a temporary directory.
pub(crate) struct Disk {
    pub(crate) ledger: Mutex<Ledger>,
    /// Maximum number of rows that one request scans.
    pub(crate) scan_limit: usize,
    pub(crate) dir: tempfile::TempDir,
}

impl Log {
    /// Returns an empty log without a leader. Its clock is at `start`.
    pub(crate) fn new(version: FormatVersion, start: Timestamp, disk: Option<Disk>) -> Self {
        Self {
            states: Mutex::new(vec![Arc::new(Machine::at_version(version))]),
            events: Mutex::default(),
            applied: watch::Sender::new(LogIndex(0)),
            leader: Mutex::default(),
            clock: AtomicI64::new(start.as_millis()),
            latest: AtomicI64::new(i64::MAX),
            max_jump: Mutex::new(Span::from_millis(u64::MAX)),
            largest_tick: AtomicUsize::new(usize::MAX),
            yields: false,
            faults: Faults::default(),
            proposals: AtomicUsize::new(0),
            settles: AtomicUsize::new(0),
            disk,
        }
    }

    pub(crate) fn view(&self) -> Arc<Machine> {
        self.states.lock().unwrap().last().unwrap().clone()
    }

    /// Returns the state machine of a node that has applied entries up to `index`.
    pub(super) fn view_at(&self, index: u64) -> Arc<Machine> {
        self.states.lock().unwrap().iter().rfind(|state| state.applied().0 <= index).unwrap().clone()
    }

    pub(crate) fn events(&self) -> Vec<Event> {
        self.events.lock().unwrap().clone()
    }

    pub(crate) fn changes(&self) -> watch::Receiver<LogIndex> {
        self.applied.subscribe()
    }

    /// Returns the number of committed proposals. Direct commits do not count.
    pub(crate) fn committed(&self) -> usize {
        self.proposals.load(Ordering::SeqCst)
    }

    pub(crate) fn now(&self) -> Timestamp {
        Timestamp::from_millis(self.clock.load(Ordering::SeqCst))
    }

    /// Advances the clock.
    pub(crate) fn pass(&self, span: Span) {
        self.clock.fetch_add(i64::try_from(span.as_millis()).unwrap(), Ordering::SeqCst);
    }

    /// Commits the operation that `plan` returns, without faults and limits.
    pub(crate) fn commit(
        &self,
        plan: impl FnOnce(Timestamp, &Machine) -> Option<Operation>,
    ) -> Option<Reply> {
        self.append(self.now(), Vec::new(), plan)
    }

    /// Commits like consensus: with the log's time or a later one, and the new state before the reply. The entry has
    /// the `extra` events after its own.
    pub(crate) fn append(
        &self,
        now: Timestamp,
        extra: Vec<Event>,
        plan: impl FnOnce(Timestamp, &Machine) -> Option<Operation>,
    ) -> Option<Reply> {
        let mut states = self.states.lock().unwrap();
        let machine = states.last().unwrap();
        let at = now.min(Timestamp::from_millis(self.latest.load(Ordering::SeqCst))).max(machine.clock());
        let body = plan(at, machine)?;
        if let Operation::LeaseOps(work) = &body {
            self.settles.fetch_add(work.settles.len(), Ordering::SeqCst);
        }
        let index = LogIndex(machine.applied().0 + 1);
        let epoch = if matches!(body, Operation::LeaderEpoch(_)) { Epoch(0) } else { machine.epoch() };
        let mut next = Machine::clone(machine);
        let (reply, mut rows) = next.apply(index, &Command { at, epoch, body });
        rows.extend(extra.into_iter().map(|event| EventRow { at, event }));
        if let Some(disk) = &self.disk {
            let encode = |row| versioned::encode_row(machine.format_level(), row).unwrap();
            let rows: Vec<Vec<u8>> = rows.iter().map(encode).collect();
            disk.ledger.lock().unwrap().append(index.0, &rows).unwrap();
        }
        self.events.lock().unwrap().extend(rows.into_iter().map(|row| row.event));
        states.push(Arc::new(next));
        self.applied.send_replace(index);
        Some(reply)
    }

    /// Continues at a much higher index, like the log of a restored cluster.
    pub(crate) fn skip_indexes(&self) {
        let mut next = Machine::clone(&self.view());
        next.pass(LogIndex(next.applied().0 + (1 << 36)));
        self.states.lock().unwrap().push(Arc::new(next));
    }
}
