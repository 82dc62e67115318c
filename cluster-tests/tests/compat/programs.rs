//! The frozen programs of the previous release build with the current SDKs, and run with the current node.
//!
//! A program may change only as a step in the changelog tells its users to.

#[rustfmt::skip]
#[allow(dead_code, deprecated, clippy::all, reason = "the file is frozen")]
#[path = "../../compat/v11/programs/program.rs"]
mod rust_program;

use std::path::Path;
use std::process::Command;
use std::time::Duration;

use campanile_cluster_tests::cluster::{Cluster, Options};
use campanile_cluster_tests::frozen_program::assert_sdk_is_below;
use campanile_testkit::seed::Seed;
use tempfile::TempDir;

use crate::compat::frozen;

#[tokio::test]
async fn the_rust_program_works() {
    let cluster = node().await;
    let (url, token_file) = (cluster.url(1), cluster.token_file());
    let program = Box::pin(rust_program::run("rust", &url, &token_file));
    tokio::time::timeout(Duration::from_secs(120), program).await.unwrap().unwrap();
}

#[tokio::test]
async fn the_python_program_works() {
    build_and_run("python", "python3").await;
}

#[tokio::test]
async fn the_go_program_works() {
    build_and_run("go", "go").await;
}

#[tokio::test]
async fn the_typescript_program_works() {
    build_and_run("typescript", "npm").await;
}

async fn node() -> Cluster {
    let cluster = Cluster::start(Options { nodes: 1, ..Options::new(Seed::from_environment()) }).await;
    // A new cluster begins at the oldest format version, and has an id once it has left that.
    cluster.id().await;
    cluster
}

/// Skips a language whose tool is not installed. With `CI` set, that is an error.
async fn build_and_run(language: &str, tool: &str) {
    if Command::new(tool).arg("--help").output().is_err() {
        assert!(std::env::var_os("CI").is_none(), "{tool} is not installed");
        return eprintln!("NOT TESTED: the frozen program for {language} needs {tool}");
    }
    let (tests, cluster) = (Path::new(env!("CARGO_MANIFEST_DIR")), node().await);
    let folder = TempDir::new().unwrap();
    let mut build = Command::new(tests.join("compat/build-program.sh"));
    build.arg(frozen::PREVIOUS.version.to_string()).arg(language).arg(tests.join("..")).arg(folder.path());
    frozen::succeed(build);

    let printed = frozen::succeed(cluster.sdk_command(&folder.path().join("program"), &[language]));
    assert_sdk_is_below(&tests.join("../deploy/sdk"), &printed);
    let successes = printed.lines().filter(|line| line.starts_with("succeeded frg_")).count();
    assert_eq!(successes, 2, "{printed}");
}
