//! The index file of a closed segment. It is next to the segment and has the same name.
//!
//! ```text
//!   blocks | trailer | length of the trailer u32 | its crc32c u32          little endian
//! ```
//! The trailer contains the directory, the offsets of some positions in the segment, and the version of the
//! key extractor. It also contains the running hashes before and at the end of the segment, so that a file of
//! another ledger is recognized.
//!
//! A file is written under a temporary name, synced and renamed.

use std::{
    fs::File,
    io::{self, BufWriter, Write},
    os::unix::fs::FileExt,
    path::Path,
};

use serde::{Deserialize, Serialize};

use super::{
    Item,
    table::{Directory, Table, TableBuilder},
};
use crate::{
    Kind, codec,
    files::create_private,
    ledger::{
        position::{Hash, u32_at},
        sparse::SparseIndex,
    },
};

/// The only trailer format that is readable. Format 1 had no positions.
const SCHEMA: u16 = 2;
const FOOTER: usize = 8;
/// The file extension while a file is written.
pub(crate) const UNFINISHED: &str = "index-tmp";

/// Identifies the rows that a file indexes, and the key extractor.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct IndexedRows {
    /// The version of the key extractor.
    pub(crate) keys: u16,
    /// The running hash before the first row of the segment.
    pub(crate) before: Hash,
    /// The running hash of the last row.
    pub(crate) end: Hash,
}

#[derive(Serialize, Deserialize)]
struct Trailer {
    origin: IndexedRows,
    directory: Directory,
    positions: SparseIndex,
}

/// Writes the index file of sorted rows. A power cut leaves the complete file or none.
pub(crate) fn write(
    path: &Path,
    origin: IndexedRows,
    positions: SparseIndex,
    items: impl Iterator<Item = Item>,
) -> io::Result<Table> {
    let aside = path.with_extension(UNFINISHED);
    let mut builder = TableBuilder::new(BufWriter::with_capacity(64 << 10, create_private(&aside)?));
    for item in items {
        builder.push(&item)?;
    }
    let (mut out, directory) = builder.finish()?;
    let trailer = Trailer { origin, directory, positions };
    let bytes = codec::encode(Kind::History, SCHEMA, &trailer).map_err(io::Error::other)?;
    out.write_all(&bytes)?;
    out.write_all(&u32::try_from(bytes.len()).map_err(io::Error::other)?.to_le_bytes())?;
    out.write_all(&crc32c::crc32c(&bytes).to_le_bytes())?;
    out.into_inner()?.sync_all()?;
    std::fs::rename(&aside, path)?;
    Ok(Table::in_file(File::open(path)?, trailer.directory))
}

/// Opens an index file. Also returns the offsets of some positions in the segment. Fails with `InvalidData` if it is
/// damaged or indexes other rows.
pub(crate) fn open(path: &Path, origin: &IndexedRows) -> io::Result<(Table, SparseIndex)> {
    let invalid = |why: &str| io::Error::new(io::ErrorKind::InvalidData, why.to_owned());
    let file = File::open(path)?;
    let len = file.metadata()?.len();
    let footer_at = len.checked_sub(FOOTER as u64).ok_or_else(|| invalid("it is cut off"))?;
    let mut footer = [0; FOOTER];
    file.read_exact_at(&mut footer, footer_at)?;
    let trailer_at =
        footer_at.checked_sub(u32_at(&footer, 0).into()).ok_or_else(|| invalid("it is cut off"))?;
    let mut bytes = vec![0; u32_at(&footer, 0) as usize];
    file.read_exact_at(&mut bytes, trailer_at)?;
    if crc32c::crc32c(&bytes) != u32_at(&footer, 4) {
        return Err(invalid("the checksum of its trailer differs"));
    }
    let trailer: Trailer =
        codec::decode(Kind::History, SCHEMA, &bytes).map_err(|error| invalid(&error.to_string()))?;
    if trailer.origin != *origin {
        return Err(invalid("it indexes other rows"));
    }
    if u64::from(trailer.directory.bytes()) != trailer_at {
        return Err(invalid("it has another length"));
    }
    Ok((Table::in_file(file, trailer.directory), trailer.positions))
}
