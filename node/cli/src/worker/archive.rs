//! Keeps the whole output of each attempt in a directory or in a bucket (`--output-archive`).
//!
//! ```text
//! output ─▶ queue of chunks ─▶ file in the directory
//!                           └▶ temporary file ─▶ bucket, after the command has ended
//! ```
//! An error is logged once for each attempt, and does not change the result of the command.

use std::fs::{self, DirBuilder};
use std::io;
use std::os::unix::fs::{DirBuilderExt, OpenOptionsExt};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use campanile_api::lease::LeasedFiring;
use campanile_api::output::KEPT;
use campanile_client::S3Bucket;
use campanile_core::model::definition::ScheduleName;
use rustix::fs::{Access, access};
use tokio::fs::File;
use tokio::io::AsyncWriteExt;
use tokio::sync::mpsc;
use tokio::task::{JoinHandle, spawn_blocking};
use tokio::time::{Instant, timeout};
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use crate::terminal::error::CliError;

/// Maximum number of chunks that wait for the disk. Then the command waits.
const MAX_CHUNKS: usize = 16;
/// Maximum time for one access to the disk. Then the output is no longer archived, and the command continues.
const DISK_LIMIT: Duration = Duration::from_secs(10);
/// Maximum time for one upload with all its tries.
const UPLOAD_LIMIT: Duration = Duration::from_secs(15 * 60);
/// Maximum delay of the report of an outcome. The upload continues after it.
const REPORT_DELAY: Duration = Duration::from_secs(30);

/// Where a worker keeps the whole outputs.
#[derive(Debug)]
pub(super) struct OutputArchive {
    destination: Arc<Destination>,
    /// Has a task for each output that is not stored yet.
    writers: TaskTracker,
}

#[derive(Debug)]
enum Destination {
    Directory(PathBuf),
    /// The prefix is empty or ends with a slash.
    Bucket {
        bucket: Box<S3Bucket>,
        prefix: String,
    },
}

/// The output of one attempt, which is being stored.
#[derive(Debug)]
pub(super) struct ArchivedOutput {
    chunks: mpsc::Sender<Vec<u8>>,
    writer: JoinHandle<Option<String>>,
    started: Instant,
    /// Time from the start to the deadline of the firing.
    time_limit: Duration,
}

impl OutputArchive {
    /// Opens a directory, which is created if it is missing, or a bucket, without connecting.
    /// Fails if the directory is not writable, or if the settings of the bucket are missing.
    pub(super) fn open(target: &str) -> Result<Self, CliError> {
        let destination = match target.strip_prefix("s3://") {
            Some(address) => {
                let (name, prefix) = address.split_once('/').unwrap_or((address, ""));
                if name.is_empty() {
                    return Err(CliError::usage(
                        "--output-archive names no bucket",
                        "write s3://BUCKET/PREFIX",
                    ));
                }
                let prefix = match prefix.trim_matches('/') {
                    "" => String::new(),
                    prefix => format!("{prefix}/"),
                };
                Destination::Bucket { bucket: Box::new(S3Bucket::from_env(name)?), prefix }
            }
            None => Destination::Directory(open_directory(Path::new(target)).map_err(|error| {
                let hint = "--output-archive needs a directory that this user can write to";
                CliError::usage(format!("{target}: {error}"), hint)
            })?),
        };
        Ok(Self { destination: Arc::new(destination), writers: TaskTracker::new() })
    }

    /// Starts to store the output of an attempt. `kill` ends an upload early.
    pub(super) fn start(&self, leased: &LeasedFiring, kill: &CancellationToken) -> ArchivedOutput {
        let (chunks, written) = mpsc::channel(MAX_CHUNKS);
        let (destination, kill) = (self.destination.clone(), kill.clone());
        let (firing, name) = (leased.firing.clone(), object_name(leased));
        let writer = self.writers.spawn(async move {
            let stored = match name {
                Ok(name) => destination.store(&name, written, &kill).await,
                Err(error) => Err(error),
            };
            stored.unwrap_or_else(|error| {
                tracing::warn!(firing, %error, "the whole output is not archived");
                None
            })
        });
        let time_limit = leased.deadline.0.since(leased.started_at.0).into();
        ArchivedOutput { chunks, writer, started: Instant::now(), time_limit }
    }

    /// Waits until all outputs are stored or given up.
    pub(super) async fn finish(&self) {
        self.writers.close();
        self.writers.wait().await;
    }
}

impl ArchivedOutput {
    /// Returns the queue for the output. The end of the output is reached when all clones are dropped.
    pub(super) fn chunks(&self) -> mpsc::Sender<Vec<u8>> {
        self.chunks.clone()
    }

    /// Waits until the output is stored, or until the outcome must be reported. If the cluster keeps only a
    /// part of the output, returns a line that says where the whole output is.
    pub(super) async fn finish(self) -> Option<String> {
        drop(self.chunks);
        // Use only a quarter of the remaining time, because an outcome that is reported after the deadline is rejected.
        let left = self.time_limit.saturating_sub(self.started.elapsed()) / 4;
        timeout(left.min(REPORT_DELAY), self.writer).await.ok()?.ok()?
    }
}

impl Destination {
    /// Stores an output until its end. Returns the line for [`ArchivedOutput::finish`]. An empty output has
    /// no object.
    async fn store(
        &self,
        name: &str,
        mut chunks: mpsc::Receiver<Vec<u8>>,
        kill: &CancellationToken,
    ) -> io::Result<Option<String>> {
        let Some(first) = chunks.recv().await else { return Ok(None) };
        let (location, end) = match self {
            Self::Directory(directory) => {
                let path = directory.join(name);
                let location = path.display().to_string();
                let file = on_disk(move || create(&path)).await?;
                (location, write(file, first, chunks).await?)
            }
            Self::Bucket { bucket, prefix } => {
                let (spool, file) = on_disk(|| {
                    let spool = tempfile::Builder::new().prefix("campanile-output-").tempfile()?;
                    let file = spool.reopen()?;
                    Ok((spool, file))
                })
                .await?;
                let end = write(file, first, chunks).await?;
                let key = format!("{prefix}{name}");
                let until = std::time::Instant::now() + UPLOAD_LIMIT;
                let uploaded = tokio::select! {
                    biased;
                    uploaded = bucket.put_file(&key, spool.path(), until) => uploaded,
                    () = kill.cancelled() => Err(io::Error::other("the worker was stopped")),
                };
                uploaded?;
                (format!("s3://{}/{key}", bucket.name()), end)
            }
        };
        Ok(end.describe(&location))
    }
}

/// How a stored output ends.
#[derive(Debug, Clone, Copy)]
struct StoredEnd {
    bytes: u64,
    is_cut: bool,
    has_newline: bool,
}

impl StoredEnd {
    /// Returns the line with the location, or `None` if the cluster keeps the whole output.
    fn describe(self, location: &str) -> Option<String> {
        let line_end = if self.has_newline { "" } else { "\n" };
        let what = if self.is_cut { "first 5 GiB of the output" } else { "whole output" };
        (self.bytes > 2 * KEPT).then(|| format!("{line_end}[{what}: {location}]\n"))
    }
}

/// Writes an output to a file as it comes, up to the maximum size of an object.
async fn write(file: fs::File, first: Vec<u8>, mut chunks: mpsc::Receiver<Vec<u8>>) -> io::Result<StoredEnd> {
    let (mut file, mut chunk) = (File::from_std(file), first);
    let mut end = StoredEnd { bytes: 0, is_cut: false, has_newline: false };
    loop {
        if end.bytes + chunk.len() as u64 > S3Bucket::MAX_OBJECT {
            end.is_cut = true;
            break;
        }
        with_disk_timeout(file.write_all(&chunk)).await?;
        end.bytes += chunk.len() as u64;
        end.has_newline = chunk.ends_with(b"\n");
        match chunks.recv().await {
            Some(next) => chunk = next,
            None => break,
        }
    }
    with_disk_timeout(file.flush()).await?;
    Ok(end)
}

/// Runs file operations on another thread, so that a slow disk does not delay the heartbeats.
async fn on_disk<T: Send + 'static>(work: impl FnOnce() -> io::Result<T> + Send + 'static) -> io::Result<T> {
    with_disk_timeout(async { spawn_blocking(work).await? }).await
}

async fn with_disk_timeout<T>(access: impl Future<Output = io::Result<T>>) -> io::Result<T> {
    timeout(DISK_LIMIT, access)
        .await
        .unwrap_or_else(|_| Err(io::Error::other(format!("the disk did not respond within {DISK_LIMIT:?}"))))
}

/// Returns the name of an attempt in the archive. The id of the firing makes it unique, also after the
/// schedule was deleted and created again.
fn object_name(leased: &LeasedFiring) -> io::Result<String> {
    let LeasedFiring { schedule, scheduled_at, firing, attempt, .. } = leased;
    // The name becomes a path, so it must not leave the directory.
    let folder = ScheduleName::parse(schedule)
        .map_err(|error| io::Error::other(format!("the {} of the schedule {}", error.segment, error.why)))?;
    let file = format!("{scheduled_at}-{firing}-attempt{attempt}.log").replace([':', '/'], "-");
    Ok(format!("{folder}/{file}"))
}

/// Creates a file, and never opens one that exists.
fn create(path: &Path) -> io::Result<fs::File> {
    if let Some(folder) = path.parent() {
        create_folder(folder)?;
    }
    fs::File::options().write(true).create_new(true).mode(0o640).open(path)
}

fn create_folder(folder: &Path) -> io::Result<()> {
    DirBuilder::new().recursive(true).mode(0o750).create(folder)
}

/// Creates the directory if it is missing, and returns its absolute path.
fn open_directory(directory: &Path) -> io::Result<PathBuf> {
    create_folder(directory)?;
    access(directory, Access::WRITE_OK | Access::EXEC_OK)?;
    std::path::absolute(directory)
}
