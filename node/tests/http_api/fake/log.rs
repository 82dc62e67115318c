//! The log of the in-memory cluster. It applies each entry at once, and writes the rows to a real ledger.

use std::collections::VecDeque;
use std::fs::OpenOptions;
use std::os::unix::fs::FileExt;
use std::sync::atomic::{AtomicI64, Ordering};
use std::sync::{Arc, Mutex};

use campanile_core::attempt::{AttemptReport, AttemptResult, Holder};
use campanile_core::command::{
    BeginAttempt, Command, LeaderEpoch, LeaseOps, Operation, SettleAttempt, TruncateLedger, WriteCheckpoint,
};
use campanile_core::event::{Event, EventRow};
use campanile_core::format::FormatVersion;
use campanile_core::id::{AttemptNumber, Epoch, LogIndex, NodeId, Term};
use campanile_core::machine::Machine;
use campanile_core::plan::{self, Planner};
use campanile_core::query;
use campanile_core::reply::Reply;
use campanile_core::time::{Span, Timestamp};
use campanile_raft::versioned;
use campanile_server::clock::skew::{ClockJump, ClockSkewPolicy};
use campanile_server::history::{HISTORY_KEYS, HistoryStore};
use campanile_server::output_store::{OutputLimits, OutputStore};
use campanile_storage::Kind;
use campanile_storage::ledger::{self, Install, Ledger};
use tokio::sync::watch;

use super::{Api, START};

/// A fault that affects one proposal.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Fault {
    /// The proposal is not sent.
    NotSent,
    /// It is committed, but the reply is lost.
    ReplyLost,
    /// It is lost, but the caller cannot know that.
    ProposalLost,
    /// Too many proposals are in flight.
    Busy,
}

/// The log with the applied state.
pub(crate) struct Log {
    pub(super) machine: Mutex<Arc<Machine>>,
    pub(super) ledger: Mutex<Ledger>,
    pub(super) clock: AtomicI64,
    /// How far one entry may advance the log's time.
    pub(crate) max_jump: Mutex<Span>,
    applied: watch::Sender<LogIndex>,
    pub(super) faults: Mutex<VecDeque<Fault>>,
    pub(super) proposals: Mutex<Vec<Operation>>,
    /// Maximum number of rows that one request scans.
    scan_limit: usize,
    dir: tempfile::TempDir,
}

impl Api {
    /// Returns the leader of a new cluster in which one request scans at most `rows` rows.
    pub(crate) fn with_scan_limit(rows: usize) -> Self {
        Self::on(Log::new(FormatVersion::NEWEST, rows), 1, None)
    }

    /// Returns the leader of a new cluster that writes this format version.
    pub(crate) fn at_version(version: u16) -> Self {
        Self::on(Log::new(FormatVersion(version), usize::MAX), 1, None)
    }

    /// Deletes the outputs that the leader has stored.
    pub(crate) fn remove_outputs(&self) {
        std::fs::remove_dir_all(self.log.dir.path().join("outputs-1")).unwrap();
    }
}

impl Log {
    pub(super) fn start() -> Arc<Self> {
        Self::new(FormatVersion::NEWEST, usize::MAX)
    }

    fn new(version: FormatVersion, scan_limit: usize) -> Arc<Self> {
        let dir = tempfile::tempdir().unwrap();
        let ledger = Ledger::open(&dir.path().join("ledger"), options()).unwrap();
        let log = Arc::new(Self {
            machine: Mutex::new(Arc::new(Machine::at_version(version))),
            ledger: Mutex::new(ledger),
            clock: AtomicI64::new(START),
            max_jump: Mutex::new(Span::from_millis(u64::MAX)),
            applied: watch::Sender::new(LogIndex(0)),
            faults: Mutex::default(),
            proposals: Mutex::default(),
            scan_limit,
            dir,
        });
        log.start_epoch();
        log
    }

    /// Makes node 1 the leader again.
    pub(crate) fn start_epoch(&self) {
        self.commit(|_, _| {
            Some(Operation::LeaderEpoch(LeaderEpoch {
                node: NodeId(1),
                incarnation: 1,
                term: Term(1),
                ledger: None,
                leaderless_since: None,
            }))
        });
    }

    pub(super) fn records(&self) -> HistoryStore {
        let reader = self.ledger.lock().unwrap().reader();
        HistoryStore::new(reader).with_scan_limit(self.scan_limit)
    }

    /// Returns the store for the outputs that are sent to a node.
    pub(super) fn outputs(self: &Arc<Self>, node: u64) -> OutputStore {
        let (clock, folder) = (self.clone(), self.dir.path().join(format!("outputs-{node}")));
        let limits = OutputLimits { max_size: 1 << 30, max_age: Span::from_secs(86_400) };
        OutputStore::new(folder, limits, Arc::new(move || clock.now()))
    }

    pub(crate) fn view(&self) -> Arc<Machine> {
        self.machine.lock().unwrap().clone()
    }

    pub(crate) fn now(&self) -> Timestamp {
        Timestamp::from_millis(self.clock.load(Ordering::SeqCst))
    }

    pub(super) fn jump(&self) -> Option<ClockJump> {
        let guard =
            ClockSkewPolicy { max_ahead: Span::from_secs(1), max_jump: *self.max_jump.lock().unwrap() };
        guard.jump(self.now(), self.view().clock())
    }

    /// Waits until an entry after `index` is committed.
    pub(crate) async fn applied_beyond(&self, index: LogIndex) {
        let _ = self.applied.subscribe().wait_for(|applied| *applied > index).await;
    }

    /// Advances the clock.
    pub(crate) fn pass(&self, span: Span) {
        self.clock.fetch_add(i64::try_from(span.as_millis()).unwrap(), Ordering::SeqCst);
    }

    /// Applies a fault to the next proposal.
    pub(crate) fn break_next(&self, fault: Fault) {
        self.faults.lock().unwrap().push_back(fault);
    }

    /// Returns the number of committed proposals of users.
    pub(crate) fn committed(&self) -> usize {
        self.proposals.lock().unwrap().len()
    }

    /// Commits the operation that `plan` returns.
    pub(crate) fn commit(
        &self,
        plan: impl FnOnce(Timestamp, &Machine) -> Option<Operation>,
    ) -> Option<Reply> {
        let mut machine = self.machine.lock().unwrap();
        let at = self.now().max(machine.clock());
        let body = plan(at, &machine)?;
        let index = LogIndex(machine.applied().0 + 1);
        let epoch = if matches!(body, Operation::LeaderEpoch(_)) { Epoch(0) } else { machine.epoch() };
        let command = Command { at, epoch, body };
        let mut next = Machine::clone(&machine);
        let (reply, rows) = next.apply(index, &command);
        let rows: Vec<Vec<u8>> = rows
            .iter()
            .map(|row| versioned::encode(Kind::Event, machine.format_level(), row).unwrap())
            .collect();
        self.ledger.lock().unwrap().append(index.0, &rows).unwrap();
        *machine = Arc::new(next);
        self.applied.send_replace(index);
        Some(reply)
    }

    /// Continues at a much higher index, like the log of a restored cluster.
    pub(crate) fn skip_indexes(&self) {
        let mut machine = self.machine.lock().unwrap();
        let mut next = Machine::clone(&machine);
        next.pass(LogIndex(machine.applied().0 + (1 << 36)));
        *machine = Arc::new(next);
    }

    /// Commits an entry with `rows` additional rows.
    pub(crate) fn fill(&self, rows: u64) {
        let mut machine = self.machine.lock().unwrap();
        let index = LogIndex(machine.applied().0 + 1);
        let epoch = LeaderEpoch {
            node: NodeId(1),
            incarnation: index.0,
            term: Term(index.0),
            ledger: None,
            leaderless_since: None,
        };
        let command = Command { at: machine.clock(), epoch: Epoch(0), body: Operation::LeaderEpoch(epoch) };
        let mut next = Machine::clone(&machine);
        let (_, mut events) = next.apply(index, &command);
        events.extend(
            (0..rows).map(|n| EventRow {
                at: command.at,
                event: Event::CheckpointCompleted { from: LogIndex(n) },
            }),
        );
        let bytes: Vec<Vec<u8>> = events
            .iter()
            .map(|row| versioned::encode(Kind::Event, machine.format_level(), row).unwrap())
            .collect();
        self.ledger.lock().unwrap().append(index.0, &bytes).unwrap();
        *machine = Arc::new(next);
        self.applied.send_replace(index);
    }

    /// Decides what is due.
    pub(crate) fn tick(&self) {
        let mut planner = Planner::new(plan::PlannerOptions::default());
        while self.commit(|at, machine| planner.tick(machine, at).map(Operation::Tick)).is_some() {}
    }

    /// Makes all rows of the ledger unreadable.
    pub(crate) fn damage_ledger(&self) {
        for segment in self.ledger.lock().unwrap().reader().segments() {
            let file = OpenOptions::new().write(true).open(segment.path).unwrap();
            // The header stays valid.
            file.write_all_at(&vec![0xff; segment.bytes as usize - 59], 59).unwrap();
        }
    }

    /// Deletes all rows of the ledger.
    pub(crate) fn drop_all_rows(&self) {
        self.ledger.lock().unwrap().drop_prefix(self.view().applied().0 + 1);
    }

    /// Deletes the rows of entries before `index`.
    pub(crate) fn drop_before(&self, index: u64) {
        self.ledger.lock().unwrap().drop_prefix(index);
    }

    /// Replaces the ledger with one that begins at `from`, as after a snapshot from a peer.
    pub(crate) fn install_snapshot(&self, from: u64) {
        let mut ledger = self.ledger.lock().unwrap();
        let reader = ledger.reader();
        let base = reader.head_before(from).unwrap();
        let dir = self.dir.path().join("ledger");
        let mut install = Install::begin(&dir, options(), base).unwrap();
        install.push(&reader.read_with_dropped(base.position, usize::MAX, usize::MAX).unwrap()).unwrap();
        ledger.adopt(install.stage().unwrap()).unwrap();
    }

    /// Writes a checkpoint, and deletes all older rows.
    pub(crate) fn checkpoint_and_truncate(&self) {
        self.commit(|_, _| Some(Operation::WriteCheckpoint(WriteCheckpoint { after: None, most: 10_000 })));
        let before = self.view().keeping().restated.last().unwrap().from;
        self.commit(|_, _| Some(Operation::TruncateLedger(TruncateLedger { before })));
        self.ledger.lock().unwrap().drop_prefix(before.0);
    }

    /// Begins an attempt for every firing that is ready.
    pub(crate) fn begin(&self) -> Vec<BeginAttempt> {
        let mut items = Vec::new();
        self.commit(|at, machine| {
            items = query::work_now(machine, at)
                .into_iter()
                .map(|firing| BeginAttempt {
                    firing: firing.id,
                    attempt: AttemptNumber(firing.attempt.0 + 1),
                    ttl: Span::from_secs(30),
                })
                .collect();
            Some(Operation::LeaseOps(LeaseOps::begin(Holder::Node(NodeId(1)), items.clone())))
        });
        items
    }

    /// Begins an attempt for every firing that is ready, and settles it with this result.
    pub(crate) fn work(&self, result: AttemptResult) {
        let items = self.begin();
        self.settle(&items, result);
    }

    /// Settles attempts with this result.
    pub(crate) fn settle(&self, items: &[BeginAttempt], result: AttemptResult) {
        let settled = |item: &BeginAttempt| SettleAttempt {
            firing: item.firing,
            attempt: item.attempt,
            report: AttemptReport {
                result,
                sent_at: self.now(),
                status: Some(if result == AttemptResult::Succeeded { 200 } else { 500 }),
                error: if result == AttemptResult::Succeeded { "".into() } else { "status 500".into() },
                output: "done".into(),
            },
        };
        let items = items.iter().map(settled).collect();
        self.commit(|_, _| Some(Operation::LeaseOps(LeaseOps::settle(items))));
    }
}

fn options() -> ledger::Options {
    ledger::Options { keys: HISTORY_KEYS, ..ledger::Options::default() }
}
