//! Writes the files of a cluster: certificates, keys, tokens and configurations.

use std::fs::{self, Permissions};
use std::io::Write as _;
use std::os::unix::fs::PermissionsExt as _;
use std::path::PathBuf;

use campanile_storage::files::write_atomically;

use super::cert::CertificateAndKey;
use crate::terminal::error::{CliError, ExitStatus};

/// The users of this machine that can read a file.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Readers {
    Owner,
    Everyone,
}

/// A directory for new files.
#[derive(Debug)]
pub(super) struct NewFiles {
    dir: PathBuf,
    overwrite: bool,
}

impl NewFiles {
    /// Creates the directory if it does not exist.
    pub(super) fn create(dir: PathBuf, overwrite: bool) -> Result<Self, CliError> {
        fs::create_dir_all(&dir).map_err(|error| {
            CliError::usage(format!("cannot create the directory {}: {error}", dir.display()), "")
        })?;
        Ok(Self { dir, overwrite })
    }

    /// Writes a file, completely or not at all.
    pub(super) fn write(&self, name: &str, text: &str, readers: Readers) -> Result<(), CliError> {
        self.check_absent(name)?;
        let path = self.dir.join(name);
        let written = write_atomically(&path, |file| {
            file.write_all(text.as_bytes())?;
            match readers {
                Readers::Owner => Ok(()),
                Readers::Everyone => file.set_permissions(Permissions::from_mode(0o644)),
            }
        });
        written.map_err(|error| CliError::usage(format!("cannot write {}: {error}", path.display()), ""))
    }

    /// Writes `NAME.pem` and `NAME-key.pem`. Returns a text that names both.
    pub(super) fn write_pair(&self, name: &str, pair: &CertificateAndKey) -> Result<String, CliError> {
        let (cert, key) = (format!("{name}.pem"), format!("{name}-key.pem"));
        self.check_absent(&cert)?;
        self.write(&key, &pair.key, Readers::Owner)?;
        self.write(&cert, &pair.cert, Readers::Everyone)?;
        Ok(format!("{} and {}", self.dir.join(cert).display(), self.dir.join(key).display()))
    }

    fn check_absent(&self, name: &str) -> Result<(), CliError> {
        let path = self.dir.join(name);
        if self.overwrite || !path.exists() {
            return Ok(());
        }
        let detail = format!("{} exists already", path.display());
        let hint = "use another --dir, or replace it with `campanile cert … --force`";
        Err(CliError::Input { exit: ExitStatus::Conflict, detail, hint: hint.into() })
    }
}
