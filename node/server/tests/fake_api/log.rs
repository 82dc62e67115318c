//! Gives the log of the fake cluster a real ledger, and commits what the leader's tasks and the dispatcher would.

use std::fs::OpenOptions;
use std::os::unix::fs::FileExt;
use std::sync::{Arc, Mutex, MutexGuard};

use campanile_core::machine::command::{
    BeginAttempt, LeaderEpoch, LeaseOps, Operation, SettleAttempt, TruncateLedger, WriteCheckpoint,
};
use campanile_core::model::attempt::{AttemptReport, AttemptResult, Holder};
use campanile_core::model::event::Event;
use campanile_core::plan::{self, Planner};
use campanile_core::primitives::format::FormatVersion;
use campanile_core::primitives::id::{AttemptNumber, LogIndex, NodeId, Term};
use campanile_core::primitives::time::{Span, Timestamp};
use campanile_core::query;
use campanile_server::disk::output_store::{OutputLimits, OutputStore};
use campanile_server::history::{HISTORY_KEYS, HistoryStore};
use campanile_storage::ledger::{self, Install, Ledger};

use super::{Api, START};
use crate::fake_cluster::log::{Disk, Log};

impl Api {
    /// Deletes the outputs that the leader has stored.
    pub(crate) fn remove_outputs(&self) {
        std::fs::remove_dir_all(self.log.disk().dir.path().join("outputs-1")).unwrap();
    }
}

impl Log {
    pub(super) fn start() -> Arc<Self> {
        Self::on_disk(FormatVersion::NEWEST, usize::MAX)
    }

    /// Returns a log that node 1 leads.
    pub(super) fn on_disk(version: FormatVersion, scan_limit: usize) -> Arc<Self> {
        let dir = tempfile::tempdir().unwrap();
        let ledger = Mutex::new(Ledger::open(&dir.path().join("ledger"), options()).unwrap());
        let log = Self::new(version, Timestamp::from_millis(START), Some(Disk { ledger, scan_limit, dir }));
        log.elect(1);
        Arc::new(log)
    }

    fn disk(&self) -> &Disk {
        self.disk.as_ref().unwrap()
    }

    fn ledger(&self) -> MutexGuard<'_, Ledger> {
        self.disk().ledger.lock().unwrap()
    }

    pub(super) fn records(&self) -> HistoryStore {
        HistoryStore::new(self.ledger().reader()).with_scan_limit(self.disk().scan_limit)
    }

    /// Returns the store for the outputs that are sent to a node.
    pub(super) fn outputs(self: &Arc<Self>, node: u64) -> OutputStore {
        let (clock, folder) = (self.clone(), self.disk().dir.path().join(format!("outputs-{node}")));
        let limits = OutputLimits { max_size: 1 << 30, max_age: Span::from_secs(86_400) };
        OutputStore::new(folder, limits, Arc::new(move || clock.now()))
    }

    /// Commits an entry with `rows` additional rows. The log's time stays.
    pub(crate) fn fill(&self, rows: u64) {
        let events = (0..rows).map(|n| Event::CheckpointCompleted { from: LogIndex(n) }).collect();
        self.append(Timestamp::EPOCH, events, |_, machine| {
            let index = machine.applied().0 + 1;
            let (node, term) = (NodeId(1), Term(index));
            let start = LeaderEpoch { node, incarnation: index, term, ledger: None, leaderless_since: None };
            Some(Operation::LeaderEpoch(start))
        });
    }

    /// Decides what is due.
    pub(crate) fn tick(&self) {
        let mut planner = Planner::new(plan::PlannerOptions::default());
        while self.commit(|at, machine| planner.tick(machine, at).map(Operation::Tick)).is_some() {}
    }

    /// Makes all rows of the ledger unreadable.
    pub(crate) fn damage_ledger(&self) {
        for segment in self.ledger().reader().segments() {
            let file = OpenOptions::new().write(true).open(segment.path).unwrap();
            // The header stays valid.
            file.write_all_at(&vec![0xff; segment.bytes as usize - 59], 59).unwrap();
        }
    }

    /// Deletes all rows of the ledger.
    pub(crate) fn drop_all_rows(&self) {
        self.ledger().drop_prefix(self.view().applied().0 + 1);
    }

    /// Deletes the rows of entries before `index`.
    pub(crate) fn drop_before(&self, index: u64) {
        self.ledger().drop_prefix(index);
    }

    /// Replaces the ledger with one that begins at `from`, as after a snapshot from a peer.
    pub(crate) fn install_snapshot(&self, from: u64) {
        let mut ledger = self.ledger();
        let mut scan = ledger.reader().scan();
        let base = scan.skip_to(from).unwrap();
        let dir = self.disk().dir.path().join("ledger");
        let mut install = Install::begin(&dir, options(), base).unwrap();
        install.push(&scan.next_page(ledger.head(), usize::MAX).unwrap()).unwrap();
        ledger.adopt(install.stage().unwrap()).unwrap();
    }

    /// Writes a checkpoint, and deletes all older rows.
    pub(crate) fn checkpoint_and_truncate(&self) {
        self.commit(|_, _| Some(Operation::WriteCheckpoint(WriteCheckpoint { after: None, most: 10_000 })));
        let before = self.view().keeping().restated.last().unwrap().from;
        self.commit(|_, _| Some(Operation::TruncateLedger(TruncateLedger { before })));
        self.ledger().drop_prefix(before.0);
    }

    /// Begins an attempt for every firing that is ready.
    pub(crate) fn begin(&self) -> Vec<BeginAttempt> {
        let mut items = Vec::new();
        self.commit(|at, machine| {
            items = query::work_now(machine, at)
                .into_iter()
                .map(|firing| BeginAttempt {
                    revision: Default::default(),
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
        self.settle_after(items, result, Span::ZERO);
    }

    /// Ends attempts whose requests were sent some time ago.
    pub(crate) fn settle_after(&self, items: &[BeginAttempt], result: AttemptResult, duration: Span) {
        let settled = |item: &BeginAttempt| {
            SettleAttempt::new(
                item.firing,
                item.attempt,
                AttemptReport {
                    result,
                    sent_at: self.now() - duration,
                    status: Some(if result == AttemptResult::Succeeded { 200 } else { 500 }),
                    error: if result == AttemptResult::Succeeded { "".into() } else { "no database".into() },
                    output: "done".into(),
                    duration: Default::default(),
                    never_arrived: Default::default(),
                    ended_at: Default::default(),
                },
            )
        };
        let items = items.iter().map(settled).collect();
        self.commit(|_, _| Some(Operation::LeaseOps(LeaseOps::settle(items))));
    }
}

fn options() -> ledger::Options {
    ledger::Options { keys: HISTORY_KEYS, ..ledger::Options::default() }
}
