//! Restores a backup into a running node. The backup is stored next to the data, and the next start uses it for a new
//! cluster.
//!
//! A running node cannot load it, because openraft does not support a jump in the log. Other members would have their
//! own log and could outvote the restored node. So the node must be the only member, and the cluster must be empty.

use std::io;
use std::path::PathBuf;
use std::sync::Arc;

use bytes::Bytes;
use campanile_api::problem::{Code, Problem};
use campanile_archive::backup::{BackupSummary, inspect};
use campanile_core::machine::Machine;
use campanile_core::primitives::time::Timestamp;
use campanile_raft::restore::{RestoreError, StagedBackup};
use campanile_raft::runtime;
use futures_util::{Stream, StreamExt};
use tokio::sync::{OwnedRwLockReadGuard, RwLock, Semaphore, mpsc};

use super::{Consistency, Service};
use crate::cluster::handle::NotCommitted;

/// Number of chunks that are buffered for the disk.
const MAX_QUEUED_CHUNKS: usize = 16;

/// Controls whether this node accepts writes. Closed when a backup is staged, which will replace the data. Clones share
/// the state.
#[derive(Debug, Clone, Default)]
pub struct WriteGate(Arc<RwLock<Closed>>);

/// True if writes are rejected.
type Closed = bool;

impl WriteGate {
    /// Admits a write. A restore waits until the guard is dropped.
    ///
    /// Fails with [`NotCommitted::Closed`] if a backup is staged.
    pub async fn enter(&self) -> Result<OwnedRwLockReadGuard<Closed>, NotCommitted> {
        let closed = self.0.clone().read_owned().await;
        match *closed {
            true => Err(NotCommitted::Closed(
                "a backup is staged on this node: restart it to use the backup".into(),
            )),
            false => Ok(closed),
        }
    }
}

/// Receives a backup for the next start of this node.
#[derive(Clone)]
pub struct RestoreService {
    data: PathBuf,
    writes: WriteGate,
    upload_permit: Arc<Semaphore>,
}

impl RestoreService {
    /// Creates the service for the node with this data directory.
    pub fn new(data: PathBuf) -> Self {
        Self { data, writes: WriteGate::default(), upload_permit: Arc::new(Semaphore::new(1)) }
    }

    /// The gate that all writes of this node must pass.
    pub fn writes(&self) -> &WriteGate {
        &self.writes
    }

    /// Receives a backup, verifies it and stages it. With `hold`, no job starts until a user releases the new cluster.
    ///
    /// Fails with `conflict` if the cluster is not empty or has other nodes, or `bad_request` if the file is not a
    /// complete backup.
    pub async fn stage<E: std::error::Error>(
        &self,
        service: &Arc<Service>,
        hold: bool,
        body: impl Stream<Item = Result<Bytes, E>> + Unpin,
    ) -> Result<BackupSummary, Problem> {
        let closed = |error: NotCommitted| Problem::new(Code::NotReady, error.to_string());
        drop(self.writes.enter().await.map_err(closed)?);
        let _permit = self.upload_permit.try_acquire().map_err(|_| {
            Problem::new(Code::RateLimited, "another backup is being uploaded to this node; try again later")
        })?;
        refuse_in_use(service).await?;
        let (staging, contents) = self.receive(body, service.now()).await?;
        let (service, writes) = (service.clone(), self.writes.clone());
        // Spawn a task. If the caller is dropped, it must not leave a staged backup while writes are accepted.
        let staged = runtime::spawn(async move {
            // Waits for running writes, and delays new ones until the check has ended.
            let mut closed = writes.0.write().await;
            refuse_in_use(&service).await?;
            blocking(move || staging.finish(hold)).await?;
            *closed = true;
            Ok(contents)
        });
        staged.await.unwrap_or_else(|_| {
            Err(Problem::new(Code::Internal, "internal error: staging the backup panicked"))
        })
    }

    /// Writes the received file to disk on a blocking thread, then reads it back to verify it.
    async fn receive<E: std::error::Error>(
        &self,
        mut body: impl Stream<Item = Result<Bytes, E>> + Unpin,
        now: Timestamp,
    ) -> Result<(StagedBackup, BackupSummary), Problem> {
        let (chunks, mut received) = mpsc::channel::<Bytes>(MAX_QUEUED_CHUNKS);
        let data = self.data.clone();
        let writing = blocking(move || {
            let mut staging = StagedBackup::into_existing(&data)?;
            while let Some(chunk) = received.blocking_recv() {
                io::Write::write_all(&mut staging, &chunk).map_err(RestoreError::writing)?;
            }
            let contents = inspect(&staging.path(), |_| ())?;
            contents.check_not_future(now)?;
            Ok((staging, contents))
        });
        let feeding = async move {
            while let Some(chunk) = body.next().await {
                let chunk = chunk.map_err(|_| {
                    Problem::bad_request("the request body is incomplete; send the backup again")
                })?;
                // The writer has failed and returns the reason.
                if chunks.send(chunk).await.is_err() {
                    break;
                }
            }
            Ok::<(), Problem>(())
        };
        let (fed, written) = tokio::join!(feeding, writing);
        fed?;
        written
    }
}

async fn refuse_in_use(service: &Service) -> Result<(), Problem> {
    let machine = service.replica.read(Consistency::Linearizable).await?;
    if service.cluster_handle().status().nodes.len() > 1 {
        return Err(Problem::new(
            Code::Conflict,
            "a backup can only be restored into a cluster with one node: stop all nodes, empty their data directories, run `campanile restore FILE --data DIR` for one of them, and start them again",
        ));
    }
    match existing_data(&machine) {
        None => Ok(()),
        Some(what) => Err(Problem::new(
            Code::Conflict,
            format!("this cluster has {what}; a backup can only be restored into an empty cluster"),
        )),
    }
}

/// Returns a kind of user data that the cluster has, if any.
fn existing_data(machine: &Machine) -> Option<&'static str> {
    let holds = [
        (machine.schedule_count() > 0, "schedules"),
        (machine.calendars_after(None).next().is_some(), "calendars"),
        (machine.queues().next().is_some(), "queues"),
        (machine.secrets_after(None).next().is_some(), "secrets"),
        (machine.live_count() > 0, "firings"),
        (machine.backfills().next().is_some(), "backfills"),
    ];
    holds.into_iter().find(|(is_held, _)| *is_held).map(|(_, what)| what)
}

async fn blocking<T: Send + 'static>(
    act: impl FnOnce() -> Result<T, RestoreError> + Send + 'static,
) -> Result<T, Problem> {
    match runtime::blocking(act).await {
        Ok(done) => done.map_err(|error| problem(&error)),
        Err(_) => Err(Problem::new(Code::Internal, "internal error: reading the backup panicked")),
    }
}

fn problem(error: &RestoreError) -> Problem {
    match error {
        RestoreError::Storage(error) => Problem::new(Code::Internal, error.to_string()),
        error => Problem::bad_request(format!("this backup cannot be restored: {error}")),
    }
}
