//! The machine of a real worker, and its link to the nodes.
//!
//! Besides the faults of the nodes, a link has its own: responses that are delayed or never arrive, requests that a node
//! reads after their sender has given up, and periods in which no node can be reached. They end before the run becomes
//! quiet, so every worker reaches a quorum again.

use std::future::pending;
use std::io::{self, ErrorKind};
use std::ops::Range;
use std::time::Duration;

use axum::http::{Method, Request, Response};
use campanile_client::runtime::SimulatedHost;
use campanile_testkit::seed::Rng;
use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use parking_lot::Mutex;
use tokio::time::sleep;

use super::api_network::{ApiCall, ApiNetwork, Exchange};
use super::history::SimMillis;

/// Longer than any request. The worker has its own timeouts, and drops the request when one has passed.
const NO_TIMEOUT: Duration = Duration::from_secs(120);

/// The machine of one process of a worker.
pub(super) struct WorkerHost {
    /// The number of the worker among the clients.
    client: usize,
    process_id: u64,
    api_network: ApiNetwork,
    /// When the faults of single requests end.
    faulty_until: SimMillis,
    partitions: Vec<Range<SimMillis>>,
    rng: Mutex<Rng>,
}

/// What the link does to one request.
#[derive(Clone, Copy)]
enum LinkFault {
    None,
    ResponseDelayed(Duration),
    /// The connection stays open, and the response never arrives.
    ResponseSwallowed,
    /// The connection breaks at the worker, but stays open at the node, which reads the request after this time.
    ReadLate(Duration),
}

impl WorkerHost {
    pub(super) fn new(
        client: usize,
        api_network: ApiNetwork,
        mut rng: Rng,
        faulty_until: SimMillis,
        longest_partition: SimMillis,
    ) -> Self {
        let mut partitions = Vec::new();
        let mut from = api_network.moment();
        loop {
            from += 5_000 + rng.below(90_000);
            let to = from + 1_000 + rng.below(longest_partition - 1_000);
            if to >= faulty_until {
                break;
            }
            partitions.push(from..to);
            from = to;
        }
        Self {
            client,
            process_id: rng.next_u64(),
            api_network,
            faulty_until,
            partitions,
            rng: Mutex::new(rng),
        }
    }

    /// Keeps the partitions, but lets the requests between them succeed.
    pub(super) fn without_request_faults(self) -> Self {
        Self { faulty_until: 0, ..self }
    }

    pub(super) fn partitions(&self) -> &[Range<SimMillis>] {
        &self.partitions
    }

    /// Returns the address under which the worker knows the node with this number.
    pub(super) fn endpoint(node: usize) -> String {
        format!("http://machine:{}", 7700 + node)
    }

    async fn exchange(&self, request: Request<Vec<u8>>) -> io::Result<Response<Vec<u8>>> {
        self.unless_partitioned().await;
        let call = self.call_of(&request);
        let exchange = match self.draw_fault() {
            _ if request.method() == Method::GET => self.api_network.probe(call.node, &call.path).await,
            LinkFault::None => self.api_network.exchange(call, None).await,
            LinkFault::ResponseDelayed(delay) => {
                let exchange = self.api_network.exchange(call, None).await;
                sleep(delay).await;
                exchange
            }
            LinkFault::ResponseSwallowed => {
                self.api_network.exchange(call, None).await;
                pending().await
            }
            LinkFault::ReadLate(delay) => {
                let api_network = self.api_network.clone();
                tokio::spawn(async move {
                    sleep(delay).await;
                    api_network.exchange(call, None).await;
                });
                Exchange::Broken
            }
        };
        self.unless_partitioned().await;
        match exchange {
            Exchange::Complete(response) => {
                let head = Response::builder().status(response.status);
                let head = response.headers.iter().fold(head, |head, (name, value)| head.header(name, value));
                head.body(response.body).map_err(io::Error::other)
            }
            Exchange::Refused => Err(ErrorKind::ConnectionRefused.into()),
            Exchange::Broken => Err(ErrorKind::ConnectionReset.into()),
        }
    }

    /// Never returns during a partition, which drops packets without an error.
    async fn unless_partitioned(&self) {
        let now = self.api_network.moment();
        if self.partitions.iter().any(|partition| partition.contains(&now)) {
            pending().await
        }
    }

    fn draw_fault(&self) -> LinkFault {
        if self.api_network.moment() >= self.faulty_until {
            return LinkFault::None;
        }
        let mut rng = self.rng.lock();
        let delay = rng.between(Duration::from_millis(100), Duration::from_secs(12));
        match rng.below(100) {
            0..2 => LinkFault::ResponseDelayed(delay),
            2 => LinkFault::ResponseSwallowed,
            3..7 => LinkFault::ReadLate(delay),
            _ => LinkFault::None,
        }
    }

    fn call_of(&self, request: &Request<Vec<u8>>) -> ApiCall {
        let header = |name| request.headers().get(name)?.to_str().ok().map(str::to_owned);
        let method = ["GET", "POST", "PUT", "DELETE"].into_iter().find(|name| request.method() == *name);
        ApiCall {
            client: self.client,
            node: usize::from(request.uri().port_u16().expect("an endpoint has a port") - 7700),
            method: method.expect("a method of the API"),
            path: request.uri().path_and_query().expect("a request has a path").to_string(),
            key: header("idempotency-key"),
            body: serde_json::from_slice(request.body()).ok(),
            within: NO_TIMEOUT,
            prefer: header("prefer"),
            session: header("campanile-session"),
        }
    }
}

impl SimulatedHost for WorkerHost {
    fn send(&self, request: Request<Vec<u8>>) -> BoxFuture<'_, io::Result<Response<Vec<u8>>>> {
        self.exchange(request).boxed()
    }

    fn process_id(&self) -> String {
        format!("{:016x}", self.process_id)
    }
}

impl std::fmt::Debug for WorkerHost {
    fn fmt(&self, out: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(out, "WorkerHost({})", self.client)
    }
}
