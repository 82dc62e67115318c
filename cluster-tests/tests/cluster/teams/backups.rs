//! A schedule writes backups, keeps the newest ones, and reports a destination that it cannot write to.

use std::fs;
use std::time::Duration;

use campanile_cluster_tests::binary::{campanile, run_to_end};
use campanile_cluster_tests::cluster::{Cluster, Options};
use campanile_testkit::seed::Seed;
use serde_json::json;

use super::run;
use crate::cluster::put;

#[tokio::test(flavor = "multi_thread")]
async fn a_schedule_keeps_its_newest_backups() {
    let cluster = Cluster::start(Options { nodes: 1, ..Options::new(Seed::from_environment()) }).await;
    let (api, folder) = (cluster.api(1), tempfile::tempdir().unwrap());
    let schedule =
        |to| json!({"specs": [], "target": {"backup": {"to": to, "keep": 2}}, "retry": {"max_attempts": 1}});
    fs::write(folder.path().join("own.campanile"), "").unwrap();
    put(&api, "/v1/schedules/ops/backup", &schedule(folder.path().to_owned())).await;
    let mut written = Vec::new();
    for _ in 0..3 {
        // Names have whole seconds.
        tokio::time::sleep(Duration::from_secs(u64::from(!written.is_empty()))).await;
        written.push(run(&api, "ops/backup", "succeeded").await["attempts"][0]["output"].to_string());
    }
    let mut kept: Vec<_> = fs::read_dir(folder.path()).unwrap().map(|entry| entry.unwrap().path()).collect();
    kept.retain(|path| !path.ends_with("own.campanile"));
    kept.sort();
    assert!(kept.len() == 2 && folder.path().join("own.campanile").exists(), "{kept:?}");
    for (path, output) in kept.iter().zip(&written[1..]) {
        assert!(output.contains(path.to_str().unwrap()), "{output}");
        let verified = run_to_end(campanile(["restore", path.to_str().unwrap(), "--verify-only"]));
        assert_eq!(verified.code, Some(0), "{verified}");
    }
    let metrics = api.get("/metrics").await.unwrap().body;
    assert!(metrics.as_str().unwrap().lines().any(|line| line.starts_with("campanile_backup_age_seconds ")));

    put(&api, "/v1/schedules/ops/backup", &schedule(folder.path().join("not-mounted"))).await;
    let error = run(&api, "ops/backup", "failed").await["attempts"][0]["error"].to_string();
    assert!(error.contains("cannot write to") && error.contains("not-mounted"), "{error}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_restore_names_the_tokens_that_it_brings_back() {
    let cluster = Cluster::start(Options { nodes: 1, ..Options::new(Seed::from_environment()) }).await;
    let folder = tempfile::tempdir().unwrap();
    let path = |name: &str| folder.path().join(name).display().to_string();
    let file = path("backup");
    let created = run_to_end(cluster.command(&["token", "create", "contractor", "--scope", "read"]));
    assert_eq!(created.code, Some(0), "{created}");
    assert_eq!(run_to_end(cluster.command(&["backup", &file])).code, Some(0));
    for (flag, loses_pauses) in [("--hold", false), ("--definitions-only", true)] {
        let restored = run_to_end(campanile(["restore", &file, "--data", &path(flag), flag]));
        assert!(restored.stderr.contains("contractor") && restored.stderr.contains("token rm"), "{restored}");
        assert_eq!(restored.stderr.contains("pauses"), loses_pauses, "{restored}");
    }
}
