//! Snapshots: the state of the machine at a log index, one file each. The newest two are kept.
//!
//! `snapshot-<index>.snap` = `magic 8, version u16, index u64, meta length u32, body length u64, crc32c of all
//! that and the meta u32, meta, body, crc32c of the body u32`, little endian.
//!
//! This module does not depend on the content of meta and body. The caller must make everything durable that
//! a snapshot refers to (ledger rows, the end of the log) before it calls `save`.

use std::{
    fs::File,
    io::{self, BufReader, BufWriter, Read, Seek, SeekFrom, Take, Write},
    path::{Path, PathBuf},
};

use crate::{CodecError, StorageError, files};

const MAGIC: [u8; 8] = *b"CMPIMAG\n";
/// The only snapshot format so far.
const VERSION: u16 = 1;
/// `magic, version, index, meta length, body length, checksum`.
const HEADER: usize = 8 + 2 + 8 + 4 + 8 + 4;
/// The newest snapshot, and one in case it is damaged.
const KEPT: usize = 2;
/// The size of the writes of a body.
const BUFFER: usize = 256 << 10;
/// A body is synced after this many bytes. A sync of the log on the same disk can wait for all that is not synced.
const SYNC_STEP: u64 = 8 << 20;
const PREFIX: &str = "snapshot-";
const SUFFIX: &str = ".snap";

/// A directory of snapshots.
#[derive(Clone, Debug)]
pub struct SnapshotDir {
    dir: PathBuf,
}

/// A saved snapshot.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SnapshotFile {
    /// The log index up to which entries are applied in it.
    pub index: u64,
    /// Data that the caller needs before the body: the membership and the head of the ledger.
    pub meta: Vec<u8>,
    /// The state.
    pub body: Vec<u8>,
}

/// The newest readable snapshot.
#[derive(Debug)]
pub struct Latest {
    /// The snapshot, if there is one.
    pub image: Option<SnapshotFile>,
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
    /// Keeps the first error and ignores later writes. An encoder would hide the kind of the error, such as a full disk.
    written: io::Result<()>,
}

impl Write for BodyWriter<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        if self.written.is_ok() {
            let is_step = (self.len + bytes.len() as u64) / SYNC_STEP > self.len / SYNC_STEP;
            self.written = self
                .file
                .write_all(bytes)
                .and_then(|()| if is_step { self.file.sync_data() } else { Ok(()) });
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
    ///
    /// # Errors
    /// If the directory cannot be written.
    pub fn open(dir: &Path) -> Result<Self, StorageError> {
        std::fs::create_dir_all(dir).map_err(|source| StorageError::open(dir, source))?;
        for path in paths(dir)?.into_iter().filter(|path| path.extension().is_some_and(|ext| ext == "tmp")) {
            remove(&path)?;
        }
        Ok(Self { dir: dir.to_owned() })
    }

    /// Saves a snapshot. When this returns, it is durable, and all but the newest two are removed.
    ///
    /// # Errors
    /// `NoSpace` and `Io`. The existing snapshots are unchanged.
    pub fn save(&self, index: u64, meta: &[u8], body: &[u8]) -> Result<PathBuf, StorageError> {
        self.save_with(index, meta, |out| out.write_all(body), |_| Ok(()))
    }

    /// Like [`SnapshotDir::save`], with a body that is written while it is encoded. `check` reads the body from the file,
    /// before the snapshot counts and older ones are removed.
    ///
    /// # Errors
    /// As [`SnapshotDir::save`]. An error of `encode` or `check` is `Io`, or `Codec` if it wraps one.
    pub fn save_with(
        &self,
        index: u64,
        meta: &[u8],
        encode: impl FnOnce(&mut BufWriter<BodyWriter<'_>>) -> io::Result<()>,
        check: impl FnOnce(&mut BufReader<Take<&File>>) -> io::Result<()>,
    ) -> Result<PathBuf, StorageError> {
        let path = self.path(index);
        let written = files::write_atomically(&path, |file| {
            file.write_all(&[&[0; HEADER], meta].concat())?;
            let mut out =
                BufWriter::with_capacity(BUFFER, BodyWriter { file, len: 0, crc: 0, written: Ok(()) });
            let encoded = encode(&mut out);
            out.flush()?;
            let BodyWriter { len, crc, written, .. } = out.into_parts().0;
            written?;
            encoded?;
            file.write_all(&crc.to_le_bytes())?;
            file.rewind()?;
            file.write_all(&header(index, meta, len))?;
            file.seek(SeekFrom::Start((HEADER + meta.len()) as u64))?;
            check(&mut BufReader::with_capacity(BUFFER, (&*file).take(len)))
        });
        written.map_err(|source| match source.downcast::<CodecError>() {
            Ok(unsound) => StorageError::Codec(unsound),
            Err(source) => StorageError::io("saving a snapshot", source),
        })?;
        let saved = self.saved()?;
        for (_, old) in saved.iter().rev().skip(KEPT) {
            remove(old)?;
        }
        Ok(path)
    }

    /// Removes the snapshots before `index`, because their content must not be readable any more. The disk
    /// blocks are freed, but not overwritten.
    ///
    /// # Errors
    /// If the directory cannot be read or written.
    pub fn remove_before(&self, index: u64) -> Result<(), StorageError> {
        self.saved()?.iter().filter(|(at, _)| *at < index).try_for_each(|(_, path)| remove(path))
    }

    /// Returns the newest readable snapshot, and the errors of newer ones.
    ///
    /// # Errors
    /// `TooNew` if a later version wrote the newest snapshot, and failed reads.
    pub fn latest(&self) -> Result<Latest, StorageError> {
        let mut damaged = Vec::new();
        for (index, path) in self.saved()?.into_iter().rev() {
            match read(&path, index) {
                Ok(image) => return Ok(Latest { image: Some(image), damaged }),
                Err(error @ StorageError::Corrupt { .. }) => {
                    tracing::error!(index, %error, "a snapshot is damaged, trying the previous one");
                    damaged.push(error);
                }
                Err(error) => return Err(error),
            }
        }
        Ok(Latest { image: None, damaged })
    }

    /// Returns the log indexes of the snapshots, oldest first.
    ///
    /// # Errors
    /// If the directory cannot be read.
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

fn read(path: &Path, index: u64) -> Result<SnapshotFile, StorageError> {
    let mut bytes = std::fs::read(path).map_err(|source| StorageError::io("reading a snapshot", source))?;
    let (meta, body) = parse(path, &bytes)?;
    // Builds the header again from the parsed values, which compares all its fields at once.
    if bytes[..HEADER] != header(index, meta, body.len() as u64) {
        return Err(StorageError::corrupt(path, "its header does not match its content"));
    }
    let (meta, start, len) = (meta.to_vec(), HEADER + meta.len(), body.len());
    // Moves the body to the front instead of copying it: it can be most of the memory of a starting node.
    bytes.truncate(start + len);
    bytes.drain(..start);
    Ok(SnapshotFile { index, meta, body: bytes })
}

/// Returns meta and body, by the lengths in the header. Checks the body, but not the header.
fn parse<'a>(path: &Path, bytes: &'a [u8]) -> Result<(&'a [u8], &'a [u8]), StorageError> {
    let short = || StorageError::corrupt(path, format!("it is cut off after {} bytes", bytes.len()));
    let (head, rest) = bytes.split_at_checked(HEADER).ok_or_else(short)?;
    if head[..8] != MAGIC {
        return Err(StorageError::corrupt(path, "it is not a snapshot"));
    }
    let version = u16::from_le_bytes([head[8], head[9]]);
    if version > VERSION {
        return Err(StorageError::TooNew { path: path.to_owned(), found: version, known: VERSION });
    }
    let meta_len = crate::ledger::position::u32_at(head, 18) as usize;
    let body_len = crate::ledger::position::u64_at(head, 22);
    let (meta, rest) = rest.split_at_checked(meta_len).ok_or_else(short)?;
    let (body, crc) =
        usize::try_from(body_len).ok().and_then(|len| rest.split_at_checked(len)).ok_or_else(short)?;
    if *crc != crc32c::crc32c(body).to_le_bytes() {
        return Err(StorageError::corrupt(path, "the checksum of its body differs"));
    }
    Ok((meta, body))
}

fn remove(path: &Path) -> Result<(), StorageError> {
    files::remove_if_exists(path).map_err(|error| StorageError::io("removing a snapshot", error))
}
