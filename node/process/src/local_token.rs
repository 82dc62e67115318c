//! Lets the command line find the generated token of a node on the same machine, where the kernel cannot tell that both have one
//! user. While the node runs, the user's configuration directory has a link to the token, named after the port of the API.

use std::fs::{self, DirBuilder};
use std::io;
use std::os::unix::fs::{DirBuilderExt, symlink};
use std::path::{Path, PathBuf};

/// Returns `$XDG_CONFIG_HOME/campanile`, or `~/.config/campanile`.
pub fn config_directory() -> Option<PathBuf> {
    let variable = |name| std::env::var_os(name).map(PathBuf::from).filter(|path| path.is_absolute());
    let base = variable("XDG_CONFIG_HOME").or_else(|| Some(variable("HOME")?.join(".config")))?;
    Some(base.join("campanile"))
}

/// Returns the file with the token of this user's node on a port of loopback, if there is one.
pub fn find(port: u16) -> Option<PathBuf> {
    Some(directory()?.join(file_name(port))).filter(|link| link.is_file())
}

/// The link to the token of a running node. Dropping it removes the link.
#[derive(Debug)]
pub struct TokenLink(PathBuf);

impl TokenLink {
    /// Call it only after binding the port, because it replaces the link that a killed node has left.
    pub fn create(port: u16, token_file: &Path) -> io::Result<Self> {
        let directory =
            directory().ok_or_else(|| io::Error::other("neither HOME nor XDG_CONFIG_HOME is set"))?;
        DirBuilder::new().recursive(true).mode(0o700).create(&directory)?;
        let link = directory.join(file_name(port));
        let _ = fs::remove_file(&link);
        symlink(token_file.canonicalize()?, &link)?;
        Ok(Self(link))
    }
}

impl Drop for TokenLink {
    fn drop(&mut self) {
        let _ = fs::remove_file(&self.0);
    }
}

fn directory() -> Option<PathBuf> {
    Some(config_directory()?.join("local-nodes"))
}

fn file_name(port: u16) -> String {
    format!("{port}.token")
}
