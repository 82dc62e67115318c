//! The spool: a directory with one file for each attempt, from the start of its command to the end of its report.
//!
//! A file has two lines of JSON: the [`Record`], which never changes, and the [`Progress`]. The supervisor has a lock
//! on the file while it lives. Workers of later releases read these files.

use std::fs::{self, DirBuilder, File, TryLockError};
use std::io::{self, Read, Seek};
use std::os::unix::fs::{DirBuilderExt, FileExt, MetadataExt, OpenOptionsExt};
use std::path::{Path, PathBuf};
use std::time::Duration;

use campanile_client::worker::Outcome;
use campanile_client::worker::parts::Attempt;
use rustix::fs::{Access, OFlags, access};
use rustix::process::geteuid;
use serde::{Deserialize, Serialize};

use super::messages::line;
use super::tree::CommandProcesses;

/// The kind and the format version of a file.
pub(super) const FORMAT: &str = "campanile-attempt/1";
const EXTENSION: &str = "attempt";
/// Maximum size of a file that is read. An output and an error have 2 KiB each.
const MAX_FILE: u64 = 1024 * 1024;

/// An attempt, and where it runs.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Record {
    pub(super) format: String,
    /// The addresses of the nodes. Workers of several clusters can share a spool.
    pub(super) endpoints: Vec<String>,
    pub(super) queue: String,
    pub(super) worker: String,
    pub(super) attempt: Attempt,
    #[serde(rename = "traces")]
    pub(super) processes: CommandProcesses,
}

/// How far an attempt is.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Progress {
    pub(super) is_overdue: bool,
    pub(super) outcome: Option<Outcome>,
}

/// Returns the spool of a worker without `--spool`.
pub(super) fn default_directory() -> PathBuf {
    let variable =
        |name| std::env::split_paths(&std::env::var_os(name)?).next().filter(|path| path.is_absolute());
    let of_user = || variable("XDG_STATE_HOME").or_else(|| Some(variable("HOME")?.join(".local/state")));
    let temporary = || std::env::temp_dir().join(format!("campanile-{}", geteuid().as_raw()));
    let state = variable("STATE_DIRECTORY").or_else(|| Some(of_user()?.join("campanile")));
    state.unwrap_or_else(temporary).join("spool")
}

/// Creates the directory if it is missing, and checks that it is writable.
pub(super) fn prepare(directory: &Path) -> io::Result<()> {
    DirBuilder::new().recursive(true).mode(0o700).create(directory)?;
    Ok(access(directory, Access::WRITE_OK | Access::EXEC_OK)?)
}

/// Returns the file of the supervisor `id`.
pub(super) fn path(directory: &Path, id: &str) -> PathBuf {
    directory.join(format!("{id}.{EXTENSION}"))
}

/// Returns the ids of the supervisors that have a file.
pub(super) fn ids(directory: &Path) -> Vec<String> {
    let id = |name: &str| Some(name.strip_suffix(EXTENSION)?.strip_suffix('.')?.to_owned());
    let entries = fs::read_dir(directory).into_iter().flatten().flatten();
    entries.filter_map(|entry| id(entry.file_name().to_str()?)).collect()
}

/// The file of this supervisor.
#[derive(Debug)]
pub(super) struct OwnFile {
    directory: PathBuf,
    record: Record,
    file: Option<File>,
}

impl OwnFile {
    pub(super) fn new(directory: PathBuf, record: Record) -> Self {
        Self { directory, record, file: None }
    }

    /// Writes the whole file, and creates it if it is missing. An outcome is durable afterwards.
    pub(super) fn write(&mut self, progress: &Progress) -> io::Result<()> {
        let path = path(&self.directory, &self.record.processes.id);
        let is_same_file = |file: &File| Some(file.metadata().ok()?.ino() == fs::metadata(&path).ok()?.ino());
        let file = match self.file.take().filter(|file| is_same_file(file) == Some(true)) {
            Some(file) => file,
            None => {
                prepare(&self.directory)?;
                let _ = fs::remove_file(&path);
                let file = File::options().write(true).create_new(true).mode(0o600).open(&path)?;
                file.lock()?;
                file
            }
        };
        let (file, text) = (self.file.insert(file), [line(&self.record), line(progress)].concat());
        // No truncation is needed: what is left of a longer text comes after the second line, where readers ignore it.
        file.write_all_at(&text, 0)?;
        if progress.outcome.is_some() {
            file.sync_all()?;
            File::open(&self.directory)?.sync_all()?;
        }
        Ok(())
    }

    pub(super) fn remove(&self) -> io::Result<()> {
        fs::remove_file(path(&self.directory, &self.record.processes.id))
    }
}

/// The file of a supervisor that another worker has started.
#[derive(Debug)]
pub(super) struct FoundFile {
    file: File,
}

/// The state of such a file.
#[derive(Debug)]
pub(super) struct Found {
    /// `None` if the first line is damaged, or not written yet.
    pub(super) record: Option<Record>,
    /// True if the file has a format of another release.
    pub(super) is_foreign: bool,
    pub(super) progress: Progress,
    /// Time since the last write.
    pub(super) age: Duration,
    pub(super) is_removed: bool,
}

impl FoundFile {
    /// Opens a file. Fails unless only this user can have written it, because it says which processes to kill.
    pub(super) fn open(path: &Path) -> io::Result<Self> {
        let flags = (OFlags::NOFOLLOW | OFlags::NONBLOCK).bits().cast_signed();
        let file = File::options().read(true).custom_flags(flags).open(path)?;
        let metadata = file.metadata()?;
        if !metadata.is_file() || metadata.uid() != geteuid().as_raw() || metadata.mode() & 0o022 != 0 {
            return Err(io::Error::other("it is not a private file of this user"));
        }
        Ok(Self { file })
    }

    /// Takes the lock and returns true, if no supervisor or other worker has it.
    pub(super) fn take_over(&self) -> io::Result<bool> {
        match self.file.try_lock() {
            Ok(()) => Ok(true),
            Err(TryLockError::WouldBlock) => Ok(false),
            Err(TryLockError::Error(error)) => Err(error),
        }
    }

    pub(super) fn read(&self) -> io::Result<Found> {
        let (metadata, mut text) = (self.file.metadata()?, Vec::new());
        (&self.file).rewind()?;
        (&self.file).take(MAX_FILE).read_to_end(&mut text)?;
        let age = metadata.modified()?.elapsed().unwrap_or_default();
        Ok(Found { age, is_removed: metadata.nlink() == 0, ..parse(&text) })
    }
}

fn parse(text: &[u8]) -> Found {
    #[derive(Deserialize)]
    struct Format {
        format: String,
    }
    let mut lines = text.split(|byte| *byte == b'\n');
    let first = lines.next().unwrap_or_default();
    let is_foreign = serde_json::from_slice(first).is_ok_and(|found: Format| found.format != FORMAT);
    let record = serde_json::from_slice(first).ok().filter(|_| !is_foreign);
    let progress = lines.next().and_then(|line| serde_json::from_slice(line).ok()).unwrap_or_default();
    Found { record, is_foreign, progress, age: Duration::ZERO, is_removed: false }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]

    use super::*;

    const GOLDEN: &str = concat!(
        r#"{"format":"campanile-attempt/1","endpoints":["http://n:1"],"queue":"q","worker":"w","#,
        r#""attempt":{"lease":"lse_1","firing":"frg_1","schedule":"a/b","attempt":1},"#,
        r#""traces":{"id":"ab-1","boot_id":"b","session":7,"first":{"pid":8,"started":9},"cgroup":null}}"#,
        "\n",
        r#"{"is_overdue":false,"outcome":{"outcome":"succeeded","output":"hi\n","error":"","retry_after":null}}"#,
        "\n",
    );

    #[test]
    fn a_file_has_the_bytes_of_its_format() {
        let Found { record, progress, .. } = parse(GOLDEN.as_bytes());
        assert_eq!(progress.outcome, Some(Outcome::succeeded().output("hi\n")));
        let folder = tempfile::tempdir().unwrap();
        OwnFile::new(folder.path().to_owned(), record.unwrap()).write(&progress).unwrap();
        assert_eq!(fs::read_to_string(path(folder.path(), "ab-1")).unwrap(), GOLDEN);
    }

    #[test]
    fn a_cut_file_has_no_outcome_and_another_format_is_recognized() {
        for length in 0..GOLDEN.len() - 1 {
            let found = parse(&GOLDEN.as_bytes()[..length]);
            assert!(found.progress.outcome.is_none() && !found.is_foreign, "{length}");
        }
        let newer = parse(GOLDEN.replace("attempt/1", "attempt/2").as_bytes());
        assert!(newer.is_foreign && newer.record.is_none());
    }
}
