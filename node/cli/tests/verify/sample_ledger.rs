//! A ledger of two hours, written by the real state machine and planner. It contains several kinds of schedules,
//! pauses, an edit, overlap skips, a failover and digests.

use std::collections::BTreeMap;
use std::sync::{Arc, OnceLock};

use campanile_core::machine::command::{BeginAttempt, Operation};
use campanile_core::model::definition::{Definition, Overlap, Policy, ScheduleName, Target, Webhook};
use campanile_core::model::event::{EventRow as CoreRow, LedgerDigest};
use campanile_core::plan::{PauseOptions, ResumeFrom};
use campanile_core::primitives::format::FormatVersion;
use campanile_core::primitives::id::{LogIndex, NodeId, ScheduleUid};
use campanile_core::primitives::time::{Span, Timestamp};
use campanile_core::recurrence::spec::Spec;
use campanile_raft::versioned;
use campanile_storage::ledger::{self, Ledger, Row};
use campanile_testkit::leader::Leader;
use campanile_testkit::values::{cron, every, write_target};

/// 2026-12-01T00:00:00Z.
const START: i64 = 1_796_083_200_000;
const ZONE: &str = "Europe/Berlin";
const STEP: Span = Span::from_secs(5);
const STEPS: u64 = 1_440;
/// A schedule whose runs take longer than its interval.
const SLOW: &str = "b/slow";

pub(crate) struct SampleLedger {
    pub(crate) rows: Vec<Row>,
    pub(crate) end: Timestamp,
    names: BTreeMap<&'static str, ScheduleUid>,
}

impl SampleLedger {
    /// Returns the ledger, which is created once for all tests.
    pub(crate) fn get() -> &'static Self {
        static SAMPLE: OnceLock<SampleLedger> = OnceLock::new();
        SAMPLE.get_or_init(|| SampleBuilder::new().build())
    }

    pub(crate) fn uid(&self, name: &str) -> ScheduleUid {
        self.names[name]
    }
}

/// Decodes a row.
pub(crate) fn read(row: &Row) -> CoreRow {
    versioned::decode_row(&row.body).unwrap()
}

/// Returns a row with another event. Position and hash stay the same.
pub(crate) fn with(row: &Row, decoded: &CoreRow) -> Row {
    Row { body: versioned::encode_row(FormatVersion::NEWEST, decoded).unwrap().into(), ..row.clone() }
}

struct SampleBuilder {
    leader: Leader,
    ledger: Ledger,
    now: Timestamp,
    running: Vec<(BeginAttempt, Timestamp)>,
    _dir: tempfile::TempDir,
}

impl SampleBuilder {
    fn new() -> Self {
        let dir = tempfile::tempdir().unwrap();
        Self {
            leader: Leader::at(Timestamp::from_millis(START)),
            ledger: Ledger::open(dir.path(), ledger::Options::default()).unwrap(),
            now: Timestamp::from_millis(START),
            running: Vec::new(),
            _dir: dir,
        }
    }

    fn build(mut self) -> SampleLedger {
        self.put("a/steady", every(10), Overlap::Allow);
        self.put("a/cron", cron("* * * * *", ZONE), Overlap::Allow);
        self.put(SLOW, every(15), Overlap::Skip);
        self.put("a/paused", every(10), Overlap::Allow);
        self.put("a/rest", every(20), Overlap::Allow);
        let names = ["a/steady", "a/cron", SLOW, "a/paused", "a/rest"];
        let uid = |name| self.leader.machine.named(&ScheduleName::parse(name).unwrap()).unwrap().uid;
        let names = names.map(|name| (name, uid(name))).into();
        for step in 1..=STEPS {
            self.now = self.now + STEP;
            self.apply_changes(step);
            self.leader.tick(self.now);
            self.run_attempts();
        }
        self.store_rows();
        let rows = self.ledger.reader().read(None, usize::MAX, usize::MAX).unwrap();
        SampleLedger { rows, end: self.now, names }
    }

    fn apply_changes(&mut self, step: u64) {
        match step {
            200 => self.pause("a/paused"),
            300 => self.pause("a/rest"),
            420 => self.resume("a/rest"),
            500 => self.put("a/cron", cron("*/2 * * * *", ZONE), Overlap::Allow),
            700 => self.fail_over(),
            _ if step % 100 == 50 => self.check_ledger(),
            _ => {}
        }
    }

    fn run_attempts(&mut self) {
        let now = self.now;
        let over: Vec<_> =
            self.running.extract_if(.., |(_, until)| *until <= now).map(|(item, _)| item).collect();
        if !over.is_empty() {
            self.leader.succeed(now, &over);
        }
        let ready = self.leader.ready(now, Span::from_secs(60));
        if !ready.is_empty() {
            self.leader.begin(now, &ready);
        }
        for item in ready {
            let slow =
                self.leader.machine.schedule(item.firing.uid).is_some_and(|it| it.name.as_str() == SLOW);
            self.running.push((item, now + if slow { Span::from_secs(20) } else { STEP }));
        }
    }

    fn fail_over(&mut self) {
        let end = self.end_of_ledger();
        let epoch = self.leader.elect(NodeId(2), end);
        self.leader.commit(self.now, epoch);
    }

    fn check_ledger(&mut self) {
        let end = self.end_of_ledger().unwrap();
        self.leader.commit(self.now, Operation::CompareLedger(end));
    }

    fn end_of_ledger(&mut self) -> Option<LedgerDigest> {
        self.store_rows();
        let head = self.ledger.head();
        let end = |position: ledger::Position| LedgerDigest {
            index: LogIndex(position.index),
            n: position.n,
            hash: head.hash,
        };
        head.position.map(end)
    }

    fn put(&mut self, name: &str, spec: Spec, overlap: Overlap) {
        let target = Target::Webhook(Box::new(Webhook::new("http://receiver")));
        let definition = Definition {
            policy: Arc::new(Policy { overlap, ..Policy::default() }),
            ..Definition::new(vec![spec], target)
        };
        self.leader.put(self.now, name, Arc::new(definition));
    }

    fn pause(&mut self, name: &str) {
        let until = PauseOptions { note: "holiday".into(), ..PauseOptions::default() };
        let body = self.leader.planner.pause(&self.leader.machine, self.now, write_target(name), until);
        self.leader.commit(self.now, body);
    }

    fn resume(&mut self, name: &str) {
        let body =
            self.leader.planner.resume(&self.leader.machine, self.now, write_target(name), ResumeFrom::Now);
        self.leader.commit(self.now, body);
    }

    /// Moves the rows of the leader into the ledger.
    fn store_rows(&mut self) {
        for entry in self.leader.rows.chunk_by(|one, next| one.0 == next.0) {
            let encode = |(_, row): &(_, CoreRow)| versioned::encode_row(FormatVersion::NEWEST, row).unwrap();
            self.ledger.append(entry[0].0.0, &entry.iter().map(encode).collect::<Vec<_>>()).unwrap();
        }
        self.leader.rows.clear();
    }
}
