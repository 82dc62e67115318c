//! Snapshots: the state of the machine at a log index, one file each. The newest two are kept.
//!
//! `snapshot-<index>.snap` = `magic 8, version u16, index u64, meta length u32, body length u64, crc32c of all
//! that and the meta u32, meta, body, crc32c of the body u32`, little endian.
//!
//! A body is written and read as a stream, because it can be as large as the state.
//!
//! This module does not depend on the content of meta and body. The caller must make everything durable that
//! a snapshot refers to (ledger rows, the end of the log) before it calls `save`.

use std::{
    fs::File,
    io::{self, BufRead, BufReader, BufWriter, Read, Seek, SeekFrom, Take, Write},
    path::{Path, PathBuf},
    time::{Duration, Instant},
};

use crate::{
    CodecError, StorageError, files,
    ledger::position::{u32_at, u64_at},
};

const MAGIC: [u8; 8] = *b"CMPIMAG\n";
/// The only snapshot format so far.
const VERSION: u16 = 1;
/// `magic, version, index, meta length, body length, checksum`.
const HEADER: usize = 8 + 2 + 8 + 4 + 8 + 4;
/// The newest snapshot, and one in case it is damaged.
const KEPT: usize = 2;
/// The size of the writes of a body.
const BUFFER: usize = 256 << 10;
/// A body is synced after this many bytes. Otherwise a sync of the log on the same disk could have to wait for the
/// whole body.
const SYNC_STEP: u64 = 8 << 20;
/// The longest pause after each `SYNC_STEP`.
const MAX_PAUSE: Duration = Duration::from_millis(50);
const PREFIX: &str = "snapshot-";
const SUFFIX: &str = ".snap";

#[derive(Clone, Debug)]
pub struct SnapshotDir {
    dir: PathBuf,
}

/// Reads the body of a snapshot. It stays readable if the file is removed.
pub type BodyReader = BufReader<Take<File>>;

/// A saved snapshot whose checksums were verified.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SnapshotFile<Body = BodyReader> {
    /// The log index up to which entries are applied in it.
    pub index: u64,
    /// Data that the caller needs before the body: the membership and the head of the ledger.
    pub meta: Vec<u8>,
    /// The state.
    pub body: Body,
}

impl SnapshotFile {
    pub fn load(mut self) -> io::Result<SnapshotFile<Vec<u8>>> {
        let mut body = Vec::new();
        self.body.read_to_end(&mut body)?;
        Ok(SnapshotFile { index: self.index, meta: self.meta, body })
    }
}

/// A complete snapshot under a temporary name. A restart ignores it, and it is removed when this is dropped.
#[derive(Debug)]
pub struct StagedSnapshot {
    dir: SnapshotDir,
    index: u64,
    temporary: PathBuf,
    file: File,
    /// The offset and the length of the body.
    body: (u64, u64),
}

impl StagedSnapshot {
    pub fn body(&self) -> io::Result<BodyReader> {
        body_reader(File::open(&self.temporary)?, self.body)
    }

    /// Makes it durable under its name, and removes all but the newest two snapshots.
    pub fn persist(self) -> Result<PathBuf, StorageError> {
        let path = self.dir.path(self.index);
        files::persist(&self.file, &self.temporary, &path).map_err(not_saved)?;
        self.dir.saved()?.iter().rev().skip(KEPT).try_for_each(|(_, old)| remove(old))?;
        Ok(path)
    }
}

impl Drop for StagedSnapshot {
    fn drop(&mut self) {
        // If this fails, the next start removes it.
        let _removed = files::remove_if_exists(&self.temporary);
    }
}

/// The newest readable snapshot.
#[derive(Debug)]
pub struct Latest {
    pub snapshot: Option<SnapshotFile>,
    /// The errors of newer, damaged snapshots. The log may already be purged up to those. The caller must
    /// check that the log still reaches back to the returned snapshot.
    pub damaged: Vec<StorageError>,
}

/// Writes the body of a snapshot, and computes its length and checksum.
#[derive(Debug)]
pub struct BodyWriter<'a> {
    file: &'a mut File,
    len: u64,
    crc: u32,
    /// Keeps the first error and ignores later writes. An encoder would hide the kind of the error, such as a full
    /// disk.
    written: io::Result<()>,
    /// When the current step began. `None` if the writer does not pause between steps.
    step_began: Option<Instant>,
}

impl BodyWriter<'_> {
    /// Syncs, and pauses as long as the step took, so that the log gets the disk and the CPU half of the time.
    fn end_step(&mut self) -> io::Result<()> {
        self.file.sync_data()?;
        if let Some(began) = &mut self.step_began {
            std::thread::sleep(began.elapsed().min(MAX_PAUSE));
            *began = Instant::now();
        }
        Ok(())
    }
}

impl Write for BodyWriter<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        if self.written.is_ok() {
            let is_step = (self.len + bytes.len() as u64) / SYNC_STEP > self.len / SYNC_STEP;
            self.written =
                self.file.write_all(bytes).and_then(|()| if is_step { self.end_step() } else { Ok(()) });
            (self.len, self.crc) = (self.len + bytes.len() as u64, crc32c::crc32c_append(self.crc, bytes));
        }
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl SnapshotDir {
    /// Opens or creates the directory. Removes temporary files of an interrupted `save`.
    pub fn open(dir: &Path) -> Result<Self, StorageError> {
        std::fs::create_dir_all(dir).map_err(|source| StorageError::open(dir, source))?;
        for path in paths(dir)?.into_iter().filter(|path| path.extension().is_some_and(|ext| ext == "tmp")) {
            remove(&path)?;
        }
        Ok(Self { dir: dir.to_owned() })
    }

    /// Saves a snapshot. When this returns, it is durable, and all but the newest two are removed. After an error the
    /// existing snapshots are unchanged.
    pub fn save(&self, index: u64, meta: &[u8], body: &[u8]) -> Result<PathBuf, StorageError> {
        self.save_with(index, meta, |out| out.write_all(body), |_| Ok(()))
    }

    /// Like [`SnapshotDir::save`], but the body is written while it is encoded, with pauses for the log. `check` reads
    /// the body from the file, before the snapshot gets its final name and older ones are removed. An error of `encode`
    /// or `check` is `Io`, or `Codec` if it wraps one.
    pub fn save_with(
        &self,
        index: u64,
        meta: &[u8],
        encode: impl FnOnce(&mut BufWriter<BodyWriter<'_>>) -> io::Result<()>,
        check: impl FnOnce(&mut BodyReader) -> io::Result<()>,
    ) -> Result<PathBuf, StorageError> {
        let staged = self.stage(index, meta, "tmp", Some(Instant::now()), encode).map_err(not_saved)?;
        staged.body().and_then(|mut body| check(&mut body)).map_err(not_saved)?;
        staged.persist()
    }

    /// Writes a snapshot of another node at full speed. Only one may be staged at a time.
    pub fn receive(&self, index: u64, meta: &[u8], body: &mut dyn Read) -> io::Result<StagedSnapshot> {
        self.stage(index, meta, "received.tmp", None, |out| io::copy(body, out).map(drop))
    }

    fn stage(
        &self,
        index: u64,
        meta: &[u8],
        extension: &str,
        step_began: Option<Instant>,
        encode: impl FnOnce(&mut BufWriter<BodyWriter<'_>>) -> io::Result<()>,
    ) -> io::Result<StagedSnapshot> {
        let temporary = self.path(index).with_added_extension(extension);
        let file = files::create_private(&temporary)?;
        let mut staged = StagedSnapshot { dir: self.clone(), index, temporary, file, body: (0, 0) };
        staged.file.write_all(&[&[0; HEADER], meta].concat())?;
        let body = BodyWriter { file: &mut staged.file, len: 0, crc: 0, written: Ok(()), step_began };
        let mut out = BufWriter::with_capacity(BUFFER, body);
        let encoded = encode(&mut out);
        out.flush()?;
        let BodyWriter { len, crc, written, .. } = out.into_parts().0;
        written.and(encoded)?;
        staged.file.write_all(&crc.to_le_bytes())?;
        staged.file.rewind()?;
        staged.file.write_all(&header(index, meta, len))?;
        staged.body = ((HEADER + meta.len()) as u64, len);
        Ok(staged)
    }

    /// Removes the snapshots before `index`, because their content must not be readable any more. The disk
    /// blocks are freed, but not overwritten.
    pub fn remove_before(&self, index: u64) -> Result<(), StorageError> {
        self.saved()?.iter().filter(|(at, _)| *at < index).try_for_each(|(_, path)| remove(path))
    }

    /// Returns the newest readable snapshot, and the errors of newer ones. Fails with `TooNew` if a later version wrote
    /// the newest snapshot.
    pub fn latest(&self) -> Result<Latest, StorageError> {
        let mut damaged = Vec::new();
        for (index, path) in self.saved()?.into_iter().rev() {
            match read(&path, index) {
                Ok(snapshot) => return Ok(Latest { snapshot: Some(snapshot), damaged }),
                Err(error @ StorageError::Corrupt { .. }) => {
                    tracing::error!(index, %error, "a snapshot is damaged, trying the previous one");
                    damaged.push(error);
                }
                Err(error) => return Err(error),
            }
        }
        Ok(Latest { snapshot: None, damaged })
    }

    /// Returns the log indexes of the snapshots, oldest first.
    pub fn indexes(&self) -> Result<Vec<u64>, StorageError> {
        Ok(self.saved()?.into_iter().map(|(index, _)| index).collect())
    }

    /// Returns the path of the snapshot at `index`.
    pub fn path(&self, index: u64) -> PathBuf {
        self.dir.join(name(index))
    }

    /// Returns the snapshots, ordered by index.
    fn saved(&self) -> Result<Vec<(u64, PathBuf)>, StorageError> {
        let index = |path: &PathBuf| {
            path.file_name()?.to_str()?.strip_prefix(PREFIX)?.strip_suffix(SUFFIX)?.parse().ok()
        };
        let mut saved: Vec<_> =
            paths(&self.dir)?.into_iter().filter_map(|path| Some((index(&path)?, path))).collect();
        saved.sort_unstable();
        Ok(saved)
    }
}

fn name(index: u64) -> String {
    format!("{PREFIX}{index:020}{SUFFIX}")
}

fn paths(dir: &Path) -> Result<Vec<PathBuf>, StorageError> {
    let entries = std::fs::read_dir(dir).map_err(|source| StorageError::open(dir, source))?;
    let path = |entry: io::Result<std::fs::DirEntry>| {
        entry.map(|entry| entry.path()).map_err(|source| StorageError::open(dir, source))
    };
    entries.map(path).collect()
}

fn header(index: u64, meta: &[u8], body_len: u64) -> Vec<u8> {
    let mut bytes = Vec::with_capacity(HEADER);
    bytes.extend_from_slice(&MAGIC);
    bytes.extend_from_slice(&VERSION.to_le_bytes());
    bytes.extend_from_slice(&index.to_le_bytes());
    bytes.extend_from_slice(&u32::try_from(meta.len()).expect("a meta of less than 4 GiB").to_le_bytes());
    bytes.extend_from_slice(&body_len.to_le_bytes());
    let crc = crc32c::crc32c_append(crc32c::crc32c(&bytes), meta);
    bytes.extend_from_slice(&crc.to_le_bytes());
    bytes
}

/// Opens a snapshot, and checks all of its bytes.
fn read(path: &Path, index: u64) -> Result<SnapshotFile, StorageError> {
    let failed = |source| StorageError::io("reading a snapshot", source);
    let mut file = File::open(path).map_err(failed)?;
    let size = file.metadata().map_err(failed)?.len();
    let short = || StorageError::corrupt(path, format!("it is cut off after {size} bytes"));
    if size < HEADER as u64 {
        return Err(short());
    }
    let mut head = [0; HEADER];
    file.read_exact(&mut head).map_err(failed)?;
    if head[..8] != MAGIC {
        return Err(StorageError::corrupt(path, "it is not a snapshot"));
    }
    let version = u16::from_le_bytes([head[8], head[9]]);
    if version > VERSION {
        return Err(StorageError::TooNew { path: path.to_owned(), found: version, known: VERSION });
    }
    let meta_len = u32_at(&head, 18) as usize;
    let (start, len) = ((HEADER + meta_len) as u64, u64_at(&head, 22));
    if size < start.saturating_add(len) {
        return Err(short());
    }
    let mut meta = vec![0; meta_len];
    file.read_exact(&mut meta).map_err(failed)?;
    // Builds the header again from the parsed values, which compares all its fields at once.
    if head[..] != header(index, &meta, len) {
        return Err(StorageError::corrupt(path, "its header does not match its content"));
    }
    if !has_its_checksum(&file, len).map_err(failed)? {
        return Err(StorageError::corrupt(path, "the checksum of its body differs"));
    }
    Ok(SnapshotFile { index, meta, body: body_reader(file, (start, len)).map_err(failed)? })
}

/// Returns true if the next `len` bytes are followed by their checksum, and by nothing else.
fn has_its_checksum(file: &File, len: u64) -> io::Result<bool> {
    let (mut body, mut crc) = (BufReader::with_capacity(BUFFER, file.take(len)), 0);
    while let bytes @ [_, ..] = body.fill_buf()? {
        let read = bytes.len();
        crc = crc32c::crc32c_append(crc, bytes);
        body.consume(read);
    }
    let mut rest = Vec::new();
    file.take(size_of::<u32>() as u64 + 1).read_to_end(&mut rest)?;
    Ok(rest == crc.to_le_bytes())
}

fn body_reader(mut file: File, (start, len): (u64, u64)) -> io::Result<BodyReader> {
    file.seek(SeekFrom::Start(start))?;
    Ok(BufReader::with_capacity(BUFFER, file.take(len)))
}

fn not_saved(source: io::Error) -> StorageError {
    match source.downcast::<CodecError>() {
        Ok(unsound) => StorageError::Codec(unsound),
        Err(source) => StorageError::io("saving a snapshot", source),
    }
}

fn remove(path: &Path) -> Result<(), StorageError> {
    files::remove_if_exists(path).map_err(|error| StorageError::io("removing a snapshot", error))
}
