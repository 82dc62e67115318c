//! A bug leaves a state whose snapshot cannot be loaded. No node loses data for it.

use std::sync::Arc;

use campanile_core::machine::Machine;
use campanile_core::machine::command::{Command, Operation, Precondition, SetLimits};
use campanile_core::machine::snapshot::MachineSnapshot;
use campanile_core::model::definition::{Definition, QueueTarget, ScheduleName, Target};
use campanile_core::model::namespace::Limits;
use campanile_core::plan::{Planner, PlannerOptions, WriteTarget};
use campanile_core::primitives::format::{FormatVersion, Needs};
use campanile_core::primitives::time::Timestamp;
use campanile_raft::{Options, StartError, versioned};
use campanile_storage::snapshot::SnapshotDir;
use campanile_storage::{Kind, StorageError};

use crate::cluster::{Cluster, Disk, poll, request, within};

async fn commit(cluster: &Cluster, plan: impl FnOnce(Timestamp, &Machine) -> Operation + Send + 'static) {
    let (_, proposer) = cluster.leader().await;
    within(proposer.propose(cluster.now(), |at, machine| Some(plan(at, machine)))).await.unwrap();
}

fn snapshots(cluster: &Cluster) -> SnapshotDir {
    SnapshotDir::open(&cluster.data(0).join("snapshots")).unwrap()
}

/// Returns a node whose state has a value that its format version cannot store.
async fn node_with_a_bug() -> Cluster {
    let tune = |options: &mut Options| {
        (options.snapshot_every_entries, options.keep_entries) = (20, 0);
        options.max_format = FormatVersion::OLDEST;
    };
    let mut cluster = Cluster::started_with(1, Disk::Sled, tune).await;
    cluster.ticks(1).await;
    let mut machine = Machine::clone(&cluster.nodes[&0].machine());
    let index = cluster.ticks(1).await;
    cluster.nodes[&0].snapshot_now().await.unwrap();
    cluster.stop(0).await;
    let limits = Limits { schedules: Some(1), ..Limits::default() };
    let body = Operation::SetLimits(SetLimits {
        namespace: "a".into(),
        limits,
        seen: Default::default(),
        request: request(),
        needs: Needs,
    });
    machine.apply(index, &Command { at: cluster.now(), epoch: machine.epoch(), body });
    let body =
        versioned::encode(Kind::Snapshot, FormatVersion::NEWEST, &MachineSnapshot::from_machine(&machine))
            .unwrap();
    let sound = snapshots(&cluster).latest().unwrap().snapshot.unwrap().load().unwrap();
    snapshots(&cluster).save(sound.index, &sound.meta, &body).unwrap();
    cluster
}

#[tokio::test(start_paused = true)]
async fn a_snapshot_that_cannot_be_loaded_replaces_nothing() {
    let mut cluster = node_with_a_bug().await;
    let before = snapshots(&cluster).indexes().unwrap();
    cluster.start(0).await;
    let last = cluster.ticks(30).await;
    let node = cluster.nodes[&0].clone();
    let why = poll(|| async { node.unsound_snapshot() }).await;
    assert!(
        node.snapshot_now().await.unwrap_err().to_string().contains(&why),
        "a backup fails with the reason"
    );
    assert!(node.status().log.purged.is_none_or(|purged| purged.0 <= before[before.len() - 1]));
    drop(node);
    cluster.stop(0).await;
    assert_eq!(snapshots(&cluster).indexes().unwrap(), before);

    // A release with a newer format can store the value.
    cluster.tune = |_| ();
    cluster.start(0).await;
    cluster.agreed(last).await;
    cluster.leader().await;
    cluster.nodes[&0].snapshot_now().await.unwrap();
    assert_eq!(cluster.nodes[&0].unsound_snapshot(), None);
}

#[tokio::test(start_paused = true)]
async fn a_snapshot_with_a_right_checksum_is_not_a_damaged_disk() {
    let mut cluster = Cluster::started(3, Disk::Sled).await;
    for name in ["job-1", "job-2"] {
        commit(&cluster, move |at, machine| {
            let name = ScheduleName::parse(name).unwrap();
            let job = WriteTarget { name, condition: Precondition::None, request: request() };
            let definition = Definition::new(Vec::new(), Target::Queue(Arc::new(QueueTarget::new("q", 0))));
            Planner::new(PlannerOptions::default()).put(machine, at, job, Arc::new(definition)).unwrap()
        })
        .await;
    }
    cluster.agreed(cluster.ticks(1).await).await;
    cluster.nodes[&0].snapshot_now().await.unwrap();
    cluster.stop(0).await;
    let sound = snapshots(&cluster).latest().unwrap().snapshot.unwrap().load().unwrap();
    let mut name_twice = sound.body.clone();
    name_twice[sound.body.windows(5).position(|bytes| bytes == b"job-2").unwrap() + 4] = b'1';
    for body in [&name_twice[..], &sound.body[..sound.body.len() - 1]] {
        snapshots(&cluster).save(sound.index, &sound.meta, body).unwrap();
        let refused = cluster.try_start(0).await.unwrap_err();
        assert!(matches!(refused, StartError::Storage(StorageError::Unloadable { .. })), "{refused}");
    }
    snapshots(&cluster).save(sound.index, &sound.meta, &sound.body).unwrap();
    cluster.start(0).await;
    assert_eq!(cluster.nodes[&0].status().node.0, 1, "the node has kept its directory, and so its id");
    cluster.agreed(cluster.ticks(1).await).await;
}
