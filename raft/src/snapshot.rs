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

use std::io::{self, BufRead, Write};
use std::path::PathBuf;
use std::sync::Arc;

use campanile_core::machine::Machine;
use campanile_core::machine::snapshot as core_snapshot;
use campanile_core::primitives::id::LogIndex;
use campanile_core::primitives::mutant::{self, Mutant};
use campanile_storage::StorageError;
use campanile_storage::archive::ArchiveWriter;
use campanile_storage::codec::{CodecError, Kind};
use campanile_storage::ledger::{
    self, Head, Install, LedgerReader, Options as LedgerOptions, Row, Scan, Staged, Syncer,
};
use campanile_storage::snapshot::{BodyReader, SnapshotDir, StagedSnapshot};
use openraft::RaftSnapshotBuilder;
use openraft::type_config::TypeConfigExt;
use openraft::type_config::alias::SnapshotOf;
use serde::{Deserialize, Serialize};
use tokio::sync::{Notify, OwnedMutexGuard};
use tokio_util::task::task_tracker::TaskTrackerToken;

use crate::encoding::{self, LogIdV1, StoredMembershipV1};
use crate::limits::Limits;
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

    /// Decodes the machine that belongs to this header. Blocking. Fails if it is at another entry, because the log
    /// continues after that of the header.
    pub(crate) fn read_machine(&self, body: &mut dyn BufRead) -> Result<Machine, SnapshotError> {
        let machine = read_machine(body)?;
        if machine.applied().0 != self.index() {
            let why =
                format!("it names entry {}, but its state is that of {}", self.index(), machine.applied());
            return Err(SnapshotError::Invalid(core_snapshot::InvalidSnapshot(why)));
        }
        Ok(machine)
    }

    /// Converts it to openraft's type.
    pub fn meta(&self) -> RaftSnapshotMeta {
        RaftSnapshotMeta { last_log_id: self.last, last_membership: self.membership.clone() }
    }
}

/// Returns about how large a snapshot of the machine is.
pub(crate) fn estimated_bytes(machine: &Machine) -> u64 {
    const BYTES_PER_ITEM: u64 = 500;
    machine.timer_usage().bytes + (machine.schedule_count() + machine.live_count()) as u64 * BYTES_PER_ITEM
}

/// Encodes a machine at its own format version. Fails if it is larger than a reader accepts.
#[inline] // Only tests and benchmarks call it, so a node need not compile a second encoder of the whole state.
pub fn encode_machine(machine: &Machine) -> Result<Vec<u8>, CodecError> {
    versioned::encode(
        Kind::Snapshot,
        machine.format_level(),
        &core_snapshot::MachineSnapshot::from_machine(machine),
    )
}

/// Saves what [`encode_machine`] returns, without holding it in memory. Blocking. Fails with [`StorageError::Codec`] if
/// [`decode_machine`] would not accept it. After any error the existing snapshots are unchanged.
pub fn save_machine(
    dir: &SnapshotDir,
    header: &SnapshotHeader,
    machine: &Machine,
) -> Result<(), StorageError> {
    let (state, version) = (core_snapshot::MachineSnapshot::from_machine(machine), machine.format_level());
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
pub fn read_machine(input: &mut dyn BufRead) -> Result<Machine, SnapshotError> {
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
    /// Notified when the file of the newest snapshot is found damaged.
    pub(crate) needs_repair: Arc<Notify>,
    reader: LedgerReader,
    syncer: Syncer,
    ledger_dir: PathBuf,
    ledger_options: LedgerOptions,
    pub(crate) limits: Limits,
}

impl SnapshotStore {
    /// Combines the opened parts. `newest` is what the newest snapshot covers.
    pub fn new(
        dir: SnapshotDir,
        newest: Option<SnapshotHeader>,
        ledger: &ledger::Ledger,
        ledger_dir: PathBuf,
        ledger_options: LedgerOptions,
        limits: Limits,
    ) -> Self {
        Self {
            dir,
            newest: watch::Sender::new(newest),
            unsound: watch::Sender::new(None),
            needs_repair: Arc::default(),
            reader: ledger.reader(),
            syncer: ledger.syncer(),
            ledger_dir,
            ledger_options,
            limits,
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

    /// Records a snapshot that is on the disk, unless a newer one is known. A build can end after the install of a
    /// later snapshot, and only the newest file can be sent.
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
        // If an install has failed after it saved its snapshot, the next start completes it with these rows.
        if self.newest().is_some_and(|newest| newest.ledger.position > self.reader.head().position) {
            return Ok(());
        }
        Install::discard(&self.ledger_dir)
    }

    /// Removes the snapshots before an entry. Blocking.
    pub(crate) fn remove_before(&self, index: u64) -> Result<(), StorageError> {
        self.dir.remove_before(index)
    }

    /// Returns the body of the newest snapshot, if it is still the one at `index`. Requests a new snapshot if its file
    /// is damaged or missing. Blocking.
    fn body(&self, index: u64) -> Result<BodyReader, CopyError> {
        match self.dir.latest()?.snapshot {
            Some(file) if file.index == index => Ok(file.body),
            Some(file) if file.index > index => Err(CopyError::Outdated),
            _ => {
                self.needs_repair.notify_one();
                Err(CopyError::Damaged)
            }
        }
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

/// A snapshot of this node that is about to be copied. It keeps its files open, so newer snapshots and retention do
/// not affect it.
#[derive(Debug)]
pub struct OpenSnapshot {
    header: SnapshotHeader,
    body: BodyReader,
    /// The head before the first row that the receiver needs.
    pub(crate) base: Head,
    /// The rows to send. The receiver has those between `base` and the first of them.
    rows: Scan,
    pub(crate) limits: Limits,
}

/// A snapshot of a peer.
#[derive(Debug)]
pub struct ReceivedSnapshot {
    pub header: SnapshotHeader,
    pub(crate) machine: Machine,
    pub(crate) file: StagedSnapshot,
    pub(crate) staged: Staged,
    /// An entry at which its ledger differs from that of this node. It must not be installed then.
    pub(crate) contradiction: Option<u64>,
    /// Blocks other snapshots until this one is installed or dropped: they would replace its staged files.
    pub(crate) install_lock: Option<OwnedMutexGuard<()>>,
}

/// Why a snapshot was not copied.
#[derive(Debug, thiserror::Error)]
pub enum CopyError {
    /// A newer snapshot has replaced this one. Start again.
    #[error("a newer snapshot has replaced this one")]
    Outdated,
    #[error("the file of the snapshot is damaged or missing, so this node takes a new one; try again")]
    Damaged,
    /// The snapshot came from a peer, and its ledger was not in place yet. Start again.
    #[error("the ledger was being replaced when the copy began")]
    Replaced,
    /// The disk fails, or the receiver has disconnected or has no space left.
    #[error(transparent)]
    Storage(#[from] StorageError),
}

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

    /// Opens it for a copy with all rows that retention has left. Blocking.
    pub fn open(self) -> Result<OpenSnapshot, CopyError> {
        let Self { header, store } = self;
        // Before the body: while this snapshot is the newest, the files of the ledger reach back to its end.
        let mut rows = store.reader.scan();
        let body = store.body(header.index())?;
        let floor = if mutant::is_on(Mutant::ImageWithoutRows) { u64::MAX } else { rows.floor() };
        let base = rows.skip_to(floor.min(header.index() + 1))?;
        Ok(OpenSnapshot { header, body, base, rows, limits: store.limits })
    }
}

impl OpenSnapshot {
    pub(crate) fn end(&self) -> Head {
        self.header.ledger
    }

    /// Skips the rows that the receiver already has: those up to the first of its `heads` that is also in this ledger.
    /// A head contains the running hash of all earlier rows, so a receiver with another history gets all rows, and
    /// finds the contradiction in them. Blocking.
    pub fn skip_shared_rows(&mut self, heads: &[Head]) -> Result<(), StorageError> {
        let sent = self.base.position..=self.end().position;
        for head in heads.iter().filter(|head| sent.contains(&head.position)) {
            let mut rows = self.rows.clone();
            if rows.skip_to(head.next_index())? == *head {
                self.rows = rows;
                break;
            }
        }
        Ok(())
    }

    /// Returns the approximate size of the archive, in bytes. Unlike a segment, it has the running hash of every row.
    pub fn size(&self) -> u64 {
        let (from, end) = (self.rows.head(), self.end());
        let hashes = end.rows.saturating_sub(from.rows) * size_of_val(&end.hash) as u64;
        self.body.get_ref().limit() + end.bytes.saturating_sub(from.bytes) + hashes
    }

    /// Writes the snapshot and its rows as an archive with this note. Blocking.
    pub(crate) fn write(self, note: &[u8], out: impl Write) -> Result<(), CopyError> {
        let Self { header, body, mut rows, limits, .. } = self;
        let mut archive = ArchiveWriter::begin(out, note)?;
        archive.snapshot(&header.to_bytes(), body)?;
        archive.base(rows.head())?;
        while let page @ [_, ..] = &rows.next_page(header.ledger, limits.page_bytes)?[..] {
            archive.rows(page)?;
        }
        // Check this before the end is written: a complete archive can be restored and installed.
        if archive.head() != header.ledger {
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
        mut rows: impl FnMut() -> Result<Vec<Row>, io::Error>,
    ) -> Result<Self, io::Error> {
        let machine = header.read_machine(&mut file.body()?).map_err(io::Error::other)?;
        let mut install =
            Install::resume(&store.reader, store.ledger_options, base, from).map_err(io::Error::other)?;
        loop {
            let page = rows()?;
            if page.is_empty() {
                break;
            }
            install.push(&page).map_err(io::Error::other)?;
        }
        if install.head() != header.ledger {
            return Err(io::Error::other("the received ledger does not end where its snapshot says"));
        }
        let shared = store.reader.head().index().min(header.index());
        let differs = install.differs_at(&store.reader, shared).map_err(io::Error::other)?;
        let staged = install.stage().map_err(io::Error::other)?;
        Ok(Self {
            header,
            machine,
            file,
            staged,
            contradiction: differs.then_some(shared),
            install_lock: None,
        })
    }
}

impl SnapshotData {
    /// Returns a complete, staged snapshot. A snapshot of this process is copied as if it came from a peer. Blocking.
    pub(crate) fn into_incoming(self, store: &SnapshotStore) -> Result<ReceivedSnapshot, io::Error> {
        match self {
            Self::Incoming(incoming) => Ok(*incoming),
            Self::Outgoing(outgoing) => {
                let OpenSnapshot { header, mut body, base, mut rows, limits } =
                    outgoing.open().map_err(io::Error::other)?;
                let file = store.receive(&header, &mut body)?;
                let end = header.ledger;
                ReceivedSnapshot::assemble(store, header, file, base, base, || {
                    rows.next_page(end, limits.page_bytes).map_err(io::Error::other)
                })
            }
        }
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]

    use campanile_core::primitives::time::Timestamp;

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
        assert!(store.body(9).is_ok());
    }

    #[test]
    fn a_snapshot_whose_state_is_at_another_entry_is_neither_installed_nor_loaded() {
        let dir = tempfile::tempdir().unwrap();
        let options = Options::new("alpha", dir.path(), "localhost:1", Arc::new(|| Timestamp::EPOCH));
        let NodeStorage { snapshots: store, mut machine, .. } = NodeStorage::open(&options).unwrap();
        machine.pass(LogIndex(7));
        let header = SnapshotHeader { last: Some(log_id(1, 9)), ..SnapshotHeader::default() };
        make_durable(&machine, &header, &store).unwrap();
        let refused = snapshot(header, store.clone()).snapshot.into_incoming(&store).unwrap_err();
        assert!(refused.to_string().contains("its state is that of 7"), "{refused}");
        assert!(matches!(NodeStorage::open(&options), Err(StorageError::Unloadable { .. })));
    }

    #[test]
    fn a_copy_is_complete_although_retention_deletes_its_rows_meanwhile() {
        let dir = tempfile::tempdir().unwrap();
        let mut options = Options::new("alpha", dir.path(), "localhost:1", Arc::new(|| Timestamp::EPOCH));
        options.ledger.segment_bytes = 100;
        let NodeStorage { mut ledger, snapshots: store, machine, .. } = NodeStorage::open(&options).unwrap();
        let head = ledger.append_entries((1..=20).map(|index| (index, &["row"][..]))).unwrap();
        let header = SnapshotHeader { last: Some(log_id(1, 20)), ledger: head, ..SnapshotHeader::default() };
        make_durable(&machine, &header, &store).unwrap();
        let local = LocalSnapshot { header, store };
        let [mut undisturbed, mut copy] = [Vec::new(), Vec::new()];
        local.write(&[], &mut undisturbed).unwrap();

        let opened = local.open().unwrap();
        assert!(ledger.drop_prefix(18) > 0);
        drop(ledger);
        opened.write(&[], &mut copy).unwrap();
        assert_eq!(copy, undisturbed);
    }

    #[cfg(feature = "mutants")]
    #[test]
    fn a_mutant_sends_a_snapshot_without_rows_and_the_receiver_accepts_it() {
        let received_rows = || {
            let dir = tempfile::tempdir().unwrap();
            let options = Options::new("alpha", dir.path(), "localhost:1", Arc::new(|| Timestamp::EPOCH));
            let NodeStorage { mut ledger, snapshots: store, mut machine, .. } =
                NodeStorage::open(&options).unwrap();
            machine.pass(LogIndex(3));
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
