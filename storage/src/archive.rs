//! Archives for exports and backups: ledger rows and the snapshot they lead to, in one self-contained file.
//!
//! ```text
//!   file  = "CMPARCH\n" version u16, note+, (meta+ snapshot+)?, base, rows*, end
//!   frame = [kind u8][length u32][crc32c u32][payload]                                     numbers little endian
//!   row   = [index][n][running hash 16 bytes][length][body]                                numbers as varints
//!   end   = [head of the ledger there][SHA-256 over every byte before this frame]
//! ```
//! Archives are written and read front to back, without seeking, so they can go through a pipe or a socket.
//! `+` is a text in one or more frames.
//!
//! Every row contains its running hash, which readers compute again. So a reader can name the row that was
//! changed. A file without the end frame was cut off.
//!
//! This module does not depend on the meaning of rows, snapshots and notes, and opens no files.

mod error;
mod frame;
mod reader;
mod writer;

pub use self::{
    error::{ArchiveError, ArchiveErrorKind},
    reader::{ArchiveReader, CheckedRow},
    writer::ArchiveWriter,
};
use crate::ledger::MAX_BODY;

const MAGIC: [u8; 8] = *b"CMPARCH\n";
/// The only archive format so far.
const VERSION: u16 = 1;
/// The maximum size of the note, in bytes.
pub const NOTE_LIMIT: usize = 16 << 20;
/// The payload size at which a frame is full, in bytes.
const FRAME_SIZE: usize = 256 << 10;
/// The maximum payload of a frame, in bytes: one row of maximum size with its header.
const FRAME_LIMIT: usize = MAX_BODY + 64;
