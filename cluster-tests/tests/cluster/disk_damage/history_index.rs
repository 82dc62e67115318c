//! Missing, damaged and outdated index files of the history are rebuilt, and the history is the same on every node.

use std::fs;
use std::path::{Path, PathBuf};

use campanile_cluster_tests::wait::wait_for;
use campanile_testkit::seed::Seed;
use serde_json::Value;

use crate::cluster::disk_damage::files::{all, flip, size};
use crate::cluster::disk_damage::harness::{Harness, Recovery, SOON};

#[tokio::test(flavor = "multi_thread")]
async fn invalid_index_files_are_rebuilt_and_responses_stay_the_same() {
    let mut harness = Harness::begin(200).await;
    for node in harness.cluster.node_numbers() {
        let data = harness.cluster.data(node);
        wait_for("two closed segments", SOON, async || (indexes(data).len() > 1).then_some(())).await;
    }
    harness.assert_same_history("before any damage").await;

    let remove = |data: &Path| indexes(data).iter().for_each(|file| fs::remove_file(file).unwrap());
    harness.damage("missing files", true, remove, Recovery::Healed("starting")).await;
    harness.assert_same_history("missing files").await;

    let exchange = |data: &Path| {
        let files = indexes(data);
        files.windows(2).for_each(|pair| fs::copy(&pair[0], &pair[1]).map(drop).unwrap());
    };
    harness.damage("files of other segments", false, exchange, Recovery::Healed("starting")).await;
    harness.assert_same_history("files of other segments").await;

    let mut rng = Seed::from_environment().rng("bytes of the index");
    for leads in [false, true] {
        let mut damage = |data: &Path| {
            indexes(data).iter().for_each(|file| flip(file, rng.below(size(file) as u64) as usize));
        };
        harness.damage("damaged files", leads, &mut damage, Recovery::Healed("starting")).await;
        harness.assert_same_history("damaged files").await;
    }
    harness.check().await;
}

/// Returns the index files of the closed segments.
fn indexes(data: &Path) -> Vec<PathBuf> {
    let mut found = all(&data.join("ledger"));
    found.retain(|file| file.extension().is_some_and(|extension| extension == "index"));
    found
}

impl Harness {
    /// Asserts that every node returns the same history for a schedule, and that it is not empty.
    async fn assert_same_history(&self, name: &str) {
        let until = wait_for("some past firings", SOON, async || {
            let page = self.first_page(1, "").await?;
            let (newest, past) = page["items"].as_array()?.split_first()?;
            (past.len() >= 3).then(|| newest["scheduled_at"].as_str().map(str::to_owned))?
        })
        .await;
        let before = format!("&before={until}");
        let what = format!("{name}: the same history on each node");
        // A firing may have ended on one node and not yet on another.
        wait_for(&what, SOON, async || {
            let mut pages = Vec::new();
            for node in self.cluster.node_numbers() {
                pages.push(self.first_page(node, &before).await);
            }
            pages.iter().all(|page| page.is_some() && page == &pages[0]).then_some(())
        })
        .await;
    }

    async fn first_page(&self, node: usize, window: &str) -> Option<Value> {
        let path = format!("/v1/schedules/ticking/n0/firings?limit=1000{window}");
        let reply = self.cluster.api(node).get(&path).await.ok()?;
        reply.is_success().then_some(reply.body)
    }
}
