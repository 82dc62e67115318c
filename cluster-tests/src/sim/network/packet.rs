//! The way of one request to its receiver, and of the response back.

use std::time::Duration;

use bytes::Bytes;
use campanile_raft::transport::network::{
    Body, Request, RequestFailed, Response, buffer_response, full_body,
};
use campanile_raft::transport::{KEEP_ALIVE, Purpose, path};
use campanile_server::peer::forward_frame;
use tokio::sync::oneshot;

use super::super::trace::digest;
use super::{Fate, Inner, SimNetwork};

/// After this time, the real transport closes a silent connection: it waits, sends a ping, and waits again. For a snapshot it
/// waits half a minute, which would only make runs longer.
const DEAD_AFTER: Duration = KEEP_ALIVE.saturating_mul(2);

/// A complete request.
#[derive(Clone)]
pub(super) struct Packet {
    pub(super) net: SimNetwork,
    pub(super) from: String,
    pub(super) to: String,
    pub(super) uri: String,
    pub(super) headers: Vec<(String, Vec<u8>)>,
    pub(super) body: Bytes,
    /// How often the sender's process had ended when the packet was sent.
    pub(super) deaths: u64,
}

/// Returns the timeout for a request. Snapshots and forwarded requests may take long while the connection is open.
pub(super) fn patience(purpose: Purpose) -> Duration {
    match purpose {
        Purpose::Snapshot | Purpose::Forward => Duration::from_secs(60),
        Purpose::Heartbeat | Purpose::Append | Purpose::Vote => DEAD_AFTER,
    }
}

pub(super) type ResponseSender = oneshot::Sender<Result<Response<Body>, RequestFailed>>;

impl Packet {
    /// Sends the packet. It is delivered even if the sender dies.
    pub(super) fn launch(self, purpose: Purpose, sender: ResponseSender) {
        let mut net = self.net.lock();
        let may_repeat = !matches!(purpose, Purpose::Forward | Purpose::Snapshot);
        let fate = net.fate(&self.from, &self.to, may_repeat);
        let numbers = [place(&net, &self.from), place(&net, &self.to), digest(&self.body)];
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
        tokio::time::sleep(delay).await;
        let door = self.net.lock().sim_nodes.get(&self.to).and_then(|sim_node| sim_node.door.clone());
        let Some((process, handler)) = door else {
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
                tokio::time::sleep(delay).await;
                drop(sender.send(Ok(response)));
            }
        }
    }

    fn way_back(&self, body: &Bytes, status: u16) -> Fate {
        let mut net = self.net.lock();
        let fate = net.fate(&self.to, &self.from, false);
        let numbers = [place(&net, &self.to), place(&net, &self.from), digest(body)];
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
    tokio::time::sleep(DEAD_AFTER).await;
    drop(sender);
}

fn place(net: &Inner, address: &str) -> u64 {
    net.sim_nodes.get(address).map_or(u64::MAX, |sim_node| sim_node.place)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::seed::Seed;
    use crate::sim::network::LinkConditions;
    use crate::sim::trace::Trace;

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
}
