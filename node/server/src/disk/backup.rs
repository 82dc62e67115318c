//! Takes backups of this node while it runs, one at a time.

use std::io::{self, BufWriter, Write};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use campanile_api::problem::{Code, Problem};
use campanile_api::time::Rfc3339;
use campanile_archive::backup::{BackupHeader, FORMAT, KIND};
use campanile_core::primitives::id::NodeId;
use campanile_raft::consistency::{ConsistencyReport, DisputedLedger};
use campanile_raft::{Consensus, LocalSnapshot, SnapshotUnavailable, runtime};
use futures_util::future::BoxFuture;
use futures_util::stream::{self, Stream};
use tokio::sync::{Semaphore, mpsc};

use crate::clock::Clock;

/// Size of a chunk in bytes, and the number of chunks that are buffered. Limits the memory of a backup, beside the
/// encoded state.
const CHUNK_BYTES: usize = 256 << 10;
const IN_FLIGHT: usize = 4;
/// Maximum time for a client to receive a chunk. A client that hangs must not block the next backup.
const CHUNK_TIMEOUT: Duration = Duration::from_secs(60);

/// Hides `Consensus` from the state of the HTTP handlers. The compiler proves again for every handler that this
/// state is `Send`, which is slow for the types of openraft.
type TakeSnapshot = dyn Fn() -> BoxFuture<'static, Result<LocalSnapshot, SnapshotUnavailable>> + Send + Sync;
type CompareReplicas = dyn Fn() -> BoxFuture<'static, ConsistencyReport> + Send + Sync;

/// Takes backups of this node. Clones share one permit.
#[derive(Clone)]
pub struct BackupService {
    take_snapshot: Arc<TakeSnapshot>,
    compare_replicas: Arc<CompareReplicas>,
    node: NodeId,
    cluster: String,
    clock: Clock,
    data_dir: PathBuf,
    permit: Arc<Semaphore>,
}

impl BackupService {
    pub fn new(consensus: Consensus, cluster: String, clock: Clock, data_dir: PathBuf) -> Self {
        let node = consensus.node();
        let replica = consensus.clone();
        let compare_replicas = Arc::new(move || replica.compare_replicas());
        let take_snapshot: Arc<TakeSnapshot> = Arc::new(move || {
            let consensus = consensus.clone();
            Box::pin(async move { consensus.snapshot_now().await })
        });
        Self {
            take_snapshot,
            compare_replicas,
            node,
            cluster,
            clock,
            data_dir,
            permit: Arc::new(Semaphore::new(1)),
        }
    }

    /// Returns the directory in which a backup waits for its upload.
    pub(crate) fn data_dir(&self) -> &Path {
        &self.data_dir
    }

    /// Compares the ledger with those of the other nodes. Fails if it may be the wrong one, so that a backup could lack
    /// acknowledged writes.
    pub(crate) async fn check_undisputed(&self) -> Result<(), DisputedLedger> {
        (self.compare_replicas)().await.check_undisputed()
    }

    /// Starts a backup: a file with everything that this node had applied at the start, in chunks. A chunk that is an
    /// error means that the file is incomplete. `stale_since` is for [`BackupHeader::stale_since`].
    ///
    /// Fails with `rate_limited` if another backup is running, and with `not_ready` if no snapshot can be taken.
    pub async fn begin(
        &self,
        stale_since: Option<Rfc3339>,
    ) -> Result<(BackupHeader, impl Stream<Item = io::Result<Bytes>> + Send + use<>), Problem> {
        let permit = self.permit.clone().try_acquire_owned().map_err(|_| {
            Problem::new(
                Code::RateLimited,
                "another backup of this node is running; try again when it has ended",
            )
        })?;
        let snapshot = (self.take_snapshot)().await;
        let snapshot = snapshot.map_err(|error| Problem::new(Code::NotReady, error.to_string()))?;
        let header = self.header(&snapshot, stale_since);
        let (chunks, received) = mpsc::channel(runtime::blocking_channel_size(IN_FLIGHT));
        let encoded = serde_json::to_vec(&header).unwrap_or_default();
        runtime::blocking(move || {
            // Released when the copy ends or the client disconnects.
            let _permit = permit;
            copy(&snapshot, &encoded, &ChunkWriter(chunks));
        });
        let chunks =
            stream::unfold(received, |mut chunks| async move { Some((chunks.recv().await?, chunks)) });
        Ok((header, chunks))
    }

    fn header(&self, snapshot: &LocalSnapshot, stale_since: Option<Rfc3339>) -> BackupHeader {
        BackupHeader {
            kind: KIND.into(),
            format: FORMAT,
            version: env!("CARGO_PKG_VERSION").into(),
            cluster: self.cluster.clone(),
            node: self.node.0,
            made_at: Rfc3339(self.clock.now()).to_string(),
            index: snapshot.index().0,
            stale_since: stale_since.map(|at| at.to_string()),
        }
    }
}

fn copy(snapshot: &LocalSnapshot, header: &[u8], chunks: &ChunkWriter) {
    match snapshot.write(header, BufWriter::with_capacity(CHUNK_BYTES, chunks)) {
        Ok(()) => tracing::info!(index = snapshot.index().0, "backup completed"),
        Err(error) => {
            tracing::warn!(index = snapshot.index().0, %error, "backup failed");
            // The client has often disconnected. If not, the error keeps it from accepting an incomplete file.
            let _ = chunks.send(Err(io::Error::other(error)));
        }
    }
}

/// Sends chunks to the client. Use on blocking threads only.
struct ChunkWriter(mpsc::Sender<io::Result<Bytes>>);

impl ChunkWriter {
    fn send(&self, chunk: io::Result<Bytes>) -> io::Result<()> {
        let Err(full) = self.0.try_send(chunk) else { return Ok(()) };
        let sent = tokio::time::timeout(CHUNK_TIMEOUT, self.0.send(full.into_inner()));
        match tokio::runtime::Handle::current().block_on(sent) {
            Ok(Ok(())) => Ok(()),
            Ok(Err(_)) => Err(io::ErrorKind::BrokenPipe.into()),
            Err(_) => Err(io::ErrorKind::TimedOut.into()),
        }
    }
}

impl Write for &ChunkWriter {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let chunk = Bytes::copy_from_slice(&bytes[..bytes.len().min(CHUNK_BYTES)]);
        let length = chunk.len();
        self.send(Ok(chunk)).map(|()| length)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
