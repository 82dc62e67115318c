//! Starts a node: from its options and its disk to a member of the cluster.
//!
//! ```text
//!   a peer runs a release before the previous one --------------------> fail, and change nothing
//!   a staged backup on disk: make the data of a founder from it ------> start under its id
//!   identity on disk ------------------------------------------------> start under it
//!   no identity: send "hello" to all peers, and to a member that still sends requests to this address
//!     they name two clusters -----------------------> wait, and log both
//!     one of them belongs to an initialised cluster --> join: a new id from the leader -> start, learn, vote
//!     all answer and none does ---------------------> bootstrap: the id is the position in the sorted list of peers
//!     some do not answer ---------------------------> wait, and log it: they may know of a cluster
//! ```
//! An id is never used with an empty disk again, because openraft relies on the log and the vote of each id. So a wiped
//! node joins under a new id and replaces the old one at the same address. A damaged data directory is moved aside, and
//! the node starts like a wiped one. A node that was removed stops and does not start again.

mod bootstrap;
mod join;
mod member;

use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::time::Duration;

use bytes::Bytes;
use campanile_core::machine::Machine;
use campanile_core::primitives::format::FormatVersion;
use campanile_core::primitives::id::NodeId;
use campanile_core::primitives::mutant::{self, Mutant};
use campanile_storage::StorageError;
use futures_util::StreamExt;
use futures_util::future::BoxFuture;
use futures_util::stream::FuturesUnordered;
use openraft::Raft;
use tokio::sync::Semaphore;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use crate::consensus::{Consensus, Inner, identities, membership, monitor, sampler};
use crate::consistency::ConsistencyChecker;
use crate::fatal::Fatal;
use crate::identity::{DiskIds, Identity, NodeOrigin, random_id};
use crate::leader_contact::LeaderContact;
use crate::leadership::LeadershipTask;
use crate::ledger_check::LedgerChecker;
use crate::local::Local;
use crate::log::{LogAdapter, flush_commit_position, forget_own_term};
use crate::peer_service::{PeerService, Services};
use crate::proposer::{ProposerContext, TICK_PERMITS};
use crate::restore::{self, RestoreError};
use crate::runtime::{self, CurrentNode, Pace, watch};
use crate::settings::Options;
use crate::snapshot_trigger::SnapshotTrigger;
use crate::state_machine::StateMachine;
use crate::stores::{self, NodeStorage};
use crate::timestamp_limit::TimestampLimiter;
use crate::transport::auth::{ANY_NODE, PeerAuth};
use crate::transport::client::{PeerClient, Target};
use crate::transport::handshake::Credentials;
use crate::transport::link::PeerNetworkFactory;
use crate::transport::message::{self, ReadIndexResponse};
use crate::transport::network::{Handler, Listener};
use crate::transport::peer_info::{OutdatedPeer, Peers};
use crate::transport::pool::HttpPool;
use crate::transport::tls::check_own;
use crate::transport::{Purpose, digest, path};
use crate::view::AppliedState;
use crate::watchdog::{self, WatchdogState};
use crate::{compaction, quarantine, tls, versioned};

/// The message of a node that was removed.
pub const REMOVED: &str =
    "this node was removed from the cluster: to join it again, start it with an empty data directory";

const PROBE_TIMEOUT: Duration = Duration::from_secs(2);

const RETRY_INTERVAL: Duration = Duration::from_millis(200);
/// A wait during the start is reported after this time, and then again at this interval. A join usually takes less.
const REPORT_INTERVAL: Duration = Duration::from_secs(3);
/// The interval between two log lines with the same reason.
const LOG_INTERVAL: Duration = Duration::from_secs(60);

#[derive(Debug, thiserror::Error)]
pub enum StartError {
    #[error("the configuration cannot work: {0}")]
    Configuration(String),
    #[error(
        "the data directory belongs to the cluster {found:?}, not to {wanted:?}: choose another directory"
    )]
    OtherCluster {
        /// The cluster on the disk.
        found: String,
        /// The one in the configuration.
        wanted: String,
    },
    #[error(
        "{} was written by a development version from before the first release, and is unchanged: run that version with \
         it, save `campanile schedule ls -o yaml`, and apply the file to a new cluster",
        .0.display()
    )]
    Prerelease(PathBuf),
    #[error(transparent)]
    OutdatedPeer(#[from] OutdatedPeer),
    #[error(transparent)]
    Storage(#[from] StorageError),
    #[error("the backup in the data directory cannot be restored: {0}")]
    Restore(String),
    /// This version is too old for the cluster that it would join.
    #[error("this node cannot join")]
    Format(#[from] versioned::FormatError),
    /// This node was removed from its cluster, and its id never comes back.
    #[error("{REMOVED}")]
    Removed,
    #[error("consensus does not start: {0}")]
    Consensus(String),
}

/// What exists before openraft runs.
struct Startup {
    options: Options,
    auth: Arc<PeerAuth>,
    peer_service: Arc<PeerService>,
    client: Arc<PeerClient>,
    peers: Arc<Peers>,
    fatal: Fatal,
    pace: Pace,
}

impl Consensus {
    /// Starts this node: serves peers on `listener`, reads or requests its id, and runs openraft. Returns as soon as
    /// openraft runs, which may be before there is a leader. If it must wait for peers, it logs which ones. Dropping
    /// the future ends everything that was started.
    pub async fn start(options: Options, listener: impl Listener) -> Result<Self, StartError> {
        Self::start_boxed(options, Box::new(listener)).await
    }

    /// A future is compiled in each crate that awaits it. This one contains all of openraft, so it is boxed to compile
    /// it only here.
    #[inline(never)]
    fn start_boxed(
        options: Options,
        listener: Box<dyn Listener>,
    ) -> BoxFuture<'static, Result<Self, StartError>> {
        Box::pin(Self::start_or_fail(options, listener))
    }

    async fn start_or_fail(options: Options, listener: Box<dyn Listener>) -> Result<Self, StartError> {
        let fatal = Fatal::default();
        let mut failed = fatal.watch();
        let pace = Pace::new(options.election_max, options.adapts_timeouts);
        let starting = Self::begin(options, listener, fatal.clone(), pace.clone());
        let mut starting = Box::pin(runtime::in_node(CurrentNode { fatal, pace }, starting));
        tokio::select! {
            biased;
            started = &mut starting => started,
            Ok(reason) = failed.wait_for(Option::is_some) => {
                Err(StartError::Consensus(reason.clone().unwrap_or_default()))
            }
        }
    }

    async fn begin(
        options: Options,
        listener: Box<dyn Listener>,
        fatal: Fatal,
        pace: Pace,
    ) -> Result<Self, StartError> {
        let index = founder_index(&options)?;
        if stores::is_prerelease(&options.data) {
            return Err(StartError::Prerelease(options.data));
        }
        if let Some(tls) = &options.tls {
            check_own(tls, &options.peer_address).map_err(StartError::Configuration)?;
        }
        let config = options.config().map_err(|error| StartError::Configuration(error.to_string()))?;
        let (startup, stop, tasks) = start_peer_server(options, listener, fatal, pace);
        let ends_with_this = stop.clone().drop_guard();
        let (identity, stores) = load_or_join(&startup, index).await?;
        let consensus = Box::pin(run(startup, config, &identity, stores, stop, tasks)).await?;
        ends_with_this.disarm();
        Ok(consensus)
    }
}

/// Returns the position of this node in the sorted list of peers.
fn founder_index(options: &Options) -> Result<usize, StartError> {
    let wrong = |why: &str| StartError::Configuration(why.into());
    if options.cluster.is_empty() || !options.cluster.bytes().all(|byte| byte.is_ascii_graphic()) {
        return Err(wrong("the cluster's name must be printable ASCII without spaces"));
    }
    let founders = bootstrap::founders(options);
    if founders.len() != options.peers.len() {
        return Err(wrong("a peer address is in the list of peers twice"));
    }
    founders
        .iter()
        .position(|address| *address == options.peer_address)
        .ok_or_else(|| wrong("this node's own peer address is not in the list of peers"))
}

/// Starts the server for peers. Until openraft runs, it rejects everything but `hello`.
fn start_peer_server(
    options: Options,
    listener: Box<dyn Listener>,
    fatal: Fatal,
    pace: Pace,
) -> (Startup, CancellationToken, TaskTracker) {
    let auth = Arc::new(PeerAuth::new(options.cluster.clone()).with_address(&options.peer_address));
    let (clock, tz) = (Arc::clone(&options.clock), options.tzdb_version.as_deref());
    let peer_service = Arc::new(
        PeerService::new(Arc::clone(&auth), clock, tz, options.own_peer())
            .with_max_format_version(options.max_format)
            .with_certificates(options.tls.as_ref().map(|tls| Arc::clone(&tls.certificates))),
    );
    let peers = Arc::new(Peers::default());
    let mut credentials = Credentials::new(&options.cluster, options.secret.as_ref());
    if let Some(tls) = options.tls.clone() {
        credentials = credentials.with_tls(tls, &options.peer_address);
    }
    let network = options.network.clone().unwrap_or_else(|| Arc::new(HttpPool::new(credentials.clone())));
    let client = Arc::new(PeerClient::new(network, Arc::clone(&auth), Arc::clone(&peers)));
    let (stop, tasks) = (CancellationToken::new(), TaskTracker::new());
    let service = Arc::clone(&peer_service);
    let handler: Handler = Arc::new(move |request| {
        let peer_service = Arc::clone(&service);
        Box::pin(async move { Box::pin(peer_service.handle(request)).await })
    });
    let known = Arc::clone(&peer_service);
    let credentials = credentials.known_at(Arc::new(move || known.addresses()));
    let serving = listener.serve(credentials, handler, stop.clone());
    runtime::spawn_on(&tasks, runtime::essential("the accept loop for peers", &stop, serving));
    if let Some(tls) = &options.tls {
        let reloading = tls::watch(vec![Arc::clone(&tls.certificates)], stop.clone());
        spawn(&tasks, &stop, "the task that reads new certificates", reloading);
    }
    (Startup { options, auth, peer_service, client, peers, fatal, pace }, stop, tasks)
}

/// Reads or requests the id of this node, and opens its storage.
async fn load_or_join(startup: &Startup, index: usize) -> Result<(Identity, NodeStorage), StartError> {
    check_peer_releases(&startup.client, &startup.options).await?;
    restore_staged(&startup.client, &startup.options).await?;
    wait_if_reverted(&startup.client, &startup.options).await;
    if let Some(known) = open_existing(&startup.options).await? {
        return Ok(known);
    }
    if startup.options.peers.len() > 1 {
        // A running cluster with a member at this address sends a request in this time. If that member was the leader,
        // the followers first wait for its lease and an election timeout: twice `election_max` at most.
        tokio::time::sleep(3 * startup.options.election_max).await;
    }
    startup.peer_service.set_no_identity();
    let (node, origin) = match bootstrap::discover_cluster(&startup.client, &startup.options, index).await {
        bootstrap::Discovery::Nothing(node) => (node, NodeOrigin::Founder),
        bootstrap::Discovery::Cluster => {
            versioned::check_readable_by(startup.options.max_format, startup.peers.cluster_format_version())?;
            (join::request_id(&startup.client, &startup.options).await, NodeOrigin::Joined)
        }
    };
    let identity = Identity::new(&startup.options.cluster, node, origin);
    let cluster = startup.auth.ids().heard().into_keys().next().filter(|_| origin == NodeOrigin::Joined);
    DiskIds { node, disk: random_id(), cluster }.write(&startup.options.data)?;
    identity.write(&startup.options.data)?;
    tracing::info!(node, ?origin, "this node has an id");
    open_next_incarnation(identity, &startup.options).await
}

/// Runs openraft over the storage, and all tasks that belong to it.
async fn run(
    startup: Startup,
    config: openraft::Config,
    identity: &Identity,
    stores: NodeStorage,
    stop: CancellationToken,
    tasks: TaskTracker,
) -> Result<Consensus, StartError> {
    let Startup { options, auth, peer_service, client, peers, fatal, pace } = startup;
    let NodeStorage { log, ledger, snapshots, machine, header } = stores;
    let node = identity.node;
    let view = Arc::new(AppliedState::new(machine.clone()));
    // A node that responds under its id must also send its disk id. If the file `ids` is missing, it takes that from
    // its log, below.
    let identify = |ids: DiskIds| {
        auth.ids().set(ids.disk, ids.cluster, Arc::clone(&view));
        auth.become_node(node);
        ids
    };
    let stored_ids = DiskIds::read(&options.data, node)?.map(identify);
    let trigger =
        Arc::new(SnapshotTrigger::new(options.snapshot_every_entries, options.snapshot_every_bytes));
    let watchdogs = WatchdogState::new();
    let leader_contact = Arc::new(LeaderContact::new(Arc::clone(&view)));
    quarantine::stop_on_corruption(&ledger, &options, &fatal);
    let fetch = digest::fetcher(Arc::clone(&client));
    let ledger_checker =
        || LedgerChecker::new(node, options.data.clone(), snapshots.reader(), Arc::clone(&fetch));
    let consistency = Arc::new(ConsistencyChecker::new(
        node,
        &options,
        snapshots.reader(),
        Arc::clone(&view),
        Arc::clone(&client),
        fatal.clone(),
    ));
    let links = PeerNetworkFactory {
        snapshot_precondition: consistency.clone(),
        client: Arc::clone(&client),
        node,
        append_timeout: options.append_timeout(),
        pace: pace.clone(),
        limits: options.limits,
    };
    if mutant::is_on(Mutant::LeaderRestore) {
        forget_own_term(&log, node);
    }
    let log_adapter = LogAdapter::new(log.clone(), options.limits.append_bytes);
    let steps = log_adapter.steps.clone();
    let writes = log_adapter.writes.clone();
    let state_machine = StateMachine::new(
        machine,
        header,
        ledger,
        snapshots.clone(),
        ledger_checker(),
        Arc::clone(&view),
        Arc::clone(&trigger),
        fatal.clone(),
        tasks.token(),
    )
    .with_local(Local::new(&options.clock, node))
    .with_hasher(Arc::clone(&consistency.hasher))
    .with_steps(steps.clone())
    .with_max_format(options.max_format);
    let raft = Box::pin(Raft::new(node, Arc::new(config), links, log_adapter, state_machine))
        .await
        .map_err(|error| StartError::Consensus(error.to_string()))?;
    // openraft publishes the membership before it handles the first request. Until then, this node would tell a peer
    // with an empty disk that there is no cluster, and the peer would become a founder.
    raft.is_initialized().await.map_err(|error| StartError::Consensus(error.to_string()))?;
    consistency.metrics.get_or_init(|| raft.server_metrics());
    let ids = match stored_ids {
        Some(ids) => ids,
        None => identify(create_ids(node, &view.machine(), &options)?),
    };
    let context = Arc::new(ProposerContext {
        raft: raft.clone(),
        view: Arc::clone(&view),
        ledger: snapshots.reader(),
        ledger_checker: ledger_checker(),
        fatal: fatal.clone(),
        in_flight: Arc::new(Semaphore::new(options.in_flight)),
        tick_permits: Arc::new(Semaphore::new(TICK_PERMITS)),
        limiter: TimestampLimiter {
            node: NodeId(node),
            peers: Arc::clone(&peers),
            limit: Arc::clone(&options.timestamp_limit),
        },
        heartbeat: options.heartbeat,
        max_format: options.max_format,
    });
    let proposers = watch::Sender::new(None);
    let leadership = LeadershipTask {
        context: Arc::clone(&context),
        incarnation: identity.incarnation,
        clock: Arc::clone(&options.clock),
        leader_contact: Arc::clone(&leader_contact),
        watchdogs: Arc::clone(&watchdogs),
    };
    let inner = Arc::new(Inner {
        options,
        node: NodeId(node),
        incarnation: identity.incarnation,
        raft: raft.clone(),
        log,
        purge_requested: watch::Sender::new(None),
        steps,
        snapshots: snapshots.clone(),
        view,
        fatal: fatal.clone(),
        pace: pace.clone(),
        watchdogs,
        proposers: proposers.clone(),
        client,
        peer_service: Arc::clone(&peer_service),
        context,
        peers,
        consistency: Arc::clone(&consistency),
        leader_contact: Arc::clone(&leader_contact),
        is_removed: AtomicBool::new(false),
        address_change: watch::Sender::new(None),
        stop: stop.clone(),
        tasks: tasks.clone(),
    });
    if identity.origin == NodeOrigin::Founder && node == bootstrap::FIRST {
        let (client, options) = (Arc::clone(&inner.client), inner.options.clone());
        let (fatal, stop) = (fatal.clone(), stop.clone());
        let founding =
            bootstrap::ClusterInit { raft: raft.clone(), client, options, fatal, stop: stop.clone() };
        if inner.options.peers.len() == 1 {
            // This must happen before it serves peers, or the leader of an earlier cluster would mistake the empty log
            // for that of its member.
            founding.initialise().await;
        } else {
            spawn(&tasks, &stop, "the bootstrap task", founding.initialise());
        }
    }
    peer_service.open(Services {
        raft: raft.clone(),
        snapshots,
        leader_contact: Arc::clone(&leader_contact),
        view: Arc::clone(&inner.view),
        consistency: Arc::clone(&consistency),
        join: join::handler(&inner),
        fatal: fatal.clone(),
        peers: Arc::clone(&inner.peers),
        client: Arc::clone(&inner.client),
        data: inner.options.data.clone(),
    });
    spawn(&tasks, &stop, "the peer monitor", monitor::run(Arc::downgrade(&inner)));
    spawn(&tasks, &stop, "the progress sampler", sampler::run(Arc::downgrade(&inner), writes.clone()));
    spawn(&tasks, &stop, "the heartbeat task", monitor::keep_heartbeats(Arc::downgrade(&inner)));
    spawn(&tasks, &stop, "the task that records ids", identities::run(Arc::downgrade(&inner), ids));
    let member = member::run(Arc::downgrade(&inner), identity.origin);
    spawn(&tasks, &stop, "the membership task", member);
    let changes = membership::finish_abandoned_change(Arc::downgrade(&inner), proposers.subscribe());
    spawn(&tasks, &stop, "the task that completes membership changes", changes);
    spawn(&tasks, &stop, "the leadership task", leadership.run(proposers));
    let disk = watchdog::watch_disk(
        inner.log.clone(),
        inner.options.watchdog,
        Arc::clone(&inner.watchdogs),
        fatal.clone(),
        peer_service.progress.subscribe(),
        membership::disk_watchdog_transfer(&inner),
    );
    spawn(&tasks, &stop, "the disk watchdog", disk);
    let quorum = watchdog::QuorumWatchdog {
        raft: raft.clone(),
        peer_service,
        client: Arc::clone(&inner.client),
        options: inner.options.clone(),
        pace,
        watchdogs: Arc::clone(&inner.watchdogs),
        fatal: fatal.clone(),
    };
    spawn(&tasks, &stop, "the quorum watchdog", quorum.run());
    spawn(
        &tasks,
        &stop,
        "the task that erases replaced secrets",
        compaction::erase_removed_secrets(Arc::downgrade(&inner)),
    );
    let purging = compaction::purge_log(Arc::downgrade(&inner), Arc::clone(&trigger));
    spawn(&tasks, &stop, "the task that purges the log", purging);
    let trimming = compaction::trim_after_bursts(Arc::downgrade(&inner), Arc::clone(&trigger));
    spawn(&tasks, &stop, "the task that shortens the log", trimming);
    spawn(&tasks, &stop, "the snapshot task", compaction::take_snapshots(Arc::downgrade(&inner), trigger));
    spawn(&tasks, &stop, "the consistency checker", consistency.run(inner.options.compare_every));
    spawn(
        &tasks,
        &stop,
        "the task that stores the commit position",
        flush_commit_position(inner.log.clone(), writes),
    );
    let core = watchdog::watch_core(raft.metrics(), inner.log.clone(), leader_contact, fatal, stop.clone());
    spawn(&tasks, &stop, "the consensus watchdog", core);
    Ok(Consensus::new(inner))
}

/// Runs a task until the node stops. If the task panics, the node stops.
fn spawn(
    tasks: &TaskTracker,
    stop: &CancellationToken,
    name: &'static str,
    task: impl Future<Output = ()> + Send + 'static,
) {
    let task = stop.clone().run_until_cancelled_owned(runtime::guarded(name, task));
    runtime::spawn_on(tasks, task);
}

/// Fails if a peer runs a release beside which this one cannot run. The storage is not open yet, so the older release can
/// start again on the unchanged directory.
async fn check_peer_releases(client: &PeerClient, options: &Options) -> Result<(), OutdatedPeer> {
    let addresses = bootstrap::others(client, options);
    let mut responses: FuturesUnordered<_> =
        addresses.iter().map(|it| bootstrap::hello(client, it)).collect();
    while responses.next().await.is_some() {
        // After the switch, it is the older node that stops. So a silent peer need not delay this start.
        if client.peers().cluster_format_version() >= FormatVersion::PREVIOUS {
            return Ok(());
        }
    }
    client.peers().check_releases(Instant::now())
}

/// Creates the data of this node from the staged backup, if there is one ([`crate::restore`]). It asks its peers first,
/// because if one belonged to a cluster, two clusters would run the same schedules. It does not wait for them: they
/// join it later with empty disks, because it answers their `hello` only when its data is complete.
async fn restore_staged(client: &PeerClient, options: &Options) -> Result<(), StartError> {
    let Some(staged) = restore::staged(&options.data) else { return Ok(()) };
    if let Some(peer) = bootstrap::find_cluster(client, options).await {
        return Err(StartError::Restore(format!(
            "{peer} belongs to a running cluster: stop that one and empty its disks, or remove {}",
            staged.display()
        )));
    }
    tracing::info!(file = %staged.display(), "restoring the cluster from a backup");
    let options = options.clone();
    let restored = runtime::blocking(move || restore::restore(&options, &staged)).await;
    let restored = restored
        .map_err(|error| StartError::Consensus(error.to_string()))?
        .map_err(|error| restore_failed(&error))?;
    tracing::info!(
        backup = %restored.backup, log_begins_behind = %restored.index, node = %restored.node,
        "the backup is restored; the other nodes may join with empty disks"
    );
    Ok(())
}

/// Never reports the error as corruption, because the data directory would then be moved aside together with the
/// backup.
fn restore_failed(error: &RestoreError) -> StartError {
    StartError::Restore(error.to_string())
}

/// If this node was started from an old copy of its data, waits until a quorum works without it, and only then lets its
/// data be moved aside. If most nodes have old copies, this one may be the best that is left.
async fn wait_if_reverted(client: &PeerClient, options: &Options) {
    let mut wait = Wait::begin(options);
    while options.data.join(quarantine::REVERTED).exists() && !has_majority(client, options).await {
        wait.pause(format!(
            "this node was started from an old copy of its data, and joins under a new id when a majority of the others \
             runs: start them; if most nodes have old copies, restore the cluster from a backup of the newest node, or \
             delete the file {} to continue with this copy",
            quarantine::REVERTED
        ))
        .await;
    }
}

/// Returns true if one of the peers is a leader that a majority confirms.
async fn has_majority(client: &PeerClient, options: &Options) -> bool {
    for address in bootstrap::others(client, options) {
        let target = Target { address, node: ANY_NODE };
        let response =
            client.request(&target, Purpose::Forward, path::READ_INDEX, Bytes::new(), PROBE_TIMEOUT).await;
        if response.is_ok_and(|response| matches!(message::decode(&response), Ok(ReadIndexResponse::At(_)))) {
            return true;
        }
    }
    false
}

/// Opens the storage and then increments the incarnation. Because of that order, a node with an incarnation above 0 has
/// had all its directories, and a missing one means lost data.
async fn open_next_incarnation(
    mut identity: Identity,
    options: &Options,
) -> Result<(Identity, NodeStorage), StartError> {
    if identity.incarnation > 0 && !stores::has_all_stores(&options.data) {
        return Err(StorageError::corrupt(&options.data, "a part of the data is missing").into());
    }
    let stores = open_storage(options).await?;
    identity.incarnation += 1;
    identity.write(&options.data)?;
    Ok((identity, stores))
}

/// Returns the identity and the storage in the data directory. Returns `None` if the directory is empty, or if it was
/// damaged and has been moved aside. Such a directory is never written again, because a node must not start with less
/// than it has acknowledged.
async fn open_existing(options: &Options) -> Result<Option<(Identity, NodeStorage)>, StartError> {
    match load_data_dir(options).await {
        Err(StartError::Storage(error @ StorageError::Corrupt { .. })) if options.peers.len() > 1 => {
            let aside = set_aside(options)?;
            tracing::error!(
                %error, moved_to = %aside.display(),
                "the data directory is damaged: this node starts empty and joins again under a new id"
            );
            stores::make_directory(&options.data)?;
            Ok(None)
        }
        loaded => loaded,
    }
}

/// Gives ids to a data directory without any: those in its log, or a new one for the disk.
fn create_ids(node: u64, machine: &Machine, options: &Options) -> Result<DiskIds, StorageError> {
    let known = machine.identities();
    let disk = known.disks.get(&NodeId(node)).copied().unwrap_or_else(random_id);
    let ids = DiskIds { node, disk, cluster: known.cluster };
    ids.write(&options.data).map(|()| ids)
}

async fn load_data_dir(options: &Options) -> Result<Option<(Identity, NodeStorage)>, StartError> {
    stores::make_directory(&options.data)?;
    let Some(identity) = Identity::read(&options.data)? else {
        return match stores::has_any_store(&options.data) {
            true => Err(StorageError::corrupt(&options.data, "there is data but no identity").into()),
            false => Ok(None),
        };
    };
    if identity.cluster != options.cluster {
        let (found, wanted) = (identity.cluster, options.cluster.clone());
        return Err(StartError::OtherCluster { found, wanted });
    }
    if options.data.join(quarantine::REMOVED).exists() {
        return Err(StartError::Removed);
    }
    quarantine::check(&options.data)?;
    open_next_incarnation(identity, options).await.map(Some)
}

async fn open_storage(options: &Options) -> Result<NodeStorage, StartError> {
    let options = options.clone();
    let opened = runtime::blocking(move || NodeStorage::open(&options)).await;
    Ok(opened.map_err(|error| StartError::Consensus(error.to_string()))??)
}

/// Moves the data directory aside, to the first free name.
fn set_aside(options: &Options) -> Result<PathBuf, StorageError> {
    let name = options.data.file_name().unwrap_or_default().to_string_lossy().into_owned();
    let aside = stores::first_free(&options.data.with_file_name(format!("{name}.damaged")));
    std::fs::rename(&options.data, &aside)
        .map_err(|error| StorageError::io("moving the damaged data directory aside", error))?;
    Ok(aside)
}

/// A retry loop during the start, which reports why it waits: in the log, and to the callers of the API.
struct Wait<'a> {
    options: &'a Options,
    reported_at: Instant,
    logged: Option<(String, Instant)>,
}

impl<'a> Wait<'a> {
    fn begin(options: &'a Options) -> Self {
        Self { options, reported_at: Instant::now(), logged: None }
    }

    /// Pauses until the next attempt, after one has failed for this reason.
    async fn pause(&mut self, reason: String) {
        if self.reported_at.elapsed() >= REPORT_INTERVAL {
            self.reported_at = Instant::now();
            (self.options.on_wait)(&reason);
            if self
                .logged
                .as_ref()
                .is_none_or(|(logged, at)| *logged != reason || at.elapsed() >= LOG_INTERVAL)
            {
                tracing::warn!(reason, "this node cannot start yet");
                self.logged = Some((reason, Instant::now()));
            }
        }
        tokio::time::sleep(RETRY_INTERVAL).await;
    }
}
