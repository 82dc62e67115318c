//! Simulates a full disk for one node.
//!
//! `RLIMIT_FSIZE` limits the size of every file that the process writes. It needs neither root nor a separate file
//! system and can be changed while the process runs.

use std::path::Path;
use std::process::{Command, ExitStatus};
use std::time::Duration;

use super::{Cluster, Host};
use crate::binary;

/// Returns a command that runs the binary so that a write over the limit fails. By default the kernel would kill the
/// process. `open_files` limits the number of open files.
pub(super) fn with_file_size_limit(campanile: &Path, open_files: Option<u32>, host: Option<Host>) -> Command {
    let limit = open_files.map(|files| format!("ulimit -n {files};")).unwrap_or_default();
    let script = format!("trap '' XFSZ; {limit} exec \"$0\" \"$@\"");
    let mut command =
        host.map_or_else(|| binary::command(Path::new("sh"), [""; 0]), |host| host.command("sh"));
    command.args(["-c", &script]).arg(campanile);
    command
}

impl Cluster {
    /// Limits every file of a running node to `bytes`, so that writes fail as on a full disk.
    ///
    /// # Panics
    /// If the node is not running.
    pub fn fill_disk(&self, node: usize, bytes: u64) {
        let pid = self.pid(node).expect("the node runs");
        let set =
            Command::new("prlimit").args([format!("--pid={pid}"), format!("--fsize={bytes}:")]).status();
        assert!(set.is_ok_and(|status| status.success()), "prlimit cannot change the limits of the node");
    }

    /// Waits until a node exits by itself.
    ///
    /// # Panics
    /// If it still runs at the deadline.
    pub async fn wait_end(&mut self, node: usize, within: Duration) -> ExitStatus {
        let process = self.nodes[node - 1].process.as_mut().expect("the node was started");
        let ended = process.wait_for_exit(within).await;
        ended.unwrap_or_else(|| panic!("after {within:?} node {node} still runs"))
    }

    /// Returns the log of a node since its last start.
    #[must_use]
    pub fn log_since_last_start(&self, node: usize) -> String {
        let all = std::fs::read_to_string(&self.nodes[node - 1].place.log).unwrap_or_default();
        all.rsplit("--- started\n").next().unwrap_or_default().to_owned()
    }
}
