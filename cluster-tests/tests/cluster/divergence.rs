//! A bug makes one replica differ from the others. The cluster reports that, and keeps the data of the correct nodes.

use std::path::Path;
use std::time::Duration;

use campanile_cluster_tests::binary::run_to_end;
use campanile_cluster_tests::cluster::Cluster;
use campanile_cluster_tests::wait::wait_for;
use campanile_core::primitives::id::LogIndex;
use campanile_raft::snapshot::{SnapshotHeader, decode_machine, encode_machine};
use campanile_raft::types::log_id;
use campanile_storage::snapshot::SnapshotDir;
use reqwest::Method;
use serde_json::json;

use super::put;
use super::self_reports::Site;

const WITHIN: Duration = Duration::from_secs(60);
const TIMER: &str = "/v1/schedules/t/often/timers/acknowledged";

#[tokio::test(flavor = "multi_thread")]
async fn a_leader_that_has_skipped_entries_is_reported_until_a_third_node_outvotes_it() {
    let mut site = Site::start(3).await;
    let cluster = &mut site.cluster;
    let correct = cluster.leader().await;
    let [wrong, absent] = [correct % 3 + 1, (correct + 1) % 3 + 1];
    let old_id = cluster.id_of(wrong).await;
    cluster.kill(absent);
    take_snapshot(cluster, wrong).await;
    put(&cluster.api(wrong), TIMER, &json!({ "delay": "1h" })).await;
    // A follower can respond to a write before it has applied it, but not to a read.
    assert_eq!(cluster.api(wrong).get(TIMER).await.unwrap().status, 200);
    let status = cluster.api(wrong).get("/v1/cluster").await.unwrap().body;
    cluster.kill(wrong);
    change_snapshot(cluster.data(wrong), |header, body| {
        let [term, index] = ["term", "applied"].map(|field| status[field].as_u64().unwrap());
        let mut machine = decode_machine(body).unwrap();
        machine.pass(LogIndex(index));
        *body = encode_machine(&machine).unwrap();
        header.last = Some(log_id(term, index));
    });
    cluster.spawn(wrong);
    cluster.wait_ready().await;
    cluster.make_leader(wrong).await;
    assert_eq!(cluster.api(wrong).get(TIMER).await.unwrap().status, 404);

    site.wait_for_event("cluster_problem", "the ledgers of nodes").await;
    site.status(9, "the ledgers of nodes").await;
    let cluster = &mut site.cluster;
    for node in [wrong, correct] {
        wait_for_metric(cluster, node, "campanile_ledger_mismatches 1").await;
        let verified = run_to_end(cluster.command_at(node, &["verify", "--only"]));
        assert!(verified.code == Some(1) && verified.stdout.contains("the ledgers of"), "{verified}");
    }
    let file = cluster.token_file().with_file_name("backup");
    let backup = ["backup", file.to_str().unwrap(), "--timeout", "3s"];
    let refused = cluster.wait_for_command(&backup, |output| output.stderr.contains("differs")).await;
    assert!(refused.code != Some(0) && !file.exists(), "{refused}");
    let saved = cluster
        .wait_for_command(&[&backup[..], &["--stale"]].concat(), |output| output.code == Some(0))
        .await;
    assert!(saved.stderr.contains("may be stale"), "{saved}");

    cluster.spawn(absent);
    assert_eq!(cluster.exit_code(wrong).await, Some(1));
    cluster.spawn(wrong);
    cluster.wait_ready().await;
    wait_for("the new id", WITHIN, async || cluster.replaced(wrong, old_id).await).await;
    for node in cluster.node_numbers() {
        assert_eq!(cluster.has_set_aside(node), node == wrong);
        assert_eq!(cluster.api(node).get(TIMER).await.unwrap().status, 200);
        wait_for_metric(cluster, node, "campanile_ledger_mismatches 0").await;
    }
    site.wait_for_event("cluster_recovered", "the ledgers of nodes").await;
    let verified = run_to_end(site.cluster.command(&["verify"]));
    assert_eq!(verified.code, Some(1), "the ledger still shows that a wrong node has led: {verified}");
    site.cluster
        .wait_for_command(&["verify", "--from", "-1s"], |output| output.stdout.starts_with("ok:"))
        .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_difference_that_no_ledger_row_shows_causes_a_warning() {
    let mut site = Site::start(3).await;
    let cluster = &mut site.cluster;
    let correct = cluster.leader().await;
    let wrong = correct % 3 + 1;
    put(&cluster.api(correct), TIMER, &json!({ "delay": "1h", "payload": "original" })).await;
    take_snapshot(cluster, wrong).await;
    cluster.kill(wrong);
    change_snapshot(cluster.data(wrong), |_, body| {
        let at = body.windows(8).rposition(|bytes| bytes == b"original").unwrap();
        body[at..at + 8].copy_from_slice(b"modified");
    });
    cluster.spawn(wrong);
    cluster.wait_ready().await;
    cluster.make_leader(wrong).await;
    assert_eq!(cluster.api(wrong).get(TIMER).await.unwrap().body["payload"], "modified");

    wait_for_metric(cluster, wrong, "campanile_state_mismatches 2").await;
    wait_for_metric(cluster, correct, "campanile_state_mismatches 1").await;
    let warning = format!("the state of node {} differs", cluster.id_of(wrong).await);
    assert!(cluster.wait_status(correct).await["warnings"].to_string().contains(&warning));
    cluster.wait_for_command(&["status"], |output| output.stderr.contains("different data")).await;
    assert_eq!(cluster.running().len(), 3);
}

/// A backup begins with a snapshot.
async fn take_snapshot(cluster: &Cluster, node: usize) {
    let backup = cluster.api(node).request(Method::GET, "/v1/backup?consistency=linearizable").send().await;
    backup.unwrap().error_for_status().unwrap().bytes().await.unwrap();
}

/// Changes the newest snapshot of a stopped node, and saves it with correct checksums.
fn change_snapshot(data: &Path, change: impl FnOnce(&mut SnapshotHeader, &mut Vec<u8>)) {
    let snapshots = SnapshotDir::open(&data.join("snapshots")).unwrap();
    let mut file = snapshots.latest().unwrap().snapshot.unwrap().load().unwrap();
    let mut header = SnapshotHeader::from_bytes(&file.meta).unwrap();
    change(&mut header, &mut file.body);
    snapshots.save(header.index(), &header.to_bytes(), &file.body).unwrap();
}

async fn wait_for_metric(cluster: &Cluster, node: usize, sample: &str) {
    wait_for(sample, WITHIN, async || {
        let text = cluster.api(node).request(Method::GET, "/metrics").send().await.ok()?.text().await.ok()?;
        text.lines().any(|line| line == sample).then_some(())
    })
    .await;
}
