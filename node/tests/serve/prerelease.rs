//! Tests that data of commit `0a8c5b5` is recognized and left unchanged, and that the documented way over works.
//!
//! That commit's program wrote `prerelease.tar.gz`: a data directory, a backup, an export, and what the first step of the
//! upgrade page saves.

use std::fs;
use std::path::Path;
use std::process::Command;

use campanile_testkit::ports::free_port;
use serde_json::{Value, json};
use tempfile::TempDir;

use crate::serve_support::{Running, campanile, config, get, serve};

const ARCHIVE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/data/prerelease.tar.gz");

fn unpacked() -> TempDir {
    let dir = TempDir::new().unwrap();
    shell(dir.path(), &format!("tar --no-same-owner -xzf '{ARCHIVE}'"), 0);
    dir
}

/// Runs a script in which `campanile` talks to the node at this port. Returns its output.
fn shell(dir: &Path, script: &str, api: u16) -> String {
    let script = format!("campanile() {{ \"$PROGRAM\" \"$@\"; }}\n{script}");
    let mut command = Command::new("bash");
    command.args(["-eo", "pipefail", "-c", &script]).current_dir(dir);
    command.env("PROGRAM", env!("CARGO_BIN_EXE_campanile"));
    let output = command.env("CAMPANILE_ENDPOINT", format!("http://127.0.0.1:{api}")).output().unwrap();
    assert!(output.status.success(), "{script}\n{}", String::from_utf8_lossy(&output.stderr));
    String::from_utf8(output.stdout).unwrap()
}

#[test]
fn a_directory_a_backup_and_an_export_are_recognized_and_left_unchanged() {
    let dir = unpacked();
    let files =
        || shell(dir.path(), "find data* backup export | sort; find . -type f | sort | xargs cksum", 0);
    // With peers, a node sets a damaged directory aside.
    let peer = free_port();
    let path = config(dir.path(), &dir.path().join("data"), free_port(), peer);
    let peers = [peer, free_port(), free_port()].map(|port| format!("127.0.0.1:{port}"));
    fs::write(&path, fs::read_to_string(&path).unwrap() + &format!("[cluster]\npeers = {peers:?}\n"))
        .unwrap();
    let offline = |args: &[&str]| {
        let mut command = campanile();
        command.args(args).current_dir(dir.path());
        command
    };
    let before = files();
    for mut command in [
        serve(&path),
        offline(&["restore", "backup", "--data", "new"]),
        offline(&["restore", "backup", "--data", "new", "--definitions-only"]),
        offline(&["restore", "backup", "--verify-only"]),
        offline(&["verify", "backup"]),
        offline(&["verify", "export"]),
    ] {
        let output = command.output().unwrap();
        let text = String::from_utf8_lossy(&output.stderr);
        assert!(!output.status.success() && output.stdout.is_empty(), "{command:?}");
        assert!(
            text.contains("before the first release") && text.contains("upgrade.md"),
            "{command:?}: {text}"
        );
        assert_eq!(files(), before, "{command:?}");
    }
}

#[test]
fn the_steps_of_the_upgrade_page_carry_schedules_calendars_queues_and_secrets_over() {
    let dir = unpacked();
    fs::write(dir.path().join("hook.key"), format!("whsec_{}=", "A".repeat(43))).unwrap();
    let api = free_port();
    let mut node = campanile();
    node.args(["serve", "--dev", "--listen", &format!("127.0.0.1:{api}")]).current_dir(dir.path());
    let _node = Running::spawn(node, api);
    let page = include_str!("../../../docs/operations/upgrade.md");
    let steps = page.split("```").find(|block| block.contains("schedule apply")).unwrap();
    shell(dir.path(), steps.strip_prefix("sh").unwrap(), api);

    let read = |path: &str| serde_json::from_str::<Value>(&get(api, path)).unwrap();
    let names =
        |state: &str| shell(dir.path(), &format!("campanile schedule ls --state {state} -o name"), api);
    assert_eq!(names("active"), "shop/cleanup\nshop/once\nshop/report\n");
    assert_eq!(names("paused"), "shop/broken\nshop/frozen\n");
    let report = read("/v1/schedules/shop/report");
    assert_eq!(
        (&report["payload"], &report["exclude"]),
        (&json!({"customer": 42}), &json!([{"calendar": "holidays"}]))
    );
    assert_eq!(report["target"]["webhook"]["secret_ref"], "hook");
    assert_eq!(read("/v1/calendars/holidays")["dates"], json!(["2040-12-25", "2040-12-26"]));
    assert_eq!(read("/v1/queues/batch")["rate"], json!({"count": 10, "per": "1s"}));
    assert_eq!(read("/v1/queues/held")["paused"]["note"], "broken");
}
