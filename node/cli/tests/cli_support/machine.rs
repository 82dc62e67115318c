//! The files of a machine for `import machine`, in a temporary directory.

use std::collections::BTreeSet;
use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt;
use std::path::PathBuf;

use campanile_cli::ExitStatus;
use tempfile::TempDir;

use super::{CommandOutput, cli};

/// The files of a machine.
pub(crate) struct Machine(TempDir);

impl Machine {
    pub(crate) fn debian(name: &str) -> Self {
        let machine = Self::red_hat(name);
        machine.write("etc/debian_version", "12.0\n");
        machine
    }

    pub(crate) fn red_hat(name: &str) -> Self {
        let machine = Self(tempfile::tempdir().unwrap());
        machine.write("etc/hostname", &format!("{name}\n"));
        machine
    }

    /// Returns the path of a file, and creates its directory.
    pub(crate) fn path(&self, file: &str) -> PathBuf {
        let path = self.0.path().join(file);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        path
    }

    pub(crate) fn write(&self, file: &str, text: &str) {
        fs::write(self.path(file), text).unwrap();
        self.set_mode(file, 0o600);
    }

    pub(crate) fn set_mode(&self, file: &str, mode: u32) {
        fs::set_permissions(self.path(file), Permissions::from_mode(mode)).unwrap();
    }

    /// Runs the import. Its output has the paths of the machine.
    pub(crate) fn import(&self, more: &[&str]) -> CommandOutput {
        let root = self.0.path().to_str().unwrap();
        let ran = cli(&[&["import", "machine", "--root", root], more].concat());
        CommandOutput { out: ran.out.replace(root, ""), err: ran.err.replace(root, ""), ..ran }
    }

    pub(crate) fn names(&self) -> BTreeSet<String> {
        self.import(&[])
            .out
            .lines()
            .filter_map(|line| line.strip_prefix("name: "))
            .map(str::to_owned)
            .collect()
    }

    /// Returns the files that give schedules, and those that are left out.
    pub(crate) fn files(&self) -> (Vec<String>, Vec<String>) {
        let ran = self.import(&[]);
        assert_eq!(ran.exit, ExitStatus::Done, "{}", ran.err);
        let before = |text: &str, mark: &str| {
            let found = text.lines().filter_map(|line| line.split_once(mark));
            found.map(|(file, _)| file.trim_start_matches("# ").to_owned()).collect()
        };
        (before(&ran.out, ", line "), before(&ran.err, ": left out: cron ignores this file"))
    }
}
