//! Writes the backup of a firing to a directory or a bucket, and deletes the oldest ones of its schedule.
//!
//! A backup gets its name, `CLUSTER-NAMESPACE.SCHEDULE-20261228T030000Z.campanile`, only after it was read again and
//! found complete. Nothing is deleted before that.

use std::fs;
use std::io;
use std::path::PathBuf;
use std::pin::pin;

use campanile_api::backup::Destination;
use campanile_archive::backup::inspect;
use campanile_client::S3Bucket;
use campanile_core::model::attempt::{AttemptReport, AttemptResult};
use campanile_core::model::definition::Backup;
use campanile_core::primitives::time::Timestamp;
use campanile_core::recurrence::cron::timestamp_text;
use campanile_raft::runtime;
use campanile_storage::files;
use futures_util::StreamExt;
use tokio::io::AsyncWriteExt;
use tokio::time::{Instant, timeout};

use super::webhook::WebhookRequest;
use crate::disk::backup::BackupService;

const EXTENSION: &str = ".campanile";
/// The shape of the time in a name.
const TIME: &str = "00000000T000000Z";

/// Runs the attempt, and returns its report.
pub(super) async fn write(
    backups: Option<&BackupService>,
    target: &Backup,
    request: WebhookRequest<'_>,
    now: Timestamp,
) -> AttemptReport {
    let written = async {
        store(backups.ok_or_else(|| io::Error::other("it has no disk"))?, target, request, now).await
    };
    let (result, error, output) = match timeout(request.within, written).await {
        Ok(Ok(output)) => (AttemptResult::Succeeded, String::new(), output),
        Ok(Err(error)) => {
            let error = format!("node {} cannot write to {}: {error}", request.node, target.to);
            (AttemptResult::Retry { not_before: None }, error, String::new())
        }
        Err(_) => {
            (AttemptResult::TimedOut, format!("stopped after {}, its timeout", target.timeout), String::new())
        }
    };
    AttemptReport { output: output.into(), ..AttemptReport::new(result, now, &error) }
}

/// Stores the backup, and returns the output of the attempt: what was written and deleted.
async fn store(
    backups: &BackupService,
    target: &Backup,
    request: WebhookRequest<'_>,
    now: Timestamp,
) -> io::Result<String> {
    let destination = Destination::parse(&target.to).map_err(io::Error::other)?;
    let directory = match destination {
        Destination::Directory(directory) => directory,
        Destination::Bucket { .. } => backups.data_dir(),
    };
    // A doubtful backup must not push out the older ones.
    backups.check_undisputed().await.map_err(io::Error::other)?;
    // This node has just applied the lease of the attempt, so its state is current.
    let (header, chunks) = backups.begin(None).await.map_err(|problem| io::Error::other(problem.detail))?;
    let stem = format!("{}-{}.{}-", header.cluster, request.name.namespace(), request.name.name());
    let time: String =
        timestamp_text(now).chars().filter(|letter| !"-:".contains(*letter)).take(TIME.len() - 1).collect();
    let name = format!("{stem}{time}Z{EXTENSION}");
    let partial = Partial(directory.join(format!("{stem}node-{}.partial", request.node)));
    let path = partial.0.clone();
    let mut file = tokio::fs::File::from_std(blocking(move || files::create_private(&path)).await?);
    let (mut chunks, mut bytes) = (pin!(chunks), 0);
    while let Some(chunk) = chunks.next().await.transpose()? {
        bytes += chunk.len();
        file.write_all(&chunk).await?;
    }
    file.flush().await?;
    let (file, path) = (file.into_std().await, partial.0.clone());
    blocking(move || inspect(&path, |_| {}).map_err(|error| io::Error::other(error.to_string()))).await?;
    let keep = target.keep as usize;
    let deleted = match destination {
        Destination::Directory(directory) => {
            let (directory, path, name) = (directory.to_owned(), partial.0.clone(), name.clone());
            blocking(move || {
                files::persist(&file, &path, &directory.join(&name))?;
                let names =
                    fs::read_dir(&directory)?.filter_map(|entry| entry.ok()?.file_name().into_string().ok());
                let old = surplus(names, &stem, &name, keep);
                old.iter()
                    .try_for_each(|name| files::remove_if_exists(&directory.join(name)))
                    .map(|()| old.len())
            })
            .await?
        }
        Destination::Bucket { name: bucket, prefix } => {
            let bucket = S3Bucket::from_env(bucket).map_err(io::Error::other)?;
            let [stem, key] =
                [&stem, &name].map(|name| format!("{prefix}/{name}").trim_start_matches('/').to_owned());
            // Use only half of the timeout, so that the error of the last retry is reported instead of a timeout.
            bucket.put_file(&key, &partial.0, (Instant::now() + request.within / 2).into_std()).await?;
            let old = surplus(bucket.list(&stem).await?, &stem, &key, keep);
            for key in &old {
                bucket.delete(key).await?;
            }
            old.len()
        }
    };
    let (node, to) = (request.node, target.to.trim_end_matches('/'));
    Ok(format!(
        "node {node} wrote {to}/{name}: {bytes} bytes, up to log entry {}\ndeleted {deleted} older\n",
        header.index
    ))
}

/// Returns the backups of a schedule to delete, oldest first, so that `keep` remain. `new` is never among them.
fn surplus(names: impl IntoIterator<Item = String>, stem: &str, new: &str, keep: usize) -> Vec<String> {
    let is_time = |time: &str| time.replace(|letter: char| letter.is_ascii_digit(), "0") == TIME;
    let is_own = |name: &String| {
        name.strip_prefix(stem).and_then(|rest| rest.strip_suffix(EXTENSION)).is_some_and(is_time)
    };
    let mut others: Vec<String> = names.into_iter().filter(|name| is_own(name) && name != new).collect();
    others.sort_unstable();
    others.truncate((others.len() + 1).saturating_sub(keep));
    others
}

async fn blocking<T: Send + 'static>(work: impl FnOnce() -> io::Result<T> + Send + 'static) -> io::Result<T> {
    runtime::blocking(work).await.map_err(|error| io::Error::other(error.to_string()))?
}

/// A backup under a temporary name. Deleted on drop.
struct Partial(PathBuf);

impl Drop for Partial {
    fn drop(&mut self) {
        let _ = fs::remove_file(&self.0);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_oldest_backups_of_the_same_schedule_are_deleted() {
        let name = |stem: &str, day: u32| format!("{stem}202612{day:02}T030000Z.campanile");
        let others = [name("c-a.b-x-", 1), "c-a.b-by-hand.campanile".into(), name("c-a.b-", 1) + ".copy"];
        let names = || [3, 1, 4, 2].map(|day| name("c-a.b-", day)).into_iter().chain(others.clone());
        assert_eq!(surplus(names(), "c-a.b-", &name("c-a.b-", 4), 2), [name("c-a.b-", 1), name("c-a.b-", 2)]);
        assert!(surplus(names(), "c-a.b-", &name("c-a.b-", 4), 4).is_empty());
        let after_clock_change = surplus(names(), "c-a.b-", &name("c-a.b-", 1), 1);
        assert!(after_clock_change.len() == 3 && !after_clock_change.contains(&name("c-a.b-", 1)));
    }
}
