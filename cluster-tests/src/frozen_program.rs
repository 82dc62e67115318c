//! Checks the output of the frozen programs that `compat/run.sh` and `compat/build-program.sh` build.

use std::fs::canonicalize;
use std::path::Path;

/// Checks that a program has loaded its SDK from this folder. Panics if it has printed another path, or none.
#[track_caller]
pub fn assert_sdk_is_below(folder: &Path, printed: &str) {
    let loaded = printed.lines().find_map(|line| line.strip_prefix("sdk "));
    let loaded = loaded.unwrap_or_else(|| panic!("the program has not named its SDK: {printed}"));
    let [loaded, folder] =
        [Path::new(loaded), folder].map(|path| canonicalize(path).expect("the path exists"));
    assert!(
        loaded.starts_with(&folder),
        "the program has loaded {}, not the SDK in {}",
        loaded.display(),
        folder.display()
    );
}
