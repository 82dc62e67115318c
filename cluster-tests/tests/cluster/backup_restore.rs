//! A backup of a running cluster, and a new cluster that is restored from it.
//!
//! The backup is taken while three real processes fire. The old cluster then decides more times and is killed. The new
//! cluster starts with empty disks. One receiver records the calls of both clusters.

use std::collections::BTreeSet;
use std::fs;
use std::io::{Read, Write};
use std::net::TcpListener;
use std::path::{Path, PathBuf};
use std::time::Duration;

use campanile_cluster_tests::api::{Api, ApiResponse};
use campanile_cluster_tests::binary::{self, CommandOutput, run_to_end};
use campanile_cluster_tests::cluster::{Cluster, Options};
use campanile_cluster_tests::collect_history::collect_history_for;
use campanile_cluster_tests::history_checker::{Expectation, check_history};
use campanile_cluster_tests::ledger_reader::{Ledger, LedgerEvent, Row};
use campanile_cluster_tests::receiver::{Behavior, Call, Receiver, now};
use campanile_cluster_tests::schedule_fixtures::{self, Schedule};
use campanile_cluster_tests::wait::wait_for;
use campanile_core::primitives::time::Timestamp;
use campanile_testkit::seed::Seed;
use reqwest::Method;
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
    calls_of(&receiver, "/load", 50).await;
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
    let killed_at = now();
    receiver.set_behavior("/hang", Behavior::Status(200));

    cluster.node_numbers().for_each(|node| cluster.wipe(node));
    restore(&cluster, &file);
    // Calls that were in flight at the kill have arrived by now.
    let before = receiver.calls();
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
    assert_catch_up_policies(rows, kept, killed_at);
    live_goes_on(rows, &known, &of_restored());
}

/// Sets a short failover grace, so that the outage needs the catch-up policies, but a stall of a busy machine does not.
fn short_grace() -> toml::Table {
    toml::toml! {
        [cluster]
        failover_grace = "3s"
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
        schedule_fixtures::cron(name, "0 0 29 2 *", &receiver.url("/hang"))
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
    let request = api.request(Method::POST, &path).header("Idempotency-Key", "the-one-key");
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
    let put =
        || run_to_end(binary::campanile(["restore", file.to_str().unwrap(), "--data", data, "--no-hold"]));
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
        .filter_map(|row| match &row.event {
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
        matches!(&row.event, LedgerEvent::AttemptEnded { firing, state: Some(state), .. }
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

/// The decisions about one schedule after the backup.
#[derive(Debug, Default)]
struct Decisions {
    caught_up: Vec<Timestamp>,
    scheduled: Vec<Timestamp>,
    skipped: Vec<(String, u64)>,
}

/// Checks that the times between the backup and the restore follow the catch-up policy of each schedule. The first
/// `kept` rows are from the backup; the old cluster was killed at `killed_at`.
fn assert_catch_up_policies(rows: &[Row], kept: usize, killed_at: Timestamp) {
    let [none, latest, all] =
        ["none", "latest", "all"].map(|mode| decisions_about(rows, kept, &format!("gap/{mode}")));
    let reasons = |decisions: &Decisions| -> Vec<String> {
        decisions.skipped.iter().map(|(reason, _)| reason.clone()).collect()
    };

    assert_eq!((none.caught_up.len(), reasons(&none)), (0, vec!["too_late".to_owned()]), "{none:?}");
    assert_eq!((latest.caught_up.len(), reasons(&latest)), (0, vec!["coalesced".to_owned()]), "{latest:?}");
    assert_eq!(reasons(&all), Vec::<String>::new(), "{all:?}");
    let missed = none.skipped[0].1;
    // The number of missed times depends on how fast the cluster was restored.
    assert!(missed > 0, "the gap is longer than the grace: {none:?}");
    // Of the three or four times within the grace, only the newest runs.
    assert!((missed + 2..=missed + 3).contains(&latest.skipped[0].1), "{latest:?}");
    assert_eq!(all.caught_up.len() as u64, missed);
    // Times that the old cluster decided after the backup fire again, because the backup does not contain them.
    assert!(all.caught_up[0] < killed_at, "{all:?}");
    for decisions in [none, latest, all] {
        assert!(decisions.scheduled.len() > 2, "it goes on: {decisions:?}");
    }
}

fn decisions_about(rows: &[Row], kept: usize, schedule: &str) -> Decisions {
    let defined = rows.iter().find_map(|row| match &row.event {
        LedgerEvent::Defined { uid, schedule: name, .. } if name == schedule => Some(uid),
        _ => None,
    });
    let defined = defined.unwrap_or_else(|| panic!("{schedule} was never defined"));
    let mut decisions = Decisions::default();
    for row in &rows[kept..] {
        match &row.event {
            LedgerEvent::Fired { firing, kind } if firing.uid == *defined => match kind.as_str() {
                "catch_up" => decisions.caught_up.push(firing.scheduled_at),
                _ => decisions.scheduled.push(firing.scheduled_at),
            },
            LedgerEvent::Skipped { uid, reason, count, .. } if uid == defined => {
                decisions.skipped.push((reason.clone(), *count));
            }
            _ => {}
        }
    }
    decisions
}

/// Follows the restore procedure of the manual.
#[tokio::test(flavor = "multi_thread")]
async fn a_held_cluster_repeats_only_what_the_operator_asks_for() {
    let receiver = Receiver::start().await;
    let mut cluster = Cluster::start(Options::new(Seed::from_environment())).await;
    let jobs = ["at_most_once", "at_least_once"].map(|delivery| {
        schedule_fixtures::every(&format!("gap/{delivery}"), "1s", &receiver.url("/"))
            .with(&json!({ "delivery": delivery, "catch_up": { "mode": "all", "window": "1h" } }))
    });
    schedule_fixtures::create_all(&cluster.api(1), &jobs).await.unwrap();
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("backup");
    take(&cluster, &file);
    both_run(&receiver).await;

    for (choice, repeated) in [("--skip", vec![]), ("--run", vec!["gap/at_least_once"])] {
        cluster.kill_all();
        let printed = restore_held(&mut cluster, &file).await;
        assert!(
            printed.stdout.contains("may run twice") && printed.stdout.contains("will not start"),
            "{printed}"
        );
        let before = receiver.calls();

        // The hold outlives a leader.
        let leader = cluster.leader().await;
        cluster.kill(leader);
        cluster.spawn(leader);
        cluster.wait_ready().await;
        let listed = run(&cluster, &["cluster", "release"]);
        assert!(listed.stdout.contains("gap/at_most_once") && listed.stderr.contains("is held"), "{listed}");
        wait_for("the status to name the hold", WITHIN, async || {
            let status = run_to_end(cluster.command(&["status"])).stdout;
            (status.starts_with("No jobs start.") && status.contains("$ campanile cluster release"))
                .then_some(())
        })
        .await;
        let edit = run_to_end(cluster.command(&["freeze", "put", "restore", "--for", "1s"]));
        assert!(edit.code != Some(0) && edit.stderr.contains("campanile cluster release"), "{edit}");
        assert_eq!(receiver.calls().len(), before.len(), "a held cluster starts nothing");

        run(&cluster, &["cluster", "release", choice]);
        both_run(&receiver).await;
        let known: BTreeSet<&str> = before.iter().map(|call| &*call.firing).collect();
        let later = receiver.calls().split_off(before.len());
        let twice: BTreeSet<&str> =
            later.iter().filter(|call| known.contains(&*call.firing)).map(|call| &*call.schedule).collect();
        assert_eq!(Vec::from_iter(twice), repeated, "{choice}");
        run(&cluster, &["verify"]);
    }
}

/// Waits until each job has had two calls for times from now on.
async fn both_run(receiver: &Receiver) {
    let from = Some(now());
    wait_for("both jobs to run", WITHIN, async || {
        let calls = receiver.calls();
        let runs = |job: &str| {
            calls.iter().filter(|call| call.schedule.ends_with(job) && call.scheduled_at > from).count() >= 2
        };
        (runs("at_most_once") && runs("at_least_once")).then_some(())
    })
    .await;
}

async fn restore_held(cluster: &mut Cluster, file: &Path) -> CommandOutput {
    cluster.node_numbers().for_each(|node| cluster.wipe(node));
    let data = cluster.data(FOUNDER).to_str().unwrap();
    let output = run_to_end(binary::campanile(["restore", file.to_str().unwrap(), "--data", data]));
    assert_eq!(output.code, Some(0), "{output}");
    cluster.node_numbers().for_each(|node| cluster.spawn(node));
    cluster.wait_ready().await;
    members(cluster, 3).await;
    output
}

fn run(cluster: &Cluster, words: &[&str]) -> CommandOutput {
    let output = run_to_end(cluster.command(words));
    assert_eq!(output.code, Some(0), "{output}");
    output
}

#[tokio::test(flavor = "multi_thread")]
async fn invalid_backup_files_are_rejected() {
    let seed = Seed::from_environment();
    let folder = tempfile::tempdir().unwrap();
    let file = small_backup(seed, folder.path()).await;
    let whole = fs::read(&file).unwrap();
    let good = verify_only(&file);
    assert_eq!(good.code, Some(0), "{good}");
    assert!(good.stdout.contains("Schedules") && good.stdout.contains("tested"), "{good}");
    assert_mode_is_private(&file);

    let offset = seed.rng("the byte that is changed").below(whole.len() as u64) as usize;
    let mut changed = whole.clone();
    changed[offset] ^= 0x10;
    for (what, bytes, message) in [
        ("cut", &whole[..whole.len() - 1], "cut off"),
        ("empty", &[][..], "cut off"),
        ("changed", &changed[..], ""),
        ("foreign", &b"not a backup, but long enough to be one"[..], "not an archive"),
    ] {
        let bad = folder.path().join(what);
        fs::write(&bad, bytes).unwrap();
        for output in [verify_only(&bad), restore_into(&bad, &folder.path().join("data"))] {
            assert_eq!(output.code, Some(1), "{what}: {output}");
            assert!(output.stderr.contains("error:") && output.stderr.contains(message), "{what}: {output}");
            assert_eq!(output.stdout, "", "{what}");
        }
        let left = fs::read_dir(folder.path().join("data")).unwrap().count();
        assert_eq!(left, 0, "{what}: a refused file leaves nothing in the directory");
    }
    let missing = verify_only(&folder.path().join("nowhere"));
    assert_eq!(missing.code, Some(2), "{missing}");
}

#[test]
fn interrupted_backup_leaves_no_file() {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let url = format!("http://{}", listener.local_addr().unwrap());
    let server = std::thread::spawn(move || {
        let (mut connection, _) = listener.accept().unwrap();
        let mut request = [0; 4096];
        let _read = connection.read(&mut request).unwrap();
        let response = "HTTP/1.1 200 OK\r\ntransfer-encoding: chunked\r\n\r\n8\r\nCMPARCH\n\r\n";
        connection.write_all(response.as_bytes()).unwrap();
    });
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("backup");
    let output = run_to_end(binary::campanile(["backup", file.to_str().unwrap(), "--endpoint", &url]));
    server.join().unwrap();
    assert_eq!(output.code, Some(1), "{output}");
    assert!(output.stderr.contains("ended early, after 8 bytes"), "{output}");
    assert_eq!(fs::read_dir(folder.path()).unwrap().count(), 0, "nothing of it is kept");
}

fn verify_only(file: &Path) -> CommandOutput {
    run_to_end(binary::campanile(["restore", file.to_str().unwrap(), "--verify-only"]))
}

fn restore_into(file: &Path, data: &Path) -> CommandOutput {
    run_to_end(binary::campanile(["restore", file.to_str().unwrap(), "--data", data.to_str().unwrap()]))
}

fn assert_mode_is_private(file: &Path) {
    use std::os::unix::fs::PermissionsExt;
    let mode = fs::metadata(file).unwrap().permissions().mode();
    assert_eq!(mode & 0o077, 0, "secrets are in it, and others may read it: {mode:o}");
}

#[tokio::test(flavor = "multi_thread")]
async fn restore_api_works_on_an_empty_single_node() {
    let seed = Seed::from_environment();
    let folder = tempfile::tempdir().unwrap();
    let backup = fs::read(small_backup(seed, folder.path()).await).unwrap();
    let mut cluster = Cluster::start(Options { nodes: 1, ..Options::new(seed) }).await;
    let api = cluster.api(1);
    let cut = upload(&api, &backup[..backup.len() / 2]).await;
    assert_eq!((cut.status, cut.code()), (400, "bad_request"), "{}", cut.body);
    assert!(cut.body["detail"].as_str().unwrap().contains("cut off"), "{}", cut.body);

    let taken = upload(&api, &backup).await;
    assert_eq!(taken.status, 202, "{}", taken.body);
    assert_eq!(taken.body["schedules"], 1);
    let other = schedule_fixtures::cron("late/one", "0 0 1 1 *", "http://127.0.0.1:1/");
    let closed = api.put(&other.path(), &other.body).await.unwrap();
    assert_eq!((closed.status, closed.code()), (503, "not_ready"), "what came now would be lost");

    cluster.kill(1);
    cluster.spawn(1);
    cluster.wait_ready().await;
    let kept = cluster.api(1).get("/v1/schedules/kept/one").await.unwrap();
    assert_eq!(kept.status, 200, "{}", kept.body);
    assert!(cluster.data(1).join("replaced-1").is_dir(), "the data of the empty cluster must be kept");
    other.create(&cluster.api(1)).await.unwrap();
    let again = upload(&cluster.api(1), &backup).await;
    assert_eq!((again.status, again.code()), (409, "conflict"), "{}", again.body);
}

#[tokio::test(flavor = "multi_thread")]
async fn restore_api_rejects_a_multi_node_cluster() {
    let seed = Seed::from_environment();
    let cluster = Cluster::start(Options::new(seed)).await;
    let refused = upload(&cluster.api(2), b"whatever it is").await;
    assert_eq!((refused.status, refused.code()), (409, "conflict"), "{}", refused.body);
    assert!(refused.body["detail"].as_str().unwrap().contains("campanile restore"), "{}", refused.body);
}

async fn upload(api: &Api, file: &[u8]) -> ApiResponse {
    let request = api.request(Method::POST, "/v1/restore").header("content-type", "application/octet-stream");
    Api::send(request.body(file.to_vec())).await.unwrap()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_backup_without_a_quorum_is_written_only_on_request_and_replaces_no_file() {
    let mut cluster = Cluster::start(Options::new(Seed::from_environment())).await;
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("backup");
    let path = file.to_str().unwrap();
    let current = cluster
        .wait_for_command(&["backup", path, "--require-current"], |output| output.code != Some(6))
        .await;
    assert!(
        current.code == Some(0) && current.stderr.is_empty() && !current.stdout.contains("stale"),
        "{current}"
    );
    fs::remove_file(&file).unwrap();

    cluster.kill(1);
    cluster.kill(2);
    let refused = run_to_end(cluster.command(&["backup", path]));
    assert!(refused.code == Some(6) && refused.stderr.contains("no quorum"), "{refused}");
    assert_eq!(fs::read_dir(folder.path()).unwrap().count(), 0);

    let stale = run_to_end(cluster.command(&["backup", path, "--stale"]));
    assert!(
        stale.code == Some(0) && stale.stderr.contains("may be stale") && stale.stderr.contains(" ago"),
        "{stale}"
    );
    assert_ne!(run_to_end(cluster.command(&["backup", path, "--stale"])).code, Some(0));
    let checked = run_to_end(binary::campanile(["restore", path, "--verify-only"]));
    assert!(checked.code == Some(0) && checked.stdout.contains("May be stale since"), "{checked}");
}
