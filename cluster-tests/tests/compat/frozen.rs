//! Reads the frozen files, checks that they are unchanged, and compares them with what the current binary offers.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use campanile_cluster_tests::binary::run_to_end;
use campanile_core::primitives::format::FormatVersion;
use serde_json::{Value, json};
use sha2::{Digest, Sha256};
use tempfile::TempDir;

/// Names with their properties. As a file it has one line for each name: `name: property property`.
pub(crate) type List = BTreeMap<String, BTreeSet<String>>;

/// A release, which has its frozen files in the folder of its format version.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Release {
    pub(crate) version: u16,
    /// The number of its commands. Later ones follow them in `Operation::NAMES`.
    pub(crate) commands: usize,
    pub(crate) replies: usize,
    pub(crate) events: usize,
}

pub(crate) const VERSION_4: Release = Release { version: 4, commands: 40, replies: 23, events: 45 };
pub(crate) const VERSION_5: Release = Release { version: 5, commands: 49, replies: 25, events: 51 };
pub(crate) const VERSION_6: Release = Release { version: 6, commands: 53, replies: 25, events: 55 };
pub(crate) const VERSION_7: Release = Release { version: 7, commands: 54, replies: 25, events: 55 };
pub(crate) const VERSION_8: Release = Release { version: 8, commands: 56, replies: 25, events: 55 };
pub(crate) const VERSION_9: Release = Release { version: 9, commands: 59, replies: 25, events: 55 };
pub(crate) const VERSION_10: Release = Release { version: 10, commands: 59, replies: 25, events: 55 };
pub(crate) const VERSION_11: Release = Release { version: 11, commands: 60, replies: 25, events: 55 };
/// The only release whose lists of interfaces and programs are kept.
pub(crate) const PREVIOUS: Release = VERSION_11;

/// Returns all releases. Prints each as it is taken, so that a failure names it.
pub(crate) fn releases() -> impl Iterator<Item = Release> {
    [VERSION_4, VERSION_5, VERSION_6, VERSION_7, VERSION_8, VERSION_9, VERSION_10, VERSION_11]
        .into_iter()
        .inspect(|release| println!("the release of format version {}", release.version))
}

impl Release {
    pub(crate) fn path(self, name: &str) -> PathBuf {
        Path::new(env!("CARGO_MANIFEST_DIR")).join(format!("compat/v{}", self.version)).join(name)
    }

    pub(crate) fn text(self, name: &str) -> String {
        fs::read_to_string(self.path(name)).unwrap()
    }

    /// Unpacks a file with the ending `.tar.xz` into a new folder.
    pub(crate) fn unpack(self, name: &str) -> TempDir {
        let folder = TempDir::new().unwrap();
        let mut tar = Command::new("tar");
        tar.args(["--no-same-owner", "-xJf"]).arg(self.path(name)).arg("-C").arg(folder.path());
        succeed(tar);
        folder
    }

    /// Returns the content of a file with the ending `.xz`.
    pub(crate) fn decompress(self, name: &str) -> Vec<u8> {
        let output = Command::new("xz").arg("-dc").arg(self.path(name)).output().unwrap();
        assert!(output.status.success(), "{name}: {}", String::from_utf8_lossy(&output.stderr));
        output.stdout
    }

    pub(crate) fn json(self, name: &str) -> Value {
        serde_json::from_slice(&self.decompress(name)).unwrap()
    }

    pub(crate) fn list(self, name: &str) -> List {
        let entry = |line: &str| {
            let (name, properties) = line.split_once(':').unwrap();
            (name.to_owned(), properties.split_whitespace().map(str::to_owned).collect())
        };
        self.text(name).lines().map(entry).collect()
    }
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
pub(crate) fn changed(location: &str, released: &Value, current: &Value) -> Vec<String> {
    match (released, current) {
        (Value::Object(fields), Value::Object(kept)) => {
            let field = |(name, value): (&String, &Value)| match kept.get(name) {
                Some(current) => changed(&format!("{location} /{name}"), value, current),
                None => vec![format!("{location} /{name} was removed")],
            };
            fields.iter().flat_map(field).collect()
        }
        (Value::Array(items), Value::Array(kept)) if items.len() == kept.len() => {
            let item = |(n, (item, current))| changed(&format!("{location} /{n}"), item, current);
            items.iter().zip(kept).enumerate().flat_map(item).collect()
        }
        (Value::Array(items), Value::Array(kept)) => {
            vec![format!("{location} had {} items, and now has {}", items.len(), kept.len())]
        }
        _ if released == current => Vec::new(),
        _ => vec![format!("{location} was {released}, and now is {current}")],
    }
}

/// Fails if stored data is read differently.
#[track_caller]
pub(crate) fn assert_compatible(breaks: &[String]) {
    assert_none(breaks, "stored data must open unchanged");
}

/// Fails if an entry in a list of the previous release is gone or has changed.
#[track_caller]
pub(crate) fn assert_still_offered(breaks: &[String]) {
    let advice = "an entry may go only if the changelog has its step under \"When you upgrade\"; \
                  then remove it from the frozen list, and update SHA256SUMS";
    assert_none(breaks, advice);
}

#[track_caller]
fn assert_none(breaks: &[String], advice: &str) {
    const SHOWN: usize = 40;
    let shown = breaks[..breaks.len().min(SHOWN)].join("\n  ");
    assert!(breaks.is_empty(), "{} change(s) break the release; {advice}:\n  {shown}", breaks.len());
}

#[test]
fn only_the_newest_format_version_can_be_without_frozen_files() {
    for version in FormatVersion::OLDEST.0..FormatVersion::NEWEST.0 {
        let is_frozen = releases().any(|release| release.version == version);
        assert!(is_frozen, "freeze version {version}; see docs/development/release.md");
    }
    assert_eq!(PREVIOUS.version, FormatVersion::PREVIOUS.0);
}

#[test]
fn the_frozen_files_are_unchanged() {
    releases().for_each(assert_unchanged);
}

fn assert_unchanged(release: Release) {
    let sums = release.text("SHA256SUMS");
    let listed: BTreeMap<&str, &str> =
        sums.lines().map(|line| line.split_once("  ").unwrap()).map(|(sum, name)| (name, sum)).collect();
    for (name, sum) in &listed {
        let found = format!("{:x}", Sha256::digest(fs::read(release.path(name)).unwrap()));
        assert_eq!(found, *sum, "{name} has changed; restore it from the history");
    }
    for folder in ["", "programs/"].into_iter().filter(|folder| release.path(folder).is_dir()) {
        for file in fs::read_dir(release.path(folder))
            .unwrap()
            .map(Result::unwrap)
            .filter(|file| file.path().is_file())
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
