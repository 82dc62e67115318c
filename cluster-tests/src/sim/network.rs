//! The network between the nodes. It can delay, lose, duplicate and reorder packets, and cut links in one or both
//! directions.
//!
//! ```text
//!   sender ── request ──> [link] ──> handler, a task of the receiving process ── response ──> [link] ──> sender
//! ```
//! A packet is delivered even if its sender dies. If a link is cut, the sender notices only by its own timeout, or when
//! a ping would fail (2 s). A node without a running process refuses connections at once.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use campanile_raft::runtime::SimProcess;
use campanile_raft::transport::Purpose;
use campanile_raft::transport::handshake::Credentials;
use campanile_raft::transport::network::{
    Body, Handler, Listener, Network, Request, RequestFailed, Response, read_body,
};
use futures_util::future::BoxFuture;
use tokio::sync::oneshot;
use tokio_util::sync::CancellationToken;

use super::trace::Trace;
use crate::seed::Rng;

mod packet;

use packet::{Packet, patience};

/// The conditions of a link in one direction.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct LinkConditions {
    /// No packet arrives.
    pub cut: bool,
    /// Lost packets per thousand.
    pub loss: u64,
    /// Duplicated packets per thousand.
    pub twice: u64,
    /// Minimum delay.
    pub least: Duration,
    /// Maximum delay. Packets can overtake each other.
    pub most: Duration,
}

impl Default for LinkConditions {
    /// A link within a rack: half a millisecond, without losses.
    fn default() -> Self {
        let (least, most) = (Duration::from_micros(200), Duration::from_micros(700));
        Self { cut: false, loss: 0, twice: 0, least, most }
    }
}

/// The network. Clones share the same state.
#[derive(Clone)]
pub struct SimNetwork(Arc<Mutex<Inner>>);

struct Inner {
    rng: Rng,
    trace: Trace,
    sim_nodes: BTreeMap<String, Host>,
    links: BTreeMap<(String, String), LinkConditions>,
    fair: LinkConditions,
    dropped: u64,
}

#[derive(Clone)]
struct Host {
    place: u64,
    door: Option<(SimProcess, Handler)>,
    /// How often a process ended on this node, to detect packets of an earlier process.
    deaths: u64,
}

/// What happens to a packet.
enum Fate {
    Lost,
    After(Duration),
    Twice(Duration, Duration),
}

impl SimNetwork {
    /// Creates a network with default conditions on all links.
    #[must_use]
    pub fn new(rng: Rng, trace: Trace) -> Self {
        Self(Arc::new(Mutex::new(Inner {
            rng,
            trace,
            sim_nodes: BTreeMap::new(),
            links: BTreeMap::new(),
            fair: LinkConditions::default(),
            dropped: 0,
        })))
    }

    /// Adds a node. `place` is its number in the trace.
    pub fn add_host(&self, address: &str, place: u64) {
        self.lock().sim_nodes.insert(address.to_owned(), Host { place, door: None, deaths: 0 });
    }

    /// Returns the transport with which the node at `address` sends.
    #[must_use]
    pub fn from(&self, address: &str) -> Arc<dyn Network> {
        Arc::new(Port { net: self.clone(), from: address.to_owned() })
    }

    /// Returns the listener of the node at `address` for this process.
    #[must_use]
    pub fn listener(&self, address: &str, process: &SimProcess) -> SimListener {
        SimListener { net: self.clone(), address: address.to_owned(), process: process.clone() }
    }

    /// Closes the port at `address`, because its process has ended.
    pub fn hang_up(&self, address: &str) {
        if let Some(sim_node) = self.lock().sim_nodes.get_mut(address) {
            sim_node.deaths += u64::from(sim_node.door.take().is_some());
        }
    }

    /// Sets the conditions from one node to another.
    pub fn set(&self, from: &str, to: &str, conditions: LinkConditions) {
        self.lock().links.insert((from.to_owned(), to.to_owned()), conditions);
    }

    /// Returns the conditions from one node to another.
    #[must_use]
    pub fn conditions(&self, from: &str, to: &str) -> LinkConditions {
        self.lock().conditions(from, to)
    }

    /// Resets all links to the default conditions.
    pub fn clear(&self) {
        self.lock().links.clear();
    }

    /// Returns the number of lost packets.
    #[must_use]
    pub fn dropped(&self) -> u64 {
        self.lock().dropped
    }

    fn deaths(&self, address: &str) -> u64 {
        self.lock().sim_nodes.get(address).map_or(0, |sim_node| sim_node.deaths)
    }

    fn lock(&self) -> MutexGuard<'_, Inner> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Inner {
    fn conditions(&self, from: &str, to: &str) -> LinkConditions {
        self.links.get(&(from.to_owned(), to.to_owned())).copied().unwrap_or(self.fair)
    }

    fn fate(&mut self, from: &str, to: &str, may_repeat: bool) -> Fate {
        let conditions = self.conditions(from, to);
        if conditions.cut || (conditions.loss > 0 && self.rng.below(1_000) < conditions.loss) {
            self.dropped += 1;
            return Fate::Lost;
        }
        let first = self.rng.between(conditions.least, conditions.most);
        match may_repeat && conditions.twice > 0 && self.rng.below(1_000) < conditions.twice {
            true => Fate::Twice(first, self.rng.between(conditions.least, 4 * conditions.most)),
            false => Fate::After(first),
        }
    }
}

/// The sending side of a node.
struct Port {
    net: SimNetwork,
    from: String,
}

impl Network for Port {
    fn send(
        &self,
        address: &str,
        purpose: Purpose,
        request: Request<Body>,
    ) -> BoxFuture<'static, Result<Response<Body>, RequestFailed>> {
        let (net, from, to) = (self.net.clone(), self.from.clone(), address.to_owned());
        Box::pin(async move {
            let (head, body) = request.into_parts();
            let broke = |error: std::io::Error| RequestFailed { sent: false, why: error.to_string() };
            let body = read_body(body).await.map_err(broke)?;
            let header = |(name, value): (&_, &_)| header_of(name, value);
            let headers = head.headers.iter().map(header).collect();
            let deaths = net.deaths(&from);
            let packet = Packet { net, from, to, uri: head.uri.to_string(), headers, body, deaths };
            let (sender, receiver) = oneshot::channel();
            packet.launch(purpose, sender);
            match tokio::time::timeout(patience(purpose), receiver).await {
                Ok(Ok(response)) => response,
                Ok(Err(_)) | Err(_) => {
                    Err(RequestFailed { sent: true, why: "the connection is dead".into() })
                }
            }
        })
    }
}

fn header_of(name: &impl AsRef<str>, value: &impl AsRef<[u8]>) -> (String, Vec<u8>) {
    (name.as_ref().to_owned(), value.as_ref().to_owned())
}

/// The receiving side of a node.
pub struct SimListener {
    net: SimNetwork,
    address: String,
    process: SimProcess,
}

impl Listener for SimListener {
    fn serve(
        self: Box<Self>,
        _: Credentials,
        handler: Handler,
        stop: CancellationToken,
    ) -> BoxFuture<'static, ()> {
        if let Some(sim_node) = self.net.lock().sim_nodes.get_mut(&self.address) {
            sim_node.door = Some((self.process.clone(), handler));
        }
        Box::pin(async move {
            stop.cancelled().await;
            self.net.hang_up(&self.address);
        })
    }
}
