//! A cluster of real node processes on loopback, in its own temporary folder.
//!
//! Tests refer to nodes by a number from 1, which never changes. The Raft id of a node changes when its disk is wiped.
//! Dropping a cluster kills the processes and removes the folder. If the test panics, the seed and the last log lines
//! of each node are printed and the folder is kept.

mod config_files;

use std::fs;
use std::net::Ipv4Addr;
use std::path::{Path, PathBuf};
use std::process::{Command, ExitStatus};
use std::sync::{Arc, LazyLock};
use std::time::Duration;

use campanile_testkit::files::copy_directory;
use campanile_testkit::seed::Seed;
use reqwest::Client;
use serde_json::Value;
use tempfile::TempDir;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use self::config_files::NodeLayout;
use crate::api::{self, Api};
use crate::binary::{self, CommandOutput};
use crate::process::{Process, tail};
use crate::wait::{poll_until, wait_for};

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
    pub fn command(self, program: &str) -> Command {
        binary::command(Path::new("nsenter"), ["--net", "--target", &self.pid.to_string(), program])
    }
}

/// How to start a cluster.
#[derive(Debug, Clone)]
pub struct Options {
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
    pub fn new(seed: Seed) -> Self {
        Self { raft: Some(["100ms", "600ms", "1s"]), ..Self::as_shipped(seed) }
    }

    /// The same with the default timings of the product.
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
    layout: NodeLayout,
    binary: PathBuf,
    process: Option<Process>,
}

/// Clusters that run at the same time. More would compete for the CPU, and cause extra elections.
static RUNNING: LazyLock<Arc<Semaphore>> = LazyLock::new(|| Arc::new(Semaphore::new(3)));

/// The cluster assigns ids from here on, and never reuses one.
pub const FIRST_ASSIGNED_ID: u64 = 1000;

impl Cluster {
    /// Starts the nodes and waits until all are ready. Panics if they are not ready in time.
    pub async fn start(options: Options) -> Self {
        let mut cluster = Self::prepare(options).await;
        for node in cluster.node_numbers() {
            cluster.spawn(node);
        }
        cluster.wait_ready().await;
        cluster
    }

    /// Writes the files and reserves the ports, but starts no process.
    pub async fn prepare(options: Options) -> Self {
        let permit = RUNNING.clone().acquire_owned().await.expect("the semaphore is never closed");
        let folder = tempfile::Builder::new()
            .prefix("campanile-")
            .tempdir_in(&options.parent_dir)
            .expect("a folder for the cluster");
        let token = format!("token-of-the-cluster-{}", options.seed.0);
        let layouts = config_files::write(folder.path(), &options, &token);
        let nodes =
            layouts.into_iter().map(|layout| Node { layout, binary: options.binary.clone(), process: None });
        let nodes = nodes.collect();
        Self { nodes, options, token, http: api::client(), folder, _permit: permit }
    }

    pub fn node_numbers(&self) -> impl Iterator<Item = usize> + use<> {
        1..=self.nodes.len()
    }

    /// Returns the numbers of the nodes that are running.
    pub fn running(&mut self) -> Vec<usize> {
        self.node_numbers().filter(|node| self.is_running(*node)).collect()
    }

    pub fn is_running(&mut self, node: usize) -> bool {
        self.nodes[node - 1].process.as_mut().is_some_and(Process::is_running)
    }

    /// Returns a client for the API of a node.
    pub fn api(&self, node: usize) -> Api {
        Api::new(self.http.clone(), &self.url(node), &self.token)
    }

    /// Returns the URL of the API of a node.
    pub fn url(&self, node: usize) -> String {
        format!("http://{}", self.nodes[node - 1].layout.api)
    }

    /// Returns the process id of a node, or `None` if it is not running.
    pub fn pid(&self, node: usize) -> Option<u32> {
        self.nodes[node - 1].process.as_ref().map(Process::pid)
    }

    /// Returns the data directory of a node.
    pub fn data(&self, node: usize) -> &Path {
        &self.nodes[node - 1].layout.data
    }

    /// Returns the address on which a node listens for its peers.
    pub fn peer_address(&self, node: usize) -> String {
        self.nodes[node - 1].layout.peer.to_string()
    }

    /// Returns the binary of the command line. At first it is the one that the cluster was started with.
    pub fn binary(&self) -> &Path {
        &self.options.binary
    }

    /// Returns a `campanile` command with the endpoints and the token of this cluster.
    pub fn command(&self, arguments: &[&str]) -> Command {
        let mut command = binary::command(&self.options.binary, arguments);
        for node in self.node_numbers() {
            command.arg("--endpoint").arg(self.url(node));
        }
        command.arg("--token-file").arg(self.token_file());
        command
    }

    /// Like [`Cluster::command`], with one node as the only endpoint.
    pub fn command_at(&self, node: usize, arguments: &[&str]) -> Command {
        let mut command = binary::command(&self.options.binary, arguments);
        command.arg("--endpoint").arg(self.url(node));
        command.arg("--token-file").arg(self.token_file());
        command
    }

    /// Repeats a [`Cluster::command`] until its output is accepted, and returns that output. Commands that ask the
    /// other nodes wait for them for only a second, which a busy machine can exceed. Panics at the deadline.
    pub async fn wait_for_command(
        &self,
        arguments: &[&str],
        accepts: impl Fn(&CommandOutput) -> bool,
    ) -> CommandOutput {
        let run = || binary::run_to_end(self.command(arguments));
        let accepted = poll_until(READY_WITHIN, async || Some(run()).filter(&accepts)).await;
        accepted
            .unwrap_or_else(|| panic!("after {READY_WITHIN:?} still waiting for {arguments:?}: {}", run()))
    }

    /// Returns the command for a program with an SDK, which finds the cluster in its environment.
    pub fn sdk_command(&self, program: &Path, arguments: &[&str]) -> Command {
        let urls: Vec<String> = self.node_numbers().map(|node| self.url(node)).collect();
        let mut command = binary::command(program, arguments);
        command.env("CAMPANILE_ENDPOINT", urls.join(",")).env("CAMPANILE_TOKEN_FILE", self.token_file());
        command
    }

    /// Returns the file with the admin token.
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
    pub fn output(&self, node: usize) -> String {
        fs::read_to_string(&self.nodes[node - 1].layout.log).unwrap_or_default()
    }

    /// Starts a node that is not running, with its old addresses and disk. Does not wait until it is ready.
    pub fn spawn(&mut self, node: usize) {
        self.spawn_with(node, &[]);
    }

    /// Like [`Cluster::spawn`], with further environment variables.
    pub fn spawn_with(&mut self, node: usize, environment: &[(&str, &Path)]) {
        let Node { layout, binary, process } = &mut self.nodes[node - 1];
        let mut command = with_file_size_limit(binary, self.options.open_files, layout.host);
        command.args(["serve", "--config"]).arg(&layout.configuration).envs(environment.iter().copied());
        if let Some(bytes) = self.options.segment_bytes {
            command.env("CAMPANILE_TEST_SEGMENT_BYTES", bytes.to_string());
        }
        if self.options.reports_early {
            command.env("CAMPANILE_TEST_NOTIFY_SPEEDUP", "100");
        }
        if self.options.movable_clocks {
            command.env("CAMPANILE_TEST_CLOCK_FILE", &layout.clock);
        }
        *process = Some(Process::start(command, &layout.log).expect("the node's process starts"));
    }

    /// Kills a node and deletes its data directory.
    pub fn wipe(&mut self, node: usize) {
        self.kill(node);
        fs::remove_dir_all(self.data(node)).expect("the data directory goes");
    }

    /// Like [`Cluster::start`], with the key that secrets need.
    pub async fn start_with_key(options: Options) -> Self {
        let mut cluster = Self::prepare(options).await;
        let key = cluster.token_file().with_file_name("secrets.key");
        fs::write(&key, "AAECAwQFBgcICQoLDA0ODxAREhMUFRYXGBkaGxwdHh8=").expect("a writable folder");
        for node in cluster.node_numbers() {
            cluster.configure(node, &format!("secrets.key_file = {key:?}").parse().expect("valid TOML"));
            cluster.spawn(node);
        }
        cluster.wait_ready().await;
        cluster
    }

    /// Waits until every running node is ready. Panics if a node is not ready in time, or exits.
    pub async fn wait_ready(&mut self) {
        for node in self.node_numbers() {
            if self.nodes[node - 1].process.is_some() {
                self.wait_ready_of(node).await;
            }
        }
    }

    /// Waits until one node is ready. Panics if it is not ready in time, or exits.
    pub async fn wait_ready_of(&mut self, node: usize) {
        let api = self.api(node);
        let what = format!("node {node} to be ready");
        wait_for(&what, READY_WITHIN, async || {
            assert!(self.is_running(node), "node {node} ended by itself");
            api.get("/readyz").await.is_ok_and(|reply| reply.status == 200).then_some(())
        })
        .await;
    }

    /// Waits until a node reports that it leads, and returns its number. Panics if no node does in time.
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

    /// As [`Cluster::status`], but asks again until the node answers. Panics if it does not in time.
    pub async fn wait_status(&self, node: usize) -> Value {
        wait_for(&format!("the status of node {node}"), READY_WITHIN, async || self.status(node).await).await
    }

    fn print_last_lines(&self) {
        let mut page = format!("--- the cluster of {}\n", self.options.seed);
        for (node, number) in self.nodes.iter().zip(1..) {
            let words = tail(&node.layout.log, LAST_LINES);
            page.push_str(&format!(
                "--- node {number}, last lines of {}\n{words}\n",
                node.layout.log.display()
            ));
        }
        print_text(&page);
    }

    /// Kills a node with `SIGKILL`.
    pub fn kill(&mut self, node: usize) {
        if let Some(mut process) = self.nodes[node - 1].process.take() {
            process.kill();
        }
    }

    /// Kills all nodes at once with `SIGKILL`.
    pub fn kill_all(&mut self) {
        // Stop all nodes first, so that none can react to the death of another.
        self.nodes.iter().filter_map(|node| node.process.as_ref()).for_each(Process::pause);
        self.node_numbers().for_each(|node| self.kill(node));
    }

    /// Shuts all nodes down with `SIGTERM`, and waits until they have exited. Panics if a node keeps running.
    pub async fn shut_down(&mut self) {
        let running = self.running();
        running.iter().flat_map(|node| &self.nodes[node - 1].process).for_each(Process::terminate);
        for node in running {
            self.exit_code(node).await;
            self.nodes[node - 1].process = None;
        }
    }

    /// Shuts one node down with `SIGTERM`, and returns its exit code. Panics if it keeps running.
    pub async fn shut_down_node(&mut self, node: usize) -> Option<i32> {
        self.nodes[node - 1].process.iter().for_each(Process::terminate);
        let code = self.exit_code(node).await;
        self.nodes[node - 1].process = None;
        code
    }

    /// Stops a node with `SIGSTOP`.
    pub fn pause(&self, node: usize) {
        self.nodes[node - 1].process.iter().for_each(Process::pause);
    }

    /// Continues a stopped node with `SIGCONT`.
    pub fn resume(&self, node: usize) {
        self.nodes[node - 1].process.iter().for_each(Process::resume);
    }

    /// Waits until a node exits by itself and returns its exit code. Panics if it keeps running.
    pub async fn exit_code(&mut self, node: usize) -> Option<i32> {
        let process = self.nodes[node - 1].process.as_mut().expect("a node that was started");
        process.wait_for_exit(ENDED_WITHIN).await.expect("the node ends by itself").code()
    }

    /// Returns the Raft id of a node, which changes when it joins again with a wiped disk. Panics if the node does not
    /// answer.
    pub async fn id_of(&self, node: usize) -> u64 {
        self.wait_status(node).await["node"].as_u64().expect("a node has an id")
    }

    /// Waits until a node knows the id of its cluster, and returns it.
    pub async fn cluster_id_at(&self, node: usize) -> String {
        let known = async || Some(self.status(node).await?["id"].as_str()?.to_owned());
        wait_for("the id of the cluster", READY_WITHIN, known).await
    }

    /// Waits until all nodes know the id of their cluster, and returns it. Panics if they name different ones.
    pub async fn id(&self) -> String {
        let id = self.cluster_id_at(1).await;
        for node in self.node_numbers() {
            assert_eq!(self.cluster_id_at(node).await, id, "node {node}");
        }
        id
    }

    /// Returns the new id of a node whose id was `old`, once every node reports that the old id is removed and the new
    /// one votes.
    pub async fn replaced(&self, node: usize, old: u64) -> Option<u64> {
        let new = self.status(node).await?["node"].as_u64().filter(|id| *id != old)?;
        for node in self.node_numbers() {
            let view = self.status(node).await?;
            let members = view["nodes"].as_array()?.clone();
            let is = |member: &Value, id: u64| member["id"] == id;
            let votes = |member: &Value| is(member, new) && member["role"] != "learner";
            let is_removed = !members.iter().any(|member| is(member, old));
            if members.len() != self.node_numbers().count() || !is_removed || !members.iter().any(votes) {
                return None;
            }
        }
        Some(new)
    }

    /// Removes the other nodes from the configuration of a node.
    pub fn forget_peers(&self, node: usize) {
        self.set_peers(node, &[node]);
    }

    /// Writes these nodes into `cluster.peers` of a node.
    pub fn set_peers(&self, node: usize, peers: &[usize]) {
        self.set_key(
            node,
            "peers",
            peers.iter().map(|peer| self.peer_address(*peer)).collect::<Vec<_>>().into(),
        );
    }

    /// Kills all other nodes, and numbers these from 1.
    pub fn keep_only(&mut self, kept: &[usize]) {
        let mut numbers = 1..;
        self.nodes.retain(|_| numbers.next().is_some_and(|node| kept.contains(&node)));
    }

    /// Sets a key in the section `cluster` of the configuration of a node.
    pub fn set_key(&self, node: usize, key: &str, value: toml::Value) {
        let section = toml::Table::from_iter([(key.to_owned(), value)]);
        self.configure(node, &toml::Table::from_iter([("cluster".to_owned(), section.into())]));
    }

    /// Merges values over the configuration of a node. They apply from its next start.
    pub fn configure(&self, node: usize, values: &toml::Table) {
        let layout = &self.nodes[node - 1].layout;
        let text = fs::read_to_string(&layout.configuration).expect("a readable configuration");
        let mut table: toml::Table = text.parse().expect("a valid configuration");
        config_files::merge_into(&mut table, values);
        fs::write(&layout.configuration, table.to_string()).expect("a writable configuration");
    }

    /// Sets the wall clock of a node with `movable_clocks` ahead of the machine's clock, or behind it if negative. The
    /// node sees the change within 50 ms.
    pub fn set_clock(&self, node: usize, offset_millis: i64) {
        self.write_clock(node, &offset_millis.to_string());
    }

    /// Sets the wall clock and the monotonic clock of a node, as if its machine had been suspended. The node cannot
    /// detect the difference.
    pub fn set_both_clocks(&self, node: usize, offset_millis: i64) {
        self.write_clock(node, &format!("{offset_millis} {offset_millis}"));
    }

    fn write_clock(&self, node: usize, text: &str) {
        assert!(self.options.movable_clocks, "the clocks of this cluster are the machine's");
        let file = &self.nodes[node - 1].layout.clock;
        let new = file.with_extension("new");
        // Write and rename, so that the node never reads a partial number.
        fs::write(&new, text).expect("the clock's file is written");
        fs::rename(&new, file).expect("the clock's file is replaced");
    }

    /// Kills a node, and returns a copy of its data directory.
    pub fn kill_and_copy(&mut self, node: usize) -> TempDir {
        self.kill(node);
        let copy = tempfile::tempdir_in(self.folder.path()).expect("a directory for the copy");
        copy_directory(self.data(node), copy.path());
        copy
    }

    /// Kills a node, and replaces its data directory by a copy.
    pub fn replace_data(&mut self, node: usize, copy: &Path) {
        self.wipe(node);
        copy_directory(copy, self.data(node));
    }

    /// Transfers the leadership to a node, and waits until it leads. Panics if it does not in time.
    pub async fn make_leader(&mut self, node: usize) {
        let to = serde_json::json!({ "to": self.id_of(node).await });
        wait_for("the transfer of the leadership", READY_WITHIN, async || {
            let leader = self.leader_now().await?;
            if leader != node {
                self.api(leader).post("/v1/cluster/transfer", &to).await.ok()?;
            }
            (leader == node).then_some(())
        })
        .await;
    }

    /// Changes the leader, at which all nodes hash their state. Panics unless the hashes are equal.
    pub async fn assert_equal_states(&mut self) {
        let node = self.leader().await % self.nodes.len() + 1;
        self.make_leader(node).await;
        let checks = wait_for("a comparison of the states", READY_WITHIN, async || {
            let status = self.api(node).get("/v1/cluster").await.ok()?.body;
            let others = status["nodes"].as_array()?.iter().filter(|other| other["id"] != status["node"]);
            let checks: Vec<Value> = others.map(|other| other["state_check"].clone()).collect();
            checks.iter().all(|check| check["index"].as_u64() >= status["epoch"].as_u64()).then_some(checks)
        })
        .await;
        assert!(checks.iter().all(|check| check["equal"] == true), "the states differ: {checks:?}");
    }

    /// Returns true if a node has ever moved its data directory aside.
    pub fn has_set_aside(&self, node: usize) -> bool {
        self.data(node).with_extension("data.damaged-1").exists()
    }

    /// Limits every file of a running node to `bytes`, so that writes fail as on a full disk. It sets `RLIMIT_FSIZE`,
    /// which needs neither root nor a separate file system, and can be changed while the process runs. Panics if the
    /// node is not running.
    pub fn fill_disk(&self, node: usize, bytes: u64) {
        let pid = self.pid(node).expect("the node runs");
        let set =
            Command::new("prlimit").args([format!("--pid={pid}"), format!("--fsize={bytes}:")]).status();
        assert!(set.is_ok_and(|status| status.success()), "prlimit cannot change the limits of the node");
    }

    /// Waits until a node exits by itself. Panics if it still runs at the deadline.
    pub async fn wait_end(&mut self, node: usize, within: Duration) -> ExitStatus {
        let process = self.nodes[node - 1].process.as_mut().expect("the node was started");
        let ended = process.wait_for_exit(within).await;
        ended.unwrap_or_else(|| panic!("after {within:?} node {node} still runs"))
    }

    pub fn log_since_last_start(&self, node: usize) -> String {
        let all = fs::read_to_string(&self.nodes[node - 1].layout.log).unwrap_or_default();
        all.rsplit("--- started\n").next().unwrap_or_default().to_owned()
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

/// Returns a command that runs the binary so that a write over the limit fails. By default the kernel would kill the
/// process. `open_files` limits the number of open files.
fn with_file_size_limit(campanile: &Path, open_files: Option<u32>, host: Option<Host>) -> Command {
    let limit = open_files.map(|files| format!("ulimit -n {files};")).unwrap_or_default();
    let script = format!("trap '' XFSZ; {limit} exec \"$0\" \"$@\"");
    let mut command =
        host.map_or_else(|| binary::command(Path::new("sh"), [""; 0]), |host| host.command("sh"));
    command.args(["-c", &script]).arg(campanile);
    command
}
