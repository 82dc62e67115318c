//! Tests files and payloads as users write them, from the command line through a real node to a receiver.

#![allow(clippy::unwrap_used, clippy::print_stderr)]

mod calendars;
mod payloads;
mod texts;
mod tzdata;

use std::path::PathBuf;

use campanile_cli::ExitStatus;
use tempfile::TempDir;

use crate::cli_support::{CommandOutput, cli};
use crate::ports::free_port;
use crate::serve_support::{Running, config};

/// A node that may call receivers on this machine, and a folder for files.
struct Site {
    api: u16,
    _node: Running,
    dir: TempDir,
}

impl Site {
    fn start() -> Self {
        Self::with_keys("")
    }

    /// Starts a node with keys above the first section of its configuration.
    fn with_keys(keys: &str) -> Self {
        let (dir, api) = (TempDir::new().unwrap(), free_port());
        let path = config(dir.path(), &dir.path().join("data"), api, free_port());
        let text = std::fs::read_to_string(&path).unwrap();
        std::fs::write(&path, format!("{keys}\n{text}[egress]\nallow = [\"127.0.0.0/8\"]\n")).unwrap();
        Self { api, _node: Running::start(&path, api), dir }
    }

    fn file(&self, name: &str, content: impl AsRef<[u8]>) -> String {
        let path: PathBuf = self.dir.path().join(name);
        std::fs::write(&path, content).unwrap();
        path.display().to_string()
    }

    fn run(&self, args: &[&str]) -> CommandOutput {
        cli(&[args, &["--endpoint", &format!("http://127.0.0.1:{}", self.api)]].concat())
    }

    #[track_caller]
    fn done(&self, args: &[&str]) -> CommandOutput {
        let ran = self.run(args);
        assert_eq!(ran.exit, ExitStatus::Done, "{args:?}: {}", ran.err);
        ran
    }
}
