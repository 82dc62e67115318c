//! The frozen programs build with the current SDKs, and run with the current node.

#[rustfmt::skip]
#[allow(dead_code, deprecated, clippy::all, reason = "the file is frozen")]
#[path = "../../compat/v4/programs/program.rs"]
mod rust_program_4;

#[rustfmt::skip]
#[allow(dead_code, deprecated, clippy::all, reason = "the file is frozen")]
#[path = "../../compat/v5/programs/program.rs"]
mod rust_program_5;

#[rustfmt::skip]
#[allow(dead_code, deprecated, clippy::all, reason = "the file is frozen")]
#[path = "../../compat/v6/programs/program.rs"]
mod rust_program_6;

#[rustfmt::skip]
#[allow(dead_code, deprecated, clippy::all, reason = "the file is frozen")]
#[path = "../../compat/v7/programs/program.rs"]
mod rust_program_7;

#[rustfmt::skip]
#[allow(dead_code, deprecated, clippy::all, reason = "the file is frozen")]
#[path = "../../compat/v8/programs/program.rs"]
mod rust_program_8;

#[rustfmt::skip]
#[allow(dead_code, deprecated, clippy::all, reason = "the file is frozen")]
#[path = "../../compat/v9/programs/program.rs"]
mod rust_program_9;

#[rustfmt::skip]
#[allow(dead_code, deprecated, clippy::all, reason = "the file is frozen")]
#[path = "../../compat/v10/programs/program.rs"]
mod rust_program_10;

use std::path::Path;
use std::process::Command;
use std::time::Duration;

use campanile_cluster_tests::cluster::{Cluster, Options};
use campanile_cluster_tests::frozen_program::assert_sdk_is_below;
use campanile_testkit::seed::Seed;
use tempfile::TempDir;

use crate::compat::frozen;

#[tokio::test]
async fn the_rust_programs_work() {
    let cluster = node().await;
    let (url, token_file) = (cluster.url(1), cluster.token_file());
    for release in frozen::releases() {
        let program = async {
            match release.version {
                4 => Box::pin(rust_program_4::run("rust-4", &url, &token_file)).await,
                5 => Box::pin(rust_program_5::run("rust-5", &url, &token_file)).await,
                6 => Box::pin(rust_program_6::run("rust-6", &url, &token_file)).await,
                7 => Box::pin(rust_program_7::run("rust-7", &url, &token_file)).await,
                8 => Box::pin(rust_program_8::run("rust-8", &url, &token_file)).await,
                9 => Box::pin(rust_program_9::run("rust-9", &url, &token_file)).await,
                10 => Box::pin(rust_program_10::run("rust-10", &url, &token_file)).await,
                version => panic!("add the program of version {version} as a module"),
            }
        };
        tokio::time::timeout(Duration::from_secs(120), program).await.unwrap().unwrap();
    }
}

#[tokio::test]
async fn the_python_programs_work() {
    build_and_run("python", "python3").await;
}

#[tokio::test]
async fn the_go_programs_work() {
    build_and_run("go", "go").await;
}

#[tokio::test]
async fn the_typescript_programs_work() {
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
        return eprintln!("NOT TESTED: the frozen programs for {language} need {tool}");
    }
    let (tests, cluster) = (Path::new(env!("CARGO_MANIFEST_DIR")), node().await);
    for release in frozen::releases() {
        let folder = TempDir::new().unwrap();
        let mut build = Command::new(tests.join("compat/build-program.sh"));
        build.arg(release.version.to_string()).arg(language).arg(tests.join("..")).arg(folder.path());
        frozen::succeed(build);

        let name = format!("{language}-{}", release.version);
        let printed = frozen::succeed(cluster.sdk_command(&folder.path().join("program"), &[&name]));
        assert_sdk_is_below(&tests.join("../deploy/sdk"), &printed);
        let successes = printed.lines().filter(|line| line.starts_with("succeeded frg_")).count();
        assert_eq!(successes, release.program_successes, "{printed}");
    }
}
