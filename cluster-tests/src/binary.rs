//! Finds or builds the binary under test, and runs it.

use std::ffi::OsStr;
use std::fmt;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Command, Output};
use std::sync::OnceLock;
use std::time::SystemTime;

use crate::process::clean_command;

/// The environment variable that selects another binary to test.
const CHOSEN: &str = "CAMPANILE_BINARY";

/// The result of a finished process.
#[derive(Debug, Clone)]
pub struct CommandOutput {
    /// The exit code. `None` if a signal ended the process.
    pub code: Option<i32>,
    pub stdout: String,
    pub stderr: String,
}

impl fmt::Display for CommandOutput {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "exit code {:?}\n--- stdout\n{}--- stderr\n{}", self.code, self.stdout, self.stderr)
    }
}

/// Runs a command and waits for its end. Panics if the command cannot be started, or its output is not UTF-8.
pub fn run_to_end(mut command: Command) -> CommandOutput {
    let Output { status, stdout, stderr } =
        command.output().unwrap_or_else(|error| panic!("{command:?}: {error}"));
    let text = |bytes| String::from_utf8(bytes).expect("the output is UTF-8");
    CommandOutput { code: status.code(), stdout: text(stdout), stderr: text(stderr) }
}

/// Returns the command `campanile …` without the developer's environment variables for Campanile. Panics if the binary
/// cannot be built, see [`path`].
pub fn campanile(arguments: impl IntoIterator<Item = impl AsRef<OsStr>>) -> Command {
    command(path(), arguments)
}

/// Returns the same command for another binary.
pub fn command(binary: &Path, arguments: impl IntoIterator<Item = impl AsRef<OsStr>>) -> Command {
    let mut command = clean_command(binary);
    command.args(arguments);
    command
}

/// Returns the path of the binary: the one in the folder of this test, or the one that `CAMPANILE_BINARY` names.
///
/// `make test-all` has already built it. A run of only this package has not, so a missing or old binary is
/// built here. An up-to-date one is not built again: a build of one package can choose other features and recompile
/// much of the tree. Panics if the build fails.
pub fn path() -> &'static Path {
    static BINARY: OnceLock<PathBuf> = OnceLock::new();
    BINARY.get_or_init(|| {
        if let Some(chosen) = std::env::var_os(CHOSEN) {
            return chosen.into();
        }
        let profile = profile_folder();
        let name =
            profile.file_name().and_then(OsStr::to_str).filter(|name| *name != "debug").unwrap_or("dev");
        let target = profile.parent().expect("the target folder is the parent");
        let binary = profile.join("campanile");
        if is_stale(&binary) {
            build(target, name);
        }
        binary
    })
}

/// Returns the folder in which this test was built, such as `target/debug`.
fn profile_folder() -> PathBuf {
    let test = std::env::current_exe().expect("the path of the test is known");
    // Tests are in `deps/`, other binaries directly in the folder.
    let folder = test.parent().expect("a file has a folder");
    let profile =
        if folder.ends_with("deps") { folder.parent().expect("deps/ has a parent") } else { folder };
    profile.to_owned()
}

fn is_stale(binary: &Path) -> bool {
    let built = fs::metadata(binary).and_then(|file| file.modified()).unwrap_or(SystemTime::UNIX_EPOCH);
    built < newest_source()
}

fn build(target: &Path, profile: &str) {
    let mut build = Command::new(std::env::var_os("CARGO").unwrap_or_else(|| "cargo".into()));
    // With an example, the dependencies have the features of the tests, so none of them is built again.
    build.args([
        "build",
        "--locked",
        "--workspace",
        "--bin",
        "campanile",
        "--example",
        "driver",
        "--target-dir",
    ]);
    build.arg(target).args(["--profile", profile]);
    let output = run_to_end(build);
    assert_eq!(output.code, Some(0), "the build failed: {output}");
}

/// Returns the last modification time of the product's source files.
fn newest_source() -> SystemTime {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).parent().expect("the crate is in the workspace");
    let crates = [
        "core",
        "storage",
        "raft",
        "node",
        "node/api",
        "node/client",
        "node/archive",
        "node/process",
        "node/server",
        "node/cli",
    ];
    let sources = crates.iter().map(|folder| root.join(folder).join("src"));
    sources.map(|folder| newest_in(&folder)).max().expect("the list is not empty")
}

/// Returns the last modification time in a folder. Ignores files that are deleted meanwhile, for example by an editor.
fn newest_in(folder: &Path) -> SystemTime {
    let entries = fs::read_dir(folder).into_iter().flatten().filter_map(Result::ok);
    let written = entries.filter_map(|entry| match entry.file_type().ok()?.is_dir() {
        true => Some(newest_in(&entry.path())),
        false => entry.metadata().and_then(|file| file.modified()).ok(),
    });
    written.max().unwrap_or(SystemTime::UNIX_EPOCH)
}
