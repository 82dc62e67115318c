//! Exports the whole ledger of this node as one archive file, which is written while it is sent.
//!
//! A blocking thread reads as fast as the client receives, with a bounded buffer between them. The export contains the
//! rows that existed at its start, whatever is appended or deleted meanwhile. It starts with the oldest row within the
//! retention, although the files of some nodes may reach further back. If it fails, the file has no end marker, so a
//! reader detects that it is incomplete.

use std::io::{Error, ErrorKind, Result as IoResult, Write};

use bytes::Bytes;
use campanile_api::problem::{Code, Problem};
use campanile_api::time::Rfc3339;
use campanile_raft::runtime;
use campanile_storage::archive::ArchiveWriter;
use campanile_storage::ledger::{Head, Scan, ScannedRow};
use serde_json::{Value, json};
use tokio::sync::mpsc;
use tokio_util::sync::CancellationToken;

use super::LedgerStreams;

/// Maximum number of exports at once. Each uses a thread and reads the disk at full speed.
pub(super) const MAX_EXPORTS: usize = 2;
/// Size of a chunk in bytes.
const CHUNK_SIZE: usize = 256 * 1024;
/// Number of chunks that can wait for the client.
const MAX_QUEUED_CHUNKS: usize = 4;

#[derive(Debug)]
pub struct LedgerExport {
    chunks: mpsc::Receiver<IoResult<Bytes>>,
    stopping: CancellationToken,
}

impl LedgerStreams {
    /// Starts to export all rows that are kept.
    ///
    /// Fails with `rate_limited` if 2 exports are running.
    pub fn export(&self) -> Result<LedgerExport, Problem> {
        let permit = self.exports.clone().try_acquire_owned().map_err(|_| {
            Problem::new(
                Code::RateLimited,
                "this node is already running 2 ledger exports; use another node, or try again later",
            )
        })?;
        let scan = self.history.scan();
        let note = self.note(scan.end());
        let (sender, chunks) = mpsc::channel(MAX_QUEUED_CHUNKS);
        // The thread ends after the last chunk, or when the receiver is dropped.
        runtime::blocking(move || {
            let _permit = permit;
            let mut pipe = ChunkWriter { chunks: sender, buffer: Vec::new() };
            if let Err(why) = write(scan, &mut pipe, note) {
                tracing::warn!(%why, "ledger export failed");
                // The send fails if the client has disconnected, which is then the cause.
                let _ = pipe.chunks.blocking_send(Err(Error::other(why)));
            }
        });
        Ok(LedgerExport { chunks, stopping: self.replica.stopping.clone() })
    }

    /// Returns the header of the file, for people and progress bars.
    fn note(&self, end: Head) -> Value {
        let status = self.replica.cluster.status();
        json!({
            "content": "ledger",
            "cluster": status.name,
            "node": status.node.0,
            "made_at": Rfc3339(self.replica.now()),
            "version": env!("CARGO_PKG_VERSION"),
            "end": end.position.map(|position| position.to_string()),
        })
    }
}

impl LedgerExport {
    /// Returns the next chunk, or `None` at the end of the file.
    ///
    /// Fails if the export fails or this node stops. The file is then incomplete.
    pub async fn next(&mut self) -> Option<IoResult<Bytes>> {
        tokio::select! {
            biased;
            chunk = self.chunks.recv() => chunk,
            () = self.stopping.cancelled() => Some(Err(Error::other("this node is stopping"))),
        }
    }
}

fn write(mut scan: Scan, pipe: &mut ChunkWriter, mut note: Value) -> Result<(), String> {
    let (base, mut next) = first_kept(&mut scan)?;
    note["rows"] = (scan.end().rows - base.rows).into();
    let note = note.to_string();
    let mut archive = ArchiveWriter::begin(pipe, note.as_bytes()).map_err(|error| error.to_string())?;
    archive.base(base).map_err(|error| error.to_string())?;
    while let Some(scanned) = next {
        if let Some(flaw) = scanned.flaw {
            return Err(flaw.to_string());
        }
        archive.rows(std::slice::from_ref(&scanned.row)).map_err(|error| error.to_string())?;
        next = scan.next_row().map_err(|broken| broken.to_string())?;
    }
    archive.end().map(|_| ()).map_err(|error| error.to_string())
}

/// Returns the oldest row within the retention, and the head before it.
fn first_kept(scan: &mut Scan) -> Result<(Head, Option<ScannedRow>), String> {
    loop {
        let before = scan.head();
        let next = scan.next_row().map_err(|broken| broken.to_string())?;
        if next.as_ref().is_none_or(|next| next.row.position.index >= scan.floor()) {
            return Ok((before, next));
        }
    }
}

/// Collects written bytes into chunks. Blocks while the buffer of chunks is full.
struct ChunkWriter {
    chunks: mpsc::Sender<IoResult<Bytes>>,
    buffer: Vec<u8>,
}

impl ChunkWriter {
    fn send(&mut self) -> IoResult<()> {
        if self.buffer.is_empty() {
            return Ok(());
        }
        let chunk = Bytes::from(std::mem::take(&mut self.buffer));
        self.chunks
            .blocking_send(Ok(chunk))
            .map_err(|_| Error::new(ErrorKind::BrokenPipe, "the client has disconnected"))
    }
}

impl Write for ChunkWriter {
    fn write(&mut self, bytes: &[u8]) -> IoResult<usize> {
        self.buffer.extend_from_slice(bytes);
        if self.buffer.len() >= CHUNK_SIZE {
            self.send()?;
        }
        Ok(bytes.len())
    }

    fn flush(&mut self) -> IoResult<()> {
        self.send()
    }
}
