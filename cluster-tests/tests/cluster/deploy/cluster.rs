//! Three nodes on loopback with the files of `campanile init`. Dropping them kills the processes and removes their files.

use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::{Child, Stdio};

use campanile_cluster_tests::binary::{CommandOutput, campanile, run_to_end};
use campanile_cluster_tests::ports::free_port;
use serde_json::Value;
use tempfile::TempDir;

/// How long the nodes may take to elect a leader; a healthy start takes about a second.
const READY_WITHIN: &str = "60s";

/// Each node has an address of its own, as on three machines.
pub(crate) const HOSTS: [&str; 3] = ["127.0.0.1", "127.0.0.2", "127.0.0.3"];

/// The directory that `campanile init` wrote, with free ports instead of 7700 and 7701.
pub(crate) struct ClusterFiles {
    folder: TempDir,
    /// The URL of each node.
    urls: Vec<String>,
}

impl ClusterFiles {
    pub(crate) fn create() -> Self {
        let folder = tempfile::tempdir().unwrap();
        // Relative paths belong to the working directory of a node, which is its own directory.
        let mut command = campanile(["init", "--install-dir", ".", "--data-dir", "data", "--dir"]);
        command.arg(folder.path()).args(HOSTS);
        let output = run_to_end(command);
        assert_eq!(output.code, Some(0), "{output}");

        let (apis, peers) = (free_addresses(), free_addresses());
        for host in HOSTS {
            let file = folder.path().join(host).join("campanile.toml");
            let mut text = fs::read_to_string(&file).unwrap();
            for (number, other) in HOSTS.iter().enumerate() {
                text = text.replace(&format!("{other}:7700"), &apis[number]);
                text = text.replace(&format!("{other}:7701"), &peers[number]);
            }
            fs::write(file, text).unwrap();
        }
        Self { folder, urls: apis.iter().map(|address| format!("https://{address}")).collect() }
    }

    /// Returns the path of a file for users, such as `ca.pem`.
    pub(crate) fn path(&self, name: &str) -> PathBuf {
        self.folder.path().join(name)
    }

    /// Returns the directory of a node, numbered from 1.
    pub(crate) fn of_node(&self, node: usize) -> PathBuf {
        self.path(HOSTS[node - 1])
    }
}

/// Running nodes, numbered from 1.
pub(crate) struct Nodes {
    processes: Vec<Child>,
    files: ClusterFiles,
}

impl Nodes {
    /// Starts one process for each node.
    pub(crate) fn start() -> Self {
        let mut nodes = Self { processes: Vec::new(), files: ClusterFiles::create() };
        for node in 1..=HOSTS.len() {
            let folder = nodes.files.of_node(node);
            let log = File::create(log_of(&folder)).unwrap();
            let mut command = campanile(["serve", "--config", "campanile.toml"]);
            command.current_dir(folder).stdin(Stdio::null());
            command.stdout(log.try_clone().unwrap()).stderr(log);
            nodes.processes.push(command.spawn().unwrap());
        }
        nodes
    }

    /// Waits until every node has a leader. If one has none in time, prints the logs.
    #[track_caller]
    pub(crate) fn assert_ready(&self) {
        let mut command = campanile(["health", "--wait", READY_WITHIN]);
        command.arg("--ca-file").arg(self.files.path("ca.pem"));
        for url in &self.files.urls {
            command.arg("--endpoint").arg(url);
        }
        let output = run_to_end(command);
        assert_eq!(output.code, Some(0), "{output}\n{}", self.logs());
    }

    /// Runs a command against one node.
    pub(crate) fn run_with_token(&self, node: usize, arguments: &[&str]) -> CommandOutput {
        let token = self.files.path("admin.token");
        self.run(node, &[arguments, &["--token-file", token.to_str().unwrap()]].concat())
    }

    /// Runs a command against one node without a token.
    pub(crate) fn run_without_token(&self, node: usize, arguments: &[&str]) -> CommandOutput {
        self.run(node, arguments)
    }

    /// Runs a command against one node and parses its JSON output.
    #[track_caller]
    pub(crate) fn run_json(&self, node: usize, arguments: &[&str]) -> Value {
        let output = self.run_with_token(node, &[arguments, &["-o", "json"]].concat());
        assert_eq!(output.code, Some(0), "{arguments:?} of node {node}: {output}\n{}", self.logs());
        serde_json::from_str(&output.stdout)
            .unwrap_or_else(|error| panic!("{arguments:?}: {error}: {output}"))
    }

    fn run(&self, node: usize, arguments: &[&str]) -> CommandOutput {
        let mut command = campanile(arguments);
        command.arg("--endpoint").arg(&self.files.urls[node - 1]);
        command.arg("--ca-file").arg(self.files.path("ca.pem"));
        run_to_end(command)
    }

    fn logs(&self) -> String {
        let log = |node| fs::read_to_string(log_of(&self.files.of_node(node))).unwrap_or_default();
        (1..=self.processes.len()).map(|node| format!("--- node {node}\n{}", log(node))).collect()
    }
}

impl Drop for Nodes {
    fn drop(&mut self) {
        for process in &mut self.processes {
            // If the process has exited already, there is nothing to kill, and `wait` returns at once.
            let _ = process.kill();
            let _ = process.wait();
        }
    }
}

fn log_of(folder: &Path) -> PathBuf {
    folder.join("node.log")
}

/// Returns an address with a free port for each host.
fn free_addresses() -> [String; 3] {
    HOSTS.map(|host| format!("{host}:{}", free_port()))
}
