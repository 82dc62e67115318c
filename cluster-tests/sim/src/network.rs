//! The network between the nodes. It can delay, lose, duplicate and reorder packets, and cut links in one or both
//! directions.
//!
//! ```text
//!   sender ── request ──> [link] ──> handler, a task of the receiving process ── response ──> [link] ──> sender
//! ```
//! A packet is delivered even if its sender dies. If a link is cut, the sender notices only by its own timeout, or when
//! a ping would fail (2 s). A node without a running process refuses connections immediately.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use campanile_raft::runtime::SimProcess;
use campanile_raft::transport::handshake::Credentials;
use campanile_raft::transport::network::{
    Body, Handler, Listener, Network, Request, RequestFailed, Response, buffer_response, full_body, read_body,
};
use campanile_raft::transport::{KEEP_ALIVE, Purpose, path};
use campanile_server::cluster::peer::forward_frame;
use campanile_testkit::seed::Rng;
use futures_util::future::BoxFuture;
use parking_lot::{Mutex, MutexGuard};
use tokio::sync::oneshot;
use tokio::time::{sleep, timeout};
use tokio_util::sync::CancellationToken;

use super::trace::{Trace, digest};

/// The conditions of a link in one direction.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct LinkConditions {
    /// No packet arrives.
    pub cut: bool,
    /// Lost packets per thousand.
    pub loss: u64,
    /// Duplicated packets per thousand.
    pub duplicates: u64,
    /// Minimum delay.
    pub min_delay: Duration,
    /// Maximum delay. Packets can overtake each other.
    pub max_delay: Duration,
}

impl Default for LinkConditions {
    /// A link within a rack: half a millisecond, without losses.
    fn default() -> Self {
        let (min_delay, max_delay) = (Duration::from_micros(200), Duration::from_micros(700));
        Self { cut: false, loss: 0, duplicates: 0, min_delay, max_delay }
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
    normal: LinkConditions,
    dropped: u64,
}

#[derive(Clone)]
struct Host {
    number: u64,
    server: Option<(SimProcess, Handler)>,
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
    pub fn new(rng: Rng, trace: Trace) -> Self {
        Self(Arc::new(Mutex::new(Inner {
            rng,
            trace,
            sim_nodes: BTreeMap::new(),
            links: BTreeMap::new(),
            normal: LinkConditions::default(),
            dropped: 0,
        })))
    }

    /// Adds a node. `number` is its number in the trace.
    pub fn add_host(&self, address: &str, number: u64) {
        self.lock().sim_nodes.insert(address.to_owned(), Host { number, server: None, deaths: 0 });
    }

    /// Returns the transport with which the node at `address` sends.
    pub fn from(&self, address: &str) -> Arc<dyn Network> {
        Arc::new(Port { net: self.clone(), from: address.to_owned() })
    }

    /// Returns the listener of the node at `address` for this process.
    pub fn listener(&self, address: &str, process: &SimProcess) -> SimListener {
        SimListener { net: self.clone(), address: address.to_owned(), process: process.clone() }
    }

    /// Closes the port at `address`, because its process has ended.
    pub fn close_port(&self, address: &str) {
        if let Some(sim_node) = self.lock().sim_nodes.get_mut(address) {
            sim_node.deaths += u64::from(sim_node.server.take().is_some());
        }
    }

    /// Sets the conditions from one node to another.
    pub fn set(&self, from: &str, to: &str, conditions: LinkConditions) {
        self.lock().links.insert((from.to_owned(), to.to_owned()), conditions);
    }

    /// Returns the conditions from one node to another.
    pub fn conditions(&self, from: &str, to: &str) -> LinkConditions {
        self.lock().conditions(from, to)
    }

    /// Resets all links to the default conditions.
    pub fn clear(&self) {
        self.lock().links.clear();
    }

    /// Returns the number of lost packets.
    pub fn dropped(&self) -> u64 {
        self.lock().dropped
    }

    /// Waits until the sender of a request would close its connection. A peer that waits for its disk still responds to
    /// pings, so a slow response alone closes nothing.
    async fn connection_closed(self, from: String, to: String, purpose: Purpose) {
        if matches!(purpose, Purpose::Snapshot | Purpose::Forward) {
            return sleep(Duration::from_secs(60)).await;
        }
        loop {
            sleep(KEEP_ALIVE).await;
            if timeout(KEEP_ALIVE, self.ping(&from, &to)).await.is_err() {
                return;
            }
        }
    }

    /// Waits for the response to a ping, which never comes over a cut link, and not while the process is frozen.
    async fn ping(&self, from: &str, to: &str) {
        let is_cut = self.conditions(from, to).cut || self.conditions(to, from).cut;
        let server = self.lock().sim_nodes.get(to).and_then(|sim_node| sim_node.server.clone());
        match server {
            Some((process, _)) if !is_cut => drop(process.spawn(async {}).await),
            _ => std::future::pending().await,
        }
    }

    fn deaths(&self, address: &str) -> u64 {
        self.lock().sim_nodes.get(address).map_or(0, |sim_node| sim_node.deaths)
    }

    fn lock(&self) -> MutexGuard<'_, Inner> {
        self.0.lock()
    }
}

impl Inner {
    fn conditions(&self, from: &str, to: &str) -> LinkConditions {
        self.links.get(&(from.to_owned(), to.to_owned())).copied().unwrap_or(self.normal)
    }

    fn fate(&mut self, from: &str, to: &str, may_repeat: bool) -> Fate {
        let conditions = self.conditions(from, to);
        if conditions.cut || (conditions.loss > 0 && self.rng.below(1_000) < conditions.loss) {
            self.dropped += 1;
            return Fate::Lost;
        }
        let first = self.rng.between(conditions.min_delay, conditions.max_delay);
        match may_repeat && conditions.duplicates > 0 && self.rng.below(1_000) < conditions.duplicates {
            true => Fate::Twice(first, self.rng.between(conditions.min_delay, 4 * conditions.max_delay)),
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
            let closed =
                packet.net.clone().connection_closed(packet.from.clone(), packet.to.clone(), purpose);
            let (sender, receiver) = oneshot::channel();
            packet.launch(purpose, sender);
            let response = tokio::select! {
                biased;
                response = receiver => response.ok(),
                () = closed => None,
            };
            response
                .unwrap_or_else(|| Err(RequestFailed { sent: true, why: "the connection is dead".into() }))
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
            sim_node.server = Some((self.process.clone(), handler));
        }
        Box::pin(async move {
            stop.cancelled().await;
            self.net.close_port(&self.address);
        })
    }
}

/// After this time, the real transport closes a silent connection: it waits, sends a ping, and waits again. For a
/// snapshot it waits half a minute, which would only make runs longer.
const DEAD_AFTER: Duration = KEEP_ALIVE.saturating_mul(2);

/// A complete request on its way to its receiver.
#[derive(Clone)]
struct Packet {
    net: SimNetwork,
    from: String,
    to: String,
    uri: String,
    headers: Vec<(String, Vec<u8>)>,
    body: Bytes,
    /// How often the sender's process had ended when the packet was sent.
    deaths: u64,
}

type ResponseSender = oneshot::Sender<Result<Response<Body>, RequestFailed>>;

impl Packet {
    /// Sends the packet. It is delivered even if the sender dies.
    fn launch(self, purpose: Purpose, sender: ResponseSender) {
        let mut net = self.net.lock();
        let may_repeat = !matches!(purpose, Purpose::Forward | Purpose::Snapshot);
        let fate = net.fate(&self.from, &self.to, may_repeat);
        let numbers = [host_number(&net, &self.from), host_number(&net, &self.to), digest(&self.body)];
        let lost = matches!(fate, Fate::Lost);
        net.trace.note(if lost { "lost" } else { "send" }, &numbers, || {
            format!("{} -> {} {} {} bytes", self.from, self.to, self.uri, self.body.len())
        });
        drop(net);
        match fate {
            Fate::Lost => drop(tokio::spawn(drop_later(sender))),
            Fate::After(delay) => drop(tokio::spawn(self.arrive(delay, Some(sender)))),
            Fate::Twice(delay, again) => {
                tokio::spawn(self.clone().arrive(again, None));
                tokio::spawn(self.arrive(delay, Some(sender)));
            }
        }
    }

    /// Runs as a task of the simulation, not of a process.
    async fn arrive(self, delay: Duration, sender: Option<ResponseSender>) {
        sleep(delay).await;
        let server = self.net.lock().sim_nodes.get(&self.to).and_then(|sim_node| sim_node.server.clone());
        let Some((process, handler)) = server else {
            let refused = RequestFailed { sent: false, why: "connection refused".into() };
            return sender.into_iter().for_each(|sender| drop(sender.send(Err(refused.clone()))));
        };
        if self.net.deaths(&self.from) > self.deaths {
            self.net.lock().trace.reach("packet arrived after its sender died");
        }
        let Some(request) = self.request() else { return };
        let served = process.spawn(async move { handler(request).await }).await;
        let Some(sender) = sender else { return };
        let Ok(response) = served else {
            let dead = RequestFailed { sent: true, why: "connection reset by peer".into() };
            return drop(sender.send(Err(dead)));
        };
        let (body, response) = buffer_response(response).await;
        let fate = self.way_back(&body, response.status().as_u16());
        match fate {
            Fate::Lost => drop_later(sender).await,
            Fate::After(delay) | Fate::Twice(delay, _) => {
                sleep(delay).await;
                drop(sender.send(Ok(response)));
            }
        }
    }

    fn way_back(&self, body: &Bytes, status: u16) -> Fate {
        let mut net = self.net.lock();
        let fate = net.fate(&self.to, &self.from, false);
        let numbers = [host_number(&net, &self.to), host_number(&net, &self.from), digest(body)];
        let lost = matches!(fate, Fate::Lost);
        net.trace.note(if lost { "unheard" } else { "answer" }, &numbers, || {
            format!("{} -> {} {} {status}", self.to, self.from, self.uri)
        });
        if let Some(branch) = self.branch(body, status) {
            net.trace.reach(branch);
        }
        fate
    }

    /// Returns the branch of the product that a response shows.
    fn branch(&self, body: &Bytes, status: u16) -> Option<&'static str> {
        let uri: axum::http::Uri = self.uri.parse().ok()?;
        match (uri.path(), status) {
            (path::SNAPSHOT, 200) => Some("snapshot installed"),
            (path::SNAPSHOT, _) => Some("snapshot refused"),
            (path::TRANSFER, 200) => Some("leadership transferred"),
            (path::JOIN, 200) => Some("join requested"),
            (path::FORWARD, 200) => {
                match forward_frame::ForwardedResponse::decode(body).ok()?.head.undone?.kind {
                    forward_frame::FailureKind::NotSent => Some("forwarded request rejected"),
                    forward_frame::FailureKind::Unknown => Some("forward of unknown outcome"),
                }
            }
            (path::FORWARD, _) => Some("forwarded request rejected"),
            _ => None,
        }
    }

    fn request(&self) -> Option<Request<Body>> {
        let mut request = Request::builder().method("POST").uri(&self.uri);
        for (name, value) in &self.headers {
            request = request.header(name.as_str(), value.as_slice());
        }
        request.body(full_body(self.body.clone())).ok()
    }
}

/// Fails a request after a lost packet, when the sender would close the connection.
async fn drop_later(sender: ResponseSender) {
    sleep(DEAD_AFTER).await;
    drop(sender);
}

fn host_number(net: &Inner, address: &str) -> u64 {
    net.sim_nodes.get(address).map_or(u64::MAX, |sim_node| sim_node.number)
}

#[cfg(test)]
mod tests {
    use super::*;
    use campanile_testkit::seed::Seed;

    #[tokio::test(start_paused = true)]
    async fn a_request_on_a_cut_link_fails_as_soon_as_with_sockets() {
        let net = SimNetwork::new(Seed(1).rng("net"), Trace::begin(false));
        net.set("a", "b", LinkConditions { cut: true, ..LinkConditions::default() });
        for purpose in [Purpose::Append, Purpose::Forward] {
            let started = tokio::time::Instant::now();
            let response = net.from("a").send("b", purpose, Request::new(full_body(Bytes::new()))).await;
            assert!(response.is_err_and(|failed| failed.sent));
            assert_eq!(started.elapsed(), DEAD_AFTER, "{purpose:?}");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_slow_response_arrives_unless_the_peer_is_frozen() {
        let net = SimNetwork::new(Seed(1).rng("net"), Trace::begin(false));
        let process = SimProcess::seeded(1);
        let handler: Handler = Arc::new(|_| {
            Box::pin(async {
                sleep(3 * DEAD_AFTER).await;
                Response::new(Bytes::new().into())
            })
        });
        let host = Host { number: 1, server: Some((process.clone(), handler)), deaths: 0 };
        net.lock().sim_nodes.insert("b".into(), host);
        let append = || net.from("a").send("b", Purpose::Append, Request::new(full_body(Bytes::new())));

        assert!(append().await.is_ok());
        process.freeze();
        let started = tokio::time::Instant::now();
        assert!(append().await.is_err());
        assert_eq!(started.elapsed(), DEAD_AFTER);
    }
}
