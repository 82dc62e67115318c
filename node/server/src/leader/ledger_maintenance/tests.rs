//! Tests when checkpoints are written and rows deleted, on a real ledger without a cluster.

#![allow(clippy::unwrap_used)]
use campanile_raft::runtime;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use tokio::time::Instant;

use campanile_core::command::{AdmitNode, Command, LeaderEpoch, RequestMeta};
use campanile_core::event::LedgerDigest;
use campanile_core::id::{NodeId, Term};
use campanile_core::machine::Machine;
use campanile_core::reply::Reply;
use campanile_raft::{ProposeError, versioned};
use campanile_storage::Kind;
use campanile_storage::ledger::{Ledger, MaintenanceMode, Options};
use tokio_util::sync::CancellationToken;

use super::*;

/// An in-process leader that writes its rows to a real ledger.
#[derive(Clone)]
struct TestLeader {
    machine: Arc<Mutex<Machine>>,
    ledger: Arc<Mutex<Ledger>>,
    comparisons: Arc<AtomicU64>,
    has_no_majority: Arc<AtomicBool>,
    _dir: Arc<tempfile::TempDir>,
}

impl TestLeader {
    fn open() -> Self {
        let dir = tempfile::tempdir().unwrap();
        let options =
            Options { segment_bytes: 4 << 10, upkeep: MaintenanceMode::Inline, ..Options::default() };
        let ledger = Ledger::open(&dir.path().join("ledger"), options).unwrap();
        let leader = Self {
            machine: Arc::default(),
            ledger: Arc::new(Mutex::new(ledger)),
            comparisons: Arc::default(),
            has_no_majority: Arc::default(),
            _dir: Arc::new(dir),
        };
        let (node, term) = (NodeId(1), Term(1));
        let epoch = LeaderEpoch { node, incarnation: 1, term, ledger: None, leaderless_since: None };
        leader.commit(Clock::system().now(), Operation::LeaderEpoch(epoch));
        leader
    }

    fn commit(&self, now: Timestamp, body: Operation) -> Reply {
        let mut machine = self.machine.lock().unwrap();
        let index = LogIndex(machine.applied().0 + 1);
        let command = Command { at: now.max(machine.clock()), epoch: machine.epoch(), body };
        let (reply, rows) = machine.apply(index, &command);
        let rows: Vec<_> = rows
            .iter()
            .map(|row| versioned::encode(Kind::Event, machine.format_level(), row).unwrap())
            .collect();
        let mut ledger = self.ledger.lock().unwrap();
        ledger.append(index.0, &rows).unwrap();
        ledger.drop_prefix(machine.keeping().first_index.0);
        reply
    }

    /// Writes `count` rows.
    fn rows(&self, count: usize) {
        for _ in 0..count {
            let request = RequestMeta { origin: None, by: "test".into(), key: None };
            let admit = AdmitNode { peer_address: "nowhere:1".into(), api_address: "".into(), request };
            self.commit(Clock::system().now(), Operation::AdmitNode(admit));
        }
    }

    fn keeping(&self) -> RetentionState {
        self.machine.lock().unwrap().keeping().clone()
    }

    fn reader(&self) -> LedgerReader {
        self.ledger.lock().unwrap().reader()
    }
}

impl LeaderHandle for TestLeader {
    fn node(&self) -> NodeId {
        NodeId(1)
    }

    fn state(&self) -> Arc<Machine> {
        Arc::new(self.machine.lock().unwrap().clone())
    }

    async fn wait_applied(&self, _: LogIndex) {
        std::future::pending::<()>().await;
    }

    fn clock_is_trusted(&self, _: Timestamp) -> bool {
        true
    }

    async fn compared_ledger_head(&self) -> Option<LedgerDigest> {
        self.comparisons.fetch_add(1, Ordering::Relaxed);
        let head = self.reader().head();
        let position = head.position.filter(|_| !self.has_no_majority.load(Ordering::Relaxed))?;
        Some(LedgerDigest { index: LogIndex(position.index), n: position.n, hash: head.hash })
    }

    async fn propose(
        &self,
        now: Timestamp,
        plan: impl FnOnce(Timestamp, &Machine) -> Option<Operation> + Send,
    ) -> Result<Option<Reply>, ProposeError> {
        let body = plan(now, &self.state());
        Ok(body.map(|body| self.commit(now, body)))
    }
}

fn test_retention() -> Retention {
    Retention {
        age: Span::from_secs(3_600),
        max_bytes: 1 << 30,
        min_checkpoint_interval: Span::from_millis(0),
        check_rows: 100,
        poll_interval: Duration::from_millis(1),
        pause: Duration::from_millis(1),
    }
}

/// Runs the maintenance task until `done` returns true.
async fn until(leader: &TestLeader, retention: Retention, done: impl Fn(&TestLeader) -> bool) {
    let stop = CancellationToken::new();
    let maintenance = LedgerMaintenance::new(leader.clone(), Clock::system(), leader.reader(), retention);
    let maintenance = runtime::spawn(maintenance.run(stop.clone()));
    let started = Instant::now();
    while !done(leader) {
        assert!(started.elapsed() < Duration::from_secs(60), "timed out: {:?}", leader.keeping());
        tokio::time::sleep(Duration::from_millis(2)).await;
    }
    stop.cancel();
    maintenance.await.unwrap();
}

#[tokio::test]
async fn a_digest_is_recorded_after_100_rows_and_after_a_comparison_with_peers() {
    let leader = TestLeader::open();
    until(&leader, test_retention(), |leader| leader.comparisons.load(Ordering::Relaxed) == 1).await;
    assert_eq!(leader.keeping().last_digest, None, "the leader epoch contains the digest");
    let writer = leader.clone();
    until(&leader, test_retention(), |leader| {
        if leader.comparisons.load(Ordering::Relaxed) == 2 && leader.reader().head().rows < 100 {
            writer.rows(150);
        }
        leader.keeping().last_digest.is_some()
    })
    .await;
    assert!(leader.comparisons.load(Ordering::Relaxed) >= 3);
}

#[tokio::test(start_paused = true)]
async fn a_few_new_rows_are_compared_after_a_minute_and_an_idle_ledger_is_not() {
    let leader = TestLeader::open();
    let mut maintenance =
        LedgerMaintenance::new(leader.clone(), Clock::system(), leader.reader(), test_retention());
    for (rows, seconds, is_due) in [(1, 0, false), (5, 59, false), (0, 1, true), (0, 600, false)] {
        leader.rows(rows);
        tokio::time::advance(Duration::from_secs(seconds)).await;
        let check = maintenance.due_check().await;
        assert_eq!(check.is_some(), is_due, "{rows} rows, {seconds} s");
        check.into_iter().for_each(|check| _ = leader.commit(Clock::system().now(), check));
    }
}

#[tokio::test]
async fn a_digest_without_a_matching_majority_is_not_recorded() {
    let leader = TestLeader::open();
    leader.has_no_majority.store(true, Ordering::Relaxed);
    let retention = Retention { check_rows: 0, ..test_retention() };
    until(&leader, retention, |leader| leader.comparisons.load(Ordering::Relaxed) > 3).await;
    assert_eq!(leader.keeping().last_digest, None);
}

#[tokio::test]
async fn a_large_ledger_gets_a_checkpoint_and_its_oldest_rows_are_deleted() {
    let leader = TestLeader::open();
    leader.rows(300);
    let before = leader.reader().head().bytes;
    let retention = Retention { max_bytes: before / 4, check_rows: u64::MAX, ..test_retention() };
    until(&leader, retention, |leader| leader.keeping().first_index > LogIndex(0)).await;
    let first = leader.reader().first().unwrap().unwrap();
    assert_eq!(LogIndex(first.index), leader.keeping().first_index);
    assert!(first.index > 300, "there is no checkpoint before {first}");
    leader.rows(300);
    let floor = leader.keeping().first_index;
    until(&leader, retention, |leader| leader.keeping().first_index > floor).await;
}

#[test]
fn the_ledger_is_truncated_by_age_and_by_size() {
    let at = |hours: u64| Timestamp::EPOCH + Span::from_secs(hours * 3_600);
    let checkpoint = |from, hours| Checkpoint { from: LogIndex(from), at: at(hours) };
    let keeping = RetentionState {
        first_index: LogIndex(10),
        restated: vec![checkpoint(10, 1), checkpoint(20, 2), checkpoint(30, 3), checkpoint(40, 4)],
        ..RetentionState::default()
    };
    let retention = Retention { age: Span::from_secs(24 * 3_600), max_bytes: 1_000, ..Retention::default() };
    let truncated_before = |hours, kept| {
        let size = Size { kept, since_checkpoint: 0, oldest_at: None };
        truncation_point(&keeping, size, at(hours), &retention).map(|before| before.0)
    };
    assert_eq!(truncated_before(25, 1_000), None, "the ledger already begins there");
    assert_eq!(truncated_before(26, 1_000), Some(20));
    assert_eq!(truncated_before(27, 1_000), Some(30), "the newest checkpoint that is old enough");
    assert_eq!(truncated_before(5, 1_001), Some(20), "one checkpoint at a time if the ledger is too large");
}
