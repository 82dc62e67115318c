//! Collects the output of a job, and uploads it while the job runs.

use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use parking_lot::{Mutex, MutexGuard};
use tokio::sync::Notify;
use tokio::time::{Instant, sleep, timeout};
use tokio_util::sync::CancellationToken;
use tokio_util::task::AbortOnDropHandle;

use crate::error::describe;
use crate::retry::Backoff;
use crate::{Client, Error};
use campanile_api::lease::LeasedFiring;
use campanile_api::output::{OutputBuffer, OutputPart};

/// Time from the first new output to its upload.
const UPLOAD_DELAY: Duration = Duration::from_millis(500);
/// Maximum time for one upload with all its tries.
const UPLOAD_TIMEOUT: Duration = Duration::from_secs(10);
/// Maximum number of requests before the uploader waits. Two are usual: one for the start, one for the end.
const MAX_REQUESTS: usize = 8;

/// The output of a job. Clones share it.
///
/// The first and the last 64 KiB are kept. They are uploaded while the job runs, and the rest after it has
/// ended.
#[derive(Clone, Default)]
pub struct JobOutput(Arc<Shared>);

#[derive(Default)]
struct Shared {
    buffer: Mutex<OutputBuffer>,
    written: Notify,
    /// True after the first upload has begun.
    is_uploaded: AtomicBool,
}

impl JobOutput {
    /// Appends output. Never waits for the network.
    pub fn write(&self, bytes: &[u8]) {
        if !bytes.is_empty() {
            self.buffer().push(bytes);
            self.0.written.notify_one();
        }
    }

    /// Returns the part that is reported with the outcome.
    pub(super) fn last_lines(&self) -> String {
        self.buffer().last_lines()
    }

    /// Returns all kept bytes as text.
    pub(crate) fn text(&self) -> String {
        String::from_utf8_lossy(&self.buffer().read(0).text()).into_owned()
    }

    /// Returns the first kept bytes at or after `offset`.
    fn next_part(&self, offset: u64) -> Option<OutputPart> {
        self.buffer().read(offset).parts.into_iter().next()
    }

    fn buffer(&self) -> MutexGuard<'_, OutputBuffer> {
        self.0.buffer.lock()
    }
}

impl fmt::Debug for JobOutput {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.debug_struct("JobOutput").field("total", &self.buffer().total()).finish_non_exhaustive()
    }
}

/// The task that uploads the output of one job. Ends when it is dropped.
pub(super) struct OutputUpload {
    output: JobOutput,
    job_ended: CancellationToken,
    done: CancellationToken,
    task: AbortOnDropHandle<()>,
}

impl OutputUpload {
    /// Starts to upload output when there is some.
    pub(super) fn start(client: &Client, leased: &Arc<LeasedFiring>, output: &JobOutput) -> Self {
        let job_ended = CancellationToken::new();
        let uploader = Uploader {
            client: client.with_own_preference(),
            leased: Arc::clone(leased),
            output: output.clone(),
            next: 0,
        };
        let done = CancellationToken::new();
        let (upload, running) = (uploader.run(job_ended.clone()), done.clone().drop_guard());
        let task = AbortOnDropHandle::new(tokio::spawn(async move {
            upload.await;
            drop(running);
        }));
        Self { output: output.clone(), job_ended, done, task }
    }

    /// Uploads the rest after the job has ended, and returns false if that takes longer than `within`. Uploads
    /// nothing if `report`, which follows, contains the whole output.
    pub(super) async fn finish(&self, report: &str, within: Duration) -> bool {
        let is_uploaded = self.output.0.is_uploaded.load(Ordering::Relaxed);
        if !is_uploaded && self.output.buffer().is_in(report) {
            self.task.abort();
            return true;
        }
        self.job_ended.cancel();
        timeout(within, self.done.cancelled()).await.is_ok()
    }
}

struct Uploader {
    /// Stays with one node while it responds, because the output is stored on the node that receives it.
    client: Client,
    leased: Arc<LeasedFiring>,
    output: JobOutput,
    /// The offset of the next upload.
    next: u64,
}

impl Uploader {
    /// Uploads new output until everything that was written before `job_ended` is uploaded.
    async fn run(mut self, job_ended: CancellationToken) {
        let mut backoff = Backoff::default();
        loop {
            let is_last = job_ended.is_cancelled();
            match self.upload_new().await {
                Ok(()) if is_last => return,
                Ok(()) => {
                    backoff = Backoff::default();
                    tokio::select! {
                        biased;
                        () = job_ended.cancelled() => {}
                        () = self.output.0.written.notified() => {
                            // Collect more output for the same request.
                            let _ = timeout(UPLOAD_DELAY, job_ended.cancelled()).await;
                        }
                    }
                }
                // A rejected token is retried too, because its file may get a new one.
                Err(error) if error.is_retryable() || error.status() == Some(401) => {
                    sleep(backoff.next()).await
                }
                Err(error) => {
                    // If the lease is lost, the report of the outcome says so.
                    if !error.is_lease_lost() {
                        let error = describe(&error);
                        tracing::warn!(firing = self.leased.firing, error, "the output is not uploaded");
                    }
                    return;
                }
            }
        }
    }

    async fn upload_new(&mut self) -> Result<(), Error> {
        // The offset up to which the node has confirmed the output during this call.
        let mut stored = None;
        for _ in 0..MAX_REQUESTS {
            let Some(part) = self.output.next_part(self.next) else { return Ok(()) };
            self.output.0.is_uploaded.store(true, Ordering::Relaxed);
            let is_gap = part.offset > self.next;
            // This may be another node than before, which needs the start. Ask before bytes are left out.
            let part = match is_gap && stored != Some(self.next) {
                true => OutputPart { offset: self.next, bytes: Vec::new() },
                false => part,
            };
            let until = Instant::now() + UPLOAD_TIMEOUT;
            let skip = part.offset > self.next;
            let progress = self.client.write_output(&self.leased.lease, part, skip, until.into_std()).await?;
            self.next = progress.next;
            stored = Some(progress.next);
        }
        Ok(())
    }
}
