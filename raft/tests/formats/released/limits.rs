//! The constants that `apply` reads at a released version. Most limits are too large for a stored log to reach.

use std::fs;
use std::path::Path;

fn source(path: &Path) -> String {
    match fs::read_dir(path) {
        Ok(entries) => entries.map(|entry| source(&entry.unwrap().path())).collect(),
        Err(_) => fs::read_to_string(path).unwrap(),
    }
}

#[test]
fn apply_keeps_the_limits_of_version_4() {
    let core = source(&Path::new(env!("CARGO_MANIFEST_DIR")).join("../core/src"));
    let released = include_str!("../../data/v4/limits.txt").lines();
    let changed: Vec<&str> = released.filter(|constant| !core.contains(constant)).collect();
    assert!(
        changed.is_empty(),
        "an old log would replay differently without these constants; keep them, and see \"Change what a command does\" in \
         CONTRIBUTING.md: {changed:#?}"
    );
}
