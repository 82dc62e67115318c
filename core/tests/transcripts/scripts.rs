//! Plays every transcript in `testscripts/`: commands to the machine, and the expected output.
//!
//! A block is a few commands, `---`, and their output. `UPDATE=1 cargo test --test core_tests transcripts::`
//! rewrites the outputs; read the diff before you commit it. After every command, the test checks the invariants of the
//! machine and compares it with one restored from its snapshot.

use std::fs;
use std::path::{Path, PathBuf};

use crate::transcripts::transcript::script;

#[test]
fn every_transcript_gives_its_expected_output() {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("testscripts");
    let files = fs::read_dir(folder).unwrap().map(|entry| entry.unwrap().path());
    let mut scripts: Vec<PathBuf> =
        files.filter(|path| path.extension().is_some_and(|it| it == "txt")).collect();
    scripts.sort();
    assert!(scripts.len() >= 40, "too few transcripts found in testscripts/");
    let differences: Vec<String> = scripts.iter().filter_map(|script| script::difference(script)).collect();
    let updated = std::env::var_os("UPDATE").is_some();
    assert!(differences.is_empty() || updated, "\n{}", differences.join("\n"));
}
