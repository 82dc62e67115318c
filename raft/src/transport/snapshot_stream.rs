//! Sends and receives a snapshot with its ledger in one HTTP body. The body is an archive
//! ([`campanile_storage::archive`]) whose note has the vote of the sending leader.
//!
//! ```text
//!   leader                                        follower
//!     offer: my rows go from base to end   ──>
//!                                          <──    I have these heads: in my ledger, and from an interrupted transfer
//!     the snapshot, and the rows after the furthest head that is also mine   ──>
//! ```
//!
//! Files are read and written on blocking threads, with only a few chunks in flight. So neither side holds
//! the encoded snapshot in memory. A simulated process has no threads, so there all chunks wait in the channel until
//! the snapshot is complete.
//!
//! The archive has checksums for its frames, a running hash for its rows, and an end frame. The receiver
//! checks all of them before it changes anything that it uses.

use std::io::{self, BufWriter, Read, Write};
use std::sync::{Arc, Weak};
use std::time::Duration;

use bytes::Bytes;
use campanile_storage::archive::ArchiveReader;
use campanile_storage::ledger::Row;
use futures_util::future::BoxFuture;
use futures_util::stream::{self, StreamExt};
use http_body_util::{BodyExt, StreamBody};
use hyper::body::Frame;
use tokio::sync::{OwnedMutexGuard, mpsc};

use super::client::{CallError, PeerClient, Target};
use super::network::Body;
use super::peer_info::Transfer;
use super::{Purpose, message, path};
use crate::limits::Limits;
use crate::runtime::{self, SimProcess};
use crate::snapshot::{LocalSnapshot, OpenSnapshot, ReceivedSnapshot, SnapshotHeader, SnapshotStore};
use crate::types::Vote;

/// The timeout for the next chunk. Without it, a hanging peer would block all later installs.
const CHUNK_TIMEOUT: Duration = Duration::from_secs(10);

/// The timeout of an offer. The follower scans a few segments.
const OFFER_TIMEOUT: Duration = Duration::from_secs(30);

/// Decides whether the data of this node may be copied to another.
pub(crate) trait SnapshotPrecondition: std::fmt::Debug + Send + Sync {
    /// Fails with the reason if it may not.
    fn check(&self) -> BoxFuture<'_, Result<(), String>>;
}

/// Sends a snapshot with the rows that the peer lacks, and returns the response. It may take any time, but fails if it
/// makes no progress for `stall_timeout`.
pub(super) async fn send(
    client: &PeerClient,
    precondition: &dyn SnapshotPrecondition,
    target: &Target,
    vote: Vote,
    snapshot: LocalSnapshot,
    transfer: &Arc<Transfer>,
    stall_timeout: Duration,
) -> Result<Bytes, CallError> {
    let address = || target.address.clone();
    let broken = |why: &dyn std::error::Error| CallError::Broken { address: address(), why: why.to_string() };
    let opened = runtime::blocking(move || snapshot.open()).await.map_err(|error| broken(&error))?;
    let mut snapshot = opened.map_err(|error| CallError::Withheld(error.to_string()))?;
    precondition.check().await.map_err(CallError::Withheld)?;
    let offer = message::heads_bytes(&[snapshot.base, snapshot.end()]);
    let response =
        client.request(target, Purpose::Forward, path::SNAPSHOT_OFFER, offer, OFFER_TIMEOUT).await?;
    let heads = message::heads(&response).map_err(|error| broken(&error))?;
    let base = snapshot.base;
    let skipped = runtime::blocking(move || snapshot.skip_shared_rows(&heads).map(|()| snapshot)).await;
    let snapshot = skipped.map_err(|error| broken(&error))?.map_err(|error| broken(&error))?;
    transfer.begin(snapshot.size());
    let body = body(message::snapshot_note_bytes(&vote, base), snapshot, Arc::downgrade(transfer));
    let mut response = std::pin::pin!(client.send(target, Purpose::Snapshot, path::SNAPSHOT, body));
    let sent = || transfer.progress().map(|progress| progress.sent_bytes);
    loop {
        let before = sent();
        match tokio::time::timeout(stall_timeout, &mut response).await {
            Ok(response) => return response,
            Err(_) if sent() == before => {
                return Err(CallError::Timeout { address: address(), ttl: stall_timeout });
            }
            Err(_) => {}
        }
    }
}

/// Returns a body that contains a snapshot and its rows. It fails once `transfer` is dropped: otherwise a deposed
/// leader could continue to send, and keep its successor from doing so.
pub(crate) fn body(note: Bytes, snapshot: OpenSnapshot, transfer: Weak<Transfer>) -> Body {
    let Limits { chunk_bytes, queued_chunks, .. } = snapshot.limits;
    let (chunks, received) = mpsc::channel(runtime::blocking_channel_size(queued_chunks));
    runtime::blocking(move || {
        let out =
            BufWriter::with_capacity(chunk_bytes, ChannelWriter { chunks: chunks.clone(), chunk_bytes });
        // If the channel is closed, the connection has ended. That is no error of the disk, and the link reports it.
        if let Err(error) = snapshot.write(&note, out)
            && !chunks.is_closed()
        {
            tracing::warn!(%error, "cannot send a snapshot");
            let _ = send_chunk(&chunks, Err(io::Error::other(error)));
        }
    });
    let chunks = stream::unfold(received, |mut chunks| async move { Some((chunks.recv().await?, chunks)) });
    let frames = chunks.map(move |chunk: Chunk| {
        let chunk = chunk?;
        transfer.upgrade().ok_or_else(|| io::Error::other("the transfer was cancelled"))?.count(chunk.len());
        Ok(Frame::data(chunk))
    });
    StreamBody::new(frames).boxed_unsync()
}

/// Receives a body and stages its content, without changing the state of this node. The received snapshot keeps
/// `install_lock`, because a thread completes the staging even if the caller is dropped. Fails with
/// [`io::ErrorKind::ConnectionAborted`] if the body breaks off or stalls, and with other errors if it is invalid or the
/// disk fails.
pub async fn receive(
    body: Body,
    snapshots: SnapshotStore,
    install_lock: OwnedMutexGuard<()>,
) -> io::Result<(Vote, ReceivedSnapshot)> {
    let (chunks, received) = mpsc::channel(runtime::blocking_channel_size(snapshots.limits.queued_chunks));
    let work = move || {
        let (vote, incoming) = read(&mut ChannelReader::new(received), &snapshots)?;
        Ok((vote, ReceivedSnapshot { install_lock: Some(install_lock), ..incoming }))
    };
    // A simulated process has no threads, so it reads the archive after the whole body has arrived.
    let (unpacking, later) = match SimProcess::is_simulated() {
        true => (None, Some(work)),
        false => (Some(runtime::blocking(work)), None),
    };
    let (mut body, mut interruption) = (body.into_data_stream(), None);
    loop {
        let chunk = tokio::time::timeout(CHUNK_TIMEOUT, body.next()).await;
        let chunk = match chunk {
            Ok(Some(chunk)) => chunk.map_err(io::Error::other),
            Ok(None) => break,
            Err(_) => Err(io::Error::new(io::ErrorKind::TimedOut, "no next piece of the snapshot in time")),
        };
        interruption = chunk.as_ref().err().map(ToString::to_string);
        // If the channel is closed, reading the archive has failed. That error is returned below.
        if chunks.send(chunk).await.is_err() || interruption.is_some() {
            break;
        }
    }
    drop(chunks);
    let unpacked = match (unpacking, later) {
        (Some(unpacking), _) => unpacking.await.map_err(io::Error::other)?,
        (None, Some(work)) => work(),
        (None, None) => Err(io::Error::other("no task reads the archive")),
    };
    unpacked.map_err(|error| {
        interruption.map_or(error, |why| io::Error::new(io::ErrorKind::ConnectionAborted, why))
    })
}

/// Reads an archive and stages its content. Blocking.
fn read(source: &mut impl Read, snapshots: &SnapshotStore) -> io::Result<(Vote, ReceivedSnapshot)> {
    let opened = ArchiveReader::open_with(source, |header, body| {
        let header = SnapshotHeader::from_bytes(&header).map_err(io::Error::other)?;
        snapshots.receive(&header, body).map(|file| (header, file))
    });
    let (mut archive, snapshot) = opened.map_err(io::Error::other)?;
    let (vote, base) = message::snapshot_note(archive.note()).map_err(io::Error::other)?;
    let (header, file) = snapshot.ok_or_else(|| io::Error::other("it contains no snapshot"))??;
    let from = archive.base();
    let incoming = ReceivedSnapshot::assemble(snapshots, header, file, base, from, || {
        page(&mut archive, snapshots.limits.page_bytes)
    })?;
    Ok((vote, incoming))
}

/// Returns the next rows. Returns an empty list at the end of an intact archive.
fn page(archive: &mut ArchiveReader<impl Read>, page_bytes: usize) -> io::Result<Vec<Row>> {
    let (mut rows, mut bytes) = (Vec::new(), 0);
    while bytes < page_bytes {
        let Some(row) = archive.next_row().map_err(io::Error::other)? else { break };
        bytes += row.body.len();
        rows.push(row);
    }
    Ok(rows)
}

/// A chunk, or the error that ends the stream.
type Chunk = Result<Bytes, io::Error>;

/// Sends a chunk. Blocks until there is capacity, except in a simulated process.
fn send_chunk(chunks: &mpsc::Sender<Chunk>, chunk: Chunk) -> io::Result<()> {
    let closed = || io::Error::from(io::ErrorKind::BrokenPipe);
    match SimProcess::is_simulated() {
        true => chunks.try_send(chunk).map_err(|_| closed()),
        false => chunks.blocking_send(chunk).map_err(|_| closed()),
    }
}

/// Writes chunks to a channel. Only for blocking threads.
struct ChannelWriter {
    chunks: mpsc::Sender<Chunk>,
    chunk_bytes: usize,
}

impl Write for ChannelWriter {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let chunk = Bytes::copy_from_slice(&bytes[..bytes.len().min(self.chunk_bytes)]);
        let length = chunk.len();
        send_chunk(&self.chunks, Ok(chunk))?;
        Ok(length)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// Reads chunks from a channel. Only for blocking threads.
struct ChannelReader {
    chunks: mpsc::Receiver<Chunk>,
    chunk: Bytes,
}

impl ChannelReader {
    const fn new(chunks: mpsc::Receiver<Chunk>) -> Self {
        Self { chunks, chunk: Bytes::new() }
    }
}

impl Read for ChannelReader {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        while self.chunk.is_empty() {
            let chunk = match SimProcess::is_simulated() {
                true => self.chunks.try_recv().ok(),
                false => self.chunks.blocking_recv(),
            };
            match chunk {
                Some(chunk) => self.chunk = chunk?,
                None => return Ok(0),
            }
        }
        let length = buffer.len().min(self.chunk.len());
        buffer[..length].copy_from_slice(&self.chunk.split_to(length));
        Ok(length)
    }
}
