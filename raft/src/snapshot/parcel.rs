//! A snapshot with its ledger, on the way from one node to another.
//!
//! A received snapshot changes nothing on this node before it is complete, checked and staged.

use std::io::{self, Write};

use campanile_core::id::LogIndex;
use campanile_core::machine::Machine;
use campanile_core::mutant::{self, Mutant};
use campanile_storage::StorageError;
use campanile_storage::archive::ArchiveWriter;
use campanile_storage::ledger::{Head, Install, Position, Row, Staged};
use campanile_storage::snapshot::{BodyReader, StagedSnapshot};
use tokio::sync::OwnedMutexGuard;

use super::{SnapshotHeader, SnapshotStore, read_machine};

/// A snapshot with its ledger, on the way from one node to another.
#[derive(Debug)]
pub enum SnapshotData {
    /// Of this node. It is read while it is sent.
    Outgoing(Box<LocalSnapshot>),
    /// Of a peer. It is complete, checked and staged.
    Incoming(Box<ReceivedSnapshot>),
}

/// A snapshot of this node.
#[derive(Debug, Clone)]
pub struct LocalSnapshot {
    pub(crate) header: SnapshotHeader,
    pub(crate) store: SnapshotStore,
}

/// A snapshot of this node that is about to be copied. Its file stays readable if newer snapshots replace it.
#[derive(Debug)]
pub struct OpenSnapshot {
    snapshot: LocalSnapshot,
    body: BodyReader,
    /// The head before the first row that the receiver needs.
    pub(crate) base: Head,
    /// The head before the first row that is sent. The receiver has the rows from `base` to here.
    from: Head,
}

/// A snapshot of a peer.
#[derive(Debug)]
pub struct ReceivedSnapshot {
    pub header: SnapshotHeader,
    pub(crate) machine: Machine,
    pub(crate) file: StagedSnapshot,
    pub(crate) staged: Staged,
    /// Blocks other snapshots until this one is installed or dropped: they would replace its staged files.
    pub(crate) install_lock: Option<OwnedMutexGuard<()>>,
}

/// Why a snapshot was not copied.
#[derive(Debug, thiserror::Error)]
pub enum CopyError {
    /// A newer snapshot has replaced this one. Start again.
    #[error("a newer snapshot has replaced this one")]
    Outdated,
    /// The ledger was replaced, or retention dropped its beginning, during the copy. Start again.
    #[error("the ledger was replaced or cut while it was copied")]
    Replaced,
    /// The disk fails, or the receiver has disconnected or has no space left.
    #[error(transparent)]
    Storage(#[from] StorageError),
}

/// The maximum number of rows in one page, and the maximum of their bytes.
const PAGE: (usize, usize) = (2_000, 256 << 10);

impl LocalSnapshot {
    /// Returns its last entry.
    pub fn index(&self) -> LogIndex {
        LogIndex(self.header.index())
    }

    /// Writes the snapshot and the rows up to it as an archive with this note. Blocking. After an error the archive has
    /// no end frame, so every reader detects that it is incomplete.
    pub fn write(&self, note: &[u8], out: impl Write) -> Result<(), CopyError> {
        self.clone().open()?.write(note, out)
    }

    /// Opens it for a copy with all rows. Blocking.
    pub fn open(self) -> Result<OpenSnapshot, CopyError> {
        let (body, base) = (self.body()?, self.base()?);
        Ok(OpenSnapshot { snapshot: self, body, base, from: base })
    }

    /// Returns the encoded machine. Blocking.
    fn body(&self) -> Result<BodyReader, CopyError> {
        self.store.body(self.header.index())?.ok_or(CopyError::Outdated)
    }

    /// Returns the end of the ledger before the first row that is sent: the oldest row that retention has left, or the
    /// end of the snapshot if retention has dropped more. Blocking.
    fn base(&self) -> Result<Head, StorageError> {
        if mutant::is_on(Mutant::ImageWithoutRows) {
            return Ok(self.header.ledger); // As if retention had left nothing.
        }
        let behind = self.header.index().saturating_add(1);
        self.store.reader.head_before(self.store.reader.floor().min(behind))
    }

    /// Returns the next rows of the snapshot after `after`; none at the end. Blocking.
    fn rows(&self, after: Option<Position>) -> Result<Vec<Row>, StorageError> {
        // Includes dropped rows, because retention may hide rows during the copy. It keeps the files that the newest
        // snapshot needs.
        let mut rows = self.store.reader.read_with_dropped(after, PAGE.0, PAGE.1)?;
        rows.retain(|row| Some(row.position) <= self.header.ledger.position);
        Ok(rows)
    }
}

impl OpenSnapshot {
    pub(crate) fn end(&self) -> Head {
        self.snapshot.header.ledger
    }

    /// Skips the rows that the receiver already has: those up to the first of its `heads` that is also in this ledger.
    /// A head contains the running hash of all earlier rows, so a receiver with another history gets all rows.
    /// Blocking.
    pub fn skip_shared_rows(&mut self, heads: &[Head]) -> Result<(), StorageError> {
        let sent = self.base.position..=self.end().position;
        for head in heads.iter().filter(|head| sent.contains(&head.position)) {
            if self.snapshot.store.reader.head_before(head.next_index())? == *head {
                self.from = *head;
                break;
            }
        }
        Ok(())
    }

    /// Returns the approximate size of the archive, in bytes. Unlike a segment, it has the running hash of every row.
    pub fn size(&self) -> u64 {
        let (from, end) = (self.from, self.end());
        let hashes = end.rows.saturating_sub(from.rows) * size_of_val(&end.hash) as u64;
        self.body.get_ref().limit() + end.bytes.saturating_sub(from.bytes) + hashes
    }

    /// Writes the snapshot and its rows as an archive with this note. Blocking.
    pub(crate) fn write(self, note: &[u8], out: impl Write) -> Result<(), CopyError> {
        let Self { snapshot, body, from, .. } = self;
        let mut archive = ArchiveWriter::begin(out, note)?;
        archive.snapshot(&snapshot.header.to_bytes(), body)?;
        archive.base(from)?;
        let mut after = from.position;
        loop {
            let page = snapshot.rows(after)?;
            let Some(last) = page.last() else { break };
            after = Some(last.position);
            archive.rows(&page)?;
        }
        // Check this before the end is written: a complete archive can be restored and installed.
        if archive.head() != snapshot.header.ledger {
            return Err(CopyError::Replaced);
        }
        archive.end()?;
        Ok(())
    }
}

impl ReceivedSnapshot {
    /// Loads a staged snapshot. Receives the rows of its ledger, page by page until an empty one, and stages them.
    /// Blocking. The ledger begins at `base`, and this node has its rows up to `from`. Changes nothing that this node
    /// uses. Fails if the snapshot cannot be used, if the rows do not form the ledger that it names, or if the disk
    /// fails.
    pub fn assemble(
        store: &SnapshotStore,
        header: SnapshotHeader,
        file: StagedSnapshot,
        base: Head,
        from: Head,
        mut rows: impl FnMut(Option<Position>) -> Result<Vec<Row>, io::Error>,
    ) -> Result<Self, io::Error> {
        let machine = read_machine(&mut file.body()?).map_err(io::Error::other)?;
        let mut install =
            Install::resume(&store.reader, store.ledger_options, base, from).map_err(io::Error::other)?;
        loop {
            let page = rows(install.head().position)?;
            if page.is_empty() {
                break;
            }
            install.push(&page).map_err(io::Error::other)?;
        }
        if install.head() != header.ledger {
            return Err(io::Error::other("the received ledger does not end where its snapshot says"));
        }
        let staged = install.stage().map_err(io::Error::other)?;
        Ok(Self { header, machine, file, staged, install_lock: None })
    }
}

impl SnapshotData {
    /// Returns a complete, staged snapshot. A snapshot of this process is copied as if it came from a peer. Blocking.
    pub(crate) fn into_incoming(self, store: &SnapshotStore) -> Result<ReceivedSnapshot, io::Error> {
        match self {
            Self::Incoming(incoming) => Ok(*incoming),
            Self::Outgoing(outgoing) => {
                let file =
                    store.receive(&outgoing.header, &mut outgoing.body().map_err(io::Error::other)?)?;
                let base = outgoing.base().map_err(io::Error::other)?;
                ReceivedSnapshot::assemble(store, outgoing.header.clone(), file, base, base, |after| {
                    outgoing.rows(after).map_err(io::Error::other)
                })
            }
        }
    }
}

#[cfg(all(test, feature = "mutants"))]
mod tests {
    #![allow(clippy::unwrap_used)]
    use std::sync::Arc;

    use campanile_core::time::Timestamp;

    use super::*;
    use crate::settings::Options;
    use crate::snapshot::save_machine;
    use crate::stores::NodeStorage;
    use crate::types::{StoredMembership, log_id};

    #[test]
    fn a_mutant_sends_a_snapshot_without_rows_and_the_receiver_accepts_it() {
        let received_rows = || {
            let dir = tempfile::tempdir().unwrap();
            let options = Options::new("alpha", dir.path(), "localhost:1", Arc::new(|| Timestamp::EPOCH));
            let NodeStorage { mut ledger, snapshots: store, machine, .. } = NodeStorage::open(&options).unwrap();
            ledger.append(3, &["one", "two"]).unwrap();
            let header = SnapshotHeader {
                last: Some(log_id(1, 3)),
                membership: StoredMembership::default(),
                ledger: ledger.sync().unwrap(),
            };
            save_machine(&store.dir, &header, &machine).unwrap();
            let outgoing = LocalSnapshot { header, store: store.clone() };
            let incoming = SnapshotData::Outgoing(Box::new(outgoing)).into_incoming(&store).unwrap();
            ledger.adopt(incoming.staged).unwrap();
            ledger.reader().read(None, 10, 1 << 20).unwrap().len()
        };
        assert_eq!(mutant::with(None, received_rows), 2);
        assert_eq!(mutant::with(Some(Mutant::ImageWithoutRows), received_rows), 0);
    }
}
