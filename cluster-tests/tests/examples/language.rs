//! The languages of the examples that are installed on this machine: how to build and start a receiver or a worker.

use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::sync::OnceLock;

use campanile_cluster_tests::binary::run_to_end;

/// An installed language with its built examples.
pub(crate) struct Language {
    /// Its name, also used for the schedules of its examples.
    pub(crate) name: &'static str,
    folder: PathBuf,
    program: &'static str,
    receiver: &'static str,
    tests: &'static [&'static str],
}

/// Returns all installed languages.
pub(crate) fn all_here() -> &'static [Language] {
    static HERE: OnceLock<Vec<Language>> = OnceLock::new();
    HERE.get_or_init(|| [python(), typescript()].into_iter().flatten().collect())
}

impl Language {
    /// Returns the command for a receiver on a free port, which it prints.
    pub(crate) fn receiver(&self, secret: &Path, state: &Path) -> Command {
        let mut command = self.command(&[self.program, self.receiver, "--listen", "127.0.0.1:0"]);
        command.arg("--secret-file").arg(secret).arg("--state").arg(state);
        command
    }

    pub(crate) fn assert_own_tests_pass(&self) {
        let output = run_to_end(self.command(self.tests));
        assert_eq!(output.code, Some(0), "{}: {output}", self.name);
    }

    fn command(&self, words: &[&str]) -> Command {
        let mut command = Command::new(words[0]);
        command.args(&words[1..]).current_dir(&self.folder).stdin(Stdio::null());
        // Write no caches to the source tree, and ignore the developer's settings.
        command.env("PYTHONDONTWRITEBYTECODE", "1").env_remove("PYTHONPATH").env_remove("NODE_OPTIONS");
        command
    }
}

fn python() -> Option<Language> {
    let language = Language {
        name: "python",
        folder: examples("python"),
        program: "python3",
        receiver: "receiver.py",
        // Treat warnings as errors, for example for an unclosed socket.
        tests: &["python3", "-W", "error", "-m", "unittest"],
    };
    let is_new_enough = "import sys; sys.exit(sys.version_info < (3, 11))";
    if succeeds(language.command(&["python3", "-c", is_new_enough])) {
        Some(language)
    } else {
        skip_language("Python", "no python3 of 3.11 or later")
    }
}

fn typescript() -> Option<Language> {
    let language = Language {
        name: "typescript",
        folder: examples("typescript"),
        program: "node",
        receiver: "dist/src/receiver.js",
        // Do not build again, because another test may be starting the example.
        tests: &["npm", "test", "--ignore-scripts"],
    };
    let is_new_enough = "process.exit(process.versions.node.split('.')[0] < 20 ? 1 : 0)";
    let node = succeeds(language.command(&["node", "-e", is_new_enough]));
    if !node || !succeeds(language.command(&["npm", "--version"])) {
        return skip_language("TypeScript", "no npm, or no node of 20 or later");
    }
    if !has_compiler(&language) && !fetch_compiler(&language) {
        return skip_language("TypeScript", "its compiler could not be fetched");
    }
    let built = run_to_end(language.command(&["npm", "run", "build"]));
    assert_eq!(built.code, Some(0), "the TypeScript examples do not build: {built}");
    Some(language)
}

/// Returns the command for a worker with the Python SDK. `None` if Python is not installed.
pub(crate) fn sdk_worker() -> Option<Command> {
    let mut command = python()?.command(&["python3"]);
    command.arg(root().join("cluster-tests/tests/examples/sdk_worker.py"));
    command.env("PYTHONPATH", root().join("deploy/sdk/python/src"));
    Some(command)
}

/// Returns whether npm has installed the current dependencies.
fn has_compiler(typescript: &Language) -> bool {
    let written = |file| typescript.folder.join(file).metadata().and_then(|file| file.modified()).ok();
    written("node_modules/.package-lock.json") >= written("package-lock.json")
}

fn fetch_compiler(typescript: &Language) -> bool {
    let output = run_to_end(typescript.command(&["npm", "ci", "--fetch-retries=1"]));
    if output.code != Some(0) {
        eprintln!("npm ci: {output}");
    }
    output.code == Some(0)
}

/// In CI every language must be tested. Elsewhere a missing language or network is accepted.
fn skip_language(language: &str, why: &str) -> Option<Language> {
    assert!(std::env::var_os("CI").is_none(), "{why}: CI must try the examples in {language}");
    eprintln!("NOT TESTED: the examples in {language}: {why}");
    None
}

/// Returns whether the program exists and succeeds.
fn succeeds(mut command: Command) -> bool {
    let status = command.stdout(Stdio::null()).stderr(Stdio::null()).status();
    status.is_ok_and(|status| status.success())
}

fn examples(language: &str) -> PathBuf {
    root().join("deploy/examples").join(language)
}

fn root() -> &'static Path {
    Path::new(env!("CARGO_MANIFEST_DIR")).parent().unwrap()
}
