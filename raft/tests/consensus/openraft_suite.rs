//! Runs openraft's own storage test suite on sled and in memory.

use std::path::Path;
use std::sync::Arc;

use campanile_core::time::Timestamp;
use campanile_raft::fatal::Fatal;
use campanile_raft::ledger_check::LedgerChecker;
use campanile_raft::log::LogAdapter;
use campanile_raft::snapshot_trigger::SnapshotTrigger;
use campanile_raft::state_machine::StateMachine;
use campanile_raft::stores::NodeStorage;
use campanile_raft::transport::digest::FetchDigest;
use campanile_raft::types::TypeConfig;
use campanile_raft::view::AppliedState;
use campanile_raft::{LogOpener, Options};
use campanile_storage::log::{MemoryDisk, MemoryLog};
use openraft::StorageError;
use openraft::testing::log::{StoreBuilder, Suite};
use tempfile::TempDir;
use tokio_util::task::TaskTracker;

/// Creates empty stores for each test of the suite.
struct Builder {
    log: fn() -> Option<LogOpener>,
}

impl StoreBuilder<TypeConfig, LogAdapter, StateMachine, TempDir> for Builder {
    async fn build(&self) -> Result<(TempDir, LogAdapter, StateMachine), StorageError<TypeConfig>> {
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
        Ok((dir, LogAdapter::new(log, options.limits.append_bytes), applier))
    }
}

fn options(dir: &Path) -> Options {
    Options::new("suite", dir, "localhost:1", Arc::new(|| Timestamp::EPOCH))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_stores_on_sled_are_what_openraft_expects() {
    Suite::test_all(Builder { log: || None }).await.unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_stores_in_memory_are_what_openraft_expects() {
    let log = || -> Option<LogOpener> {
        let disk = MemoryDisk::default();
        Some(Arc::new(move |_, _| Ok(Box::new(MemoryLog::open(&disk)))))
    };
    Suite::test_all(Builder { log }).await.unwrap();
}
