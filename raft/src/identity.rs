//! The identity of a node: the file `identity` in the data directory.
//!
//! The file is text, because an operator with a broken cluster reads it first. It is written to a temporary file,
//! synced and renamed, so it is never incomplete. This module does not choose ids: founders derive theirs from the
//! configuration, and all others get a new one from the leader.

pub(crate) mod disk_ids;

use std::fs;
use std::io::{self, Write};
use std::path::Path;

use campanile_storage::{StorageError, files};

pub const FILE: &str = "identity";
/// The first line: the type of the file and the version of its format.
const FIRST_LINE: &str = "campanile identity 1";

/// The identity of the node in a data directory.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Identity {
    pub cluster: String,
    pub node: u64,
    pub origin: Origin,
    /// How often the node has started.
    pub incarnation: u64,
}

/// How a node got its id.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Origin {
    /// From its position in the configuration, when the cluster was created.
    Founder,
    /// From the leader, when it joined.
    Joined,
}

impl Identity {
    /// Returns the identity of a node that has never started.
    pub fn new(cluster: &str, node: u64, origin: Origin) -> Self {
        Self { cluster: cluster.into(), node, origin, incarnation: 0 }
    }

    /// Reads the identity in a data directory; `None` if there is none. Fails if the file cannot be read, is damaged,
    /// or is of a newer version.
    pub fn read(data: &Path) -> Result<Option<Self>, StorageError> {
        let path = data.join(FILE);
        match fs::read_to_string(&path) {
            Ok(text) => Self::parse(&text, &path).map(Some),
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
            Err(error) => Err(StorageError::open(&path, error)),
        }
    }

    pub fn write(&self, data: &Path) -> Result<(), StorageError> {
        let text = self.to_string();
        let written = files::write_atomically(&data.join(FILE), |file| file.write_all(text.as_bytes()));
        written.map_err(|error| StorageError::io("writing the identity of this node", error))
    }

    fn parse(text: &str, path: &Path) -> Result<Self, StorageError> {
        let damaged = || StorageError::corrupt(path, "the identity cannot be read");
        let mut lines = text.lines();
        let form = lines.next().ok_or_else(damaged)?;
        if form != FIRST_LINE {
            let found = form.strip_prefix("campanile identity ").and_then(|version| version.parse().ok());
            let newer = |found| StorageError::TooNew { path: path.into(), found, known: 1 };
            return Err(found.map_or_else(damaged, newer));
        }
        let mut field = |name: &str| {
            lines.next().and_then(|line| line.strip_prefix(name)?.strip_prefix(" = ")).ok_or_else(damaged)
        };
        Ok(Self {
            cluster: field("cluster")?.into(),
            node: field("node")?.parse().map_err(|_| damaged())?,
            origin: match field("origin")? {
                "founder" => Origin::Founder,
                "joined" => Origin::Joined,
                _ => return Err(damaged()),
            },
            incarnation: field("incarnation")?.parse().map_err(|_| damaged())?,
        })
    }
}

impl std::fmt::Display for Identity {
    fn fmt(&self, out: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let origin = match self.origin {
            Origin::Founder => "founder",
            Origin::Joined => "joined",
        };
        writeln!(out, "{FIRST_LINE}")?;
        writeln!(out, "cluster = {}", self.cluster)?;
        writeln!(out, "node = {}", self.node)?;
        writeln!(out, "origin = {origin}")?;
        writeln!(out, "incarnation = {}", self.incarnation)
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    #[test]
    fn an_identity_reads_back_and_its_file_format_does_not_change() {
        let dir = tempfile::tempdir().unwrap();
        assert_eq!(Identity::read(dir.path()).unwrap(), None);
        let identity = Identity { incarnation: 7, ..Identity::new("alpha", 1003, Origin::Joined) };
        identity.write(dir.path()).unwrap();
        assert_eq!(Identity::read(dir.path()).unwrap(), Some(identity));
        let text = fs::read_to_string(dir.path().join(FILE)).unwrap();
        let golden = "campanile identity 1\ncluster = alpha\nnode = 1003\norigin = joined\nincarnation = 7\n";
        assert_eq!(text, golden);
    }

    #[test]
    fn damaged_files_and_newer_formats_are_different_errors() {
        let path = Path::new("/data/identity");
        let read = |text: &str| Identity::parse(text, path);
        assert!(matches!(
            read("campanile identity 2\n"),
            Err(StorageError::TooNew { found: 2, known: 1, .. })
        ));
        assert!(matches!(read(""), Err(StorageError::Corrupt { .. })));
        assert!(matches!(
            read("campanile identity 1\ncluster = a\nnode = x\n"),
            Err(StorageError::Corrupt { .. })
        ));
    }
}
