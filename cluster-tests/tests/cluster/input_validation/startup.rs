//! Starts that must fail: each prints one line that says what to do, and exits with code 2.

use std::fs;
use std::net::TcpListener;
use std::path::Path;
use std::time::Duration;

use campanile_cluster_tests::binary::{CommandOutput, campanile};
use campanile_cluster_tests::ports::free_address;
use campanile_cluster_tests::process::Process;
use tempfile::TempDir;

use crate::cluster::input_validation::{acknowledged, assert_kept, one_node};

/// How long a failed start may take.
const ENDS_WITHIN: Duration = Duration::from_secs(20);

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
