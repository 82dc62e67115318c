//! A cluster of real node processes on loopback, in its own temporary folder.
//!
//! Tests refer to nodes by a number from 1, which never changes. The Raft id of a node changes when its disk is wiped.
//! Dropping a cluster kills the processes and removes the folder. If the test panics, the seed and the last log lines
//! of each node are printed and the folder is kept.

mod clocks;
mod config_files;
mod disk_full;
mod disks;
pub mod members;
mod signals;

use std::net::Ipv4Addr;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::{Arc, LazyLock};
use std::time::Duration;

use reqwest::Client;
use serde_json::Value;
use tempfile::TempDir;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use crate::api::{self, Api};
use crate::process::{Process, tail};
use crate::seed::Seed;
use crate::{binary, wait::wait_for};
use config_files::Place;

/// How long a node may take to find a leader and catch up; a healthy start takes about a second.
const READY_WITHIN: Duration = Duration::from_secs(60);
/// How long a cluster with a majority may be without a leader.
const LEADER_WITHIN: Duration = Duration::from_secs(30);
/// How long a node may take to exit by itself.
const ENDED_WITHIN: Duration = Duration::from_secs(60);
/// How many log lines of each node a failed test prints.
const LAST_LINES: usize = 40;

/// A network namespace for a node.
#[derive(Debug, Clone, Copy)]
pub struct Host {
    /// Its address.
    pub ip: Ipv4Addr,
    /// The id of a process in it.
    pub pid: u32,
}

impl Host {
    /// Returns a command that runs a program in this namespace.
    #[must_use]
    pub fn command(self, program: &str) -> Command {
        binary::command(Path::new("nsenter"), ["--net", "--target", &self.pid.to_string(), program])
    }
}

/// How to start a cluster.
#[derive(Debug, Clone)]
pub struct Options {
    /// Number of nodes.
    pub nodes: usize,
    /// Printed if the test fails.
    pub seed: Seed,
    /// The binary that the nodes run.
    pub binary: PathBuf,
    /// The directory in which the cluster creates its temporary folder.
    pub parent_dir: PathBuf,
    /// Heartbeat interval, minimum and maximum election timeout. `None` leaves them to the product.
    pub raft: Option<[&'static str; 3]>,
    /// The host of each node. Without hosts, the nodes use free ports on loopback.
    pub hosts: Vec<Host>,
    /// Configuration values that are merged over the defaults of the tests.
    pub extra: toml::Table,
    /// Whether [`Cluster::set_clock`] can move the clocks of the nodes.
    pub movable_clocks: bool,
    /// Maximum size of a ledger segment in bytes. The default of the product is more than a test writes.
    pub segment_bytes: Option<u32>,
    /// Whether problems are reported after seconds, not after minutes.
    pub reports_early: bool,
    /// Maximum number of open files of each node; default: the limit of this process.
    pub open_files: Option<u32>,
}

impl Options {
    /// Three nodes of the current build. Their elections are slow, so that a busy machine causes none.
    #[must_use]
    pub fn new(seed: Seed) -> Self {
        Self { raft: Some(["100ms", "600ms", "1s"]), ..Self::as_shipped(seed) }
    }

    /// The same with the default timings of the product.
    #[must_use]
    pub fn as_shipped(seed: Seed) -> Self {
        Self {
            nodes: 3,
            seed,
            binary: binary::path().to_owned(),
            parent_dir: std::env::temp_dir(),
            raft: None,
            hosts: Vec::new(),
            extra: toml::Table::new(),
            movable_clocks: false,
            segment_bytes: None,
            reports_early: false,
            open_files: None,
        }
    }
}

/// A running cluster.
#[derive(Debug)]
pub struct Cluster {
    nodes: Vec<Node>,
    options: Options,
    token: String,
    http: Client,
    folder: TempDir,
    _permit: OwnedSemaphorePermit,
}

#[derive(Debug)]
struct Node {
    place: Place,
    binary: PathBuf,
    process: Option<Process>,
}

/// Clusters that run at the same time. More would compete for the CPU, and cause extra elections.
static RUNNING: LazyLock<Arc<Semaphore>> = LazyLock::new(|| Arc::new(Semaphore::new(3)));

impl Cluster {
    /// Starts the nodes and waits until all are ready.
    ///
    /// # Panics
    /// If they are not ready in time.
    pub async fn start(options: Options) -> Self {
        let mut cluster = Self::prepare(options).await;
        for node in cluster.node_numbers() {
            cluster.spawn(node);
        }
        cluster.wait_ready().await;
        cluster
    }

    /// Writes the files and reserves the ports, but starts no process.
    ///
    /// # Panics
    /// If a file cannot be written.
    pub async fn prepare(options: Options) -> Self {
        let permit = RUNNING.clone().acquire_owned().await.expect("the semaphore is never closed");
        let folder = tempfile::Builder::new()
            .prefix("campanile-")
            .tempdir_in(&options.parent_dir)
            .expect("a folder for the cluster");
        let token = format!("token-of-the-cluster-{}", options.seed.0);
        let places = config_files::write(folder.path(), &options, &token);
        let nodes =
            places.into_iter().map(|place| Node { place, binary: options.binary.clone(), process: None });
        let nodes = nodes.collect();
        Self { nodes, options, token, http: api::client(), folder, _permit: permit }
    }

    /// Returns the numbers of all nodes.
    pub fn node_numbers(&self) -> impl Iterator<Item = usize> + use<> {
        1..=self.nodes.len()
    }

    /// Returns the numbers of the nodes that are running.
    pub fn running(&mut self) -> Vec<usize> {
        self.node_numbers().filter(|node| self.is_running(*node)).collect()
    }

    /// Returns whether a node is running.
    pub fn is_running(&mut self, node: usize) -> bool {
        self.nodes[node - 1].process.as_mut().is_some_and(Process::is_running)
    }

    /// Returns a client for the API of a node.
    #[must_use]
    pub fn api(&self, node: usize) -> Api {
        Api::new(self.http.clone(), &self.url(node), &self.token)
    }

    /// Returns the URL of the API of a node.
    #[must_use]
    pub fn url(&self, node: usize) -> String {
        format!("http://{}", self.nodes[node - 1].place.api)
    }

    /// Returns the process id of a node, or `None` if it is not running.
    #[must_use]
    pub fn pid(&self, node: usize) -> Option<u32> {
        self.nodes[node - 1].process.as_ref().map(Process::pid)
    }

    /// Returns the data directory of a node.
    #[must_use]
    pub fn data(&self, node: usize) -> &Path {
        &self.nodes[node - 1].place.data
    }

    /// Returns the address on which a node listens for its peers.
    #[must_use]
    pub fn peer_address(&self, node: usize) -> String {
        self.nodes[node - 1].place.peer.to_string()
    }

    /// Returns the binary of the command line. At first it is the one that the cluster was started with.
    #[must_use]
    pub fn binary(&self) -> &Path {
        &self.options.binary
    }

    /// Returns a `campanile` command with the endpoints and the token of this cluster.
    #[must_use]
    pub fn command(&self, arguments: &[&str]) -> Command {
        let mut command = binary::command(&self.options.binary, arguments);
        for node in self.node_numbers() {
            command.arg("--endpoint").arg(self.url(node));
        }
        command.arg("--token-file").arg(self.token_file());
        command
    }

    /// Returns the command for a program with an SDK, which finds the cluster in its environment.
    #[must_use]
    pub fn sdk_command(&self, program: &Path, arguments: &[&str]) -> Command {
        let urls: Vec<String> = self.node_numbers().map(|node| self.url(node)).collect();
        let mut command = binary::command(program, arguments);
        command.env("CAMPANILE_ENDPOINT", urls.join(",")).env("CAMPANILE_TOKEN_FILE", self.token_file());
        command
    }

    /// Returns the file with the admin token.
    #[must_use]
    pub fn token_file(&self) -> PathBuf {
        self.folder.path().join(config_files::TOKEN)
    }

    /// Uses another binary for [`Cluster::command`] and [`Cluster::binary`]. The nodes keep theirs.
    pub fn use_command_line(&mut self, binary: &Path) {
        binary.clone_into(&mut self.options.binary);
    }

    /// Starts the node with another binary from the next start on.
    pub fn use_binary(&mut self, node: usize, binary: &Path) {
        binary.clone_into(&mut self.nodes[node - 1].binary);
    }

    /// Returns the log of a node since its first start.
    #[must_use]
    pub fn output(&self, node: usize) -> String {
        std::fs::read_to_string(&self.nodes[node - 1].place.log).unwrap_or_default()
    }

    /// Starts a node that is not running, with its old addresses and disk. Does not wait until it is ready.
    ///
    /// # Panics
    /// If it cannot be started.
    pub fn spawn(&mut self, node: usize) {
        let Node { place, binary, process } = &mut self.nodes[node - 1];
        let mut command = disk_full::with_file_size_limit(binary, self.options.open_files, place.host);
        command.args(["serve", "--config"]).arg(&place.configuration);
        if let Some(bytes) = self.options.segment_bytes {
            command.env("CAMPANILE_TEST_SEGMENT_BYTES", bytes.to_string());
        }
        if self.options.reports_early {
            command.env("CAMPANILE_TEST_NOTIFY_SPEEDUP", "100");
        }
        if self.options.movable_clocks {
            command.env("CAMPANILE_TEST_CLOCK_FILE", &place.clock);
        }
        *process = Some(Process::start(command, &place.log).expect("the node's process starts"));
    }

    /// Kills a node and deletes its data directory.
    ///
    /// # Panics
    /// If the directory cannot be deleted.
    pub fn wipe(&mut self, node: usize) {
        self.kill(node);
        std::fs::remove_dir_all(self.data(node)).expect("the data directory goes");
    }

    /// Waits until every running node is ready.
    ///
    /// # Panics
    /// If a node is not ready in time, or exits.
    pub async fn wait_ready(&mut self) {
        for node in self.node_numbers() {
            if self.nodes[node - 1].process.is_some() {
                self.wait_ready_of(node).await;
            }
        }
    }

    /// Waits until one node is ready.
    ///
    /// # Panics
    /// If it is not ready in time, or exits.
    pub async fn wait_ready_of(&mut self, node: usize) {
        let api = self.api(node);
        let what = format!("node {node} to be ready");
        wait_for(&what, READY_WITHIN, async || {
            assert!(self.is_running(node), "node {node} ended by itself");
            api.get("/readyz").await.is_ok_and(|reply| reply.status == 200).then_some(())
        })
        .await;
    }

    /// Waits until a node reports that it leads, and returns its number.
    ///
    /// # Panics
    /// If no node does in time.
    pub async fn leader(&mut self) -> usize {
        wait_for("a leader", LEADER_WITHIN, async || self.leader_now().await).await
    }

    /// Returns the node that currently reports that it leads. If there are several, returns the one with the highest
    /// term.
    pub async fn leader_now(&mut self) -> Option<usize> {
        let mut leading = Vec::new();
        for node in self.running() {
            let Some(view) = self.status(node).await else { continue };
            if view["leader"].is_u64() && view["leader"] == view["node"] {
                leading.push((view["term"].as_u64(), node));
            }
        }
        leading.into_iter().max().map(|(_, node)| node)
    }

    /// Requests `GET /v1/cluster` from a node. Returns `None` if it does not answer within two seconds, because a
    /// paused process keeps its connections open and never answers.
    pub async fn status(&self, node: usize) -> Option<Value> {
        let request =
            self.api(node).request(reqwest::Method::GET, "/v1/cluster").timeout(Duration::from_secs(2));
        Api::send(request).await.ok().filter(api::ApiResponse::is_success).map(|reply| reply.body)
    }

    fn print_last_lines(&self) {
        let mut page = format!("--- the cluster of {}\n", self.options.seed);
        for (node, number) in self.nodes.iter().zip(1..) {
            let words = tail(&node.place.log, LAST_LINES);
            page.push_str(&format!(
                "--- node {number}, last lines of {}\n{words}\n",
                node.place.log.display()
            ));
        }
        print_text(&page);
    }
}

impl Drop for Cluster {
    fn drop(&mut self) {
        self.nodes.iter_mut().for_each(|node| node.process = None);
        if std::thread::panicking() {
            self.print_last_lines();
            self.folder.disable_cleanup(true);
        }
    }
}

#[allow(clippy::print_stderr, reason = "the test harness shows the output of a failed test")]
fn print_text(text: &str) {
    eprintln!("{text}");
}
