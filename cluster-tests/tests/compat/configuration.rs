//! Every configuration key of the previous release is still accepted, with the same meaning and the same default.

use std::fs;
use std::process::Command;

use campanile_cluster_tests::binary::campanile;
use serde_json::Value;
use tempfile::TempDir;

use crate::compat::frozen::{self, PREVIOUS};

/// Returns a folder with `ca.pem`, and with `127.0.0.1.pem` and its key. Frozen certificates would expire.
pub(crate) fn certificates() -> TempDir {
    let folder = TempDir::new().unwrap();
    for arguments in [&["cert", "init"][..], &["cert", "node", "127.0.0.1"]] {
        let mut command = campanile(arguments);
        command.current_dir(folder.path());
        frozen::succeed(command);
    }
    folder
}

#[test]
fn a_file_with_every_key_has_the_same_result() {
    let folder = certificates();
    for (name, text) in [
        ("admin.token", "admin-token-of-the-fixtures"),
        ("cluster.secret", "cluster-secret-of-the-fixtures"),
        ("secrets.key", "Zmlyc3Qga2V5IG9mIHRoZSB0ZXN0IGZpeHR1cmVzLi4="),
        ("smtp.password", "password-of-the-fixtures"),
        ("slack.url", "http://127.0.0.2/slack-of-the-fixtures"),
        ("oidc.secret", "client-secret-of-the-fixtures"),
        ("pagerduty.key", "00000000000000000000000000000000"),
    ] {
        fs::write(folder.path().join(name), text).unwrap();
    }
    assert_prints_as_released("every-key", &folder);
}

#[test]
fn the_defaults_are_the_same() {
    assert_prints_as_released("no-key", &TempDir::new().unwrap());
}

#[test]
fn variables_of_the_environment_still_set_keys() {
    let folder = TempDir::new().unwrap();
    let mut command = check("no-key", &folder);
    command.envs([
        ("CAMPANILE_API__RATE_LIMIT", "7"),
        ("CAMPANILE_DATA_DIR", "other"),
        ("CAMPANILE_INSECURE", "true"),
    ]);
    let printed = parse(&frozen::succeed(command));
    assert!(
        printed["api"]["rate_limit"] == 7 && printed["data_dir"] == "other" && printed["insecure"] == true,
        "{printed}"
    );
}

/// Returns the command `config check`, which starts no node and opens no connection.
fn check(name: &str, folder: &TempDir) -> Command {
    let mut command = campanile(["config", "check"]);
    command.arg(PREVIOUS.path(&format!("{name}.toml"))).current_dir(folder.path());
    command
}

fn assert_prints_as_released(name: &str, folder: &TempDir) {
    let released = parse(&PREVIOUS.text(&format!("{name}.checked.toml")));
    let current = parse(&frozen::succeed(check(name, folder)));
    frozen::assert_still_offered(&frozen::changed(name, &released, &current));
}

fn parse(text: &str) -> Value {
    toml::from_str(text).unwrap()
}
