//! The options of a node, and the openraft settings that follow from them, each with its reason.
//!
//! Every openraft setting that affects safety or liveness is set here. Several of their defaults silently disable a
//! feature.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use campanile_core::primitives::format::FormatVersion;
use campanile_core::primitives::mutant::{self, Mutant};
use campanile_core::primitives::time::Span;
use campanile_core::state::capacity::Capacities;
use campanile_storage::StorageError;
use campanile_storage::ledger::Options as LedgerOptions;
use campanile_storage::log::{Limits as LogLimits, Log, LogStore, SledLog};
use openraft::{Config, ConfigError, SnapshotPolicy, StepDownPolicy};

use crate::limits::Limits;
use crate::timestamp_limit::TimestampLimit;
use crate::tls::PeerTls;
use crate::transport::handshake::ClusterSecret;
use crate::transport::network::Network;
use crate::transport::peer_info::WallClock;
use crate::types::Peer;

/// Opens the log's store in a directory.
pub type LogOpener = Arc<dyn Fn(&Path, LogLimits) -> Result<Box<dyn LogStore>, StorageError> + Send + Sync>;
/// Starts a log over its store, with a writer thread or with the writer of a simulation.
pub type LogStarter = Arc<dyn Fn(Box<dyn LogStore>, LogLimits) -> Result<Log, StorageError> + Send + Sync>;

/// Receives the reason why a node that starts still waits.
pub type WaitListener = Arc<dyn Fn(&str) + Send + Sync>;

/// When the watchdogs of a node act ([`crate::watchdog`]). `None` disables a limit.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct WatchdogLimits {
    /// If a write to the log takes this long, or writes stall for this long within twice that time, the node transfers its
    /// leadership to a faster one.
    pub disk_step_down: Option<Duration>,
    /// If a write to the log takes this long, the node stops.
    pub disk_stop: Option<Duration>,
    /// If consensus makes no progress for this many leases, the node stops. A lease is `election_max`.
    pub quorum_leases: Option<u32>,
}

impl Default for WatchdogLimits {
    /// 5 s is longer than a sync of a busy disk, and not much longer than a failover without a leadership transfer. 30
    /// s is the time after which a kernel resets a disk that does not answer. Ten leases are a failover and two rounds
    /// in which a leader without a majority pauses and probes, four leases each.
    fn default() -> Self {
        Self {
            disk_step_down: Some(Duration::from_secs(5)),
            disk_stop: Some(Duration::from_secs(30)),
            quorum_leases: Some(10),
        }
    }
}

/// The options of a node. Its id is not one of them: the node reads it from its disk or gets it from the cluster.
#[derive(Clone)]
pub struct Options {
    /// The name of the cluster. Peers of other clusters are rejected.
    pub cluster: String,
    /// The secret that all nodes share, for connections without TLS. Without a secret and without TLS, any machine that
    /// reaches the peer address can send any request.
    pub secret: Option<ClusterSecret>,
    /// The certificate for connections to peers. Without it, they are not encrypted.
    pub tls: Option<PeerTls>,
    /// The directory of this node's data.
    pub data: PathBuf,
    /// The address at which peers reach this node, as `host:port`. It must be one of `peers`.
    pub peer_address: String,
    /// The address at which users reach this node. This crate only passes it on.
    pub api_address: String,
    /// The peer addresses of all nodes that bootstrap the cluster, the same on each of them.
    pub peers: Vec<String>,
    pub clock: WallClock,
    /// Limits the timestamps of entries if this clock is too far ahead of the other clocks or of the log's time.
    pub timestamp_limit: TimestampLimit,
    /// The version of this node's time zone data, for its peers. This crate only passes it on.
    pub tzdb_version: Option<String>,
    /// The interval between a leader's heartbeats.
    pub heartbeat: Duration,
    /// The lower bound of the election timeout: the time without a leader after which a follower starts an election.
    pub election_min: Duration,
    /// The upper bound of the election timeout, which is also the lease of a leader.
    pub election_max: Duration,
    /// Whether these times become longer while the round trips to the peers need it. See [`crate::runtime::Pace`].
    pub adapts_timeouts: bool,
    /// Receives the reason why the start waits.
    pub on_wait: WaitListener,
    /// A snapshot is made after this many entries.
    pub snapshot_every_entries: u64,
    /// A snapshot is made after this many bytes of commands, if that is earlier.
    pub snapshot_every_bytes: u64,
    /// The number of entries that stay in the log although a snapshot covers them. They let a follower that was away
    /// briefly catch up without a snapshot.
    pub keep_entries: u64,
    /// The maximum bytes of entries that a leader keeps for a follower that receives a snapshot or catches up.
    pub max_held_log_bytes: u64,
    /// How often this node checks whether its disk still holds the text of a removed secret.
    pub erase_every: Duration,
    /// How often this node compares its ledger and the hashes of its state with those of the other members.
    pub compare_every: Duration,
    /// The span of the log's time between two hashes of a small state. It must be the same on all nodes.
    pub hash_state_every: Span,
    /// The maximum number of proposals in flight, apart from those of ticks. Further ones fail with
    /// [`crate::ProposeError::Busy`].
    pub in_flight: usize,
    pub limits: Limits,
    /// The options of the ledger files.
    pub ledger: LedgerOptions,
    /// When the watchdogs stop this node.
    pub watchdog: WatchdogLimits,
    pub open_log: LogOpener,
    pub start_log: LogStarter,
    /// The network to the peers; `None` for sockets.
    pub network: Option<Arc<dyn Network>>,
    /// The newest format version that this node reads and reports. It is older than this program's only if the node
    /// imitates an older version.
    pub max_format: FormatVersion,
    /// The sizes of the tables of the machine. Only tests change them, on all nodes alike.
    pub capacities: Capacities,
}

impl Options {
    /// Returns the options of a cluster of one node at `peer_address`, with defaults for everything else.
    pub fn new(cluster: &str, data: &Path, peer_address: &str, clock: WallClock) -> Self {
        Self {
            cluster: cluster.into(),
            secret: None,
            tls: None,
            data: data.into(),
            peer_address: peer_address.into(),
            api_address: String::new(),
            peers: vec![peer_address.into()],
            clock,
            // A single clock cannot be compared. A caller whose clock can be wrong must also set this limit.
            timestamp_limit: Arc::new(|now, _, _| now),
            tzdb_version: None,
            // On a healthy network a failover takes about twice the maximum: 0.55 s here.
            heartbeat: Duration::from_millis(50),
            election_min: Duration::from_millis(150),
            election_max: Duration::from_millis(300),
            adapts_timeouts: true,
            on_wait: Arc::new(|_| ()),
            snapshot_every_entries: 20_000,
            snapshot_every_bytes: 64 << 20,
            keep_entries: 5_000,
            // A full ledger of 8 GiB takes 11 minutes at 100 Mbit/s. This allows 1.5 MB of entries a second meanwhile.
            max_held_log_bytes: 1 << 30,
            // However many secrets are removed, this costs at most one snapshot a minute.
            erase_every: Duration::from_secs(60),
            compare_every: Duration::from_secs(5),
            hash_state_every: Span::from_secs(60),
            in_flight: 1_024,
            limits: Limits::default(),
            ledger: LedgerOptions::default(),
            watchdog: WatchdogLimits::default(),
            open_log: Arc::new(|dir, limits| Ok(Box::new(SledLog::with_limits(dir, limits)?))),
            start_log: Arc::new(Log::open),
            network: None,
            max_format: FormatVersion::NEWEST,
            capacities: Capacities::default(),
        }
    }

    pub(crate) fn own_peer(&self) -> Peer {
        Peer { peer_address: self.peer_address.clone(), api_address: self.api_address.clone() }
    }

    /// Returns the time in which a peer must make an append durable: half of `election_max`, but at least 250 ms,
    /// because slow disks need that with any setting.
    pub(crate) fn append_timeout(&self) -> Duration {
        (self.election_max / 2).max(Duration::from_millis(250))
    }

    /// Returns the timeout of a request that needs a majority.
    pub(crate) fn quorum_timeout(&self) -> Duration {
        (self.election_max * 4).max(Duration::from_millis(1_000))
    }

    /// Returns the settings of openraft. Fails if the times contradict each other.
    pub(crate) fn config(&self) -> Result<Config, ConfigError> {
        let (heartbeat, min, max) =
            (millis(self.heartbeat), millis(self.election_min), millis(self.election_max));
        let config = Config {
            cluster_name: self.cluster.clone(),
            heartbeat_interval: heartbeat,
            election_timeout_min: min,
            election_timeout_max: max,
            // Suppressing heartbeats under load saves little and delays the discovery of a lost
            // leader.
            heartbeat_min_interval: Some(0),
            // The tick is the timer of the heartbeats. Without them and without elections there is no failover.
            enable_tick: true,
            enable_heartbeat: true,
            enable_elect: true,
            // By default, a leader that restarts campaigns immediately and without a pre-vote. Its higher term could
            // disturb the election of its successor. The mutant needs that campaign (`log::forget_own_term`).
            enable_leader_restore: Some(mutant::is_on(Mutant::LeaderRestore)),
            // A node that cannot win an election must not raise the term: it would depose a healthy leader when it
            // comes back.
            enable_pre_vote: Some(true),
            // Without this probe a one-way partition stalls the cluster: followers that receive heartbeats never elect,
            // although their answers do not reach the leader. openraft requires at least lease + `election_max`, which
            // is twice the maximum.
            quorum_loss_probe_interval: Some(2 * max),
            // The backoff must reach beyond lease + `election_max` for the same reason. A longer one would only delay a
            // peer that is back: it gets no entries until the backoff ends, and reads on it wait.
            backoff: Some(format!("200ms 400ms ...{}ms", 2 * max + 200)),
            // The target of a planned transfer is reachable, so its earlier backoff does not apply.
            reset_backoff_on_transfer_leader: Some(true),
            // A follower whose log went back has lost entries that it acknowledged. This is never allowed. openraft
            // only asserts it in debug builds, so `transport::link` detects it first.
            allow_log_reversion: None,
            // A removed leader first waits, so that the commit of its removal reaches the followers.
            removed_leader_step_down: StepDownPolicy::After(max),
            // The log reader limits the bytes. This limits the number of entries if they are tiny.
            max_payload_entries: self.limits.append_entries as u64,
            max_append_entries: Some(self.limits.append_entries as u64),
            // `SnapshotTrigger` requests snapshots, because it also counts bytes.
            snapshot_policy: SnapshotPolicy::Never,
            // openraft purges nothing by itself, because it would ignore a snapshot in transit. See
            // `crate::compaction`.
            max_in_snapshot_log_to_keep: u64::MAX,
            // The time that a snapshot may make no progress, which includes its install. A lost peer is noticed
            // earlier.
            install_snapshot_timeout: 3_600_000,
            api_channel_size: Some(self.limits.queued_requests as u64),
            notification_channel_size: Some(self.limits.queued_notifications as u64),
            state_machine_channel_size: Some(self.limits.queued_applies as u64),
            // Everything that waits is appended at once, without waiting for more.
            api_batch_capacity: Some(self.limits.append_entries as u64),
            api_batch_linger_ms: Some(0),
            broadcast_submitted_on_append: Some(false),
            // A slow state machine must slow the log down, or its backlog would fill the memory.
            enable_unbounded_state_machine_buffer: Some(false),
            // Every read asks a quorum, and waits for all committed entries.
            enable_local_lease_read: Some(false),
            enable_relaxed_read: Some(false),
            ..Config::default()
        };
        config.validate()
    }
}

fn millis(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use campanile_core::primitives::time::Timestamp;

    use super::*;

    fn options(heartbeat: u64, min: u64, max: u64) -> Options {
        Options {
            heartbeat: Duration::from_millis(heartbeat),
            election_min: Duration::from_millis(min),
            election_max: Duration::from_millis(max),
            ..Options::new("alpha", Path::new("/nowhere"), "localhost:1", Arc::new(|| Timestamp::EPOCH))
        }
    }

    #[test]
    fn every_measured_heartbeat_and_election_timeout_is_a_valid_configuration() {
        for (heartbeat, min, max) in
            [(30, 100, 200), (50, 150, 300), (100, 400, 800), (250, 1_000, 2_000), (500, 3_000, 6_000)]
        {
            let config = options(heartbeat, min, max).config().unwrap();
            let cap = config.build_backoff().nth(50).unwrap();
            let least = Duration::from_millis(2 * max);
            assert!(cap > least && cap < least + Duration::from_millis(500), "at {max} ms: {cap:?}");
        }
    }

    #[test]
    fn an_election_timeout_shorter_than_a_heartbeat_is_rejected() {
        assert!(options(200, 150, 300).config().is_err());
    }
}
