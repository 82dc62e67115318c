//! Finds the crontabs of a machine by the rules of its cron. Every other file in their directories is reported.

use std::fs::{self, Metadata};
use std::io::{self, ErrorKind};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use crate::importers::Severity;
use crate::importers::crontab::MachineCrontab;
use crate::terminal::error::CliError;

const DEBIAN_SPOOL: &str = "/var/spool/cron/crontabs";
const RED_HAT_SPOOL: &str = "/var/spool/cron";
/// Suffixes of the files that cronie ignores.
const BACKUPS: [&str; 4] = ["~", ".rpmsave", ".rpmorig", ".rpmnew"];
/// Maximum size of a file: 16 MiB.
const MAX_FILE: u64 = 16 * 1024 * 1024;
/// Maximum number of symbolic links that lead to one file.
const MAX_LINKS: usize = 16;
const IF_NEEDED: &str = "if its jobs should run, correct that and import again";

/// The cron of a machine.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Cron {
    /// Debian and Ubuntu.
    Debian,
    /// Red Hat and Fedora.
    Cronie,
}

/// The crontabs of a machine, and what is wrong with its other files.
pub(super) struct Crontabs {
    pub(super) cron: Cron,
    pub(super) files: Vec<MachineCrontab>,
    pub(super) remarks: Vec<Remark>,
    root: PathBuf,
    /// The user id that counts as root. A copy of the files belongs to the user who made it.
    owner: u32,
}

/// A message about a whole file or directory. It is an error if that cannot be read.
pub(super) struct Remark {
    pub(super) path: String,
    pub(super) severity: Severity,
    pub(super) detail: String,
    pub(super) hint: &'static str,
}

/// Describes why a file is not imported.
enum Rejection {
    /// Cron does not run it, for this reason.
    Ignored(&'static str),
    Unreadable(io::Error),
}

impl Crontabs {
    /// Reads the crontabs below `root`.
    pub(super) fn read(root: &Path) -> Result<Self, CliError> {
        // The trailing `.` makes this fail unless `root` is a directory.
        let directory = fs::metadata(root.join(".")).map_err(|error| {
            CliError::usage(format!("cannot read {}: {error}", root.display()), "--root needs a directory")
        })?;
        let is_debian = ["/etc/debian_version", DEBIAN_SPOOL].iter().any(|path| below(root, path).exists());
        let mut found = Self {
            cron: if is_debian { Cron::Debian } else { Cron::Cronie },
            files: Vec::new(),
            remarks: Vec::new(),
            root: root.to_owned(),
            owner: directory.uid(),
        };
        found.add_system_crontabs();
        found.add_crontabs_of_users();
        Ok(found)
    }

    fn add_system_crontabs(&mut self) {
        let main = fs::symlink_metadata(below(&self.root, "/etc/crontab"));
        if !main.is_err_and(|error| error.kind() == ErrorKind::NotFound) {
            self.add("/etc", "crontab", None);
        }
        // Debian's package has this file to keep the directory.
        for name in self.names_in("/etc/cron.d").into_iter().filter(|name| name != ".placeholder") {
            self.add("/etc/cron.d", &name, None);
        }
    }

    fn add_crontabs_of_users(&mut self) {
        let spool = if self.cron == Cron::Debian { DEBIAN_SPOOL } else { RED_HAT_SPOOL };
        for name in self.names_in(spool) {
            self.add(spool, &name, Some(name.clone()));
        }
        if self.cron == Cron::Debian {
            let paths =
                self.names_in(RED_HAT_SPOOL).into_iter().map(|name| format!("{RED_HAT_SPOOL}/{name}"));
            for path in paths {
                if below(&self.root, &path).is_file() {
                    self.reject(path, &Rejection::Ignored("it is not in the directory crontabs"));
                }
            }
        }
        self.note_unknown_users();
    }

    /// Notes crontabs whose user may have been deleted. It is only a note, because the user can be in a directory such
    /// as LDAP.
    fn note_unknown_users(&mut self) {
        let Some(accounts) = text(&self.root, "/etc/passwd") else { return };
        let is_known = |user: &str| accounts.lines().any(|line| line.split(':').next() == Some(user));
        for file in self.files.iter().filter(|file| file.user.as_deref().is_some_and(|user| !is_known(user)))
        {
            self.remarks.push(Remark {
                path: file.path.clone(),
                severity: Severity::Info,
                detail: "its user is not in /etc/passwd".to_owned(),
                hint: "if the user does not exist, cron ignores the file: remove it and import again",
            });
        }
    }

    /// Returns the sorted names in a directory, which need not exist.
    fn names_in(&mut self, directory: &str) -> Vec<String> {
        let name = |entry: io::Result<fs::DirEntry>| Ok(entry?.file_name().to_string_lossy().into_owned());
        let entries = resolve(&self.root, directory).and_then(fs::read_dir);
        let mut names: Vec<String> = match entries.and_then(|entries| entries.map(name).collect()) {
            Ok(names) => names,
            Err(error) if error.kind() == ErrorKind::NotFound => Vec::new(),
            Err(error) => {
                self.reject(directory.to_owned(), &Rejection::Unreadable(error));
                Vec::new()
            }
        };
        names.sort();
        names
    }

    fn add(&mut self, directory: &str, name: &str, user: Option<String>) {
        let path = format!("{directory}/{name}");
        let is_system = user.is_none();
        match self.cron.check_name(name, is_system).and_then(|()| self.content(&path, is_system)) {
            Ok(text) => self.files.push(MachineCrontab { path, user, text }),
            Err(why) => self.reject(path, &why),
        }
    }

    fn content(&self, path: &str, is_system: bool) -> Result<Vec<u8>, Rejection> {
        let file = resolve(&self.root, path).map_err(Rejection::Unreadable)?;
        let metadata = fs::metadata(&file).map_err(|error| match error.kind() {
            ErrorKind::NotFound if below(&self.root, path).is_symlink() => {
                Rejection::Ignored("it is a link to a file that does not exist")
            }
            _ => Rejection::Unreadable(error),
        })?;
        self.check_access(&metadata, is_system)?;
        if metadata.len() > MAX_FILE {
            return Err(Rejection::Unreadable(io::Error::other("it is larger than 16 MiB")));
        }
        let text = fs::read(&file).map_err(Rejection::Unreadable)?;
        let last = text.rsplit(|byte| *byte == b'\n').next().unwrap_or_default().trim_ascii();
        if self.cron == Cron::Debian && !last.is_empty() && !last.starts_with(b"#") {
            return Err(Rejection::Ignored("its last line has no line break"));
        }
        Ok(text)
    }

    /// Checks type, owner and mode as cron does. Otherwise a file that any user can write would run as root.
    fn check_access(&self, file: &Metadata, is_system: bool) -> Result<(), Rejection> {
        let why = if !file.is_file() {
            "it is not a regular file"
        } else if file.mode() & 0o022 != 0 {
            "its group or all users can write it"
        } else if is_system && ![0, self.owner].contains(&file.uid()) {
            "it does not belong to root"
        } else if self.cron == Cron::Debian && !is_system && file.mode() & 0o7777 != 0o600 {
            "its mode is not 0600"
        } else if self.cron == Cron::Cronie && file.mode() & 0o111 != 0 {
            "it is executable"
        } else {
            return Ok(());
        };
        Err(Rejection::Ignored(why))
    }

    fn reject(&mut self, path: String, why: &Rejection) {
        let (severity, detail, hint) = match why {
            Rejection::Ignored(why) => {
                (Severity::Warning, format!("cron ignores this file: {why}"), IF_NEEDED)
            }
            Rejection::Unreadable(error) => (Severity::Error, format!("cannot be read: {error}"), ""),
        };
        self.remarks.push(Remark { path, severity, detail, hint });
    }
}

impl Cron {
    /// Returns the name of its systemd service.
    pub(super) const fn service(self) -> &'static str {
        match self {
            Self::Debian => "cron",
            Self::Cronie => "crond",
        }
    }

    fn check_name(self, name: &str, is_system: bool) -> Result<(), Rejection> {
        let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || b"_-".contains(&byte);
        if self == Self::Debian && is_system && !name.bytes().all(is_plain) {
            return Err(Rejection::Ignored(
                "its name has other characters than letters, digits, '_' and '-'",
            ));
        }
        if name.starts_with(['.', '#']) || BACKUPS.iter().any(|end| name.ends_with(end)) {
            return Err(Rejection::Ignored("its name is that of a hidden file or a backup"));
        }
        Ok(())
    }
}

/// Returns where an absolute path of the machine is below `root`.
pub(super) fn below(root: &Path, path: &str) -> PathBuf {
    root.join(path.trim_start_matches('/'))
}

/// Returns the text of a small file of the machine. `None` if it cannot be read.
pub(super) fn text(root: &Path, path: &str) -> Option<String> {
    let file = resolve(root, path).ok()?;
    fs::metadata(&file).ok().filter(|metadata| metadata.is_file() && metadata.len() <= MAX_FILE)?;
    Some(String::from_utf8_lossy(&fs::read(file).ok()?).into_owned())
}

/// Follows a symbolic link. An absolute target is a path of the machine, so it is below `root` too.
fn resolve(root: &Path, path: &str) -> io::Result<PathBuf> {
    let mut file = below(root, path);
    for _ in 0..MAX_LINKS {
        let Ok(target) = fs::read_link(&file) else { return Ok(file) };
        file = match target.strip_prefix("/") {
            Ok(relative) => root.join(relative),
            Err(_) => file.with_file_name(target),
        };
    }
    Err(io::Error::other("its symbolic links form a loop"))
}
