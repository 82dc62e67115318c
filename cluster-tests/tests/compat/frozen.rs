//! Reads the frozen files, checks that they are unchanged, and compares them with what the current program offers.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use campanile_cluster_tests::binary::run_to_end;
use serde_json::{Value, json};
use sha2::{Digest, Sha256};
use tempfile::TempDir;

/// Names with their properties. As a file it has one line for each name: `name: property property`.
pub(crate) type List = BTreeMap<String, BTreeSet<String>>;

pub(crate) fn path(name: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("compat/v4").join(name)
}

/// Unpacks a file with the ending `.tar.xz` into a new folder.
pub(crate) fn unpack(name: &str) -> TempDir {
    let folder = TempDir::new().unwrap();
    let mut tar = Command::new("tar");
    tar.args(["--no-same-owner", "-xJf"]).arg(path(name)).arg("-C").arg(folder.path());
    succeed(tar);
    folder
}

/// Returns the content of a file with the ending `.xz`.
pub(crate) fn decompress(name: &str) -> Vec<u8> {
    let output = Command::new("xz").arg("-dc").arg(path(name)).output().unwrap();
    assert!(output.status.success(), "{name}: {}", String::from_utf8_lossy(&output.stderr));
    output.stdout
}

pub(crate) fn json(name: &str) -> Value {
    serde_json::from_slice(&decompress(name)).unwrap()
}

pub(crate) fn list(name: &str) -> List {
    let entry = |line: &str| {
        let (name, properties) = line.split_once(':').unwrap();
        (name.to_owned(), properties.split_whitespace().map(str::to_owned).collect())
    };
    fs::read_to_string(path(name)).unwrap().lines().map(entry).collect()
}

/// Runs a command that must succeed, and returns its standard output.
#[track_caller]
pub(crate) fn succeed(command: Command) -> String {
    let shown = format!("{command:?}");
    let output = run_to_end(command);
    assert_eq!(output.code, Some(0), "{shown}: {output}");
    output.stdout
}

/// Returns the names and properties that a list has lost.
pub(crate) fn removed(released: &List, current: &List) -> Vec<String> {
    let lost = |(name, properties): (&String, &BTreeSet<String>)| match current.get(name) {
        None => vec![format!("`{name}` was removed")],
        Some(kept) => properties.difference(kept).map(|lost| format!("`{name}` has lost `{lost}`")).collect(),
    };
    released.iter().flat_map(lost).collect()
}

/// Returns the values of `released` that `current` lacks or has changed. Objects may have more fields.
pub(crate) fn changed(place: &str, released: &Value, current: &Value) -> Vec<String> {
    match (released, current) {
        (Value::Object(fields), Value::Object(kept)) => {
            let field = |(name, value): (&String, &Value)| match kept.get(name) {
                Some(current) => changed(&format!("{place} /{name}"), value, current),
                None => vec![format!("{place} /{name} was removed")],
            };
            fields.iter().flat_map(field).collect()
        }
        (Value::Array(items), Value::Array(kept)) if items.len() == kept.len() => {
            let item = |(n, (item, current))| changed(&format!("{place} /{n}"), item, current);
            items.iter().zip(kept).enumerate().flat_map(item).collect()
        }
        (Value::Array(items), Value::Array(kept)) => {
            vec![format!("{place} had {} items, and now has {}", items.len(), kept.len())]
        }
        _ if released == current => Vec::new(),
        _ => vec![format!("{place} was {released}, and now is {current}")],
    }
}

#[track_caller]
pub(crate) fn assert_compatible(breaks: &[String]) {
    const SHOWN: usize = 40;
    let shown = breaks[..breaks.len().min(SHOWN)].join("\n  ");
    assert!(
        breaks.is_empty(),
        "{} change(s) break the release; add, but never remove or change:\n  {shown}",
        breaks.len()
    );
}

#[test]
fn the_frozen_files_are_unchanged() {
    let sums = fs::read_to_string(path("SHA256SUMS")).unwrap();
    let listed: BTreeMap<&str, &str> =
        sums.lines().map(|line| line.split_once("  ").unwrap()).map(|(sum, name)| (name, sum)).collect();
    for (name, sum) in &listed {
        let found = format!("{:x}", Sha256::digest(fs::read(path(name)).unwrap()));
        assert_eq!(found, *sum, "{name} has changed; restore it from the history");
    }
    for folder in ["", "programs/"] {
        for file in
            fs::read_dir(path(folder)).unwrap().map(Result::unwrap).filter(|file| file.path().is_file())
        {
            let name = format!("{folder}{}", file.file_name().display());
            let is_known = listed.contains_key(&*name) || ["README.md", "SHA256SUMS"].contains(&&*name);
            assert!(
                is_known,
                "{name} is not in SHA256SUMS; files of a later release belong in its own folder"
            );
        }
    }
}

#[test]
fn a_new_field_is_compatible_but_a_lost_or_changed_one_is_not() {
    let released = json!({ "items": [{ "a": 1, "b": null }] });
    let breaks = |current| changed("x", &released, &current);
    assert!(breaks(json!({ "items": [{ "a": 1, "b": null, "c": 2 }] })).is_empty());
    assert_eq!(
        breaks(json!({ "items": [{ "a": 2 }] })),
        ["x /items /0 /a was 1, and now is 2", "x /items /0 /b was removed"]
    );
    assert_eq!(breaks(json!({ "items": [] })), ["x /items had 1 items, and now has 0"]);
}
