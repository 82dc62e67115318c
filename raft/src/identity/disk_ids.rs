//! The random ids of a data directory: the file `ids`.
//!
//! They are not in the file `identity`, because the first release rewrites that at each start and would drop them.

use std::fs;
use std::io::{self, Write};
use std::path::Path;

use campanile_core::identities::RandomId;
use campanile_storage::{StorageError, files};

use crate::runtime;

const FILE: &str = "ids";
/// The first line: the type of the file and the version of its format.
const FIRST_LINE: &str = "campanile ids 1";

/// The ids of a data directory.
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
    /// Reads the ids of a node. Returns `None` if the file is missing, damaged or of another node: the log has them too.
    pub(crate) fn read(data: &Path, node: u64) -> Result<Option<Self>, StorageError> {
        let path = data.join(FILE);
        match fs::read(&path) {
            Ok(bytes) => Ok(Self::parse(&String::from_utf8_lossy(&bytes)).filter(|ids| ids.node == node)),
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
            Err(error) => Err(StorageError::open(&path, error)),
        }
    }

    pub(crate) fn write(&self, data: &Path) -> Result<(), StorageError> {
        let Self { node, disk, cluster } = self;
        let cluster = cluster.map(|cluster| format!("cluster = {cluster}\n")).unwrap_or_default();
        let text = format!("{FIRST_LINE}\nnode = {node}\ndisk = {disk}\n{cluster}");
        let written = files::write_atomically(&data.join(FILE), |file| file.write_all(text.as_bytes()));
        written.map_err(|error| StorageError::io("writing the ids of this node", error))
    }

    fn parse(text: &str) -> Option<Self> {
        let mut lines = text.strip_prefix(FIRST_LINE)?.lines().skip(1);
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
        assert_eq!(fs::read_to_string(dir.path().join(FILE)).unwrap(), golden);
    }
}
