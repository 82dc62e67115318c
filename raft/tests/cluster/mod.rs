//! A cluster in one process, with real files. Every wait has a deadline.
//!
//! In a test with `start_paused`, the nodes talk in memory, so that a stall of the machine causes no timeout. A test with
//! `multi_thread` uses sockets and the real clock, and is only for the transport and for disks that hang.
#![allow(unreachable_pub)]

pub mod paused_time;
pub mod proxy;
pub mod store;
pub mod tamper;
pub mod tls;

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use campanile_core::machine::command::{AdmitNode, Operation, RequestMeta, Tick};
use campanile_core::model::reply::Reply;
use campanile_core::primitives::id::{LogIndex, NodeId};
use campanile_core::primitives::time::Timestamp;
use campanile_raft::identity::{Identity, NodeOrigin};
use campanile_raft::tls::PeerTls;
use campanile_raft::transport::auth::PeerAuth;
use campanile_raft::transport::client::{CallError, PeerClient, Target};
use campanile_raft::transport::handshake::Credentials;
use campanile_raft::transport::message::{self, Hello};
use campanile_raft::transport::network::Network;
use campanile_raft::transport::pool::HttpPool;
use campanile_raft::transport::{Purpose, path};
use campanile_raft::{ClusterSecret, Consensus, LogOpener, Options, ProposeError, Proposer, StartError};
use campanile_storage::ledger::MaintenanceMode;
use campanile_storage::log::{MemoryDisk, MemoryLog};
use campanile_testkit::ports::free_port;
use paused_time::{MemoryNetwork, PeerListener, is_time_paused, run_until_idle};
use proxy::Proxy;
use tempfile::TempDir;
use tokio::time::Instant;

/// Maximum duration of any wait. It is generous, because the machine is shared.
pub const DEADLINE: Duration = Duration::from_secs(60);

/// The lease of a leader. Most tests need the leader to stay, so the lease must outlast a stall of the machine: a
/// leader whose lease has expired rejects proposals and stops its heartbeats, which causes an election.
const LEASE: Duration = Duration::from_secs(3);

/// Shortens the lease, and with it failovers and all other waits that are measured in leases. If most nodes have this
/// lease, the test must tolerate an election at any moment.
pub fn short_lease(options: &mut Options) {
    options.election_max = Duration::from_secs(1);
}

/// Storage of a node's log.
#[derive(Clone, Copy)]
pub enum Disk {
    Memory,
    Sled,
}

pub struct Cluster {
    dir: TempDir,
    disk: Disk,
    /// The addresses by which the nodes know each other.
    addresses: Vec<String>,
    /// The addresses on which the nodes listen. They differ from the others behind proxies.
    ports: Vec<String>,
    reserved: BTreeMap<usize, PeerListener>,
    pub logs: BTreeMap<usize, MemoryDisk>,
    pub nodes: BTreeMap<usize, Consensus>,
    /// The certificates of the nodes that use TLS.
    pub tls: BTreeMap<usize, PeerTls>,
    pub tune: fn(&mut Options),
    clock: Arc<AtomicI64>,
}

impl Cluster {
    /// Reserves addresses for `size` nodes, and starts none.
    pub async fn new(size: usize, disk: Disk) -> Self {
        Self::on(&vec!["127.0.0.1"; size], disk).await
    }

    /// Reserves an address on each of these hosts, and starts no node.
    pub async fn on(hosts: &[&str], disk: Disk) -> Self {
        let mut addresses: Vec<_> = hosts.iter().map(|host| format!("{host}:{}", free_port())).collect();
        // Node ids follow the order of addresses, so node `n` of a test gets the id `n + 1`.
        addresses.sort();
        let mut reserved = BTreeMap::new();
        for (node, address) in addresses.iter().enumerate() {
            reserved.insert(node, PeerListener::bind(address).await.unwrap());
        }
        Self {
            dir: tempfile::tempdir().unwrap(),
            disk,
            ports: addresses.clone(),
            addresses,
            reserved,
            logs: BTreeMap::new(),
            nodes: BTreeMap::new(),
            tls: BTreeMap::new(),
            tune: |_| (),
            clock: Arc::new(AtomicI64::new(1_000_000)),
        }
    }

    /// Starts all nodes.
    pub async fn started(size: usize, disk: Disk) -> Self {
        Self::started_with(size, disk, |_| ()).await
    }

    /// Starts all nodes with these options.
    pub async fn started_with(size: usize, disk: Disk, tune: fn(&mut Options)) -> Self {
        let mut cluster = Self { tune, ..Self::new(size, disk).await };
        cluster.start_all().await;
        cluster
    }

    /// Puts a recording proxy before each node that will be started.
    pub async fn record_traffic(&mut self) -> Vec<Proxy> {
        let mut proxies = Vec::new();
        for address in &mut self.addresses {
            let proxy = Proxy::to(address, Duration::ZERO).await;
            address.clone_from(&proxy.address);
            proxies.push(proxy);
        }
        proxies
    }

    pub async fn start_all(&mut self) {
        self.start_all_with(|_, _| ()).await;
    }

    /// Like [`Cluster::bootstrap`], but several founders begin with their ids on disk. They then skip the wait of three
    /// leases in which an empty node listens for an existing cluster.
    pub async fn start_all_with(&mut self, tune_node: impl Fn(usize, &mut Options)) {
        if self.addresses.len() > 1 {
            for (node, address) in self.addresses.iter().enumerate() {
                let id = 1 + self.addresses.iter().filter(|other| *other < address).count();
                std::fs::create_dir(self.data(node)).unwrap();
                Identity::new("test", id as u64, NodeOrigin::Founder).write(&self.data(node)).unwrap();
            }
        }
        self.bootstrap(tune_node).await;
    }

    /// Starts a new cluster, and waits until every node knows the members and the leader and has applied the first
    /// entries. [`Cluster::leader`] is not enough for that, because a leader needs only a quorum.
    pub async fn bootstrap(&mut self, tune_node: impl Fn(usize, &mut Options)) {
        let mut starts = Vec::new();
        for node in 0..self.addresses.len() {
            let (mut options, listener) = (self.options(node), self.listener(node).await);
            tune_node(node, &mut options);
            starts.push(tokio::spawn(Consensus::start(options, listener)));
        }
        for (node, start) in starts.into_iter().enumerate() {
            self.nodes.insert(node, within(start).await.unwrap().unwrap());
        }
        poll(|| async {
            let (_, proposer) = self.leader().await;
            let follows = |node: &Consensus| {
                let status = node.status();
                status.members.len() == self.nodes.len()
                    && status.leader == Some(proposer.node())
                    && status.applied.0 >= proposer.epoch().0
            };
            self.nodes.values().all(follows).then_some(())
        })
        .await;
    }

    pub fn data(&self, node: usize) -> PathBuf {
        self.dir.path().join(format!("node-{node}"))
    }

    pub fn address(&self, node: usize) -> &str {
        &self.addresses[node]
    }

    pub fn options(&mut self, node: usize) -> Options {
        let clock = Arc::clone(&self.clock);
        let now = Arc::new(move || Timestamp::from_millis(clock.load(Ordering::Relaxed)));
        let mut options = Options::new("test", &self.data(node), &self.addresses[node], now);
        options.peers = self.addresses.clone();
        options.api_address = format!("http://api-{node}");
        options.secret = Some(ClusterSecret::new("not told"));
        options.tls = self.tls.get(&node).cloned();
        // Slower than the default: tests share a machine, and needless elections would make them flaky.
        options.heartbeat = Duration::from_millis(100);
        options.election_min = Duration::from_millis(500);
        options.election_max = LEASE;
        // A node without an id waits for three leases before it starts.
        if !options.data.join("identity").exists() {
            short_lease(&mut options);
        }
        options.ledger.segment_bytes = 1 << 20;
        if let Disk::Memory = self.disk {
            let disk = self.logs.entry(node).or_default().clone();
            let open: LogOpener = Arc::new(move |_, _| Ok(Box::new(MemoryLog::open(&disk))));
            options.open_log = open;
        }
        if is_time_paused() {
            options.network = Some(Arc::new(MemoryNetwork));
            options.start_log = Arc::new(paused_time::start_log);
            options.ledger.maintenance = MaintenanceMode::Inline;
        }
        (self.tune)(&mut options);
        options
    }

    pub async fn listener(&mut self, node: usize) -> PeerListener {
        run_until_idle().await;
        match self.reserved.remove(&node) {
            Some(listener) => listener,
            None => poll(|| async { PeerListener::bind(&self.ports[node]).await.ok() }).await,
        }
    }

    pub async fn try_start(&mut self, node: usize) -> Result<(), StartError> {
        let (options, listener) = (self.options(node), self.listener(node).await);
        let consensus = within(Consensus::start(options, listener)).await?;
        self.nodes.insert(node, consensus);
        Ok(())
    }

    pub async fn start(&mut self, node: usize) {
        self.try_start(node).await.unwrap();
    }

    pub async fn stop(&mut self, node: usize) {
        let consensus = self.nodes.remove(&node).unwrap();
        within(consensus.stop()).await;
        run_until_idle().await;
        let reason = consensus.fatal().borrow().clone();
        assert!(
            reason.is_none() || consensus.is_removed(),
            "a removed node stops without an error: {reason:?}"
        );
    }

    /// Deletes all data of a node.
    pub fn wipe(&mut self, node: usize) {
        assert!(!self.nodes.contains_key(&node), "stop it first");
        std::fs::remove_dir_all(self.data(node)).unwrap();
        self.logs.remove(&node);
    }

    pub async fn stop_all(&mut self) {
        for node in self.nodes.keys().copied().collect::<Vec<_>>() {
            self.stop(node).await;
        }
    }

    pub fn now(&self) -> Timestamp {
        Timestamp::from_millis(self.clock.load(Ordering::Relaxed))
    }

    /// Advances the clock of all nodes.
    pub fn advance_clock(&self, millis: i64) {
        self.clock.fetch_add(millis, Ordering::Relaxed);
    }

    /// Waits until a node can propose as the leader. Returns it with its proposer.
    pub async fn leader(&self) -> (usize, Proposer) {
        poll(|| async {
            self.nodes
                .iter()
                .find_map(|(node, consensus)| Some((*node, consensus.proposer().borrow().clone()?)))
        })
        .await
    }

    /// Waits for a leader that all running nodes have just answered. A transfer or a removal needs that, because it is
    /// rejected if the last responses are a second old, as they are after a stall.
    pub async fn leader_in_contact(&self) -> (usize, Proposer) {
        poll(|| async {
            let (leader, proposer) = self.leader().await;
            let members = self.nodes[&leader].status().members;
            let has_answered = |node: &Consensus| {
                let age = members
                    .iter()
                    .find(|member| member.node == node.node())
                    .and_then(|member| member.ack_age);
                age.is_some_and(|age| age < Duration::from_millis(500))
            };
            self.nodes.values().all(has_answered).then_some((leader, proposer))
        })
        .await
    }

    /// Waits for a leader of a later epoch than `after`. Returns it with its proposer.
    pub async fn next_leader(&self, after: &Proposer) -> (usize, Proposer) {
        poll(|| async {
            let proposers = self
                .nodes
                .iter()
                .filter_map(|(node, consensus)| Some((*node, consensus.proposer().borrow().clone()?)));
            proposers.into_iter().find(|(_, proposer)| proposer.epoch() > after.epoch())
        })
        .await
    }

    /// Commits a command through the current leader. Returns the reply and the last applied index.
    pub async fn commit(&self, body: &Operation) -> (Reply, LogIndex) {
        poll(|| async {
            let (leader, proposer) = self.leader().await;
            match within(proposer.propose(self.now(), |_, _| Some(body.clone()))).await {
                // The command was not appended, so it can be proposed again.
                Err(ProposeError::NotLeader) => None,
                reply => Some((reply.unwrap().unwrap(), self.nodes[&leader].applied())),
            }
        })
        .await
    }

    /// Commits `count` commands that each write one ledger row. Returns the last applied index.
    pub async fn rows(&self, count: usize) -> LogIndex {
        let admit =
            AdmitNode { peer_address: "nowhere:1".into(), api_address: "".into(), request: request() };
        let (admit, mut last) = (Operation::AdmitNode(admit), LogIndex(0));
        for _ in 0..count {
            let (reply, applied) = self.commit(&admit).await;
            assert!(matches!(reply, Reply::Admitted(_)), "{reply:?}");
            last = applied;
        }
        last
    }

    /// Commits `count` empty ticks through the current leader. Returns the last applied index.
    pub async fn ticks(&self, count: usize) -> LogIndex {
        let mut last = LogIndex(0);
        for _ in 0..count {
            last = poll(|| async {
                self.advance_clock(1);
                let (leader, proposer) = self.leader().await;
                let reply = within(proposer.propose(self.now(), tick)).await;
                matches!(reply, Ok(Some(Reply::TickResult(_)))).then(|| self.nodes[&leader].applied())
            })
            .await;
        }
        last
    }

    /// Waits until all running nodes have applied the same log, at least up to `least`.
    pub async fn agreed(&self, least: LogIndex) {
        let applied = poll(|| async {
            let views: Vec<_> = self.nodes.values().map(Consensus::machine).collect();
            let same = views.iter().all(|view| **view == *views[0] && view.applied() >= least);
            same.then(|| views[0].applied())
        })
        .await;
        // Some nodes may already have the rows of a later entry, such as that of a new leader.
        let heads: Vec<_> =
            self.nodes.values().map(|node| node.ledger().head_before(applied.0 + 1).unwrap()).collect();
        assert!(heads.iter().all(|head| *head == heads[0]), "ledgers differ: {heads:?}");
    }

    /// Returns the voters, as this node sees them.
    pub fn voters(&self, node: usize) -> Vec<NodeId> {
        let members = self.nodes[&node].status().members;
        members.iter().filter(|member| member.voter).map(|member| member.node).collect()
    }
}

/// Returns the network of this test.
pub fn network(cluster: &str, secret: &str) -> Arc<dyn Network> {
    if is_time_paused() {
        return Arc::new(MemoryNetwork);
    }
    Arc::new(HttpPool::new(Credentials::new(cluster, Some(&ClusterSecret::new(secret)))))
}

/// Returns a client for peer requests that has no node id.
pub fn dialer(cluster: &str, secret: &str) -> PeerClient {
    let guard = Arc::new(PeerAuth::new(cluster.into()));
    PeerClient::new(network(cluster, secret), guard, Arc::default())
}

/// Sends `hello` to a node. Connects again if the handshake times out, because it has less than a second.
pub async fn hello(dialer: &PeerClient, address: &str, node: u64) -> Result<Hello, CallError> {
    let target = Target { address: address.into(), node };
    let response = poll(|| async {
        match dialer
            .request(&target, Purpose::Forward, path::HELLO, Bytes::new(), Duration::from_secs(10))
            .await
        {
            Err(CallError::Unreachable { why, .. }) if why.starts_with("no handshake in time") => None,
            response => Some(response),
        }
    })
    .await;
    response.map(|bytes| message::decode(&bytes).unwrap())
}

pub fn request() -> RequestMeta {
    RequestMeta { origin: None, by: "test".into(), key: None }
}

/// Plans a tick that decides nothing.
pub fn tick(_: Timestamp, _: &campanile_core::machine::Machine) -> Option<Operation> {
    Some(Operation::Tick(Tick::default()))
}

/// Waits until a node must stop. Returns the reason.
pub async fn fatal_reason(node: &Consensus) -> String {
    let mut fatal = node.fatal();
    within(fatal.wait_for(Option::is_some)).await.unwrap().clone().unwrap()
}

/// Waits for the future. Fails the test after [`DEADLINE`].
pub async fn within<F: Future>(future: F) -> F::Output {
    tokio::time::timeout(DEADLINE, future).await.expect("it took too long")
}

/// Repeats the request until it returns a value. Fails the test after [`DEADLINE`].
pub async fn poll<T, F: Future<Output = Option<T>>>(mut attempt: impl FnMut() -> F) -> T {
    let started = Instant::now();
    loop {
        if let Some(value) = attempt().await {
            return value;
        }
        assert!(started.elapsed() < DEADLINE, "it took too long");
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
}
