//! Checks the format version: the upgrade raises it once, when every node reads the new one, and the release is refused
//! after that.

use std::path::Path;

use campanile_cluster_tests::cluster::Cluster;
use campanile_cluster_tests::ledger_reader::{Ledger, Row};
use campanile_cluster_tests::wait::wait_for;
use campanile_core::primitives::format::FormatVersion;
use campanile_raft::encoding::decode_entry;
use campanile_raft::types::Payload;
use campanile_storage::log::{LogStore, SledLog};

use crate::WITHIN;

pub(crate) const OLD: u16 = FormatVersion::PREVIOUS.0;
pub(crate) const NEW: u16 = FormatVersion::NEWEST.0;

pub(crate) async fn assert_written(cluster: &Cluster, nodes: &[usize], version: u16) {
    for node in nodes {
        let status = wait_for("the status of a node", WITHIN, async || cluster.status(*node).await).await;
        assert_eq!(status["format_version"], version, "node {node}");
    }
    println!("nodes {nodes:?} write format version {version}");
}

/// Waits until the leader knows which version each node reads.
pub(crate) async fn wait_for_reports(cluster: &Cluster, leader: usize, upgraded: usize) {
    wait_for("every node to report its format version", WITHIN, async || {
        let status = cluster.status(leader).await?;
        let members = status["nodes"].as_array()?;
        let reading =
            |version: u16| members.iter().filter(|node| node["max_format_version"] == version).count();
        (reading(NEW) == upgraded && reading(OLD) == members.len() - upgraded).then_some(())
    })
    .await;
}

pub(crate) async fn wait_for_version(cluster: &Cluster, version: u16) {
    for node in cluster.node_numbers() {
        wait_for(&format!("format version {version}"), WITHIN, async || {
            (cluster.status(node).await?["format_version"] == version).then_some(())
        })
        .await;
    }
    assert_written(cluster, &[1, 2, 3], version).await;
}

/// Checks that the other nodes have each row of the first one, with the same hash.
pub(crate) async fn assert_equal_hashes(cluster: &Cluster) {
    let first = rows(cluster, 1, 1).await;
    for node in cluster.node_numbers().skip(1) {
        for (row, other) in first.iter().zip(rows(cluster, node, first.len()).await) {
            let is_equal = row.position == other.position && row.json["hash"] == other.json["hash"];
            assert!(is_equal, "node 1 has {}, and node {node} has {}", row.json, other.json);
        }
    }
    println!(
        "old and new nodes have the same {} hashes, up to {}",
        first.len(),
        first.last().unwrap().json["hash"]
    );
}

/// Reads the ledger of a node, once it has at least this many rows.
async fn rows(cluster: &Cluster, node: usize, at_least: usize) -> Vec<Row> {
    let mut ledger = Ledger::default();
    wait_for("the rows of the ledger", WITHIN, async || {
        ledger.read_on(&cluster.api(node)).await.unwrap();
        (ledger.rows.len() >= at_least).then_some(())
    })
    .await;
    ledger.rows
}

/// Returns the index of the one entry that has raised the version above that of the release.
pub(crate) async fn raised_at(cluster: &Cluster) -> u64 {
    let mut raised = rows(cluster, 1, 1).await;
    raised.retain(|row| {
        row.json["type"] == "format_version_set" && row.json["level"].as_u64() > Some(OLD.into())
    });
    let [row] = &raised[..] else { panic!("{raised:?}") };
    assert!(row.json["from"] == OLD && row.json["level"] == NEW, "{}", row.json);
    row.position.index
}

/// Starts the release on the data of a node, and then with an empty disk. The first must leave the data usable.
pub(crate) async fn assert_release_is_refused(cluster: &mut Cluster, node: usize, old: &Path) {
    let id = cluster.id_of(node).await;
    cluster.kill(node);
    assert_stops(cluster, node, old, &format!("format version {NEW}")).await;
    cluster.use_binary(node, campanile_cluster_tests::binary::path());
    cluster.spawn(node);
    cluster.wait_ready_of(node).await;
    assert_eq!(cluster.id_of(node).await, id);

    cluster.wipe(node);
    assert_stops(cluster, node, old, "this node cannot join").await;
}

async fn assert_stops(cluster: &mut Cluster, node: usize, old: &Path, sentence: &str) {
    cluster.use_binary(node, old);
    cluster.spawn(node);
    let code = cluster.exit_code(node).await;
    let log = cluster.log_since_last_start(node);
    let remedy = format!("start a version that reads {NEW}");
    assert!(log.contains(sentence) && log.contains(&remedy), "{log}");
    println!(
        "the release stops with {code:?}: {}",
        log.lines().rfind(|line| line.contains(&remedy)).unwrap()
    );
}

/// Checks the versions of the commands in the log of a stopped node.
pub(crate) fn assert_log_changes_version_at(data: &Path, raised_at: u64) {
    let log = SledLog::open(&data.join("log")).unwrap();
    let mut written = Vec::new();
    for (index, bytes) in log.reader().read_range(0..u64::MAX, usize::MAX).unwrap() {
        if let Payload::Normal(proposal) = decode_entry(&bytes).unwrap().payload {
            written.push((proposal.format_version().unwrap().0, index));
        }
    }
    // Commands that were proposed before the leader applied that entry still have the old version.
    let first_new = written.iter().find(|(version, _)| *version > OLD);
    let is_after = first_new.is_some_and(|(version, index)| *version == NEW && *index > raised_at);
    assert!(
        written.is_sorted() && written.contains(&(OLD, raised_at)) && is_after,
        "{raised_at}: {written:?}"
    );
    println!("entry {raised_at} raised the version; no command before it has version {NEW}");
}
