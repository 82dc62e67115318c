//! Makes the disk of a real node slow, with a preloaded library. It needs Linux and `cc`.
//!
//! Each of these variables of the node names a file, and has its effect while that file exists:
//!
//! | variable | effect |
//! |---|---|
//! | `SLOW` | Each sync takes as many milliseconds as the file says. |
//! | `HANG` | No sync ends. |
//! | `FREEZE` | No sync and no write to a file ends. |

use std::path::{Path, PathBuf};
use std::process::Command;

/// Builds the library for `LD_PRELOAD` in a folder, and returns its path.
pub fn build(folder: &Path) -> PathBuf {
    let library = folder.join("slow_disk.so");
    let source = concat!(env!("CARGO_MANIFEST_DIR"), "/src/slow_disk.c");
    let built = Command::new("cc")
        .args(["-Wall", "-Werror", "-shared", "-fPIC", source, "-o"])
        .arg(&library)
        .status();
    assert!(built.expect("cc is installed").success());
    library
}
