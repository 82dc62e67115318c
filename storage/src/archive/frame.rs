//! The frames of an archive: `[kind u8][length u32][crc32c u32][payload]`. The checksum covers everything but
//! itself.

use super::error::ArchiveErrorKind;
use crate::ledger::position::u32_at;

/// The size of a frame header, in bytes.
pub(crate) const HEADER: usize = 9;

/// The content of a frame. The numbers are stored in files: never reuse one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(u8)]
pub(crate) enum FrameKind {
    /// A part of the caller's note.
    Note = 1,
    /// A part of the snapshot metadata, encoded by the caller.
    SnapshotMeta = 2,
    /// A part of the snapshot.
    Snapshot = 3,
    /// The head of the ledger before the first row.
    Base = 4,
    /// Complete rows.
    Rows = 5,
    /// The head of the ledger after the last row, and the SHA-256 of the file.
    End = 6,
}

impl FrameKind {
    fn from_number(number: u8) -> Option<Self> {
        [Self::Note, Self::SnapshotMeta, Self::Snapshot, Self::Base, Self::Rows, Self::End]
            .into_iter()
            .find(|kind| *kind as u8 == number)
    }
}

/// Returns the header of a frame with this payload. Its checksum covers everything but itself.
pub(crate) fn header(kind: FrameKind, payload: &[u8]) -> [u8; HEADER] {
    let mut bytes = [0; HEADER];
    bytes[0] = kind as u8;
    let length = u32::try_from(payload.len()).expect("a payload is far below 4 GiB");
    bytes[1..5].copy_from_slice(&length.to_le_bytes());
    let crc = checksum(&bytes, payload);
    bytes[5..].copy_from_slice(&crc.to_le_bytes());
    bytes
}

/// Returns the payload length from a header.
pub(crate) fn length(header: &[u8; HEADER]) -> Result<usize, ArchiveErrorKind> {
    let length = u32_at(header, 1) as usize;
    if length > super::FRAME_LIMIT {
        return Err(ArchiveErrorKind::Malformed("a frame is too long"));
    }
    Ok(length)
}

/// Checks a frame and returns its kind. An unknown kind with a valid checksum was written by a later version.
pub(crate) fn kind(header: &[u8; HEADER], payload: &[u8]) -> Result<FrameKind, ArchiveErrorKind> {
    if checksum(header, payload) != u32_at(header, 5) {
        return Err(ArchiveErrorKind::Checksum);
    }
    FrameKind::from_number(header[0]).ok_or(ArchiveErrorKind::Malformed("a frame is of an unknown kind"))
}

fn checksum(header: &[u8; HEADER], payload: &[u8]) -> u32 {
    crc32c::crc32c_append(crc32c::crc32c(&header[..5]), payload)
}
