//! A network and a log writer for tests in paused time. That time would jump ahead while a task waits for a socket, or
//! for a thread that tokio does not know.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use campanile_raft::runtime;
use campanile_raft::transport::Purpose;
use campanile_raft::transport::handshake::Credentials;
use campanile_raft::transport::network::{
    Body, FullResponse, Handler, Listener, Network, Request, RequestFailed, Response, buffer_response,
};
use campanile_storage::StorageError;
use campanile_storage::log::{Limits, Log, LogStore};
use futures_util::future::BoxFuture;
use tokio::net::TcpListener;
use tokio::runtime::{Handle, RuntimeFlavor};
use tokio::sync::{Notify, mpsc, oneshot};
use tokio::task::JoinSet;
use tokio_util::sync::CancellationToken;

/// Without any latency, a request that is repeated at once would keep the time from advancing.
const LATENCY: Duration = Duration::from_millis(1);

type Call = (Request<Body>, oneshot::Sender<FullResponse>);

thread_local! {
    /// The nodes of the test on this thread, by address.
    static NODES: RefCell<BTreeMap<String, mpsc::Sender<Call>>> = RefCell::default();
}

/// Returns true in a test with `start_paused`, which has only one thread.
pub fn is_time_paused() -> bool {
    Handle::current().runtime_flavor() == RuntimeFlavor::CurrentThread
}

/// Delivers requests to the listeners of this test. It has no handshake.
pub struct MemoryNetwork;

impl Network for MemoryNetwork {
    fn send(
        &self,
        address: &str,
        purpose: Purpose,
        request: Request<Body>,
    ) -> BoxFuture<'static, Result<Response<Body>, RequestFailed>> {
        let node = NODES.with_borrow(|nodes| nodes.get(address).cloned());
        Box::pin(async move {
            // A blocking task writes a snapshot, and time stands still until that has ended.
            if purpose != Purpose::Snapshot {
                tokio::time::sleep(LATENCY).await;
            }
            let refused = || RequestFailed { sent: false, why: "connection refused".into() };
            let (respond, response) = oneshot::channel();
            node.ok_or_else(refused)?.send((request, respond)).await.map_err(|_| refused())?;
            let response =
                response.await.map_err(|_| RequestFailed { sent: true, why: "connection reset".into() })?;
            Ok(buffer_response(response).await.1)
        })
    }
}

/// The port of a node.
pub enum PeerListener {
    Socket(TcpListener),
    Memory(mpsc::Receiver<Call>),
}

impl PeerListener {
    pub async fn bind(address: &str) -> std::io::Result<Self> {
        if !is_time_paused() {
            return TcpListener::bind(address).await.map(Self::Socket);
        }
        let (node, calls) = mpsc::channel(1);
        NODES.with_borrow_mut(|nodes| nodes.insert(address.to_owned(), node));
        Ok(Self::Memory(calls))
    }
}

impl Listener for PeerListener {
    fn serve(
        self: Box<Self>,
        credentials: Credentials,
        handler: Handler,
        stop: CancellationToken,
    ) -> BoxFuture<'static, ()> {
        match *self {
            Self::Socket(socket) => Box::new(socket).serve(credentials, handler, stop),
            Self::Memory(calls) => Box::pin(serve(calls, handler, stop)),
        }
    }
}

async fn serve(mut calls: mpsc::Receiver<Call>, handler: Handler, stop: CancellationToken) {
    let mut requests = JoinSet::new();
    while let Some(Some((request, mut respond))) = stop.run_until_cancelled(calls.recv()).await {
        let response = handler(request);
        runtime::spawn_into(&mut requests, async move {
            tokio::select! {
                response = response => drop(respond.send(response)),
                () = respond.closed() => {}
            }
        });
    }
    requests.shutdown().await;
}

/// Starts a log whose writer is a task.
pub fn start_log(store: Box<dyn LogStore>, limits: Limits) -> Result<Log, StorageError> {
    let (log, mut writer) = Log::without_thread(store, limits)?;
    let work = Arc::new(Notify::new());
    let waker = Arc::clone(&work);
    writer.set_waker(Box::new(move || waker.notify_one()));
    tokio::spawn(async move {
        while !writer.is_finished() {
            if writer.has_work() {
                writer.run_once();
            } else {
                work.notified().await;
            }
        }
    });
    Ok(log)
}

/// Lets all other tasks run until they wait, so that the writer of a closed log has released its files.
pub async fn run_until_idle() {
    tokio::time::sleep(Duration::from_millis(1)).await;
}
