//! The end of a run: a last backup, and a new cluster that is restored from one of the backups, as the manual says.

use std::time::Duration;

use campanile_core::event::{Event, EventRow};
use campanile_server::archive::backup::put;
use serde_json::json;

use super::super::api_network::ApiCall;
use super::super::backup::OpenedBackup;
use super::super::cluster::SimCluster;
use super::super::fault_schedule::FOUNDERS;
use super::super::history::{Backup, CallResult, History};
use super::super::invariants::{self, BACKUPS_OPEN, Bounds, RESTORE_CONTINUES, Restore};
use super::super::node::SimNode;
use super::super::workload;
use super::SimRun;
use crate::seed::Seed;

/// How long clients and workers use the restored cluster.
const RESTORED_FOR: Duration = Duration::from_secs(12);
/// How much of that time a held cluster waits for its operator.
const HELD_FOR: Duration = Duration::from_secs(4);
/// How long that operator waits before a refused release is sent again.
const RETRY_AFTER: Duration = Duration::from_millis(50);
/// The number of that operator, which no client and no worker has.
const OPERATOR: usize = 999;
/// How long a backup may take without faults.
const BACKUP_WITHIN: Duration = Duration::from_secs(10);

impl SimRun {
    /// Takes a backup of the leader. Faults excuse a refusal only while they last.
    pub(super) async fn take_last_backup(&mut self) {
        let Some(leader) = self.nemesis.leader() else { return };
        let api_network = self.api_network.clone();
        if let Err(why) = self.observe_during(api_network.take_backup(leader.place(), BACKUP_WITHIN)).await {
            self.checker.found.add(BACKUPS_OPEN, || format!("the leader gives no backup at the end: {why}"));
        }
    }

    /// Restores a random backup on new machines, uses that cluster, and checks a backup of a node that has joined it.
    pub(super) async fn restore(&mut self, history: &History, rows: &[(u64, EventRow)]) {
        let mut rng = Seed(self.config.seed).rng("restore");
        let opened = history.backups.iter().filter_map(|backup| Some((backup, backup.opened.as_ref().ok()?)));
        let opened: Vec<(&Backup, &OpenedBackup)> = opened.collect();
        if opened.is_empty() {
            return;
        }
        let (backup, opened) = rng.pick(&opened);
        self.trace
            .note("restore", &[opened.index()], || format!("the backup up to entry {}", opened.index()));

        let seed = Seed(rng.next_u64());
        let cluster = SimCluster::new(seed, FOUNDERS, self.settings, self.time, &self.trace);
        let release = rng.pick(&[None, Some("run"), Some("skip")]);
        let later = self.run_restored(seed, &cluster, backup, release).await;
        for why in cluster.sim_nodes.iter().filter_map(|sim_node| sim_node.panicked().or(sim_node.take_end()))
        {
            self.checker.found.add(RESTORE_CONTINUES, || format!("a node has ended: {why}"));
        }
        cluster.sim_nodes.iter().for_each(SimNode::kill);
        self.note_defects(&cluster.api_network.history());

        let tokens = rows.iter().filter_map(|(_, row)| match &row.event {
            Event::AttemptStarted { lease, .. } => Some(lease.fencing_token),
            _ => None,
        });
        if let Ok(later) = &later {
            invariants::check_repeats(rows, opened.index(), &later.rows, &mut self.checker.found);
        }
        let restore =
            Restore { backup: opened.clone(), highest_token: tokens.max(), later, now: self.time.now() };
        invariants::check_restore(&restore, Bounds::default(), &mut self.checker.found);
        self.trace.reach("cluster restored");
    }

    /// With `release`, the cluster is held at first, and an operator then makes that choice.
    async fn run_restored(
        &self,
        seed: Seed,
        cluster: &SimCluster,
        backup: &Backup,
        release: Option<&str>,
    ) -> Result<OpenedBackup, String> {
        let file = cluster.folder.path().join("backup.campanile");
        std::fs::write(&file, &backup.file).expect("a temporary file can be written");
        let data = cluster.sim_nodes[0].disk().folder();
        put(&file, data, self.time.now(), release.is_some(), drop).map_err(|error| error.to_string())?;
        cluster.sim_nodes.iter().for_each(SimNode::start);

        let ends = self.time.moment() + RESTORED_FOR.as_millis() as u64;
        let parties = workload::start(seed, &cluster.api_network, self.time, ends);
        let end = tokio::time::Instant::now() + RESTORED_FOR;
        if let Some(choice) = release {
            tokio::time::sleep(HELD_FOR).await;
            let call = || ApiCall {
                client: OPERATOR,
                node: 0,
                method: "POST",
                path: "/v1/restore/release".into(),
                key: None,
                body: Some(json!({ "gap": choice })),
                within: BACKUP_WITHIN,
            };
            let mut result = cluster.api_network.send(call()).await;
            while matches!(result, CallResult::Fail(429 | 503, _)) && tokio::time::Instant::now() < end {
                tokio::time::sleep(RETRY_AFTER).await;
                result = cluster.api_network.send(call()).await;
            }
            match result {
                CallResult::Ok(..) => self.trace.reach("held restore released"),
                // The network loses some responses. A cluster that stays held is found, because it does not continue.
                CallResult::Unknown => {}
                refused @ CallResult::Fail(..) => {
                    return Err(format!("its hold cannot be released: {refused:?}"));
                }
            }
        }
        tokio::time::sleep_until(end).await;
        parties.end().await;
        cluster.api_network.take_backup(FOUNDERS - 1, BACKUP_WITHIN).await?;
        let backups = &cluster.api_network.history().backups;
        backups.last().expect("the backup was recorded").opened.clone()
    }
}
