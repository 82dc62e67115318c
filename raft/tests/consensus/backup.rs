//! Backs up a cluster, and starts another cluster from the backup.

use std::fs;
use std::io::Write;
use std::path::Path;
use std::sync::Arc;

use crate::cluster::{Cluster, Disk, poll, within};
use campanile_core::primitives::id::{LogIndex, NodeId};
use campanile_core::primitives::time::Timestamp;
use campanile_raft::restore::{self, BackupReader, RestoreError, StagedBackup};
use campanile_raft::{Consensus, Options, StartError};

/// Returns a backup of a single-node cluster, and its log index.
async fn backup_of_one() -> (Vec<u8>, LogIndex) {
    let mut cluster = Cluster::started(1, Disk::Sled).await;
    cluster.rows(100).await;
    let node = &cluster.nodes[&0];
    let (taken, applied) = (within(node.snapshot_now()).await.unwrap(), node.applied());
    assert_eq!(taken.index(), applied);
    cluster.rows(5).await;
    let file = tokio::task::spawn_blocking(move || {
        let mut file = Vec::new();
        taken.write(b"a note", &mut file).unwrap();
        file
    });
    let file = file.await.unwrap();
    cluster.stop_all().await;
    (file, applied)
}

#[tokio::test(start_paused = true)]
async fn a_cluster_restored_from_a_backup_continues_its_log_and_accepts_new_nodes() {
    let (file, index) = backup_of_one().await;
    let mut backup = BackupReader::open(&file[..]).unwrap();
    assert_eq!((backup.note(), backup.index()), (&b"a note"[..], index));
    let (mut backup_rows, [base, head]) = (Vec::new(), backup.ledger());
    backup
        .rows(|rows, _| {
            backup_rows.extend_from_slice(rows);
            Ok(())
        })
        .unwrap();
    assert_eq!((base.rows, head.rows), (0, backup_rows.len() as u64));
    let before = backup.machine().clone();

    let mut cluster = Cluster::new(3, Disk::Sled).await;
    let mut staging = StagedBackup::into_empty(&cluster.data(1)).unwrap();
    staging.write_all(&file).unwrap();
    staging.finish(false).unwrap();
    // Start the other two first: they must wait for the node that has the backup.
    let mut starts = Vec::new();
    for node in [0, 2] {
        let (options, listener) = (cluster.options(node), cluster.listener(node).await);
        starts.push((node, tokio::spawn(Consensus::start(options, listener))));
    }
    cluster.start(1).await;
    for (node, start) in starts {
        cluster.nodes.insert(node, within(start).await.unwrap().unwrap());
    }
    poll(|| async { (cluster.voters(1).len() == 3).then_some(()) }).await;
    cluster.rows(3).await;
    let (_, proposer) = cluster.leader().await;
    cluster.agreed(LogIndex(proposer.epoch().0)).await;

    let founder = &cluster.nodes[&1];
    assert!(founder.node() >= NodeId(1_100), "100 nodes had joined before the backup: {}", founder.node());
    assert!(
        proposer.epoch().0 >= index.0 + 1_000_000,
        "{} is at least 1,000,000 above {index}",
        proposer.epoch()
    );
    assert!(proposer.term() > before.current_leader().term);
    for node in cluster.nodes.values() {
        let kept = node.ledger().read(None, backup_rows.len(), usize::MAX).unwrap();
        assert_eq!(kept, backup_rows, "the ledger begins with the backup's rows");
    }
    // The new cluster restarts like any other.
    cluster.stop_all().await;
    for node in 0..3 {
        cluster.start(node).await;
    }
    let (_, again) = cluster.leader().await;
    assert!(again.epoch() > proposer.epoch());
    cluster.stop_all().await;
}

#[tokio::test(start_paused = true)]
async fn a_restore_sets_the_clock_to_now_and_a_future_backup_restores_only_definitions() {
    let (file, _) = backup_of_one().await;
    let time = BackupReader::open(&file[..]).unwrap().machine().clock();
    let mut cluster = Cluster::new(1, Disk::Sled).await;
    for (later, definitions_only) in [(60 * 86_400_000, false), (-600_000, true)] {
        let now = Timestamp::from_millis(time.as_millis() + later);
        assert_eq!(restore::check_not_future(time, now).is_err(), later < 0);
        let folder = tempfile::tempdir().unwrap();
        let data = folder.path().join("data");
        let mut staging = StagedBackup::into_empty(&data).unwrap();
        staging.write_all(&file).unwrap();
        if definitions_only { staging.finish_definitions(true) } else { staging.finish(false) }.unwrap();
        let options = Options { data, clock: Arc::new(move || now), ..cluster.options(0) };
        let restored = restore::restore(&options, &restore::staged(&options.data).unwrap()).unwrap();
        assert_eq!(restored.node, NodeId(1_100), "no node of the old cluster has this id");

        let node = within(Consensus::start(options, cluster.listener(0).await)).await.unwrap();
        assert_eq!(node.machine().clock(), now);
        assert_eq!(node.machine().held_gap().is_some(), definitions_only);
        let rows = node.ledger().head().rows;
        assert_eq!(rows < 100, definitions_only, "{rows} rows");
        within(node.stop()).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_backup_is_not_restored_beside_a_running_cluster_nor_over_data() {
    let (file, _) = backup_of_one().await;
    let mut cluster = Cluster::started(3, Disk::Sled).await;
    // Each node knows that the cluster exists.
    cluster.rows(1).await;
    let (leader, _) = cluster.leader().await;
    cluster.agreed(cluster.nodes[&leader].applied()).await;
    let error = StagedBackup::into_empty(&cluster.data(2)).unwrap_err();
    assert!(matches!(error, RestoreError::NotEmpty { .. }), "{error}");
    cluster.stop(2).await;
    cluster.wipe(2);
    let mut staging = StagedBackup::into_empty(&cluster.data(2)).unwrap();
    staging.write_all(&file).unwrap();
    staging.finish(false).unwrap();
    let refused = cluster.try_start(2).await.unwrap_err();
    assert!(matches!(&refused, StartError::Restore(why) if why.contains("running cluster")), "{refused}");
    cluster.stop_all().await;
}

#[tokio::test(start_paused = true)]
async fn a_truncated_or_damaged_backup_is_rejected_and_leaves_no_file() {
    let (file, _) = backup_of_one().await;
    let check = |bytes: &[u8]| BackupReader::open(bytes)?.rows(|_, _| Ok(()));
    check(&file).unwrap();
    for length in (0..file.len()).step_by(97).chain([file.len() - 1]) {
        let refused = check(&file[..length]).unwrap_err().to_string();
        assert!(refused.contains("cut off"), "{length}: {refused}");
    }
    for offset in (0..file.len()).step_by(89) {
        let mut damaged = file.clone();
        damaged[offset] ^= 0x20;
        assert!(check(&damaged).is_err(), "the changed byte {offset} was not detected");
    }
    let dir = tempfile::tempdir().unwrap();
    let mut staging = StagedBackup::into_empty(dir.path()).unwrap();
    staging.write_all(&file[..100]).unwrap();
    drop(staging);
    assert_eq!(fs::read_dir(dir.path()).unwrap().count(), 0, "an unfinished backup leaves no file");
}

/// Number of steps of a restore after which a crash can happen.
const STEPS: usize = 8;

/// Brings a data directory into the state after a crash at that step. `replaced` is the new name of the old data.
fn interrupt(options: &Options, step: usize, replaced: &str) {
    let data = &options.data;
    if step == STEPS {
        // Everything is done except the removal of the staged file.
        let (staged, kept) = (restore::staged(data).unwrap(), data.join("kept"));
        fs::copy(&staged, &kept).unwrap();
        restore::restore(options, &staged).unwrap();
        return fs::rename(kept, staged).unwrap();
    }
    let replacing = data.join("replacing");
    let parts = ["identity", "ledger", "snapshots", "log"];
    if step >= 1 {
        fs::create_dir_all(data.join("planting/log")).unwrap();
        fs::write(data.join("planting/log/db"), "half of one").unwrap();
    }
    let moved = step.saturating_sub(1).min(parts.len());
    if moved > 0 {
        fs::create_dir(&replacing).unwrap();
    }
    parts[..moved].iter().for_each(|part| fs::rename(data.join(part), replacing.join(part)).unwrap());
    if step >= 6 {
        fs::rename(&replacing, data.join(replaced)).unwrap();
    }
    if step >= 7 {
        fs::create_dir(data.join("log")).unwrap();
    }
}

fn stage(data: &Path, file: &[u8]) {
    let mut staging = StagedBackup::into_existing(data).unwrap();
    staging.write_all(file).unwrap();
    staging.finish(false).unwrap();
}

fn copy(from: &Path, to: &Path) {
    fs::create_dir_all(to).unwrap();
    for entry in fs::read_dir(from).unwrap() {
        let (path, name) = entry.map(|entry| (entry.path(), entry.file_name())).unwrap();
        match path.is_dir() {
            true => copy(&path, &to.join(name)),
            false => drop(fs::copy(&path, to.join(name)).unwrap()),
        }
    }
}

#[tokio::test(start_paused = true)]
#[ignore = "slow"]
async fn an_interrupted_restore_starts_again_and_keeps_the_old_data() {
    let (file, index) = backup_of_one().await;
    let mut cluster = Cluster::started(1, Disk::Sled).await;
    cluster.stop_all().await;
    let (original, options) = (cluster.data(0), cluster.options(0));
    for step in 0..=STEPS {
        let folder = tempfile::tempdir().unwrap();
        let options = Options { data: folder.path().join("data"), ..options.clone() };
        let identity = |dir: &str| fs::read_to_string(options.data.join(dir).join("identity")).unwrap();
        copy(&original, &options.data);
        let mut previous = Vec::new();
        for replaced in ["replaced-1", "replaced-2"] {
            previous.push((replaced, identity("")));
            stage(&options.data, &file);
            interrupt(&options, step, replaced);
            let staged = restore::staged(&options.data).unwrap();
            let restored = restore::restore(&options, &staged).unwrap();
            assert_eq!((restored.backup, restored.node), (index, NodeId(1_100)), "step {step}");
            for (replaced, expected) in &previous {
                assert_eq!(&identity(replaced), expected, "step {step}");
            }
            assert!(!options.data.join(format!("replaced-{}", previous.len() + 1)).exists(), "step {step}");
            assert_eq!(restore::staged(&options.data), None, "step {step}");
            assert!(!options.data.join("planting").exists(), "step {step}");
            let listener = cluster.listener(0).await;
            let node = within(Consensus::start(options.clone(), listener)).await.unwrap();
            poll(|| async { node.proposer().borrow().is_some().then_some(()) }).await;
            assert!(node.machine().applied() > restored.index, "step {step}");
            within(node.stop()).await;
        }
    }
}
