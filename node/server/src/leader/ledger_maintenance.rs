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

use std::collections::BTreeMap;
use std::time::Duration;

use campanile_core::machine::command::{Operation, TruncateLedger, WriteCheckpoint};
use campanile_core::primitives::id::{LogIndex, ScheduleUid};
use campanile_core::primitives::time::{Span, Timestamp};
use campanile_core::state::{Checkpoint, RetentionState};
use campanile_raft::runtime;
use campanile_storage::StorageError;
use campanile_storage::ledger::LedgerReader;
use tokio::time::Instant;

use super::LeaderTask;
use crate::clock::Clock;
use crate::cluster::leadership::LeaderHandle;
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
    by_age.or_else(|| {
        later().map(|checkpoint| checkpoint.from).next().filter(|_| size.kept > retention.max_bytes)
    })
}

/// The number of bytes before each log index, and the time of the oldest row.
type Measurement = (Vec<(LogIndex, u64)>, Option<Timestamp>);

/// Reads the bytes before each index from disk, and the time of the oldest row if `read_oldest` is true.
fn measure(
    ledger: &LedgerReader,
    indexes: &[LogIndex],
    read_oldest: bool,
) -> Result<Measurement, StorageError> {
    let bytes = |index: &LogIndex| Ok((*index, ledger.head_before(index.0)?.bytes));
    let found = indexes.iter().map(bytes).collect::<Result<_, StorageError>>()?;
    let first = if read_oldest { ledger.read(None, 1, 0)?.pop() } else { None };
    let oldest_at = first.and_then(|row| read_row(&row).ok()).map(|row| row.at);
    Ok((found, oldest_at))
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]

    use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
    use std::sync::{Arc, Mutex};

    use campanile_core::machine::Machine;
    use campanile_core::machine::command::{AdmitNode, Command, LeaderEpoch, RequestMeta};
    use campanile_core::model::event::LedgerDigest;
    use campanile_core::model::reply::Reply;
    use campanile_core::primitives::id::{NodeId, Term};
    use campanile_raft::{ProposeError, versioned};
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
            let options = Options {
                segment_bytes: 4 << 10,
                maintenance: MaintenanceMode::Inline,
                ..Options::default()
            };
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
            let rows: Vec<_> =
                rows.iter().map(|row| versioned::encode_row(machine.format_level(), row).unwrap()).collect();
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
        let retention =
            Retention { age: Span::from_secs(24 * 3_600), max_bytes: 1_000, ..Retention::default() };
        let truncated_before = |hours, kept| {
            let size = Size { kept, since_checkpoint: 0, oldest_at: None };
            truncation_point(&keeping, size, at(hours), &retention).map(|before| before.0)
        };
        assert_eq!(truncated_before(25, 1_000), None, "the ledger already begins there");
        assert_eq!(truncated_before(26, 1_000), Some(20));
        assert_eq!(truncated_before(27, 1_000), Some(30), "the newest checkpoint that is old enough");
        assert_eq!(
            truncated_before(5, 1_001),
            Some(20),
            "one checkpoint at a time if the ledger is too large"
        );
    }
}
