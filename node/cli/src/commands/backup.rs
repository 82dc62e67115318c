//! `campanile backup`: downloads a backup from a node that has a quorum. The file gets its final name only after it was
//! checked and synced to disk.

use std::fs::{self, File};
use std::io::{self, IsTerminal, Write};
use std::path::{Path, PathBuf};
use std::time::Instant;

use campanile_api::problem::Code;
use campanile_api::time;
use campanile_archive::backup::{STALE_SINCE, verify_download};
use campanile_client::{ApiRequest, Client, Download, Error};
use campanile_core::primitives::time::{Span, Timestamp};
use campanile_storage::files;
use clap::Args;

use super::restore::{FILE, print, reading};
use crate::connection::connect;
use crate::connection::response::has_code;
use crate::input::args::{Connect, Output};
use crate::terminal::error::{CliError, ExitStatus};
use crate::terminal::io::Io;
use crate::terminal::progress::Progress;

/// Arguments of `campanile backup`.
#[derive(Debug, Args)]
pub(super) struct BackupArgs {
    #[command(flatten)]
    connect: Connect,
    /// Output flags for the summary of the backup; only with FILE.
    #[command(flatten)]
    output: Output,
    /// Fail if no quorum confirms that the data is current, or if the ledger contradicts that of another node (the default)
    #[arg(long, overrides_with = "stale")]
    require_current: bool,
    /// Save what a node has in that case. Such a backup never replaces a file
    #[arg(long)]
    stale: bool,
    /// File to write. Unless the nodes have secrets.key_file, it contains secrets in plain text [default: standard
    /// output]
    #[arg(value_name = "FILE")]
    file: Option<PathBuf>,
}

const PATH: &str = "/v1/backup";
const NEWER_NODE: &str = "the cluster runs a newer release: the checksums of the backup are correct, but only that release can restore it";
const MIB: f64 = 1_048_576.0;

pub(super) async fn run(args: BackupArgs, io: &mut Io<'_>) -> Result<(), CliError> {
    let client = connect(&args.connect)?;
    match args.file.as_deref().filter(|file| *file != Path::new("-")) {
        None if io.terminal => Err(CliError::usage(
            "a backup is binary data, which a terminal cannot show",
            "campanile backup FILE",
        )),
        None => {
            // The exit code reports an incomplete download. The caller must then delete the redirected output.
            let (download, warning) = open(&client, args.stale, io.now).await?;
            download.copy_into(|chunk| io.out.write_all(chunk)).await?;
            warning.iter().for_each(|warning| io.warn(warning));
            Ok(())
        }
        Some(file) => {
            let unfinished = PartialFile::create(file)?;
            let (download, warning) = open(&client, args.stale, io.now).await?;
            if warning.is_some() && file.exists() {
                let detail = format!(
                    "no quorum confirms this backup, so {} may be newer and was kept",
                    file.display()
                );
                return Err(CliError::Input {
                    exit: ExitStatus::Conflict,
                    detail,
                    hint: "name a new file".into(),
                });
            }
            let bytes = fetch(download, &unfinished, io).await?;
            let mut progress = Progress::default();
            let contents = verify_download(&unfinished.path, |read| reading(&mut progress, io, read, bytes));
            progress.clear(io);
            let contents = contents.map_err(|error| {
                CliError::failed(format!("the download is not a complete backup: {error}"), "try again")
            })?;
            unfinished.finish(file)?;
            print(io, args.output.format, &contents, FILE, file)?;
            if contents.state.is_none() {
                io.warn(NEWER_NODE);
            }
            warning.iter().for_each(|warning| io.warn(warning));
            Ok(())
        }
    }
}

/// Starts the download at a node that has a quorum. Without one, `may_be_stale` starts it at any node, with a warning.
async fn open(
    client: &Client,
    may_be_stale: bool,
    now: Timestamp,
) -> Result<(Download, Option<String>), CliError> {
    let started = Instant::now();
    let error = match client.download(&ApiRequest::get(PATH).query("consistency", "linearizable")).await {
        Ok(download) => return Ok((download, None)),
        Err(error) => error,
    };
    let lacks_quorum = has_code(&error, Code::NoQuorum) || matches!(error, Error::TimedOut { .. });
    if !may_be_stale && lacks_quorum {
        let detail = format!(
            "no backup was written, because no quorum has confirmed that the data is current: {error}"
        );
        let hint = "to save what this node has, add --stale and name a new file".into();
        return Err(CliError::Input { exit: ExitStatus::Unreachable, detail, hint });
    } else if !may_be_stale || !error.is_retryable() {
        return Err(error.into());
    }
    let download = client.download(&ApiRequest::get(PATH).query("consistency", "stale")).await?;
    let warning = download.header(STALE_SINCE).map(|since| {
        let age = time::parse(since)
            .map(|since| (now + Span::from(started.elapsed())).since(since).as_millis() / 1_000);
        let age = age.map(|seconds| format!(", {} ago", Span::from_secs(seconds))).unwrap_or_default();
        format!(
            "this backup may be stale: no quorum confirms the data of the node, which is from {since}{age}"
        )
    });
    Ok((download, warning))
}

async fn fetch(download: Download, unfinished: &PartialFile, io: &mut Io<'_>) -> Result<u64, CliError> {
    let (mut out, mut bytes) = (&unfinished.file, 0_u64);
    let shows_progress = io.terminal && io::stderr().is_terminal();
    let copied = download
        .copy_into(|chunk| {
            bytes += chunk.len() as u64;
            if shows_progress {
                // The total size is unknown, so show only the received bytes.
                let _ = write!(io.err, "\r\x1b[2K{:.1} MiB", bytes as f64 / MIB);
            }
            out.write_all(chunk)
        })
        .await;
    if shows_progress {
        let _ = io.err.write_all(b"\r\x1b[2K");
    }
    copied?;
    Ok(bytes)
}

/// A download under a temporary name. It is deleted on drop unless [`PartialFile::finish`] has renamed it.
pub(super) struct PartialFile {
    path: PathBuf,
    pub(super) file: File,
}

impl PartialFile {
    pub(super) fn create(file: &Path) -> Result<Self, CliError> {
        let path = file.with_added_extension("partial");
        let file = files::create_private(&path)
            .map_err(|error| CliError::usage(format!("cannot write {}: {error}", path.display()), ""))?;
        Ok(Self { path, file })
    }

    pub(super) fn finish(self, file: &Path) -> Result<(), CliError> {
        Ok(files::persist(&self.file, &self.path, file)?)
    }
}

impl Drop for PartialFile {
    fn drop(&mut self) {
        // After `finish`, no file has this name.
        let _ = fs::remove_file(&self.path);
    }
}
