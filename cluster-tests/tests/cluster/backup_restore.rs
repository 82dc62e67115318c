//! A backup of a running cluster, and a new cluster that is restored from it.
//!
//! The backup is taken while three real processes fire. The old cluster then decides more times and is killed. The new
//! cluster starts with empty disks. One receiver records the calls of both clusters.

mod catch_up;
mod held;
mod invalid_files;
mod restore_api;
mod stale;

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::time::Duration;

use campanile_cluster_tests::api::Api;
use campanile_cluster_tests::binary::{self, run_to_end};
use campanile_cluster_tests::cluster::{Cluster, Options};
use campanile_cluster_tests::collect_history::collect_history_for;
use campanile_cluster_tests::history_checker::check_history;
use campanile_cluster_tests::ledger_reader::{Ledger, LedgerEvent, Row};
use campanile_cluster_tests::receiver::{Behavior, Call, Receiver, now};
use campanile_cluster_tests::schedule_fixtures::{self, Schedule};
use campanile_cluster_tests::seed::Seed;
use campanile_cluster_tests::{history_checker::Expectation, wait::wait_for};
use serde_json::{Value, json};

/// The node that starts the restored cluster. It is not the first, which starts a cluster without a backup.
const FOUNDER: usize = 2;
const WITHIN: Duration = Duration::from_secs(60);

#[tokio::test(flavor = "multi_thread")]
async fn restored_cluster_does_not_repeat_decided_firings() {
    let seed = Seed::from_environment();
    let receiver = Receiver::start().await;
    receiver.set_behavior("/hang", Behavior::Hang);
    let mut cluster = Cluster::start(Options { extra: short_grace(), ..Options::new(seed) }).await;
    schedule_fixtures::create_all(&cluster.api(1), &schedules(&receiver)).await.unwrap();
    calls_of(&receiver, "/all", 5).await;
    let triggered = trigger(&cluster.api(1), "keyed/once").await;
    begin_hanging(&cluster, &receiver).await;

    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("backup");
    let (old_id, index) = (cluster.id().await, take(&cluster, &file));
    let calls = receiver.calls().iter().filter(|call| call.path == "/all").count();
    calls_of(&receiver, "/all", calls + 6).await;
    let mut old = Ledger::default();
    old.read_on(&cluster.api(1)).await.unwrap();
    cluster.kill_all();
    let (killed_at, before) = (now(), receiver.calls());
    receiver.set_behavior("/hang", Behavior::Status(200));

    cluster.node_numbers().for_each(|node| cluster.wipe(node));
    restore(&cluster, &file);
    cluster.node_numbers().for_each(|node| cluster.spawn(node));
    cluster.wait_ready().await;
    let again = trigger(&cluster.api(1), "keyed/once").await;
    assert_eq!(again, triggered, "a repeated request with the same key gets the same response");
    members(&cluster, 3).await;
    assert_ne!(cluster.id().await, old_id);

    // Ignore calls of the old cluster that were decided after the backup.
    let last_token = index * 4096 + 4095;
    let of_restored = receiver_after(&receiver, before.len());
    let known: Vec<Call> = before.iter().filter(|call| call.fencing_token <= last_token).cloned().collect();
    let history = collect_history_for(
        Expectation::Settled,
        &cluster,
        &|| known.iter().cloned().chain(of_restored()).collect(),
        now(),
    )
    .await
    .unwrap();
    let result = check_history(&history);
    eprintln!("{result}");
    result.assert_clean();

    let rows = &history.ledgers[0].1.rows;
    let kept = begins_with(rows, &old, index);
    nothing_decided_twice(&rows[..kept], &rows[kept..]);
    tokens_grew(&before, &of_restored());
    catch_up::follows_the_rules(rows, kept, killed_at);
    live_goes_on(rows, &known, &of_restored());
}

/// Sets a failover grace of one second, so that a short outage already needs the catch-up policies.
fn short_grace() -> toml::Table {
    toml::toml! {
        [cluster]
        failover_grace = "1s"
        [raft]
        snapshot_entries = 300
    }
}

fn schedules(receiver: &Receiver) -> Vec<Schedule> {
    let caught_up = |mode: &str| {
        schedule_fixtures::every(&format!("gap/{mode}"), "1s", &receiver.url(&format!("/{mode}")))
            .with(&json!({ "catch_up": { "mode": mode, "window": "1h" } }))
    };
    let load = (0..10).map(|n| schedule_fixtures::every(&format!("load/n{n}"), "1s", &receiver.url("/load")));
    let waits = |name: &str, delivery: &str| {
        schedule_fixtures::cron(name, "0 0 1 1 *", &receiver.url("/hang"))
            .with(&json!({ "delivery": delivery }))
    };
    ["none", "latest", "all"]
        .map(caught_up)
        .into_iter()
        .chain(load)
        .chain([waits("live/least", "at_least_once"), waits("live/most", "at_most_once")])
        .chain([schedule_fixtures::cron("keyed/once", "0 0 1 1 *", &receiver.url("/keyed"))])
        .collect()
}

async fn calls_of(receiver: &Receiver, path: &str, least: usize) {
    wait_for(path, WITHIN, async || {
        (receiver.calls().iter().filter(|call| call.path == path).count() >= least).then_some(())
    })
    .await;
}

/// Triggers a schedule with a fixed key and returns the firing.
async fn trigger(api: &Api, schedule: &str) -> String {
    let path = format!("/v1/schedules/{schedule}/trigger");
    let request = api.request(reqwest::Method::POST, &path).header("Idempotency-Key", "the-one-key");
    let reply = Api::send(request.json(&json!({}))).await.unwrap();
    assert_eq!(reply.status, 202, "{}", reply.body);
    reply.body["id"].as_str().unwrap().to_owned()
}

/// Starts two firings whose receiver does not answer, so that they are in progress in the backup.
async fn begin_hanging(cluster: &Cluster, receiver: &Receiver) {
    for schedule in ["live/least", "live/most"] {
        let reply =
            cluster.api(1).post(&format!("/v1/schedules/{schedule}/trigger"), &json!({})).await.unwrap();
        assert_eq!(reply.status, 202, "{}", reply.body);
    }
    calls_of(receiver, "/hang", 2).await;
}

/// Takes a backup and returns the log index of its state.
fn take(cluster: &Cluster, file: &Path) -> u64 {
    let output = run_to_end(cluster.command(&["backup", "-o", "json", file.to_str().unwrap()]));
    assert_eq!(output.code, Some(0), "{output}");
    let contents: Value = serde_json::from_str(&output.stdout).unwrap();
    assert_eq!(contents["note"]["cluster"], "tested");
    eprintln!("backup: {contents}");
    contents["index"].as_u64().unwrap()
}

fn restore(cluster: &Cluster, file: &Path) {
    let data = cluster.data(FOUNDER).to_str().unwrap();
    let put = || run_to_end(binary::campanile(["restore", file.to_str().unwrap(), "--data", data]));
    let output = put();
    assert_eq!(output.code, Some(0), "{output}");
    let second = put();
    assert_eq!(second.code, Some(4), "a second restore is refused: {second}");
    assert!(second.stderr.contains("is not empty"), "{second}");
}

async fn members(cluster: &Cluster, wanted: usize) {
    wait_for("every node to vote", WITHIN, async || {
        let view = cluster.status(FOUNDER).await?;
        let nodes = view["nodes"].as_array()?;
        (nodes.len() == wanted && nodes.iter().all(|node| node["role"] != "learner")).then_some(())
    })
    .await;
}

fn receiver_after(receiver: &Receiver, count: usize) -> impl Fn() -> Vec<Call> + use<'_> {
    move || receiver.calls().split_off(count)
}

/// Checks that the restored ledger begins with the rows of the backup, with the same hashes. Returns their number.
fn begins_with(rows: &[Row], old: &Ledger, index: u64) -> usize {
    let of_backup: Vec<&Value> =
        old.rows.iter().filter(|row| row.position.index <= index).map(|row| &row.json).collect();
    let kept: Vec<&Value> = rows.iter().take(of_backup.len()).map(|row| &row.json).collect();
    assert!(!of_backup.is_empty() && kept == of_backup, "the ledger begins with the backup's rows");
    let next = rows[of_backup.len()].position.index;
    assert!(next > index + 1_000_000, "the log goes on at {next}, far behind {index}");
    of_backup.len()
}

fn fired(rows: &[Row]) -> BTreeSet<&str> {
    rows.iter()
        .filter_map(|row| match &row.fact {
            LedgerEvent::Fired { firing, .. } => Some(firing.firing.as_str()),
            _ => None,
        })
        .collect()
}

fn nothing_decided_twice(backup: &[Row], since: &[Row]) {
    let (of_backup, since) = (fired(backup), fired(since));
    assert!(of_backup.len() > 50 && since.len() > 50, "{} and {}", of_backup.len(), since.len());
    let twice: Vec<_> = of_backup.intersection(&since).collect();
    assert!(twice.is_empty(), "decided by the backup and again: {twice:?}");
}

/// Checks that the new fencing tokens are greater than all that the receiver saw before, even after the backup.
fn tokens_grew(before: &[Call], after: &[Call]) {
    let greatest = before.iter().map(|call| call.fencing_token).max().unwrap();
    let least = after.iter().map(|call| call.fencing_token).min().unwrap();
    assert!(least > greatest, "{least} came after {greatest}");
}

/// An at-least-once firing is sent again after its lease has ended. An at-most-once firing is not, and ends as unknown.
fn live_goes_on(rows: &[Row], before: &[Call], after: &[Call]) {
    let hung: Vec<&Call> = before.iter().filter(|call| call.path == "/hang").collect();
    let sent_again: Vec<&Call> = after.iter().filter(|call| call.path == "/hang").collect();
    assert_eq!((hung.len(), sent_again.len()), (2, 1), "{sent_again:?}");
    assert_eq!((sent_again[0].schedule.as_str(), sent_again[0].attempt), ("live/least", 2));
    let most = &hung.iter().find(|call| call.schedule == "live/most").unwrap().firing;
    let ended = rows.iter().any(|row| {
        matches!(&row.fact, LedgerEvent::AttemptEnded { firing, state: Some(state), .. }
            if firing.firing == *most && state == "unknown")
    });
    assert!(ended, "{most} does not end as unknown");
}

/// Takes a backup of one node with one schedule.
async fn small_backup(seed: Seed, folder: &Path) -> PathBuf {
    let cluster = Cluster::start(Options { nodes: 1, ..Options::new(seed) }).await;
    schedule_fixtures::cron("kept/one", "0 0 1 1 *", "http://127.0.0.1:1/")
        .create(&cluster.api(1))
        .await
        .unwrap();
    let file = folder.join("backup");
    take(&cluster, &file);
    file
}
