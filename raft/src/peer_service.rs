//! The server side of the peer protocol. Decodes a request, calls openraft or a handler, and encodes the
//! response.
//!
//! Until Raft runs, every request except `hello` returns 503. `hello` also returns 503 until the data
//! directory has been read. An earlier response could let an empty peer bootstrap a second cluster.
//!
//! Every response reports the identity of this node in its headers. The service also stops this node if a request shows
//! that its log contradicts that of its leader, that it has lost an entry that it acknowledged, or that it has created a
//! second cluster by mistake.

use std::future::Future;
use std::io;
use std::path::PathBuf;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use bytes::Bytes;
use campanile_core::primitives::format::FormatVersion;
use campanile_core::primitives::id::{LogIndex, NodeId, Term};
use campanile_core::state::FIRST_JOINED_NODE;
use campanile_storage::CodecError;
use futures_util::future::BoxFuture;
use http_body_util::{BodyExt, Full, Limited};
use hyper::header::HeaderValue;
use hyper::{HeaderMap, Request, Response, StatusCode};
use openraft::ReadPolicy;
use openraft::async_runtime::WatchReceiver;
use openraft::raft::AppendError;
use openraft::type_config::alias::SnapshotOf;
use parking_lot::RwLock;
use tokio::sync::{Mutex, OwnedMutexGuard};
use tokio::time::Instant;

use crate::catch_up::CatchUp;
use crate::consistency::ConsistencyChecker;
use crate::fatal::Fatal;
use crate::leader_contact::LeaderContact;
use crate::progress::Progress;
use crate::runtime::watch;
use crate::snapshot::{ReceivedSnapshot, SnapshotData, SnapshotStore};
use crate::state_machine::Node;
use crate::tls::CertificateStore;
use crate::transport::auth::{self, ANY_NODE, AuthError, PeerAuth};
use crate::transport::certificate::PeerCertificate;
use crate::transport::client::{PeerClient, Target};
use crate::transport::digest::{self, DigestRequest};
use crate::transport::message::{self, Hello, JoinRequest, JoinResponse, MemberForm, ReadIndexResponse};
use crate::transport::network::{Body, FullResponse};
use crate::transport::peer_info::{Peers, WallClock};
use crate::transport::{Purpose, body_limit, path, snapshot_stream};
use crate::types::{LogId, Peer, TypeConfig, Vote};
use crate::view::AppliedState;
use crate::{quarantine, runtime};

/// The maximum duration of a request. Clients give up earlier, so this only ends requests without a waiting
/// client. An append can wait for two writes of a very slow disk.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(120);

/// The minimum time between two log lines about requests from non-members.
const WARN_EVERY: Duration = Duration::from_secs(60);

/// How long this node waits for a second leader of the same term to confirm its quorum. After a timeout, it checks again
/// at the next request of that leader.
const RIVAL_TIMEOUT: Duration = Duration::from_secs(5);

/// Handles the forwarded requests of other nodes.
pub type ForwardHandler = Arc<dyn Fn(Bytes) -> BoxFuture<'static, Bytes> + Send + Sync>;
/// Handles requests to join the cluster.
pub type JoinHandler = Arc<dyn Fn(JoinRequest) -> BoxFuture<'static, JoinResponse> + Send + Sync>;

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
    last_leader_contact: parking_lot::Mutex<Option<Instant>>,
    pub(crate) catch_up: CatchUp,
    /// The last sample of this node.
    pub(crate) progress: watch::Sender<Progress>,
    max_format: FormatVersion,
    certificates: Option<Arc<CertificateStore>>,
    /// When a request from a non-member was last logged.
    warned_at: parking_lot::Mutex<Option<Instant>>,
}

/// The parts that exist once openraft runs.
pub(crate) struct Services {
    pub(crate) raft: Node,
    pub(crate) snapshots: SnapshotStore,
    pub(crate) leader_contact: Arc<LeaderContact>,
    pub(crate) view: Arc<AppliedState>,
    pub(crate) consistency: Arc<ConsistencyChecker>,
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
            last_leader_contact: parking_lot::Mutex::default(),
            catch_up: CatchUp::default(),
            progress: watch::Sender::new(Progress::default()),
            max_format: FormatVersion::NEWEST,
            certificates: None,
            warned_at: parking_lot::Mutex::default(),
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
        let last_contact = *self.last_leader_contact.lock();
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
        *self.forward.write() = handler;
    }

    pub async fn handle(&self, request: Request<Body>) -> FullResponse {
        let (checked, is_hello) = (self.authenticate(&request), request.uri().path() == path::HELLO);
        let result = match checked {
            Ok(()) => tokio::time::timeout(self.timeout(request.uri().path()), Box::pin(self.enter(request)))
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
            return Box::pin(self.snapshot(request.into_body())).await;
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
            path::REPLICA_SUMMARY => Ok(message::encode(&self.services()?.consistency.summary())),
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
        let handler = self.forward.read().clone();
        let handler = handler.ok_or_else(RpcError::not_yet)?;
        Ok(handler(body).await)
    }

    async fn ledger_end(&self, call: DigestRequest) -> Result<Bytes, RpcError> {
        let reader = self.services()?.snapshots.reader();
        let view = Arc::clone(&self.services()?.view);
        let read = runtime::blocking(move || digest::respond(&reader, &view, call)).await;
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
            *self.last_leader_contact.lock() = Some(received);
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

    /// Locks the received files. Only one snapshot may arrive at a time, because a second one would replace those of
    /// the first.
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

    /// Removes the rows of a snapshot that was not installed, unless a snapshot is arriving.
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
            Ok((vote, incoming)) => {
                let response = services.install(vote, incoming).await;
                // If it was declined, its links would keep the segments that retention deletes.
                self.discard_received_rows();
                response
            }
            Err(error) if error.kind() == io::ErrorKind::ConnectionAborted => {
                self.catch_up.interrupt_snapshot(&error.to_string());
                return Err(RpcError::failed(&error));
            }
            Err(error) => Err(RpcError::failed(&error)),
        };
        self.catch_up.end_snapshot(installed.as_ref().err().map(|RpcError(_, why)| why.as_str()));
        installed
    }

    /// Returns the addresses by which peers know this node: the one in its configuration and the one in the
    /// membership. They differ after `peer.advertise` was changed.
    pub fn addresses(&self) -> Vec<String> {
        let known = self.address_of(self.auth.node());
        known.into_iter().chain([self.own.peer_address.clone()]).collect()
    }

    /// Returns the address of a node in the membership.
    pub(crate) fn address_of(&self, node: u64) -> Option<String> {
        let metrics = self.services.get()?.raft.server_metrics();
        let metrics = metrics.borrow_watched();
        let peer = metrics.membership_config.membership().get_node(&node);
        peer.map(|peer| peer.peer_address.clone())
    }

    /// Stops this node if it has created a cluster alone, and a leader of the same cluster name replicates to its
    /// address. That happens if it started with an empty disk and no configured peers, although the cluster already
    /// existed.
    fn check_only_leader(&self) -> Result<(), RpcError> {
        let Some(services) = self.services.get() else { return Ok(()) };
        let is_alone = {
            let metrics = services.raft.server_metrics();
            let metrics = metrics.borrow_watched();
            // Entry 0 is the first membership. A member that was added or removed has changed it.
            let (stored, own) = (&metrics.membership_config, self.auth.node());
            stored.log_id().is_some_and(|id| id.index == 0)
                && stored.membership().nodes().map(|(node, _)| *node).eq([own])
        };
        if !is_alone {
            return Ok(());
        }
        services.fatal.stop(
            "this node has created a cluster, but another leader replicates to its address: write all nodes into \
             cluster.peers, and start it with an empty data directory",
        );
        Err(RpcError(StatusCode::MISDIRECTED_REQUEST, "this node has created another cluster".into()))
    }

    /// Logs a request from another cluster, or from a copy of this node.
    fn log_non_member(&self, from: Result<u64, AuthError>, headers: &HeaderMap) {
        let address = || auth::text(headers, &auth::FROM_ADDRESS).unwrap_or_default();
        let is_copy =
            |from| from != ANY_NODE && from == self.auth.node() && address() != self.own.peer_address;
        let why = match from {
            Err(AuthError::Foreign(mismatch)) => mismatch.to_string(),
            Ok(from) if is_copy(from) => "it has a copy of the data of this node".to_owned(),
            _ => return,
        };
        let mut warned_at = self.warned_at.lock();
        if warned_at.is_none_or(|at| at.elapsed() >= WARN_EVERY) {
            *warned_at = Some(Instant::now());
            tracing::error!(address = address(), why, "a node that is not a member contacts this one");
        }
    }

    /// Adds the headers that every response has.
    fn add_headers(&self, headers: &mut HeaderMap) {
        self.auth.ids().add_headers(headers, None);
        headers.insert(auth::CLOCK, (self.clock)().as_millis().into());
        headers.insert(auth::NODE, self.auth.node().into());
        if let Some(tz) = &self.tz {
            headers.insert(auth::TZ, tz.clone());
        }
        let write_latency = self.progress.borrow().write_latency.as_millis();
        headers.insert(auth::WRITE_LATENCY, u64::try_from(write_latency).unwrap_or(u64::MAX).into());
        headers.insert(auth::MAX_FORMAT_VERSION, self.max_format.0.into());
        if let Some(services) = self.services.get() {
            headers.insert(auth::FORMAT_VERSION, services.view.machine().format_level().0.into());
        }
        if let Some(certificates) = &self.certificates {
            headers.insert(auth::CERTIFICATE_EXPIRES_AT, certificates.expires_at().as_millis().into());
        }
    }

    fn hello(&self) -> Result<Bytes, RpcError> {
        if let Some(services) = self.services.get() {
            return Ok(message::encode(&self.own_hello(&services.raft)));
        }
        self.has_no_identity.get().ok_or_else(RpcError::not_yet)?;
        // The response below would let empty peers become founders.
        if let Some(member) = self.auth.misdirected_by() {
            let why = format!("this node waits to join the cluster of {member}");
            return Err(RpcError(StatusCode::SERVICE_UNAVAILABLE, why));
        }
        let peer = (&self.own).into();
        Ok(message::encode(&Hello {
            peer,
            node: None,
            initialised: false,
            leader: None,
            members: Vec::new(),
        }))
    }

    fn own_hello(&self, raft: &Node) -> Hello {
        let metrics = raft.server_metrics();
        let metrics = metrics.borrow_watched();
        let membership = metrics.membership_config.membership();
        let voters: Vec<u64> = membership.voter_ids().collect();
        let members = membership.nodes().map(|(node, peer)| MemberForm {
            node: *node,
            peer: peer.into(),
            voter: voters.contains(node),
        });
        Hello {
            peer: (&self.own).into(),
            node: Some(self.auth.node()),
            // A node that has joined may not have received a membership yet.
            initialised: !voters.is_empty() || self.auth.node() >= FIRST_JOINED_NODE,
            leader: metrics.current_leader,
            members: members.collect(),
        }
    }

    /// Handles the report of a leader that this node has lost the entry at `index`.
    async fn reverted(&self, index: u64) -> Result<Bytes, RpcError> {
        let services = self.services()?;
        let _marking = self.marking.lock().await;
        let last = services.raft.data_metrics().borrow_watched().last_log.map(|id| id.index);
        if last < Some(index) && services.fatal.reason().is_none() {
            let why = format!(
                "the log of this node went back: it has acknowledged entry {index}, but ends at {}; it was probably \
                 started from an old copy of its data",
                last.unwrap_or_default()
            );
            let (data, text) = (services.data.clone(), why.clone());
            match runtime::blocking(move || quarantine::mark_damaged(&data, quarantine::REVERTED, &text))
                .await
            {
                Ok(Ok(())) => {
                    services.fatal.stop(format!("{why}; it joins under a new id at its next start"))
                }
                _ => {
                    services.fatal.stop_for_operator(format!("{why}; start it with an empty data directory"))
                }
            }
        }
        Ok(Bytes::new())
    }
}

impl Services {
    async fn install(&self, vote: Vote, incoming: ReceivedSnapshot) -> Result<Bytes, RpcError> {
        self.check_history(&vote, incoming.header.last).await?;
        if let Some(index) = incoming.contradiction {
            // Even if the sender is right, the data is not overwritten: this node stops, and moves it aside.
            self.consistency.ask_majority(index, incoming.header.membership.membership()).await;
            let why = format!("its ledger differs from that of this node at entry {index}");
            return Err(RpcError(StatusCode::CONFLICT, why));
        }
        let snapshot = SnapshotOf::<TypeConfig, SnapshotData> {
            meta: incoming.header.meta(),
            snapshot: SnapshotData::Incoming(Box::new(incoming)),
        };
        let response = call_raft(self.raft.install_full_snapshot(vote, snapshot)).await?;
        Ok(message::snapshot_response_bytes(&response))
    }

    /// Adds the end of the log to a response, and with `with_kept` also the last entry that is both committed and
    /// durable.
    fn report_log(&self, headers: &mut HeaderMap, with_kept: bool) {
        let (last, committed) = {
            let metrics = self.raft.data_metrics();
            let metrics = metrics.borrow_watched();
            (metrics.last_log, metrics.local_committed)
        };
        headers.insert(auth::LOG_END, last.map_or(0, |id| id.index).into());
        let flushed = with_kept.then(|| self.raft.watch_log_progress().get()?.last_log_id).flatten();
        // Entries of an earlier term may be those that the leader replaces.
        if let Some((flushed, committed)) =
            flushed.zip(committed).filter(|(it, committed)| it.leader_id >= committed.leader_id)
        {
            headers.insert(auth::LOG_KEPT, flushed.index.min(committed.index).into());
        }
    }

    /// Stops this node if the leader with this vote lacks an entry that this node knows to be committed. `ids` are
    /// entries in the log of the leader. Raft rules this out as long as no disk loses what it has acknowledged, but a
    /// node that is started from an old copy of its data breaks that, and openraft notices it only in debug builds.
    async fn check_history(&self, vote: &Vote, ids: impl IntoIterator<Item = LogId>) -> Result<(), RpcError> {
        let (own, committed) = {
            let metrics = self.raft.metrics();
            let metrics = metrics.borrow_watched();
            (metrics.vote, metrics.local_committed)
        };
        if are_rivals(&own, vote) {
            // The followers of both leaders get here. Only those that are a minority stop.
            if self.has_majority(vote.leader_id.voted_for).await {
                stop_ahead_of_leader(&self.fatal, committed.map_or(0, |id| id.index));
            }
        } else {
            // A deposed leader may lack entries that were committed after its term.
            let is_current = vote.leader_id.term >= own.leader_id.term;
            let Some(committed) = committed.filter(|_| is_current) else { return Ok(()) };
            if ids.into_iter().all(|id| can_share_log(id, committed)) {
                return Ok(());
            }
            stop_ahead_of_leader(&self.fatal, committed.index);
        }
        Err(RpcError(StatusCode::SERVICE_UNAVAILABLE, "the logs contradict each other".into()))
    }

    async fn has_majority(&self, leader: u64) -> bool {
        let peer = self.raft.server_metrics().borrow_watched().membership_config.get_node(&leader).cloned();
        let Some(target) = peer.map(|peer| Target { address: peer.peer_address, node: leader }) else {
            return false;
        };
        let response = ask_read_index(&self.client, &target, RIVAL_TIMEOUT).await;
        matches!(response, ReadIndexResponse::At(_))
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

/// Stops this node, because its leader lacks entries up to `index` that it has applied.
pub(crate) fn stop_ahead_of_leader(fatal: &Fatal, index: u64) {
    fatal.stop_for_operator(format!(
        "the leader lacks entries up to {index} that this node has applied: most nodes were started from old copies of \
         their data, and confirmed writes are missing there; keep a copy of this data directory, which has them, and \
         start this node with an empty one"
    ));
}

/// Returns true if two nodes were elected in one term, because a voter has forgotten its vote. Their entries have equal
/// ids.
fn are_rivals(one: &Vote, other: &Vote) -> bool {
    (one.committed && other.committed)
        && one.leader_id.term == other.leader_id.term
        && one.leader_id.voted_for != other.leader_id.voted_for
}

/// Returns true if both entries can be in the same log, in which terms never decrease.
fn can_share_log(one: LogId, other: LogId) -> bool {
    let terms = one.leader_id.term.cmp(&other.leader_id.term);
    terms.is_eq() || terms == one.index.cmp(&other.index)
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]

    use std::path::Path;
    use std::sync::atomic::{AtomicBool, Ordering};

    use campanile_core::machine::command::{Operation, Tick};
    use campanile_core::primitives::time::Timestamp;
    use campanile_storage::log::Log;
    use openraft::raft::AppendEntriesRequest;
    use tokio::net::TcpListener;
    use tokio::time::timeout;

    use super::*;
    use crate::transport::client::CallError;
    use crate::transport::peer_info::Transfer;
    use crate::types::log_id;
    use crate::{Consensus, Options};

    const DEADLINE: Duration = Duration::from_secs(60);

    #[test]
    fn a_later_entry_of_one_log_never_has_an_earlier_term() {
        for (term, index, fits) in [
            (2, 5, true),
            (2, 15, true),
            (1, 9, true),
            (3, 11, true),
            (3, 10, false),
            (3, 9, false),
            (1, 10, false),
            (1, 11, false),
        ] {
            assert_eq!(can_share_log(log_id(term, index), log_id(2, 10)), fits, "{term}/{index}");
        }
    }

    /// Starts a cluster with one node. Its log is written only while `writes` is true.
    async fn founder(data: &Path, writes: Arc<AtomicBool>) -> Consensus {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap().to_string();
        let mut options = Options::new("alpha", data, &address, Arc::new(|| Timestamp::from_millis(1_000)));
        options.start_log = Arc::new(move |store, limits| {
            let (log, mut writer) = Log::without_thread(store, limits)?;
            let writes = Arc::clone(&writes);
            std::thread::spawn(move || {
                while !writer.is_finished() {
                    if writes.load(Ordering::Relaxed) {
                        writer.run_once();
                    }
                    std::thread::sleep(Duration::from_millis(1));
                }
            });
            Ok(log)
        });
        let consensus = Consensus::start(options, listener).await.unwrap();
        timeout(DEADLINE, consensus.proposer().wait_for(Option::is_some)).await.unwrap().unwrap();
        consensus
    }

    /// Starts a cluster with one voter and a learner that never answers.
    async fn alone(data: &Path, writes: Arc<AtomicBool>) -> Consensus {
        let consensus = founder(data, writes).await;
        // A node that has always been the only member stops when another leader replicates to it.
        let other = Peer { peer_address: "127.0.0.1:1".into(), api_address: "127.0.0.1:1".into() };
        consensus.0.raft.add_learner(7, other, false).await.unwrap();
        consensus
    }

    /// Tells a node several times at once that it has lost an entry, and returns why it stops.
    async fn report_lost_entry(node: &Consensus) -> String {
        let target = Target { address: node.0.options.peer_address.clone(), node: ANY_NODE };
        let body = message::encode(&100_u64);
        let report =
            |_| node.0.client.request(&target, Purpose::Heartbeat, path::REVERTED, body.clone(), DEADLINE);
        futures_util::future::join_all((0..20).map(report)).await;
        node.0.fatal.reason().unwrap()
    }

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    async fn a_node_that_founded_a_second_cluster_is_not_taken_for_an_old_copy() {
        let dir = tempfile::tempdir().unwrap();
        let node = founder(dir.path(), Arc::new(AtomicBool::new(true))).await;
        let reason = report_lost_entry(&node).await;
        assert!(reason.contains("write all nodes into cluster.peers"), "{reason}");
        node.stop().await;
    }

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    async fn simultaneous_reports_of_a_lost_entry_need_no_operator() {
        let dir = tempfile::tempdir().unwrap();
        let node = alone(dir.path(), Arc::new(AtomicBool::new(true))).await;
        let reason = report_lost_entry(&node).await;
        assert!(reason.ends_with("it joins under a new id at its next start"), "{reason}");
        assert!(!node.0.fatal.needs_operator());
        node.stop().await;
    }

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    async fn a_rejected_append_does_not_count_as_leader_contact() {
        let dir = tempfile::tempdir().unwrap();
        let node = alone(dir.path(), Arc::new(AtomicBool::new(true))).await;
        let (vote, entries) = (Vote::new_committed(0, 7), Vec::new());
        let request = AppendEntriesRequest { vote, prev_log_id: None, entries, leader_commit: None };
        let target = Target { address: node.0.options.peer_address.clone(), node: ANY_NODE };
        let body = message::append_bytes(&request);
        let response =
            node.0.client.request(&target, Purpose::Heartbeat, path::APPEND, body, DEADLINE).await.unwrap();
        let response = message::append_response(&response, &request).unwrap();
        assert!(matches!(response, Err(AppendError::HigherVote(_))), "{response:?}");
        assert_eq!(node.0.peer_service.time_since_leader(), None);
        node.stop().await;
    }

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    async fn a_snapshot_blocks_others_until_it_is_installed_even_if_its_sender_disconnects() {
        let (dir, writes) = (tempfile::tempdir().unwrap(), Arc::new(AtomicBool::new(true)));
        let [from, to] = ["from", "to"].map(|name| dir.path().join(name));
        let sender = alone(&from, Arc::new(AtomicBool::new(true))).await;
        let proposer = sender.proposer().borrow().clone().unwrap();
        for _ in 0..50 {
            let tick = |_: Timestamp, _: &_| Some(Operation::Tick(Tick::default()));
            proposer.propose(Timestamp::from_millis(1_000), tick).await.unwrap();
        }
        let snapshot = timeout(DEADLINE, sender.snapshot_now()).await.unwrap().unwrap();
        let receiver = alone(&to, Arc::clone(&writes)).await;
        let address = receiver.0.options.peer_address.clone();
        let target = Target { address, node: ANY_NODE };
        let transfer = Arc::new(Transfer::new(snapshot.index().0));
        let send = || {
            let opened = snapshot.clone().open().unwrap();
            let note = message::snapshot_note_bytes(&Vote::new_committed(90, 7), opened.base);
            let body = snapshot_stream::body(note, opened, Arc::downgrade(&transfer));
            receiver.0.client.send(&target, Purpose::Snapshot, path::SNAPSHOT, body)
        };
        let is_refused = |sent: Option<Result<Bytes, CallError>>| {
            matches!(sent, Some(Err(CallError::Refused { status: StatusCode::SERVICE_UNAVAILABLE, .. })))
        };

        // openraft has received the snapshot and waits for its log. The sender gives up.
        writes.store(false, Ordering::Relaxed);
        let is_writing = async {
            while !receiver.0.log.stats().is_busy {
                tokio::time::sleep(Duration::from_millis(1)).await;
            }
        };
        tokio::select! {
            sent = send() => panic!("installed without a log write: {sent:?}"),
            is_writing = timeout(DEADLINE, is_writing) => is_writing.unwrap(),
        }
        for _ in 0..20 {
            let sent = timeout(DEADLINE, send()).await.ok();
            assert!(is_refused(sent.clone()), "{sent:?}");
        }
        writes.store(true, Ordering::Relaxed);
        while is_refused(timeout(DEADLINE, send()).await.ok()) {
            tokio::time::sleep(Duration::from_millis(1)).await;
        }
        assert!(receiver.applied().0 >= sender.0.snapshots.newest_index());
        receiver.stop().await;
        sender.stop().await;
    }
}
