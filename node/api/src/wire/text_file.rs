//! Reads text files for the client, the command line and the node.

use std::fs;
use std::io;
use std::path::Path;

use campanile_core::text;

/// Reads a file as [`text::decode`] does.
///
/// # Errors
/// Fails if the file cannot be read, or is not text.
pub fn read(path: &Path) -> io::Result<String> {
    text::decode(&fs::read(path)?).map_err(|error| io::Error::new(io::ErrorKind::InvalidData, error))
}
