//! Runs openraft's own storage test suite on sled and in memory.

use std::io;
use std::path::Path;
use std::sync::Arc;

use campanile_core::primitives::time::Timestamp;
use campanile_raft::fatal::Fatal;
use campanile_raft::ledger_check::LedgerChecker;
use campanile_raft::log::LogAdapter;
use campanile_raft::snapshot::{SnapshotBuilder, SnapshotData};
use campanile_raft::snapshot_trigger::SnapshotTrigger;
use campanile_raft::state_machine::StateMachine;
use campanile_raft::stores::NodeStorage;
use campanile_raft::transport::digest::FetchDigest;
use campanile_raft::types::{Entry, LogId, Payload, RaftSnapshotMeta, StoredMembership, TypeConfig, log_id};
use campanile_raft::view::AppliedState;
use campanile_raft::{LogOpener, Options};
use campanile_storage::log::{MemoryDisk, MemoryLog};
use futures_util::{Stream, TryStreamExt, stream};
use openraft::StorageError;
use openraft::storage::{EntryResponder, RaftStateMachine};
use openraft::testing::log::{StoreBuilder, Suite};
use openraft::type_config::alias::SnapshotOf;
use tempfile::TempDir;
use tokio_util::task::TaskTracker;

/// Creates empty stores for each test of the suite.
struct Builder {
    log: fn() -> Option<LogOpener>,
}

impl StoreBuilder<TypeConfig, LogAdapter, WithoutGaps, TempDir> for Builder {
    async fn build(&self) -> Result<(TempDir, LogAdapter, WithoutGaps), StorageError<TypeConfig>> {
        let dir = tempfile::tempdir().unwrap();
        let mut options = options(dir.path());
        if let Some(open_log) = (self.log)() {
            options.open_log = open_log;
        }
        let NodeStorage { log, ledger, snapshots, machine, header } = NodeStorage::open(&options).unwrap();
        let view = Arc::new(AppliedState::new(machine.clone()));
        let policy = Arc::new(SnapshotTrigger::new(u64::MAX, u64::MAX));
        // There are no peers to request a digest from.
        let fetch_digest: FetchDigest = Arc::new(|_, _, _| Box::pin(async { None }));
        let ledger_checker = LedgerChecker::new(1, dir.path().into(), snapshots.reader(), fetch_digest);
        let applier = StateMachine::new(
            machine,
            header,
            ledger,
            snapshots,
            ledger_checker,
            view,
            policy,
            Fatal::default(),
            TaskTracker::new().token(),
        );
        Ok((dir, LogAdapter::new(log, options.limits.append_bytes), WithoutGaps(applier)))
    }
}

/// Applies blank entries for those that the suite leaves out, because the state machine rejects a gap.
struct WithoutGaps(StateMachine);

impl RaftStateMachine<TypeConfig> for WithoutGaps {
    type SnapshotData = SnapshotData;
    type SnapshotBuilder = SnapshotBuilder;

    async fn apply<S>(&mut self, mut entries: S) -> io::Result<()>
    where
        S: Stream<Item = io::Result<EntryResponder<TypeConfig>>> + Unpin + Send,
    {
        while let Some((entry, responder)) = entries.try_next().await? {
            let next = self.applied_state().await?.0.map_or(0, |last| last.index + 1);
            let left_out = (next..entry.log_id.index).map(blank);
            self.0.apply(stream::iter(left_out.chain([Ok((entry, responder))]))).await?;
        }
        Ok(())
    }

    async fn applied_state(&mut self) -> io::Result<(Option<LogId>, StoredMembership)> {
        self.0.applied_state().await
    }

    async fn get_snapshot_builder(&mut self) -> SnapshotBuilder {
        self.0.get_snapshot_builder().await
    }

    async fn install_snapshot(&mut self, meta: &RaftSnapshotMeta, data: SnapshotData) -> io::Result<()> {
        self.0.install_snapshot(meta, data).await
    }

    async fn get_current_snapshot(&mut self) -> io::Result<Option<SnapshotOf<TypeConfig, SnapshotData>>> {
        self.0.get_current_snapshot().await
    }
}

fn blank(index: u64) -> io::Result<EntryResponder<TypeConfig>> {
    Ok((Entry { log_id: log_id(0, index), payload: Payload::Blank }, None))
}

fn options(dir: &Path) -> Options {
    Options::new("suite", dir, "localhost:1", Arc::new(|| Timestamp::EPOCH))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow"]
async fn the_stores_on_sled_are_what_openraft_expects() {
    Box::pin(Suite::test_all(Builder { log: || None })).await.unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow"]
async fn the_stores_in_memory_are_what_openraft_expects() {
    let log = || -> Option<LogOpener> {
        let disk = MemoryDisk::default();
        Some(Arc::new(move |_, _| Ok(Box::new(MemoryLog::open(&disk)))))
    };
    Box::pin(Suite::test_all(Builder { log })).await.unwrap();
}

#[tokio::test]
async fn the_state_machine_applies_only_the_next_entry() {
    for (indexes, applied) in [([1, 2, 3], None), ([0, 1, 3], Some(1)), ([0, 1, 1], Some(1))] {
        let (_dir, _log, WithoutGaps(mut machine)) = Builder { log: || None }.build().await.unwrap();
        assert!(machine.apply(stream::iter(indexes.map(blank))).await.is_err(), "{indexes:?}");
        assert_eq!(machine.applied_state().await.unwrap().0.map(|last| last.index), applied);
    }
}
