//! The files of contexts and of their sign-ins. Only their user can read them.
//!
//! ```text
//! $XDG_CONFIG_HOME/campanile, or ~/.config/campanile
//!   contexts.toml         addresses and paths, and the current context
//!   sign-ins/NAME.json    the tokens of one context
//! ```
//! A change holds a lock and replaces the whole file, so readers need no lock.

use std::collections::BTreeMap;
use std::fs::{self, DirBuilder, File, TryLockError};
use std::io::{self, ErrorKind, Write};
use std::os::unix::fs::{DirBuilderExt, OpenOptionsExt};
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use campanile_core::definition::check_segment;
use serde::{Deserialize, Serialize};
use tempfile::NamedTempFile;

use crate::error::CliError;

/// How long a command waits for another one that changes the same file.
const LOCK_WAIT: Duration = Duration::from_secs(60);
const LOCK_POLL: Duration = Duration::from_millis(20);

/// The content of `contexts.toml`.
#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub(crate) struct Contexts {
    pub(crate) current: Option<String>,
    pub(crate) contexts: BTreeMap<String, Context>,
}

/// How to reach one cluster.
#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Context {
    pub(crate) endpoints: Vec<String>,
    pub(crate) token_file: Option<PathBuf>,
    pub(crate) ca_file: Option<PathBuf>,
    pub(crate) cert_file: Option<PathBuf>,
    pub(crate) key_file: Option<PathBuf>,
}

/// The tokens of a user. It has no `Debug`.
#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct SignIn {
    /// The nodes at the time of the sign-in. A context with other nodes does not get the tokens.
    pub(crate) endpoints: Vec<String>,
    pub(crate) user: String,
    pub(crate) token: String,
    /// When `token` expires, in seconds since 1970 on this machine.
    pub(crate) expires: u64,
    pub(crate) refresh_token: Option<String>,
}

/// The directory with all these files.
#[derive(Debug, Clone)]
pub(crate) struct Directory(PathBuf);

/// The right to replace a file. Other commands wait until it is dropped.
pub(crate) struct Locked {
    path: PathBuf,
    /// The next content. It exists from the start, so that a command fails before it has spent a refresh token.
    next: NamedTempFile,
    _lock: File,
}

impl Directory {
    /// Returns the directory of this user.
    pub(crate) fn of_user() -> Result<Self, CliError> {
        let variable = |name| std::env::var_os(name).map(PathBuf::from).filter(|path| path.is_absolute());
        let base = variable("XDG_CONFIG_HOME").or_else(|| Some(variable("HOME")?.join(".config")));
        let base = base.ok_or_else(|| {
            CliError::usage("there is no directory for contexts", "set HOME or XDG_CONFIG_HOME")
        })?;
        Ok(Self(base.join("campanile")))
    }

    /// Returns true if this user can see a file with contexts. After `sudo`, `HOME` can be that of another one.
    pub(crate) fn has_contexts(&self) -> bool {
        self.contexts_file().exists()
    }

    pub(crate) fn contexts(&self) -> Result<Contexts, CliError> {
        let path = self.contexts_file();
        let invalid =
            |why: &str| CliError::usage(format!("{}: {why}", path.display()), "correct or delete the file");
        let text = read(&path)?.unwrap_or_default();
        let found: Contexts = toml::from_str(&text).map_err(|error| {
            let before = text.bytes().take(error.span().map_or(0, |span| span.start));
            invalid(&format!(
                "line {}: {}",
                1 + before.filter(|byte| *byte == b'\n').count(),
                error.message()
            ))
        })?;
        // A name becomes part of a path.
        for name in found.contexts.keys() {
            check_segment(name).map_err(|why| invalid(&format!("the name {name:?} {why}")))?;
        }
        Ok(found)
    }

    /// Changes the contexts. Writes nothing if `change` fails.
    pub(crate) async fn change_contexts<T>(
        &self,
        change: impl FnOnce(&mut Contexts) -> Result<T, CliError>,
    ) -> Result<T, CliError> {
        let file = Locked::acquire(self.contexts_file()).await?;
        let mut contexts = self.contexts()?;
        let result = change(&mut contexts)?;
        let text = toml::to_string(&contexts).map_err(|error| CliError::usage(error.to_string(), ""))?;
        file.replace(&text)?;
        Ok(result)
    }

    /// Returns the sign-in of a context. A damaged file counts as none, so that `campanile login` can replace it.
    pub(crate) fn sign_in(&self, name: &str) -> io::Result<Option<SignIn>> {
        Ok(read(&self.sign_in_file(name))?.and_then(|text| serde_json::from_str(&text).ok()))
    }

    pub(crate) async fn lock_sign_in(&self, name: &str) -> io::Result<Locked> {
        Locked::acquire(self.sign_in_file(name)).await
    }

    fn contexts_file(&self) -> PathBuf {
        self.0.join("contexts.toml")
    }

    fn sign_in_file(&self, name: &str) -> PathBuf {
        self.0.join("sign-ins").join(format!("{name}.json"))
    }
}

impl Locked {
    async fn acquire(path: PathBuf) -> io::Result<Self> {
        let (directory, failed) = (path.parent().unwrap_or(&path), |error| about("write", &path, &error));
        DirBuilder::new().recursive(true).mode(0o700).create(directory).map_err(failed)?;
        let mut options = File::options();
        let lock = options
            .create(true)
            .append(true)
            .mode(0o600)
            .open(path.with_extension("lock"))
            .map_err(failed)?;
        let deadline = Instant::now() + LOCK_WAIT;
        loop {
            match lock.try_lock() {
                Ok(()) => break,
                Err(TryLockError::WouldBlock) if Instant::now() < deadline => {
                    tokio::time::sleep(LOCK_POLL).await
                }
                Err(TryLockError::WouldBlock) => {
                    return Err(failed(io::Error::other("another campanile command has locked it")));
                }
                Err(TryLockError::Error(error)) => return Err(failed(error)),
            }
        }
        // It has the mode 0600.
        let next = NamedTempFile::new_in(directory).map_err(failed)?;
        Ok(Self { path, next, _lock: lock })
    }

    pub(crate) fn store(self, sign_in: &SignIn) -> io::Result<()> {
        self.replace(&serde_json::to_string(sign_in)?)
    }

    pub(crate) fn remove(self) -> io::Result<()> {
        match fs::remove_file(&self.path) {
            Err(error) if error.kind() != ErrorKind::NotFound => Err(about("delete", &self.path, &error)),
            _ => Ok(()),
        }
    }

    fn replace(mut self, text: &str) -> io::Result<()> {
        let failed = |error| about("write", &self.path, &error);
        self.next.write_all(text.as_bytes()).and_then(|()| self.next.as_file().sync_all()).map_err(failed)?;
        self.next.persist(&self.path).map(drop).map_err(|error| failed(error.error))
    }
}

fn read(path: &Path) -> io::Result<Option<String>> {
    match campanile_api::text_file::read(path) {
        Ok(text) => Ok(Some(text)),
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
        Err(error) => Err(about("read", path, &error)),
    }
}

fn about(verb: &str, path: &Path, error: &io::Error) -> io::Error {
    io::Error::other(format!("cannot {verb} {}: {error}", path.display()))
}
