//! Reads text files for the client, the command line and the node.

use std::fs;
use std::io;
use std::path::Path;

use campanile_core::primitives::text::{self, Text};

/// Reads a file that is one value, such as a token.
///
/// # Errors
/// Fails if the file cannot be read, or is not text.
pub fn read(path: &Path) -> io::Result<String> {
    read_lossy(path)?.into_value().map_err(|error| io::Error::new(io::ErrorKind::InvalidData, error))
}

/// Reads a file that can have comments. The caller checks the values that it uses.
///
/// # Errors
/// Fails if the file cannot be read.
pub fn read_lossy(path: &Path) -> io::Result<Text> {
    Ok(text::decode(&fs::read(path)?))
}
