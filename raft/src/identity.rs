//! The identity of a node: the file `identity` in the data directory.
//!
//! The file is text, because an operator with a broken cluster reads it first. It is written to a temporary file,
//! synced and renamed, so it is never incomplete. This module does not choose ids: founders derive theirs from the
//! configuration, and all others get a new one from the leader.

use std::fs;
use std::io::{self, Write};
use std::path::Path;

use campanile_core::model::identities::RandomId;
use campanile_storage::{StorageError, files};

use crate::runtime;

pub const FILE: &str = "identity";
/// The first line of a file states its type and the version of its format.
const FIRST_LINE: &str = "campanile identity 1";

const IDS_FILE: &str = "ids";
const IDS_FIRST_LINE: &str = "campanile ids 1";

/// The identity of the node in a data directory.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Identity {
    pub cluster: String,
    pub node: u64,
    pub origin: NodeOrigin,
    /// How often the node has started.
    pub incarnation: u64,
}

/// How a node got its id.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum NodeOrigin {
    /// From its position in the configuration, when the cluster was created.
    Founder,
    /// From the leader, when it joined.
    Joined,
}

impl Identity {
    /// Returns the identity of a node that has never started.
    pub fn new(cluster: &str, node: u64, origin: NodeOrigin) -> Self {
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
                "founder" => NodeOrigin::Founder,
                "joined" => NodeOrigin::Joined,
                _ => return Err(damaged()),
            },
            incarnation: field("incarnation")?.parse().map_err(|_| damaged())?,
        })
    }
}

impl std::fmt::Display for Identity {
    fn fmt(&self, out: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let origin = match self.origin {
            NodeOrigin::Founder => "founder",
            NodeOrigin::Joined => "joined",
        };
        writeln!(out, "{FIRST_LINE}")?;
        writeln!(out, "cluster = {}", self.cluster)?;
        writeln!(out, "node = {}", self.node)?;
        writeln!(out, "origin = {origin}")?;
        writeln!(out, "incarnation = {}", self.incarnation)
    }
}

/// The random ids of a data directory: the file `ids`. They are not in the file `identity`, because the first release
/// rewrites that at each start and would drop them.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct DiskIds {
    /// The node that they belong to. A restore gives the directory to another one.
    pub(crate) node: u64,
    pub(crate) disk: RandomId,
    /// The cluster, once it is known.
    pub(crate) cluster: Option<RandomId>,
}

pub(crate) fn random_id() -> RandomId {
    let mut bytes = [0; 8];
    runtime::fill(&mut bytes);
    RandomId(u64::from_le_bytes(bytes))
}

impl DiskIds {
    /// Reads the ids of a node. Returns `None` if the file is missing, damaged or of another node: the log has them
    /// too.
    pub(crate) fn read(data: &Path, node: u64) -> Result<Option<Self>, StorageError> {
        let path = data.join(IDS_FILE);
        match fs::read(&path) {
            Ok(bytes) => Ok(Self::parse(&String::from_utf8_lossy(&bytes)).filter(|ids| ids.node == node)),
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
            Err(error) => Err(StorageError::open(&path, error)),
        }
    }

    pub(crate) fn write(&self, data: &Path) -> Result<(), StorageError> {
        let Self { node, disk, cluster } = self;
        let cluster = cluster.map(|cluster| format!("cluster = {cluster}\n")).unwrap_or_default();
        let text = format!("{IDS_FIRST_LINE}\nnode = {node}\ndisk = {disk}\n{cluster}");
        let written = files::write_atomically(&data.join(IDS_FILE), |file| file.write_all(text.as_bytes()));
        written.map_err(|error| StorageError::io("writing the ids of this node", error))
    }

    fn parse(text: &str) -> Option<Self> {
        let mut lines = text.strip_prefix(IDS_FIRST_LINE)?.lines().skip(1);
        let mut field = |name: &str| lines.next()?.strip_prefix(name)?.strip_prefix(" = ");
        Some(Self {
            node: field("node")?.parse().ok()?,
            disk: field("disk")?.parse().ok()?,
            cluster: field("cluster").and_then(|id| id.parse().ok()),
        })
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
        let identity = Identity { incarnation: 7, ..Identity::new("alpha", 1003, NodeOrigin::Joined) };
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

    #[test]
    fn the_ids_of_a_node_read_back_and_their_file_format_does_not_change() {
        let dir = tempfile::tempdir().unwrap();
        assert_eq!(DiskIds::read(dir.path(), 3).unwrap(), None);
        for cluster in [None, Some(RandomId(0xbc))] {
            let ids = DiskIds { node: 3, disk: RandomId(0xa), cluster };
            ids.write(dir.path()).unwrap();
            assert_eq!(DiskIds::read(dir.path(), 3).unwrap(), Some(ids));
        }
        assert_eq!(DiskIds::read(dir.path(), 4).unwrap(), None);
        let golden = "campanile ids 1\nnode = 3\ndisk = 000000000000000a\ncluster = 00000000000000bc\n";
        assert_eq!(fs::read_to_string(dir.path().join(IDS_FILE)).unwrap(), golden);
    }
}
