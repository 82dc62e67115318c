//! Contexts: named clusters with their sign-ins, in files that only their user can read.
//!
//! ```text
//! $XDG_CONFIG_HOME/campanile, or ~/.config/campanile
//!   contexts.toml         addresses and paths, and the current context
//!   sign-ins/NAME.json    the tokens of one context
//! ```
//! A change holds a lock and replaces the whole file, so readers need no lock.
//!
//! Flags and variables override the context. A command that names other nodes gets nothing from the context, so that
//! its tokens never go to another cluster.

use std::collections::BTreeMap;
use std::fs::{self, DirBuilder, File, TryLockError};
use std::io::{self, ErrorKind, Write};
use std::os::unix::fs::{DirBuilderExt, OpenOptionsExt};
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use campanile_client::{Client, ClientTls, Endpoint, Options, Token};
use campanile_core::model::definition::check_segment;
use serde::{Deserialize, Serialize};
use tempfile::NamedTempFile;

use crate::input::args::Connect;
use crate::terminal::error::{CliError, ExitStatus};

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

/// The tokens of a user. It does not implement `Debug`, so that they cannot be printed by accident.
#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct SignIn {
    /// The nodes at the time of the sign-in. A context with other nodes does not get the tokens.
    pub(crate) endpoints: Vec<String>,
    pub(crate) user: String,
    pub(crate) token: String,
    /// When `token` expires, in seconds since 1970 on this machine.
    pub(super) expires: u64,
    pub(crate) refresh_token: Option<String>,
}

/// The directory with all these files.
#[derive(Debug, Clone)]
pub(crate) struct Directory(PathBuf);

/// An exclusive lock on a file. Other commands wait until it is dropped.
pub(crate) struct Locked {
    path: PathBuf,
    /// The file that will replace it. It is created with the lock, so that a directory that is not writable fails the
    /// command before it has spent a refresh token.
    next: NamedTempFile,
    _lock: File,
}

impl Directory {
    pub(crate) fn locate() -> Result<Self, CliError> {
        campanile_process::local_token::config_directory().map(Self).ok_or_else(|| {
            CliError::usage("there is no directory for contexts", "set HOME or XDG_CONFIG_HOME")
        })
    }

    /// Returns false if the file is missing or inaccessible. After `sudo`, `HOME` can belong to another user.
    fn has_contexts(&self) -> bool {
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
        let (directory, failed) =
            (path.parent().unwrap_or(&path), |error| file_error("write", &path, &error));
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
        // `NamedTempFile` creates it with the mode 0600.
        let next = NamedTempFile::new_in(directory).map_err(failed)?;
        Ok(Self { path, next, _lock: lock })
    }

    pub(crate) fn store(self, sign_in: &SignIn) -> io::Result<()> {
        self.replace(&serde_json::to_string(sign_in)?)
    }

    pub(crate) fn remove(self) -> io::Result<()> {
        match fs::remove_file(&self.path) {
            Err(error) if error.kind() != ErrorKind::NotFound => {
                Err(file_error("delete", &self.path, &error))
            }
            _ => Ok(()),
        }
    }

    fn replace(mut self, text: &str) -> io::Result<()> {
        let failed = |error| file_error("write", &self.path, &error);
        self.next.write_all(text.as_bytes()).and_then(|()| self.next.as_file().sync_all()).map_err(failed)?;
        self.next.persist(&self.path).map(drop).map_err(|error| failed(error.error))
    }
}

fn read(path: &Path) -> io::Result<Option<String>> {
    match campanile_api::text_file::read_lossy(path) {
        Ok(text) => {
            let values = text.parse::<toml::Table>().unwrap_or_default().to_string();
            text.check(&values).map_err(|error| file_error("read", path, &io::Error::other(error)))?;
            Ok(Some(text.to_string()))
        }
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
        Err(error) => Err(file_error("read", path, &error)),
    }
}

fn file_error(verb: &str, path: &Path, error: &io::Error) -> io::Error {
    io::Error::other(format!("cannot {verb} {}: {error}", path.display()))
}

/// The context that a command uses.
pub(crate) struct Selected {
    pub(crate) directory: Directory,
    pub(crate) name: String,
    pub(crate) context: Context,
}

impl Selected {
    /// Returns the context for these flags, if there is one.
    pub(crate) fn from_flags(args: &Connect) -> Result<Option<Self>, CliError> {
        let (named, has_endpoints) = (args.context_name(), args.given.endpoints);
        let found = Directory::locate().and_then(|directory| {
            let contexts = if directory.has_contexts() { directory.contexts()? } else { Contexts::default() };
            Ok((directory, contexts))
        });
        let (directory, contexts) = match found {
            Ok(found) => found,
            // A command that names its endpoints, or whose user has no home directory, works without contexts.
            Err(_) if named.is_none() && (has_endpoints || Directory::locate().is_err()) => return Ok(None),
            Err(error) => return Err(error),
        };
        let Some(name) = named.or(contexts.current.as_deref()) else { return Ok(None) };
        if has_endpoints && named.is_none() && !contexts.contexts.contains_key(name) {
            return Ok(None);
        }
        let context = contexts.get(name)?;
        match args.endpoints.iter().find(|endpoint| has_endpoints && !context.has(endpoint)) {
            None => Ok(Some(Self { directory, name: name.to_owned(), context: context.clone() })),
            // Either --context or --endpoint is a mistake, and guessing could change the wrong cluster.
            Some(other) if args.given.context_flag => Err(endpoint_mismatch(other, name)),
            Some(_) => Ok(None),
        }
    }

    /// Returns the sign-in, unless nodes were added to the context after it.
    pub(crate) fn sign_in(&self) -> Result<Option<SignIn>, CliError> {
        Ok(self.directory.sign_in(&self.name)?.filter(|sign_in| sign_in.covers(&self.context)))
    }
}

impl Contexts {
    pub(crate) fn get(&self, name: &str) -> Result<&Context, CliError> {
        self.contexts.get(name).ok_or_else(|| CliError::Input {
            exit: ExitStatus::NotFound,
            detail: format!("there is no context {name}"),
            hint: "`campanile context ls` lists them, and `campanile context put` creates one".into(),
        })
    }
}

impl Context {
    pub(crate) fn from_flags(args: &Connect) -> Self {
        let Connect { endpoints, token_file, ca_file, cert_file, key_file, .. } = args.clone();
        Self { endpoints, token_file, ca_file, cert_file, key_file }
    }

    /// Returns the flags, with the values of this context for those that are not set.
    pub(crate) fn complete(&self, args: &Connect) -> Connect {
        let mut args = args.clone();
        if !args.given.endpoints {
            args.endpoints.clone_from(&self.endpoints);
        }
        args.token_file = args.token_file.or_else(|| self.token_file.clone());
        args.ca_file = args.ca_file.or_else(|| self.ca_file.clone());
        if args.cert_file.is_none() && args.key_file.is_none() {
            (args.cert_file, args.key_file) = (self.cert_file.clone(), self.key_file.clone());
        }
        args
    }

    /// Returns a client with these nodes and certificates. It has `token`, and does not read the token file.
    pub(crate) fn client(&self, token: Option<Token>, timeout: Duration) -> Result<Client, CliError> {
        let endpoints = self.endpoints.iter().map(|text| Endpoint::parse(text)).collect::<Result<_, _>>()?;
        let Self { ca_file, cert_file, key_file, .. } = self.clone();
        Ok(Client::new(Options {
            endpoints,
            token,
            timeout,
            tls: ClientTls { ca_file, cert_file, key_file },
        })?)
    }

    /// Checks the addresses and files. Returns the context in a form that works in every directory.
    pub(crate) fn checked(mut self) -> Result<Self, CliError> {
        let token = self.token_file.as_deref().map(Token::from_file).transpose()?;
        self.endpoints =
            self.client(token, Duration::ZERO)?.endpoints().iter().map(Endpoint::to_string).collect();
        let files = [&mut self.token_file, &mut self.ca_file, &mut self.cert_file, &mut self.key_file];
        for file in files.into_iter().flatten() {
            *file = std::path::absolute(&*file)?;
            if !file.is_file() {
                let hint = "a context stores the path, so later commands must be able to read it again";
                return Err(CliError::usage(format!("{} is not a regular file", file.display()), hint));
            }
        }
        Ok(self)
    }

    pub(crate) fn has(&self, endpoint: &str) -> bool {
        contains(&self.endpoints, endpoint)
    }
}

impl SignIn {
    /// Returns true if all nodes of a context may get these tokens.
    pub(crate) fn covers(&self, context: &Context) -> bool {
        context.endpoints.iter().all(|endpoint| contains(&self.endpoints, endpoint))
    }
}

/// Returns the error for an endpoint that contradicts the context.
pub(crate) fn endpoint_mismatch(endpoint: &str, name: &str) -> CliError {
    match Endpoint::parse(endpoint) {
        Err(error) => error.into(),
        Ok(endpoint) => CliError::usage(
            format!("{endpoint} is not an endpoint of the context {name}"),
            "leave out --endpoint and CAMPANILE_ENDPOINT, or name another context with --context",
        ),
    }
}

fn contains(endpoints: &[String], endpoint: &str) -> bool {
    Endpoint::parse(endpoint).is_ok_and(|endpoint| {
        endpoints.iter().any(|own| Endpoint::parse(own).is_ok_and(|own| own == endpoint))
    })
}
