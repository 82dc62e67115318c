//! Snapshots of the machine, as openraft uses them.
//!
//! ```text
//!   build:    clone of the machine -> ledger synced -> file written -> read back -> snapshot valid -> log may be purged
//!   send:     snapshot file + the ledger rows up to it that the peer lacks, as a stream (transport::snapshot_stream)
//!   install:  snapshot and rows staged -> snapshot renamed (the commit point) -> ledger adopted -> machine replaced
//! ```
//! A ledger row never changes, so a snapshot at an index is consistent with the rows up to it, and applying need not
//! pause. The state machine hands over a shallow copy and continues. A snapshot still competes for the disk, so its
//! writes are throttled, and one node at a time writes one (`compaction`). Only a restore holds its bytes in memory.
//!
//! A snapshot that a restart could not load is discarded. The node then keeps its older snapshots and its log, and
//! continues to run. A snapshot from a peer changes nothing on this node before it is complete, checked and staged.

mod parcel;

use std::io::{self, BufRead};
use std::path::PathBuf;

use campanile_core::machine::Machine;
use campanile_core::snapshot as core_snapshot;
use campanile_storage::codec::{CodecError, Kind};
use campanile_storage::ledger::{Head, Install, LedgerReader, Options as LedgerOptions, Syncer};
use campanile_storage::snapshot::{BodyReader, SnapshotDir, StagedSnapshot};
use campanile_storage::{StorageError, ledger};
use openraft::RaftSnapshotBuilder;
use openraft::type_config::TypeConfigExt;
use openraft::type_config::alias::SnapshotOf;
use serde::{Deserialize, Serialize};
use tokio_util::task::task_tracker::TaskTrackerToken;

pub use self::parcel::{CopyError, LocalSnapshot, OpenSnapshot, ReceivedSnapshot, SnapshotData};
use crate::encoding::{self, LogIdV1, StoredMembershipV1};
use crate::runtime::watch;
use crate::types::{LogId, RaftSnapshotMeta, StoredMembership, TypeConfig};
use crate::versioned;

/// What a snapshot covers: everything up to its last entry, and the ledger up to its end there.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct SnapshotHeader {
    pub last: Option<LogId>,
    pub membership: StoredMembership,
    /// The end of the ledger that belongs to it.
    pub ledger: Head,
}

/// A [`SnapshotHeader`] on disk and between nodes.
#[derive(Serialize, Deserialize)]
struct SnapshotHeaderV1 {
    last: Option<LogIdV1>,
    membership: StoredMembershipV1,
    ledger: Vec<u8>,
}

/// Why a snapshot cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum SnapshotError {
    #[error(transparent)]
    Codec(#[from] CodecError),
    #[error(transparent)]
    TooNew(#[from] versioned::FormatError),
    #[error("{0}")]
    Invalid(core_snapshot::InvalidSnapshot),
}

impl SnapshotHeader {
    /// Returns the index of its last entry, which also names the snapshot.
    pub fn index(&self) -> u64 {
        self.last.map_or(0, |id| id.index)
    }

    /// Encodes it, for the snapshot file and for archives.
    pub fn to_bytes(&self) -> bytes::Bytes {
        let form = SnapshotHeaderV1 {
            last: self.last.map(Into::into),
            membership: (&self.membership).into(),
            ledger: self.ledger.to_bytes().to_vec(),
        };
        encoding::encode_frame(Kind::Snapshot, &form)
    }

    pub fn from_bytes(bytes: &[u8]) -> Result<Self, CodecError> {
        let kind = Kind::Snapshot;
        let SnapshotHeaderV1 { last, membership, ledger } = encoding::decode_frame(kind, bytes)?;
        let head = ledger.try_into().ok().and_then(|bytes: [u8; Head::ENCODED]| Head::from_bytes(&bytes));
        let malformed = || CodecError::Malformed { kind, why: "the end of the ledger is invalid".into() };
        Ok(Self {
            last: last.map(Into::into),
            membership: membership.into_stored(kind)?,
            ledger: head.ok_or_else(malformed)?,
        })
    }

    /// Converts it to openraft's type.
    pub fn meta(&self) -> RaftSnapshotMeta {
        RaftSnapshotMeta { last_log_id: self.last, last_membership: self.membership.clone() }
    }
}

/// Encodes a machine at its own format version. Fails if it is larger than a reader accepts.
pub fn encode_machine(machine: &Machine) -> Result<Vec<u8>, CodecError> {
    versioned::encode(Kind::Snapshot, machine.format_level(), &core_snapshot::MachineSnapshot::of(machine))
}

/// Saves what [`encode_machine`] returns, without holding it in memory. Blocking. Fails with [`StorageError::Codec`] if
/// [`decode_machine`] would not accept it. After any error the existing snapshots are unchanged.
pub fn save_machine(
    dir: &SnapshotDir,
    header: &SnapshotHeader,
    machine: &Machine,
) -> Result<(), StorageError> {
    let (state, version) = (core_snapshot::MachineSnapshot::of(machine), machine.format_level());
    state.check().map_err(|why| CodecError::Unencodable { kind: Kind::Snapshot, why: why.to_string() })?;
    let saved = dir.save_with(
        header.index(),
        &header.to_bytes(),
        move |out| versioned::write_snapshot(out, version, &state).map_err(io::Error::other),
        |body| {
            versioned::read_snapshot::<core_snapshot::SkimmedSnapshot>(body, version)
                .map(drop)
                .map_err(io::Error::other)
        },
    );
    saved.map(drop)
}

pub fn decode_machine(mut bytes: &[u8]) -> Result<Machine, SnapshotError> {
    read_machine(&mut bytes)
}

/// Decodes a machine from a stream. Blocking. A failed read is a [`CodecError::Malformed`].
pub fn read_machine(input: &mut impl BufRead) -> Result<Machine, SnapshotError> {
    let kind = Kind::Snapshot;
    let first = input.fill_buf().map_err(|error| CodecError::Malformed { kind, why: error.to_string() })?;
    let version = versioned::version_of(kind, first)?;
    versioned::check_readable(version)?;
    if !version.is_known() {
        return Err(CodecError::UnknownSchema { kind, schema: version.0 }.into());
    }
    let state: core_snapshot::MachineSnapshot = versioned::read_snapshot(input, version)?;
    state.into_machine().map_err(SnapshotError::Invalid)
}

/// The snapshots and the ledger of a node.
#[derive(Debug, Clone)]
pub struct SnapshotStore {
    dir: SnapshotDir,
    /// The header of the newest snapshot.
    pub(crate) newest: watch::Sender<Option<SnapshotHeader>>,
    /// The index of the last snapshot, and why it was discarded. `None` if it was valid.
    pub(crate) unsound: watch::Sender<Option<(u64, String)>>,
    reader: LedgerReader,
    syncer: Syncer,
    ledger_dir: PathBuf,
    ledger_options: LedgerOptions,
}

impl SnapshotStore {
    /// Combines the opened parts. `newest` is what the newest snapshot covers.
    pub fn new(
        dir: SnapshotDir,
        newest: Option<SnapshotHeader>,
        ledger: &ledger::Ledger,
        ledger_dir: PathBuf,
        ledger_options: LedgerOptions,
    ) -> Self {
        Self {
            dir,
            newest: watch::Sender::new(newest),
            unsound: watch::Sender::new(None),
            reader: ledger.reader(),
            syncer: ledger.syncer(),
            ledger_dir,
            ledger_options,
        }
    }

    pub fn newest(&self) -> Option<SnapshotHeader> {
        self.newest.borrow().clone()
    }

    /// Returns the last entry in the newest snapshot. A restart needs no rows up to there.
    pub(crate) fn newest_index(&self) -> u64 {
        self.newest.borrow().as_ref().map_or(0, SnapshotHeader::index)
    }

    pub fn reader(&self) -> LedgerReader {
        self.reader.clone()
    }

    /// Writes the snapshot of a peer under a temporary name. Blocking.
    pub(crate) fn receive(
        &self,
        header: &SnapshotHeader,
        body: &mut dyn io::Read,
    ) -> io::Result<StagedSnapshot> {
        self.dir.receive(header.index(), &header.to_bytes(), body)
    }

    /// Makes a received snapshot the newest one. Blocking.
    pub(crate) fn persist(&self, header: &SnapshotHeader, file: StagedSnapshot) -> Result<(), StorageError> {
        file.persist()?;
        self.advance(header);
        Ok(())
    }

    /// Records a snapshot that is on the disk, unless a newer one is known. A build can end after the install of a later
    /// snapshot, and only the newest file can be sent.
    fn advance(&self, header: &SnapshotHeader) {
        self.newest.send_if_modified(|newest| {
            let is_newer = newest.as_ref().is_none_or(|newest| newest.index() <= header.index());
            if is_newer {
                *newest = Some(header.clone());
            }
            is_newer
        });
    }

    /// See [`Install::resume_points`]. Blocking.
    pub(crate) fn resume_points(&self, base: Head, end: Head) -> Result<Vec<Head>, StorageError> {
        Install::resume_points(&self.reader, self.ledger_options, base, end)
    }

    /// See [`Install::discard`]. Blocking.
    pub(crate) fn discard_received_rows(&self) -> Result<(), StorageError> {
        Install::discard(&self.ledger_dir)
    }

    /// Removes the snapshots before an entry. Blocking.
    pub(crate) fn remove_before(&self, index: u64) -> Result<(), StorageError> {
        self.dir.remove_before(index)
    }

    /// Returns the body of the newest snapshot, if it is still the one at `index`. Blocking.
    fn body(&self, index: u64) -> Result<Option<BodyReader>, StorageError> {
        let newest = self.dir.latest()?.snapshot;
        Ok(newest.filter(|file| file.index == index).map(|file| file.body))
    }
}

/// Returns the newest snapshot, if there is one.
pub(crate) fn current(store: &SnapshotStore) -> Option<SnapshotOf<TypeConfig, SnapshotData>> {
    let header = store.newest()?;
    Some(snapshot(header, store.clone()))
}

fn snapshot(header: SnapshotHeader, store: SnapshotStore) -> SnapshotOf<TypeConfig, SnapshotData> {
    SnapshotOf::<TypeConfig, SnapshotData> {
        meta: header.meta(),
        snapshot: SnapshotData::Outgoing(Box::new(LocalSnapshot { header, store })),
    }
}

/// Builds a snapshot of the machine at the time when this builder was created.
pub struct SnapshotBuilder {
    machine: Machine,
    header: SnapshotHeader,
    store: SnapshotStore,
    open: TaskTrackerToken,
}

impl SnapshotBuilder {
    pub(crate) const fn new(
        machine: Machine,
        header: SnapshotHeader,
        store: SnapshotStore,
        open: TaskTrackerToken,
    ) -> Self {
        Self { machine, header, store, open }
    }
}

impl RaftSnapshotBuilder<TypeConfig> for SnapshotBuilder {
    type SnapshotData = SnapshotData;

    async fn build_snapshot(&mut self) -> Result<SnapshotOf<TypeConfig, SnapshotData>, io::Error> {
        let (machine, header, store) = (self.machine.clone(), self.header.clone(), self.store.clone());
        let open = self.open.clone();
        let made = TypeConfig::spawn_blocking(move || {
            let _open = open;
            make_durable(&machine, &header, &store)
        });
        let header = match made.await? {
            Ok(()) => self.header.clone(),
            // An error would stop every replica. openraft ignores a snapshot that is not newer, and purges nothing.
            Err(StorageError::Codec(why)) => {
                tracing::error!(%why, "a new snapshot could not be loaded, so the older ones and the log are kept; report this bug");
                self.store.unsound.send_replace(Some((self.header.index(), why.to_string())));
                self.store.newest().unwrap_or_default()
            }
            Err(error) => return Err(io::Error::other(error)),
        };
        Ok(snapshot(header, self.store.clone()))
    }
}

/// Syncs the ledger first: a snapshot without its rows would start a node that lacks them.
fn make_durable(
    machine: &Machine,
    header: &SnapshotHeader,
    store: &SnapshotStore,
) -> Result<(), StorageError> {
    store.syncer.sync()?;
    save_machine(&store.dir, header, machine)?;
    store.unsound.send_if_modified(|why| why.take().is_some());
    store.advance(header);
    Ok(())
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use std::sync::Arc;

    use campanile_core::time::Timestamp;

    use super::*;
    use crate::settings::Options;
    use crate::stores::NodeStorage;
    use crate::types::log_id;

    #[test]
    fn a_snapshot_that_is_completed_late_does_not_replace_a_newer_one() {
        let dir = tempfile::tempdir().unwrap();
        let options = Options::new("alpha", dir.path(), "localhost:1", Arc::new(|| Timestamp::EPOCH));
        let NodeStorage { snapshots: store, machine, .. } = NodeStorage::open(&options).unwrap();
        for index in [9, 5] {
            let header = SnapshotHeader { last: Some(log_id(1, index)), ..SnapshotHeader::default() };
            make_durable(&machine, &header, &store).unwrap();
        }
        assert_eq!(store.newest_index(), 9);
        assert!(store.body(9).unwrap().is_some());
    }
}
