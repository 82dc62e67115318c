//! Invalid requests and configurations get a clear error and do not affect existing schedules.
//!
//! For requests, the tests check status, code, pointer, column and hint over HTTP. For a failed start, they check that
//! it prints one line that says what to do, and exits with code 2.

use std::fs;
use std::net::TcpListener;
use std::path::Path;
use std::time::Duration;

use campanile_cluster_tests::api::{Api, ApiResponse};
use campanile_cluster_tests::binary::{CommandOutput, campanile, run_to_end};
use campanile_cluster_tests::cluster::{Cluster, Options};
use campanile_cluster_tests::process::Process;
use campanile_cluster_tests::schedule_fixtures::{self, Schedule};
use campanile_testkit::ports::free_address;
use campanile_testkit::seed::Seed;
use reqwest::Method;
use serde_json::{Value, json};
use tempfile::TempDir;

const PATH: &str = "/v1/schedules/bad/input";
/// The number of rows in the table of invalid texts, to notice a truncated table.
const REJECT_ROWS: usize = 67;

/// How long a failed start may take.
const ENDS_WITHIN: Duration = Duration::from_secs(20);

type Case = (&'static str, Value, u16, &'static str, &'static str, &'static str);

type Asked = (&'static str, ApiResponse, u16, &'static str, &'static str);

/// Starts a single node, which is enough, because rejected requests never reach other nodes.
async fn one_node() -> Cluster {
    Cluster::start(Options { nodes: 1, ..Options::new(Seed::from_environment()) }).await
}

/// Creates some schedules before the invalid requests.
async fn acknowledged(api: &Api) -> Vec<Schedule> {
    let schedules: Vec<Schedule> = (0..10)
        .map(|n| schedule_fixtures::cron(&format!("kept/n{n}"), "0 4 1 1 *", "http://127.0.0.1:9/unchanged"))
        .collect();
    schedule_fixtures::create_all(api, &schedules).await.unwrap();
    schedules
}

/// Asserts that the schedules exist unchanged.
async fn assert_kept(api: &Api, schedules: &[Schedule]) {
    for schedule in schedules {
        let reply = api.get(&schedule.path()).await.unwrap();
        assert_eq!(reply.status, 200, "{}: {}", schedule.name, reply.body);
        assert_eq!(reply.body["revision"], 1, "{}", reply.body);
        assert_eq!(reply.body["specs"][0]["cron"], "0 4 1 1 *", "{}", reply.body);
    }
    let all = api.get("/v1/schedules?limit=1000").await.unwrap();
    assert_eq!(
        all.body["items"].as_array().unwrap().len(),
        schedules.len(),
        "and nothing else: {}",
        all.body
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn invalid_requests_are_rejected_with_a_pointer() {
    let mut cluster = one_node().await;
    let api = cluster.api(1);
    let kept = acknowledged(&api).await;

    for (what, body, status, code, pointer, words) in bodies() {
        let reply = api.put(PATH, &body).await.unwrap();
        assert_problem(what, &reply, status, code);
        let error = reply.body["errors"]
            .as_array()
            .and_then(|errors| errors.iter().find(|error| error["pointer"] == pointer));
        let error = error.unwrap_or_else(|| panic!("{what}: nothing at {pointer:?}: {}", reply.body));
        let text = error.to_string();
        assert!(text.contains(words), "{what}: does not say {words:?}: {}", reply.body);
        assert!(!error["hint"].as_str().unwrap().is_empty(), "{what}: no hint: {}", reply.body);
    }
    for (what, reply, status, code, words) in other_requests(&api).await {
        assert_problem(what, &reply, status, code);
        assert!(reply.body["detail"].as_str().unwrap().contains(words), "{what}: {}", reply.body);
    }
    every_refused_text(&api).await;
    assert_command_line(&run_to_end(cluster.command(&[
        "schedule",
        "create",
        "x",
        "--cron",
        "61 * * * *",
        "--url",
        "http://a/",
    ])));

    assert_kept(&api, &kept).await;
    cluster.kill(1);
    cluster.spawn(1);
    cluster.wait_ready().await;
    assert_kept(&api, &kept).await;
}

/// Name, body, status, code, pointer, and expected words.
fn bodies() -> Vec<Case> {
    let target = json!({ "webhook": { "url": "http://127.0.0.1:9/" } });
    let specs = json!([{ "cron": "0 4 * * *" }]);
    let with = |field: &str, value: Value| {
        let mut body = json!({ "specs": specs, "target": target });
        body[field] = value;
        body
    };
    vec![
        (
            "a field that is misspelt",
            with("dispaly_name", json!("x")),
            422,
            "unknown_field",
            "/dispaly_name",
            "display_name",
        ),
        (
            "a field of a spec that is misspelt",
            with("specs", json!([{ "cron": "0 4 * * *", "timezone": "UTC" }])),
            422,
            "unknown_field",
            "/specs/0/timezone",
            "time_zone",
        ),
        (
            "a number for a text",
            with("description", json!(7)),
            422,
            "invalid_schedule",
            "/description",
            "text",
        ),
        ("a text for a list", with("specs", json!("0 4 * * *")), 422, "invalid_schedule", "/specs", "list"),
        ("a list for an object", with("target", json!([])), 422, "invalid_schedule", "/target", "object"),
        (
            "a text for a number",
            with("max_firings", json!("7")),
            422,
            "invalid_schedule",
            "/max_firings",
            "number",
        ),
        (
            "a text for a flag",
            with("automatic_backfill", json!("yes")),
            422,
            "invalid_schedule",
            "/automatic_backfill",
            "true",
        ),
        ("no specs", json!({ "target": target }), 422, "invalid_schedule", "/specs", "needs specs"),
        ("no target", json!({ "specs": specs }), 422, "invalid_schedule", "/target", "target"),
        (
            "a url without a host",
            with("target", json!({ "webhook": { "url": "mailto:me" } })),
            422,
            "invalid_schedule",
            "/target/webhook/url",
            "scheme",
        ),
        (
            "a period of nothing",
            with("specs", json!([{ "every": "0s" }])),
            422,
            "invalid_schedule",
            "/specs/0/every",
            "1s",
        ),
        (
            "a secret that does not exist",
            with("on_failure", json!({ "webhook": { "url": "http://127.0.0.1:9/", "secret_ref": "none" } })),
            422,
            "invalid_schedule",
            "/on_failure/webhook/secret_ref",
            "there is no secret",
        ),
        (
            "a payload beyond its bound",
            with("payload", json!("x".repeat(70_000))),
            422,
            "invalid_schedule",
            "/payload",
            "bytes",
        ),
    ]
}

/// Name, response, status, code, and words in the detail.
async fn other_requests(api: &Api) -> Vec<Asked> {
    let put = |path: &str| api.request(Method::PUT, path).header("content-type", "application/json");
    let good = json!({ "specs": [{ "cron": "0 4 * * *" }], "target": { "webhook": { "url": "http://127.0.0.1:9/" } } });
    let send = async |request| Api::send(request).await.unwrap();
    let unauthenticated =
        Api::new(campanile_cluster_tests::api::client(), api.base(), "not-the-token-of-this-cluster");
    vec![
        (
            "a body that is too large",
            send(put(PATH).body(vec![b' '; 1_100_000])).await,
            413,
            "payload_too_large",
            "",
        ),
        (
            "a body that is no JSON",
            send(put(PATH).body("{\"specs\": [}")).await,
            400,
            "bad_request",
            "column",
        ),
        (
            "a name with a slash too many",
            send(put("/v1/schedules/a/b/c").json(&good)).await,
            404,
            "not_found",
            "namespace/name",
        ),
        (
            "a name that is none",
            send(put("/v1/schedules/a/b%20c").json(&good)).await,
            422,
            "invalid_schedule",
            "name",
        ),
        ("a path that is none", api.get("/v1/scheduls").await.unwrap(), 404, "not_found", ""),
        ("a method that is none", api.post(PATH, &good).await.unwrap(), 405, "method_not_allowed", ""),
        (
            "a parameter that is misspelt",
            api.get("/v1/schedules?limt=5").await.unwrap(),
            400,
            "bad_request",
            "limit",
        ),
        (
            "a parameter that this path does not have",
            send(put("/v1/schedules/bad/input?force=true").json(&good)).await,
            400,
            "bad_request",
            "force",
        ),
        (
            "no token that is known",
            unauthenticated.put(PATH, &good).await.unwrap(),
            401,
            "unauthenticated",
            "",
        ),
        ("what does not exist", api.get(PATH).await.unwrap(), 404, "not_found", ""),
    ]
}

/// Sends each row of the table that the tests of the core crate use.
async fn every_refused_text(api: &Api) {
    let table = include_str!("../../../core/tests/data/reject.tsv");
    let rows: Vec<&str> = table.lines().filter(|line| !line.starts_with('#')).collect();
    assert_eq!(rows.len(), REJECT_ROWS, "the table was cut");
    for row in rows {
        let cells: Vec<&str> = row.split('\t').collect();
        let [kind, text, _why] = cells[..] else { panic!("three cells in {row:?}") };
        let text = text.replace("\\n", "\n").replace("\\t", "\t");
        let (spec, pointer) = match kind {
            "zone" => (json!({ "cron": "0 0 * * *", "time_zone": text }), "/specs/0/time_zone"),
            _ => (json!({ "cron": text }), "/specs/0/cron"),
        };
        let body = json!({ "specs": [spec], "target": { "webhook": { "url": "http://127.0.0.1:9/" } } });
        let reply = api.put(PATH, &body).await.unwrap();
        assert_problem(row, &reply, 422, "invalid_schedule");
        let error = &reply.body["errors"][0];
        assert_eq!(error["pointer"], pointer, "{row}: {}", reply.body);
        assert!(error["hint"].as_str().is_some_and(|hint| !hint.is_empty()), "{row}: {}", reply.body);
        assert_eq!(error["column"].is_u64(), kind != "zone", "{row}: {}", reply.body);
    }
}

#[track_caller]
fn assert_problem(what: &str, reply: &ApiResponse, status: u16, code: &str) {
    assert_eq!((reply.status, reply.code()), (status, code), "{what}: {}", reply.body);
    assert_eq!(reply.body["status"], status, "{what}: {}", reply.body);
    for field in ["type", "title", "detail"] {
        assert!(
            reply.body[field].as_str().is_some_and(|text| !text.is_empty()),
            "{what}: no {field}: {}",
            reply.body
        );
    }
}

/// On the command line, the same errors exit with code 2 or 1 and print position and hint to standard error.
#[track_caller]
fn assert_command_line(output: &CommandOutput) {
    assert!(matches!(output.code, Some(1 | 2)), "{output}");
    assert!(output.stderr.starts_with("error: "), "{output}");
    assert!(output.stderr.contains("column") && output.stderr.contains("hint"), "{output}");
    assert!(output.stdout.is_empty(), "{output}");
}

#[tokio::test(flavor = "multi_thread")]
async fn second_node_on_one_data_directory_is_rejected() {
    let mut cluster = one_node().await;
    let api = cluster.api(1);
    let kept = acknowledged(&api).await;
    let folder = tempfile::tempdir().unwrap();

    let same_disk = configuration(&folder, "disk", cluster.data(1), &free(), &free());
    assert_refused(&start(&folder, &same_disk).await, &cluster.data(1).display().to_string());

    let taken = cluster.url(1).trim_start_matches("http://").to_owned();
    let same_port = configuration(&folder, "port", &folder.path().join("other"), &taken, &free());
    assert_refused(&start(&folder, &same_port).await, &taken);

    assert_kept(&api, &kept).await;
    cluster.kill(1);
    cluster.spawn(1);
    cluster.wait_ready().await;
    assert_kept(&api, &kept).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn peer_port_in_use_is_reported() {
    let folder = tempfile::tempdir().unwrap();
    let holder = TcpListener::bind("127.0.0.1:0").unwrap();
    let taken = holder.local_addr().unwrap().to_string();
    let file = configuration(&folder, "peer", &folder.path().join("data"), &free(), &taken);
    assert_refused(&start(&folder, &file).await, &taken);
}

#[tokio::test(flavor = "multi_thread")]
async fn unreadable_data_directory_is_reported() {
    let folder = tempfile::tempdir().unwrap();
    let in_the_way = folder.path().join("a-file");
    fs::write(&in_the_way, "not a directory").unwrap();
    for data in [in_the_way.clone(), in_the_way.join("below")] {
        let file = configuration(&folder, "disk", &data, &free(), &free());
        assert_refused(&start(&folder, &file).await, &in_the_way.display().to_string());
    }
    assert_eq!(
        fs::read_to_string(&in_the_way).unwrap(),
        "not a directory",
        "the existing file must not change"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn config_typo_suggests_the_right_key() {
    let folder = tempfile::tempdir().unwrap();
    let file = configuration(&folder, "typo", &folder.path().join("data"), &free(), &free());
    let text = fs::read_to_string(&file).unwrap() + "[raft]\nelection_mni = \"150ms\"\n";
    fs::write(&file, text).unwrap();
    assert_refused(&start(&folder, &file).await, "did you mean \"election_min\"?");
    assert!(!folder.path().join("data").exists(), "no data directory may be created");
}

#[tokio::test(flavor = "multi_thread")]
async fn missing_config_file_is_reported() {
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("nowhere.toml");
    assert_refused(&start(&folder, &file.display().to_string()).await, "nowhere.toml");
}

fn free() -> String {
    free_address().to_string()
}

/// Returns the configuration of a single node on loopback without secrets.
fn configuration(folder: &TempDir, name: &str, data: &Path, api: &str, peer: &str) -> String {
    let text = format!(
        "data_dir = {data:?}\n[api]\nlisten = {api:?}\n[peer]\nlisten = {peer:?}\nadvertise = {peer:?}\n\
         [cluster]\nname = \"tested\"\npeers = [{peer:?}]\n"
    );
    let file = folder.path().join(format!("{name}.toml"));
    fs::write(&file, text).unwrap();
    file.display().to_string()
}

/// Runs `campanile serve` until it exits.
async fn start(folder: &TempDir, configuration: &str) -> CommandOutput {
    let log = folder.path().join("log");
    let _ = fs::remove_file(&log);
    let mut process =
        Process::start(campanile(["serve", "--log", "error", "--config", configuration]), &log).unwrap();
    let ended = process.wait_for_exit(ENDS_WITHIN).await;
    let stderr = process
        .output()
        .lines()
        .filter(|line| *line != "--- started")
        .map(|line| format!("{line}\n"))
        .collect();
    let code = ended.unwrap_or_else(|| panic!("it runs, with {configuration}: {stderr}")).code();
    CommandOutput { code, stdout: String::new(), stderr }
}

#[track_caller]
fn assert_refused(output: &CommandOutput, names: &str) {
    assert_eq!(output.code, Some(2), "{output}");
    assert_eq!(output.stderr.lines().count(), 1, "one line: {output}");
    assert!(output.stderr.starts_with("error: ") && output.stderr.contains(names), "{output}");
}
