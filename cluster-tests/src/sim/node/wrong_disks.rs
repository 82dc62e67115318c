//! Lets a node run with an old copy of its disk, or with that of another cluster.

use std::sync::Arc;
use std::time::Duration;

use campanile_core::id::NodeId;
use campanile_raft::{Absence, Consensus};
use tempfile::TempDir;

use super::{Environment, SimNode};
use crate::seed::Rng;
use crate::sim::disk::{Disk, DiskCopy};
use crate::sim::network::SimNetwork;

impl SimNode {
    /// Returns nodes with the addresses of these, but with empty disks and a network of their own, and their folder.
    pub(in crate::sim) fn twins(originals: &[Self], mut rng: Rng) -> (Vec<Self>, TempDir) {
        let (folder, environment) = (crate::sim::disk::folder(), &originals[0].0.environment);
        let (net, trace) = (SimNetwork::new(rng.fork(), environment.trace.clone()), &environment.trace);
        let environment = Environment { net, on_applied: Arc::default(), ..environment.clone() };
        let twin = |original: &Self| {
            let place = original.place();
            let disk =
                Disk::new(place as u64, &folder.path().join(place.to_string()), rng.fork(), trace.clone());
            Self::new(place, original.address(), disk, original.clock(), environment.clone(), rng.fork())
        };
        (originals.iter().map(twin).collect(), folder)
    }

    /// Restarts the node with the disk of another cluster, or with its own.
    pub(in crate::sim) fn restart_with(&self, foreign_disk: Option<Disk>) {
        self.kill();
        self.state().foreign_disk = foreign_disk;
        self.start();
    }

    /// Replaces the disk of the stopped node with this id by a copy.
    pub(in crate::sim) fn put_back(&self, copy: &DiskCopy, node: NodeId) {
        self.state().reverted = Some(node);
        self.0.disk.put_back(copy);
    }

    /// Returns whether it was ever started from an old copy.
    pub(in crate::sim) fn was_reverted(&self) -> bool {
        self.state().reverted.is_some()
    }

    pub(super) fn is_foreign(&self) -> bool {
        self.state().foreign_disk.is_some()
    }

    /// Panics if this node of another cluster gets a leader. Never returns.
    pub(super) async fn stay_outside(&self, consensus: &Consensus) {
        loop {
            tokio::time::sleep(Duration::from_millis(200)).await;
            let status = consensus.status();
            assert!(status.leader_age.is_none(), "a node with the disk of another cluster follows a leader");
            let mut absences = status.members.iter().filter_map(|member| member.absence.as_ref());
            if absences.any(|(why, _)| matches!(why, Absence::Foreign(_))) {
                self.0.environment.trace.reach("foreign disk rejected");
            }
        }
    }
}
