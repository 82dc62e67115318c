//! The server side of the peer protocol. Decodes a request, calls openraft or a handler, and encodes the
//! response.
//!
//! Until Raft runs, every request except `hello` returns 503. `hello` also returns 503 until the data
//! directory has been read. An earlier response could let an empty peer bootstrap a second cluster.

pub(crate) mod history;
mod identity;

use std::future::Future;
use std::io;
use std::path::PathBuf;
use std::sync::{Arc, OnceLock, PoisonError, RwLock};
use std::time::Duration;
use tokio::time::Instant;

use bytes::Bytes;
use campanile_core::format::FormatVersion;
use campanile_core::id::{LogIndex, NodeId, Term};
use campanile_storage::CodecError;
use futures_util::future::BoxFuture;
use http_body_util::{BodyExt, Full, Limited};
use hyper::header::HeaderValue;
use hyper::{Request, Response, StatusCode};
use openraft::ReadPolicy;
use openraft::async_runtime::WatchReceiver;
use openraft::raft::AppendError;
use openraft::type_config::alias::SnapshotOf;
use tokio::sync::{Mutex, OwnedMutexGuard};

use crate::catch_up::CatchUp;
use crate::fatal::Fatal;
use crate::leader_contact::LeaderContact;
use crate::runtime;
use crate::snapshot::{ReceivedSnapshot, SnapshotData, SnapshotStore};
use crate::state_machine::Node;
use crate::tls::CertificateStore;
use crate::transport::auth::{ANY_NODE, AuthError, PeerAuth};
use crate::transport::certificate::PeerCertificate;
use crate::transport::client::{PeerClient, Target};
use crate::transport::digest::{self, DigestRequest};
use crate::transport::message::{self, JoinRequest, JoinResponse, ReadIndexResponse};
use crate::transport::network::{Body, FullResponse};
use crate::transport::peer_info::{Peers, WallClock};
use crate::transport::{Purpose, body_limit, path, snapshot_stream};
use crate::types::{Peer, TypeConfig, Vote};
use crate::view::AppliedState;

/// Handles the forwarded requests of other nodes.
pub type ForwardHandler = Arc<dyn Fn(Bytes) -> BoxFuture<'static, Bytes> + Send + Sync>;
/// Handles requests to join the cluster.
pub type JoinHandler = Arc<dyn Fn(JoinRequest) -> BoxFuture<'static, JoinResponse> + Send + Sync>;

/// The maximum duration of a request. Clients give up earlier, so this only ends requests without a waiting
/// client.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(30);

/// Handles the requests of peers, as far as the startup of this node allows.
pub struct PeerService {
    auth: Arc<PeerAuth>,
    clock: WallClock,
    tz: Option<HeaderValue>,
    own: Peer,
    has_no_identity: OnceLock<()>,
    services: OnceLock<Services>,
    forward: RwLock<Option<ForwardHandler>>,
    installing: Arc<Mutex<()>>,
    /// Held while the data directory is marked. A leader reports lost entries on each of its links.
    marking: Mutex<()>,
    /// The time of the last accepted append from a leader. For health only: openraft uses its own clock.
    last_leader_contact: std::sync::Mutex<Option<Instant>>,
    pub(crate) catch_up: CatchUp,
    max_format: FormatVersion,
    certificates: Option<Arc<CertificateStore>>,
    /// When a request from a non-member was last logged.
    warned_at: std::sync::Mutex<Option<Instant>>,
}

/// The parts that exist once openraft runs.
pub(crate) struct Services {
    pub(crate) raft: Node,
    pub(crate) snapshots: SnapshotStore,
    pub(crate) leader_contact: Arc<LeaderContact>,
    pub(crate) view: Arc<AppliedState>,
    pub(crate) join: JoinHandler,
    pub(crate) fatal: Fatal,
    pub(crate) peers: Arc<Peers>,
    pub(crate) client: Arc<PeerClient>,
    pub(crate) data: PathBuf,
}

/// An error response: its status and text.
struct RpcError(StatusCode, String);

impl RpcError {
    fn not_yet() -> Self {
        Self(StatusCode::SERVICE_UNAVAILABLE, "this node is not ready".into())
    }

    fn failed(error: &dyn std::error::Error) -> Self {
        Self(StatusCode::INTERNAL_SERVER_ERROR, error.to_string())
    }
}

impl From<CodecError> for RpcError {
    fn from(error: CodecError) -> Self {
        Self(StatusCode::BAD_REQUEST, error.to_string())
    }
}

impl PeerService {
    /// Returns a service that rejects all requests. Responses contain the time of `clock`, and the version of
    /// the tz data if it is known.
    pub fn new(auth: Arc<PeerAuth>, clock: WallClock, tz: Option<&str>, own: Peer) -> Self {
        Self {
            auth,
            clock,
            tz: tz.and_then(|version| HeaderValue::from_str(version).ok()),
            own,
            has_no_identity: OnceLock::new(),
            services: OnceLock::new(),
            forward: RwLock::default(),
            installing: Arc::default(),
            marking: Mutex::default(),
            last_leader_contact: std::sync::Mutex::default(),
            catch_up: CatchUp::default(),
            max_format: FormatVersion::NEWEST,
            certificates: None,
            warned_at: std::sync::Mutex::default(),
        }
    }

    /// Sets the newest format version that responses report as readable.
    #[must_use]
    pub fn with_max_format_version(self, max_format: FormatVersion) -> Self {
        Self { max_format, ..self }
    }

    /// Sets the certificates of this node. Responses report when they expire.
    #[must_use]
    pub fn with_certificates(self, certificates: Option<Arc<CertificateStore>>) -> Self {
        Self { certificates, ..self }
    }

    /// Returns the time since the last contact with a leader.
    pub fn time_since_leader(&self) -> Option<Duration> {
        let last_contact = *self.last_leader_contact.lock().unwrap_or_else(PoisonError::into_inner);
        last_contact.map(|at| at.elapsed())
    }

    /// Marks the data directory as read and empty. `hello` reports this from now on.
    pub fn set_no_identity(&self) {
        // A second call changes nothing.
        let _ = self.has_no_identity.set(());
    }

    /// Accepts all requests, because openraft runs now.
    pub(crate) fn open(&self, services: Services) {
        let first = self.services.set(services);
        assert!(first.is_ok(), "a node starts only once");
    }

    /// Sets the handler of forwarded requests. `None` rejects them.
    pub fn set_forward_handler(&self, handler: Option<ForwardHandler>) {
        *self.forward.write().unwrap_or_else(PoisonError::into_inner) = handler;
    }

    pub async fn handle(&self, request: Request<Body>) -> FullResponse {
        let (checked, is_hello) = (self.authenticate(&request), request.uri().path() == path::HELLO);
        let result = match checked {
            Ok(()) => tokio::time::timeout(self.timeout(request.uri().path()), self.enter(request))
                .await
                .unwrap_or_else(|_| Err(RpcError(StatusCode::GATEWAY_TIMEOUT, "it timed out".into()))),
            Err(refusal) => Err(refusal),
        };
        let (status, body) = match result {
            Ok(body) => (StatusCode::OK, body),
            Err(RpcError(status, why)) => (status, why.into()),
        };
        let mut response = Response::new(Full::new(body));
        *response.status_mut() = status;
        self.add_headers(response.headers_mut());
        if let Some(services) = self.services.get() {
            services.report_log(response.headers_mut(), is_hello);
        }
        response
    }

    /// Checks the headers of a request. On a connection with TLS, the certificate must be that of the sender.
    fn authenticate(&self, request: &Request<Body>) -> Result<(), RpcError> {
        let from = self.auth.authenticate(request.headers());
        if matches!(request.uri().path(), path::APPEND | path::SNAPSHOT | path::REVERTED)
            && matches!(from, Ok(_) | Err(AuthError::OtherNode | AuthError::Foreign(_)))
        {
            self.check_only_leader()?;
        }
        self.log_non_member(from, request.headers());
        // The sender takes `OtherNode` to mean that the data is lost, so do not say that before the data directory is
        // read.
        if from == Err(AuthError::OtherNode) && self.auth.node() == ANY_NODE {
            self.has_no_identity.get().ok_or_else(RpcError::not_yet)?;
        }
        let from = from.map_err(|refusal| RpcError(refusal.status(), refusal.to_string()))?;
        let Some(certificate) = request.extensions().get::<Arc<PeerCertificate>>() else { return Ok(()) };
        // A forwarded request states which user sent it. A removed node, or one that never joined, could claim to be
        // any user.
        if request.uri().path() == path::FORWARD && self.address_of(from).is_none() {
            let reason = format!("node {from} is not a member of the cluster");
            return Err(RpcError(StatusCode::FORBIDDEN, reason));
        }
        let checked = certificate.check_sender(from, || self.address_of(from));
        checked.map_err(|reason| RpcError(StatusCode::FORBIDDEN, reason))
    }

    fn timeout(&self, path: &str) -> Duration {
        match path {
            // A large snapshot takes hours on a slow link. Each chunk has its own timeout.
            path::SNAPSHOT => Duration::MAX,
            // The handler enforces the deadline of the request, which is minutes for a large set of schedules.
            path::FORWARD => Duration::from_secs(900),
            _ => REQUEST_TIMEOUT,
        }
    }

    async fn enter(&self, request: Request<Body>) -> Result<Bytes, RpcError> {
        let path = request.uri().path().to_owned();
        if path == path::SNAPSHOT {
            return self.snapshot(request.into_body()).await;
        }
        let body = Limited::new(request.into_body(), body_limit(&path)).collect().await;
        let body =
            body.map_err(|error| RpcError(StatusCode::PAYLOAD_TOO_LARGE, error.to_string()))?.to_bytes();
        match path.as_str() {
            path::HELLO => self.hello(),
            path::FORWARD => self.forwarded(body).await,
            path::JOIN => Ok(message::encode(&(self.services()?.join)(message::decode(&body)?).await)),
            path::READ_INDEX => Ok(message::encode(&read_index(self.raft()?).await)),
            path::LEDGER_END => self.ledger_end(message::decode(&body)?).await,
            path::APPEND => self.append(body).await,
            path::SNAPSHOT_OFFER => self.snapshot_offer(&body).await,
            path::REVERTED => self.reverted(message::decode(&body)?).await,
            path::VOTE => self.vote(&body).await,
            path::PRE_VOTE => self.pre_vote(&body).await,
            path::TRANSFER => self.transfer(&body).await,
            _ => Err(RpcError(StatusCode::NOT_FOUND, "unknown path".into())),
        }
    }

    fn services(&self) -> Result<&Services, RpcError> {
        self.services.get().ok_or_else(RpcError::not_yet)
    }

    fn raft(&self) -> Result<&Node, RpcError> {
        self.services().map(|services| &services.raft)
    }

    fn own_vote(&self) -> Result<Vote, RpcError> {
        Ok(self.raft()?.server_metrics().borrow_watched().vote)
    }

    async fn forwarded(&self, body: Bytes) -> Result<Bytes, RpcError> {
        let handler = self.forward.read().unwrap_or_else(PoisonError::into_inner).clone();
        let handler = handler.ok_or_else(RpcError::not_yet)?;
        Ok(handler(body).await)
    }

    async fn ledger_end(&self, call: DigestRequest) -> Result<Bytes, RpcError> {
        let reader = self.services()?.snapshots.reader();
        let read = runtime::blocking(move || digest::respond(&reader, call)).await;
        let response =
            read.map_err(|error| RpcError::failed(&error))?.map_err(|error| RpcError::failed(&error))?;
        Ok(message::encode(&response))
    }

    async fn append(&self, body: Bytes) -> Result<Bytes, RpcError> {
        let request = message::append(body)?;
        let (services, received, term) =
            (self.services()?, Instant::now(), Term(request.vote.leader_id.term));
        let entries = request.entries.iter().map(|entry| entry.log_id);
        let ids: Vec<_> =
            request.prev_log_id.into_iter().chain(request.leader_commit).chain(entries).collect();
        services.check_history(&request.vote, ids).await?;
        // A new leader knows how much is committed only after it has committed an entry of its own.
        let commit = request.leader_commit.filter(|id| id.leader_id.term == term.0);
        let response = call_raft(services.raft.append_entries(request)).await?;
        // A rejected append came from a deposed leader.
        if !matches!(response, Err(AppendError::HigherVote(_))) {
            *self.last_leader_contact.lock().unwrap_or_else(PoisonError::into_inner) = Some(received);
            services.leader_contact.record(term, received);
            if let Some(commit) = commit {
                self.catch_up.record_commit(LogIndex(commit.index), received, services.view.applied());
            }
        }
        Ok(message::append_response_bytes(&response))
    }

    async fn vote(&self, body: &[u8]) -> Result<Bytes, RpcError> {
        let request = message::vote(body, &self.own_vote()?)?;
        Ok(message::vote_response_bytes(&call_raft(self.raft()?.vote(request)).await?))
    }

    async fn pre_vote(&self, body: &[u8]) -> Result<Bytes, RpcError> {
        let request = message::vote(body, &self.own_vote()?)?;
        // If two nodes ask each other at the same moment, both would become candidates, and neither would win. That is
        // likely over a long distance. The lower id goes first.
        let rival = request.vote.leader_id.voted_for;
        let contact = self.services()?.peers.get(NodeId(rival)).contact;
        if let Some(((sent, own_log), round_trip)) = contact.pre_vote.zip(contact.round_trip())
            && sent.elapsed() < round_trip
            && self.auth.node() < rival
            && own_log >= request.last_log_id
        {
            return Err(RpcError(StatusCode::SERVICE_UNAVAILABLE, "this node asks for votes too".into()));
        }
        Ok(message::vote_response_bytes(&call_raft(self.raft()?.pre_vote(request)).await?))
    }

    async fn transfer(&self, body: &[u8]) -> Result<Bytes, RpcError> {
        let request = message::transfer(body)?;
        Ok(message::transfer_response_bytes(&call_raft(self.raft()?.handle_transfer_leader(request)).await?))
    }

    /// Locks the received files. Only one snapshot may arrive at a time, because a second one would replace those of the first.
    fn lock_received_files(&self) -> Result<OwnedMutexGuard<()>, RpcError> {
        let locked = Arc::clone(&self.installing).try_lock_owned();
        locked.map_err(|_| RpcError(StatusCode::SERVICE_UNAVAILABLE, "another snapshot arrives".into()))
    }

    /// Tells the leader which rows of its snapshot this node has already.
    async fn snapshot_offer(&self, body: &[u8]) -> Result<Bytes, RpcError> {
        let [base, end] = message::heads(body)?[..] else {
            return Err(RpcError(StatusCode::BAD_REQUEST, "an offer has two heads".into()));
        };
        let (snapshots, install_lock) = (self.services()?.snapshots.clone(), self.lock_received_files()?);
        let read = runtime::blocking(move || {
            let _install_lock = install_lock;
            snapshots.resume_points(base, end)
        });
        let heads = read
            .await
            .map_err(|error| RpcError::failed(&error))?
            .map_err(|error| RpcError::failed(&error))?;
        Ok(message::heads_bytes(&heads))
    }

    /// Removes the rows of an interrupted transfer, unless a snapshot is arriving.
    pub(crate) fn discard_received_rows(&self) {
        let (Ok(services), Ok(install_lock)) = (self.services(), self.lock_received_files()) else { return };
        let snapshots = services.snapshots.clone();
        runtime::blocking(move || {
            let _install_lock = install_lock;
            if let Err(error) = snapshots.discard_received_rows() {
                tracing::warn!(%error, "cannot remove the rows of an interrupted snapshot transfer");
            }
        });
    }

    async fn snapshot(&self, body: Body) -> Result<Bytes, RpcError> {
        let (services, install_lock) = (self.services()?, self.lock_received_files()?);
        self.catch_up.begin_snapshot();
        let installed = match snapshot_stream::receive(body, services.snapshots.clone(), install_lock).await {
            Ok((vote, incoming)) => services.install(vote, incoming).await,
            Err(error) if error.kind() == io::ErrorKind::ConnectionAborted => {
                self.catch_up.interrupt_snapshot(&error.to_string());
                return Err(RpcError::failed(&error));
            }
            Err(error) => Err(RpcError::failed(&error)),
        };
        self.catch_up.end_snapshot(installed.as_ref().err().map(|RpcError(_, why)| why.as_str()));
        installed
    }
}

impl Services {
    async fn install(&self, vote: Vote, incoming: ReceivedSnapshot) -> Result<Bytes, RpcError> {
        self.check_history(&vote, incoming.header.last).await?;
        let snapshot = SnapshotOf::<TypeConfig, SnapshotData> {
            meta: incoming.header.meta(),
            snapshot: SnapshotData::Incoming(Box::new(incoming)),
        };
        let response = call_raft(self.raft.install_full_snapshot(vote, snapshot)).await?;
        Ok(message::snapshot_response_bytes(&response))
    }
}

impl std::fmt::Debug for PeerService {
    fn fmt(&self, out: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        out.debug_struct("PeerService").field("auth", &self.auth).finish_non_exhaustive()
    }
}

/// Awaits a call to openraft, which fails if openraft has stopped.
async fn call_raft<T, E: std::error::Error>(call: impl Future<Output = Result<T, E>>) -> Result<T, RpcError> {
    call.await.map_err(|error| RpcError::failed(&error))
}

/// Returns the index that a node must have applied before a linearizable read. Confirms the leadership with a
/// quorum. Does not use a leader lease, because a process that was paused could then read outdated data.
pub async fn read_index(raft: &Node) -> ReadIndexResponse {
    match raft.get_read_log_id(ReadPolicy::ReadIndex).await {
        Ok((read_log_id, _)) => ReadIndexResponse::At(read_log_id.index()),
        Err(error) if error.forward_to_leader().is_some() => ReadIndexResponse::NotLeader,
        Err(error) => ReadIndexResponse::NoQuorum(error.to_string()),
    }
}

/// Asks another node for its [`read_index`].
pub(crate) async fn ask_read_index(
    client: &PeerClient,
    target: &Target,
    timeout: Duration,
) -> ReadIndexResponse {
    let response = client.request(target, Purpose::Forward, path::READ_INDEX, Bytes::new(), timeout).await;
    let decoded = |body: Bytes| message::decode(&body).map_err(|error| error.to_string());
    response.map_err(|error| error.to_string()).and_then(decoded).unwrap_or_else(ReadIndexResponse::NoQuorum)
}

#[cfg(test)]
mod tests;
