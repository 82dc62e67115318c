//! Follows the attempts that other workers have left in the spool, and ends those whose supervisor is gone.

use std::collections::BTreeSet;
use std::convert::Infallible;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use campanile_client::Client;
use campanile_client::worker::parts::{Attempts, Entry, JobResult, deliver};
use tokio::sync::Mutex;
use tokio::task::spawn_blocking;
use tokio::time::{sleep, timeout};

use super::spawner::Spawner;
use super::spool::{self, Found, FoundFile, Record};

/// Time between two searches for new files.
const SEARCH_INTERVAL: Duration = Duration::from_secs(1);
/// Time between two readings of the file of a running supervisor.
const READ_INTERVAL: Duration = Duration::from_millis(200);
/// Maximum delay of a firing by a slow spool.
const SEARCH_LIMIT: Duration = Duration::from_secs(2);
/// A file without a record is damaged if it is this old. Until then, its supervisor may be about to write it.
const WRITTEN_WITHIN: Duration = Duration::from_secs(2);
/// A file of another queue or cluster is removed if it is this old and has no supervisor.
const ABANDONED_AFTER: Duration = Duration::from_secs(30 * 86_400);

/// Watches the spool for one queue.
pub(super) struct Adopter {
    spawner: Arc<Spawner>,
    queue: String,
    attempts: Attempts,
    /// The ids of the files that were already examined.
    known: Arc<Mutex<BTreeSet<String>>>,
}

/// A file that is not damaged.
struct Adopted {
    path: PathBuf,
    file: FoundFile,
    record: Record,
    found: Found,
}

impl Adopter {
    pub(super) fn new(spawner: Arc<Spawner>, queue: String, attempts: Attempts) -> Self {
        Self { spawner, queue, attempts, known: Arc::default() }
    }

    /// Looks for new files from time to time.
    pub(super) async fn watch(&self) -> Infallible {
        loop {
            sleep(SEARCH_INTERVAL).await;
            self.scan().await;
        }
    }

    /// Starts to follow the new files of the queue.
    pub(super) async fn scan(&self) {
        self.scan_spool(false).await;
    }

    /// Like [`Self::scan`], but attempts that were leased under the worker's name count against its concurrency.
    pub(super) async fn scan_at_start(&self) {
        self.scan_spool(true).await;
    }

    async fn scan_spool(&self, is_start: bool) {
        let Some(directory) = self.spawner.settings.spool.clone() else { return };
        // Only one search runs at a time, also if the disk hangs.
        let Ok(mut known) = timeout(SEARCH_LIMIT, self.known.clone().lock_owned()).await else { return };
        let (spawner, queue, attempts) = (self.spawner.clone(), self.queue.clone(), self.attempts.clone());
        let search = spawn_blocking(move || {
            let ids: BTreeSet<String> = spool::ids(&directory).into_iter().collect();
            known.retain(|id| ids.contains(id));
            for id in ids.into_iter().filter(|id| !id.starts_with(&spawner.prefix)) {
                if known.contains(&id) {
                    continue;
                }
                let path = spool::path(&directory, &id);
                match examine(&path, &spawner.client, &queue) {
                    Ok(Examined::Unwritten) => continue,
                    Ok(Examined::Unrelated) => {}
                    Ok(Examined::Ours(adopted)) => {
                        let Record { attempt, worker, .. } = &adopted.record;
                        let takes_slot = is_start && *worker == spawner.settings.worker;
                        let entry = attempts.enter(attempt, takes_slot);
                        report_progress(&entry, &adopted.found);
                        tokio::spawn(follow(spawner.client.clone(), *adopted, entry));
                    }
                    Err(error) if error.kind() == io::ErrorKind::NotFound => {}
                    Err(error) => {
                        tracing::warn!(file = %path.display(), %error, "ignoring a file in the spool")
                    }
                }
                known.insert(id);
            }
        });
        let _ = timeout(SEARCH_LIMIT, search).await;
    }
}

/// What a file means to this worker.
enum Examined {
    /// It has no record yet.
    Unwritten,
    /// It belongs to another queue or cluster.
    Unrelated,
    Ours(Box<Adopted>),
}

fn examine(path: &Path, client: &Client, queue: &str) -> io::Result<Examined> {
    let file = FoundFile::open(path)?;
    let mut found = file.read()?;
    if found.is_foreign {
        return Err(io::Error::other("a newer release wrote it: upgrade this worker"));
    }
    let Some(record) = found.record.take() else {
        if found.age < WRITTEN_WITHIN || !file.take_over()? {
            return Ok(Examined::Unwritten);
        }
        let aside = path.with_extension("damaged");
        std::fs::rename(path, &aside)?;
        return Err(io::Error::other(format!("it is damaged, and was moved to {}", aside.display())));
    };
    let is_ours = client.endpoints().iter().any(|endpoint| record.endpoints.contains(&endpoint.to_string()));
    if is_ours && record.queue == queue {
        return Ok(Examined::Ours(Box::new(Adopted { path: path.to_owned(), file, record, found })));
    }
    if found.age > ABANDONED_AFTER && file.take_over()? {
        std::fs::remove_file(path)?;
        return Err(io::Error::other(format!(
            "no worker of the queue {} took it, so it was removed",
            record.queue
        )));
    }
    Ok(Examined::Unrelated)
}

/// Passes the progress of an attempt to the worker, which leases no firings while a result waits in the spool.
fn report_progress(entry: &Entry, found: &Found) {
    entry.set_overdue(found.progress.is_overdue || found.progress.outcome.is_some());
    found.progress.outcome.iter().for_each(|outcome| entry.set_outcome(outcome));
}

/// Waits until the supervisor of a file is gone. Reports the attempt if the file is still there.
async fn follow(client: Arc<Client>, adopted: Adopted, entry: Entry) {
    let Adopted { path, file, record, mut found } = adopted;
    let file = Arc::new(file);
    loop {
        let same = file.clone();
        let state = spawn_blocking(move || io::Result::Ok((same.take_over()?, same.read()?))).await;
        let Ok(Ok((is_taken, newer))) = state else { return };
        if newer.progress != found.progress {
            report_progress(&entry, &newer);
        }
        found = newer;
        if is_taken {
            break;
        }
        sleep(READ_INTERVAL).await;
    }
    if found.is_removed {
        return;
    }
    let firing = &record.attempt.firing;
    tracing::info!(
        firing,
        has_result = found.progress.outcome.is_some(),
        "reporting for a supervisor that is gone"
    );
    let outcome = match found.progress.outcome {
        Some(outcome) => outcome,
        None => record.processes.stop().await,
    };
    entry.set_outcome(&outcome);
    if deliver(&client, &record.attempt, &outcome).await == JobResult::Settled {
        entry.set_accepted();
    }
    let _ = tokio::fs::remove_file(path).await;
}
