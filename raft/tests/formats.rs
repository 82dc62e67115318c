//! Tests the bytes that reach a disk or another node.

mod core_types;
mod firing_bytes;
mod raft_types;
mod released;

use std::path::{Path, PathBuf};

use campanile_core::primitives::format::FormatVersion;

/// The versions whose files in `data/` never change.
const RELEASED: [FormatVersion; 8] = [
    FormatVersion(4),
    FormatVersion(5),
    FormatVersion(6),
    FormatVersion(7),
    FormatVersion(8),
    FormatVersion(9),
    FormatVersion(10),
    FormatVersion(11),
];

fn data_file(version: FormatVersion, name: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join(format!("tests/data/v{version}/{name}"))
}

fn data_text(version: FormatVersion, name: &str) -> String {
    let file = data_file(version, name);
    std::fs::read_to_string(&file).unwrap_or_else(|error| panic!("{}: {error}", file.display()))
}

fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}

fn unhex(text: &str) -> Vec<u8> {
    (0..text.len())
        .step_by(2)
        .map(|at| u8::from_str_radix(&text[at..at + 2], 16).expect("hexadecimal digits"))
        .collect()
}
