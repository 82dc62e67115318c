//! Secrets from files, such as tokens. They are never printed.

use std::fmt;
use std::fs;
use std::path::Path;

/// Minimum length in characters. 16 characters of base64 are 96 bits.
const MIN_LENGTH: usize = 16;

/// A secret text. `Debug` does not show it.
#[derive(Clone, PartialEq, Eq)]
pub struct Secret(Box<str>);

impl fmt::Debug for Secret {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str("Secret(…)")
    }
}

impl Secret {
    /// Creates a secret from a text, without the white space around it.
    ///
    /// Fails if the text is too short, or cannot be sent in an HTTP header. The error says how to create a secret.
    pub fn new(text: &str) -> Result<Self, String> {
        let text = text.trim();
        if text.chars().count() < MIN_LENGTH {
            return Err(format!(
                "is shorter than {MIN_LENGTH} characters; make one with: head -c 32 /dev/urandom | base64"
            ));
        }
        if !text.bytes().all(|byte| byte.is_ascii_graphic()) {
            return Err(
                "contains white space or non-ASCII characters; make one with: head -c 32 /dev/urandom | base64"
                    .into(),
            );
        }
        Ok(Self(text.into()))
    }

    /// Returns the secret, to send or compare it.
    pub fn expose(&self) -> &str {
        &self.0
    }
}

pub(super) fn from_file(path: &Path) -> Result<Secret, String> {
    Secret::new(&read(path)?).map_err(|why| format!("{} {why}", path.display()))
}

/// Reads a password for another server from its file. It can be short and contain spaces.
pub(super) fn password_from_file(path: &Path) -> Result<Secret, String> {
    match read(path)?.trim_end_matches(['\r', '\n']) {
        "" => Err(format!("{} is empty; write the password into it", path.display())),
        password => Ok(Secret(password.into())),
    }
}

/// Reads a file with secrets.
pub(super) fn read(path: &Path) -> Result<String, String> {
    campanile_api::text_file::read(path).map_err(|error| match error.kind() {
        std::io::ErrorKind::InvalidData => format!("{}: {error}", path.display()),
        _ => format!("{} cannot be read ({error}); make it readable for this user", path.display()),
    })
}

/// Returns a warning if users other than the owner and the group may read the file or directory.
#[cfg(unix)]
pub(super) fn permission_warning(path: &Path) -> Option<String> {
    use std::os::unix::fs::PermissionsExt;
    let found = fs::metadata(path).ok()?;
    // Group access to the data directory can be intended.
    let (shown, mode) = (path.display(), if found.is_dir() { "o-rwx" } else { "600" });
    (found.permissions().mode() & 0o007 != 0)
        .then(|| format!("{shown} can be read by every user of this machine; run: chmod {mode} {shown}"))
}

/// Returns nothing, because permissions work differently on this system.
#[cfg(not(unix))]
pub(super) fn permission_warning(_path: &Path) -> Option<String> {
    None
}
