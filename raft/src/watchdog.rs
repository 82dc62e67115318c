//! Watchdogs detect parts of a node that hang without an error.
//!
//! ```text
//!   disk     a write to the log does not complete: transfer the leadership if a quorum is faster; later: stop
//!   quorum   no quorum answers, although a majority of nodes responds to `hello`: stop
//!   core     openraft has ended: stop
//! ```
//! They take a sample every 250 ms, and count at most 1 s between two samples. So a pause of this process
//! does not look like a hang.
//!
//! Watchdogs neither repair nor retry. A hanging part may also ignore a request to stop, so the whole process
//! stops, and its supervisor restarts it (`docs/development/decisions.md`).

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use campanile_core::primitives::id::Term;
use campanile_storage::log::{Log, LogStats};
use openraft::ServerState;
use openraft::async_runtime::WatchReceiver;
use openraft::metrics::RaftMetrics;
use tokio::time::{Instant, timeout};
use tokio_util::sync::CancellationToken;

use crate::fatal::{Fatal, with_cause};
use crate::leader_contact::LeaderContact;
use crate::peer_service::PeerService;
use crate::progress::{self, Progress};
use crate::runtime::{Pace, poll_interval, watch};
use crate::settings::{Options, WatchdogLimits};
use crate::state_machine::Node;
use crate::transport::client::PeerClient;
use crate::transport::hello;
use crate::types::TypeConfig;

const SAMPLE_INTERVAL: Duration = Duration::from_millis(250);
/// The maximum time counted between two samples. If this process was paused, the gap says nothing about the
/// watched part.
const MAX_SAMPLE_GAP: Duration = Duration::from_secs(1);

/// A leader whose followers are ahead of its disk waits only this fraction of `disk_step_down`.
const OVERTAKEN_DIVISOR: u32 = 4;

/// The factor for the timeout while consensus has not worked since the start. The last restart did not help then, so
/// the next one can wait longer.
const UNPROVEN_FACTOR: u32 = 10;

/// How long a panicking task may take to record its message.
const UNWINDING: Duration = Duration::from_secs(5);

/// The counters of a node's watchdogs since its start.
#[derive(Debug)]
pub struct WatchdogState {
    hangs: AtomicBool,
    steps_down: watch::Sender<bool>,
    disk_hangs: AtomicU64,
    disk_leadership_transfers: AtomicU64,
    consensus_stops: AtomicU64,
}

/// A copy of the counters in [`WatchdogState`].
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct WatchdogStats {
    pub disk_hangs_now: bool,
    /// See [`WatchdogState::steps_down`].
    pub steps_down: bool,
    /// The number of times that the disk started to hang.
    pub disk_hangs: u64,
    /// The number of leadership transfers because of a hanging disk.
    pub disk_leadership_transfers: u64,
    /// The number of stops because consensus was stuck. At most one, because the node then stops.
    pub consensus_stops: u64,
}

impl Default for WatchdogState {
    fn default() -> Self {
        Self {
            hangs: AtomicBool::default(),
            steps_down: watch::Sender::new(false),
            disk_hangs: AtomicU64::default(),
            disk_leadership_transfers: AtomicU64::default(),
            consensus_stops: AtomicU64::default(),
        }
    }
}

impl WatchdogState {
    pub fn new() -> Arc<Self> {
        Arc::default()
    }

    pub fn disk_hangs(&self) -> bool {
        self.hangs.load(Ordering::Relaxed)
    }

    /// Returns true while this node must not lead, because its disk hangs and a quorum is faster.
    pub fn steps_down(&self) -> bool {
        *self.steps_down.borrow()
    }

    /// Returns a receiver that is notified when [`Self::steps_down`] changes.
    pub fn watch(&self) -> watch::Receiver<bool> {
        self.steps_down.subscribe()
    }

    pub fn stats(&self) -> WatchdogStats {
        let count = |counter: &AtomicU64| counter.load(Ordering::Relaxed);
        WatchdogStats {
            disk_hangs_now: self.disk_hangs(),
            steps_down: self.steps_down(),
            disk_hangs: count(&self.disk_hangs),
            disk_leadership_transfers: count(&self.disk_leadership_transfers),
            consensus_stops: count(&self.consensus_stops),
        }
    }

    /// Records whether the disk hangs. Returns true if that has changed.
    fn note_disk(&self, hangs: bool) -> bool {
        let is_new = self.hangs.swap(hangs, Ordering::Relaxed) != hangs;
        self.disk_hangs.fetch_add(u64::from(is_new && hangs), Ordering::Relaxed);
        is_new
    }

    fn set_steps_down(&self, steps_down: bool) {
        self.steps_down.send_if_modified(|before| std::mem::replace(before, steps_down) != steps_down);
    }

    fn note_transfer(&self) {
        self.disk_leadership_transfers.fetch_add(1, Ordering::Relaxed);
    }

    fn note_stop(&self) {
        self.consensus_stops.fetch_add(1, Ordering::Relaxed);
    }
}

/// Measures how long a condition has lasted, from sample to sample.
#[derive(Debug, Default)]
struct HeldFor {
    /// The time of the last sample, if the condition was true then.
    held: Option<Instant>,
    lasted: Duration,
}

impl HeldFor {
    /// Adds a sample. Returns how long the condition has lasted.
    fn sample(&mut self, holds: bool, now: Instant) -> Duration {
        let before = std::mem::replace(&mut self.held, holds.then_some(now));
        self.lasted = match before.filter(|_| holds) {
            Some(before) => self.lasted + (now - before).min(MAX_SAMPLE_GAP),
            None => Duration::ZERO,
        };
        self.lasted
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum DiskHealth {
    /// It works, or is idle.
    Works,
    /// A write takes so long that this node must not lead.
    Hangs,
    /// A write takes so long that this node must stop.
    Lost,
}

/// Evaluates a disk from samples.
#[derive(Debug)]
struct DiskMonitor {
    limits: WatchdogLimits,
    batches: u64,
    writing: HeldFor,
}

impl DiskMonitor {
    fn new(limits: WatchdogLimits) -> Self {
        Self { limits, batches: 0, writing: HeldFor::default() }
    }

    /// Adds a sample and returns the state of the disk.
    fn sample(&mut self, stats: &LogStats, now: Instant) -> DiskHealth {
        let is_same_batch = std::mem::replace(&mut self.batches, stats.batches) == stats.batches;
        let lasted = self.writing.sample(stats.is_busy && is_same_batch, now);
        let is_over = |limit: Option<Duration>| limit.is_some_and(|limit| lasted >= limit);
        match (is_over(self.limits.disk_stop), is_over(self.limits.disk_step_down)) {
            (true, _) => DiskHealth::Lost,
            (false, true) => DiskHealth::Hangs,
            (false, false) => DiskHealth::Works,
        }
    }

    /// Returns true if jobs wait only for this disk: a quorum has stored an entry, and the write of this node goes on.
    fn is_overtaken(&self, stats: &LogStats, progress: &Progress) -> bool {
        let limit = self.limits.disk_step_down.map(|limit| limit / OVERTAKEN_DIVISOR);
        limit.is_some_and(|limit| self.writing.lasted >= limit)
            && progress.stored_by_followers.map(|index| index.0) > stats.durable
    }
}

/// Watches the node's own disk for a write or sync of the log that does not complete. `transfer` requests a leadership
/// transfer, and returns whether that was possible.
///
/// A leader with a hanging disk is dangerous: it still sends heartbeats, so no other node starts an election,
/// but it commits late or not at all. So the node transfers its leadership, which needs no disk. It does not
/// if the `progress` of a quorum is as slow, because an election would then only add to the delay.
///
/// openraft may not notice that it has lost the leadership, because it waits for the disk to save the vote
/// for the new leader. So [`WatchdogState`] also ends the leadership in this process, regardless of what
/// openraft reports.
///
/// A failed log stops the node at once. openraft only notices the failure at its next write, which can be an
/// hour later.
pub(crate) async fn watch_disk<F>(
    log: Log,
    limits: WatchdogLimits,
    watchdogs: Arc<WatchdogState>,
    fatal: Fatal,
    progress: watch::Receiver<Progress>,
    mut transfer: impl FnMut() -> F,
) where
    F: Future<Output = bool>,
{
    let (mut disk, mut transferred) = (DiskMonitor::new(limits), false);
    loop {
        tokio::time::sleep(poll_interval(SAMPLE_INTERVAL)).await;
        let stats = log.stats();
        if let Some(error) = log.error().filter(|_| stats.poisoned) {
            return fatal.stop(with_cause(&error));
        }
        let health = disk.sample(&stats, Instant::now());
        let hangs = health != DiskHealth::Works;
        if watchdogs.note_disk(hangs) {
            log_disk_change(hangs);
        }
        if health == DiskHealth::Lost {
            let seconds = limits.disk_stop.unwrap_or_default().as_secs_f64();
            return fatal
                .stop(format!("the disk hangs: a write to the log has not completed for {seconds} s"));
        }
        transferred &= !disk.writing.lasted.is_zero();
        let progress = *progress.borrow();
        let is_in_the_way = progress.is_outlier() && (hangs || disk.is_overtaken(&stats, &progress));
        watchdogs.set_steps_down(transferred || is_in_the_way);
        // One request is enough: openraft then proposes nothing and sends no heartbeats, so the other nodes elect a leader.
        if is_in_the_way && !transferred {
            transferred = transfer().await;
            if transferred {
                watchdogs.note_transfer();
            }
        }
    }
}

fn log_disk_change(hangs: bool) {
    match hangs {
        true => tracing::error!("the disk hangs: this node waits for a write to the log"),
        false => tracing::warn!("the disk works again"),
    }
}

/// The state of consensus in one sample.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum QuorumHealth {
    /// A quorum answers this leader, or this node has contact with a leader.
    Works,
    /// Unknown. This node does not vote or is a follower without a leader, or no majority is running.
    Unknown,
    Stuck,
}

/// The role of this node, as far as it matters here.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Role {
    Leader,
    Candidate,
    Other,
}

/// The state of consensus that a node knows without sending requests.
#[derive(Debug, Clone)]
struct QuorumView {
    own: u64,
    voters: Vec<u64>,
    role: Role,
    /// The time since a quorum answered this leader, or since the last contact with a leader. `None` if
    /// neither has happened.
    silence: Option<Duration>,
}

/// The response of another node: its id, and the leader that it knows.
type HelloResponse = (u64, Option<u64>);

impl QuorumView {
    /// Returns the state from local data only. `None` if the other nodes must be asked.
    fn evaluate_locally(&self, lease: Duration) -> Option<QuorumHealth> {
        if !self.voters.contains(&self.own) {
            return Some(QuorumHealth::Unknown);
        }
        if self.voters == [self.own] || self.silence.is_some_and(|silence| silence < lease) {
            return Some(QuorumHealth::Works);
        }
        (self.role == Role::Other).then_some(QuorumHealth::Unknown)
    }

    /// Returns the state from local data and the responses of other nodes.
    fn evaluate(&self, responses: &[HelloResponse]) -> QuorumHealth {
        let running = 1 + responses.iter().filter(|(node, _)| self.voters.contains(node)).count();
        if 2 * running <= self.voters.len() {
            return QuorumHealth::Unknown;
        }
        // An isolated candidate is rightly rejected by nodes that have contact with a leader.
        let others_lead = responses.iter().any(|(_, leader)| leader.is_some_and(|leader| leader != self.own));
        match self.role == Role::Candidate && others_lead {
            true => QuorumHealth::Unknown,
            false => QuorumHealth::Stuck,
        }
    }
}

/// Evaluates consensus from samples.
#[derive(Debug)]
struct QuorumMonitor {
    timeout: Duration,
    is_proven: bool,
    standstill: HeldFor,
}

impl QuorumMonitor {
    /// Returns a monitor without samples. Stuck consensus is reported after `timeout`.
    fn new(timeout: Duration) -> Self {
        Self { timeout, is_proven: false, standstill: HeldFor::default() }
    }

    /// Adds a sample. Returns how long consensus has been stuck, if that exceeds the limit.
    fn sample(&mut self, health: QuorumHealth, now: Instant) -> Option<Duration> {
        self.is_proven |= health == QuorumHealth::Works;
        let lasted = self.standstill.sample(health == QuorumHealth::Stuck, now);
        let timeout = if self.is_proven { self.timeout } else { self.timeout * UNPROVEN_FACTOR };
        Some(lasted).filter(|lasted| *lasted >= timeout)
    }
}

/// Returns how long consensus may stand still with the disks as they are. `timeout` is that for fast disks. An election that
/// fails once needs two rounds of votes, and a commit.
fn stuck_after(timeout: Duration, progress: &Progress) -> Duration {
    let write_latency = progress.write_latency.max(progress.quorum_latency.unwrap_or_default());
    timeout + 3 * progress::allowance_for(write_latency)
}

/// Watches consensus, and stops the node if it is stuck. That is the case if a majority of the voters is
/// running, but no quorum answers this leader, or elects this candidate.
///
/// Without a running majority, this node is isolated or the other nodes are down, and a restart would not
/// help. To tell the cases apart, the watchdog sends `hello`, which peers answer even if their openraft
/// hangs. A restart does not help against slow disks either, so they lengthen the timeout.
///
/// Consensus is never restarted inside the process. A hanging instance may not stop, and two instances on one
/// log could vote twice.
pub(crate) struct QuorumWatchdog {
    pub(crate) raft: Node,
    pub(crate) peer_service: Arc<PeerService>,
    pub(crate) client: Arc<PeerClient>,
    pub(crate) options: Options,
    pub(crate) pace: Pace,
    pub(crate) watchdogs: Arc<WatchdogState>,
    pub(crate) fatal: Fatal,
}

impl QuorumWatchdog {
    /// Watches consensus until it is stuck for too long.
    pub(crate) async fn run(self) {
        let Some(leases) = self.options.watchdog.quorum_leases else { return };
        let mut quorum = QuorumMonitor::new(self.options.election_max * leases);
        loop {
            tokio::time::sleep(poll_interval(SAMPLE_INTERVAL)).await;
            let health = self.check().await;
            quorum.timeout = stuck_after(self.pace.lease() * leases, &self.peer_service.progress.borrow());
            if let Some(lasted) = quorum.sample(health, Instant::now()) {
                self.watchdogs.note_stop();
                let seconds = lasted.as_secs_f64();
                return self.fatal.stop(format!(
                    "consensus is stuck: no quorum has answered this node for {seconds} s, although a majority is running"
                ));
            }
        }
    }

    async fn check(&self) -> QuorumHealth {
        let metrics = self.raft.metrics().borrow_watched().clone();
        let view = self.view(&metrics);
        if let Some(health) = view.evaluate_locally(self.pace.lease()) {
            return health;
        }
        let (members, within) =
            (metrics.membership_config.membership(), self.pace.stretch(self.options.append_timeout()));
        let hellos = hello::request_from_others(&self.client, view.own, members, within).await;
        let responses: Vec<HelloResponse> =
            hellos.into_iter().filter_map(|hello| Some((hello.node?, hello.leader))).collect();
        let health = view.evaluate(&responses);
        tracing::debug!(node = view.own, ?view, ?responses, ?health, "no quorum answers");
        health
    }

    fn view(&self, metrics: &RaftMetrics<TypeConfig>) -> QuorumView {
        let role = match metrics.state {
            ServerState::Leader => Role::Leader,
            ServerState::Candidate => Role::Candidate,
            _ => Role::Other,
        };
        QuorumView {
            own: metrics.id,
            voters: metrics.membership_config.membership().voter_ids().collect(),
            role,
            silence: match role {
                Role::Leader => metrics.last_quorum_acked.map(|at| at.age()),
                _ => self.peer_service.time_since_leader(),
            },
        }
    }
}

/// Watches openraft's core, and stops the node when it has ended. `stop` is cancelled when the node ends it on purpose.
///
/// The core ends by itself when storage fails, and reports this in its metrics. When it panics, the metrics
/// end without a report. This watchdog also records when a quorum last answered this node as a leader.
pub(crate) async fn watch_core(
    mut metrics: watch::Receiver<RaftMetrics<TypeConfig>>,
    log: Log,
    leader_contact: Arc<LeaderContact>,
    fatal: Fatal,
    stop: CancellationToken,
) {
    let reason = loop {
        let (stopped, led) = {
            let metrics = metrics.borrow_and_update();
            let stopped = metrics.running_state.as_ref().err().map(ToString::to_string);
            (stopped, metrics.last_quorum_acked.map(|at| (Term(metrics.current_term), at.age())))
        };
        if let Some((term, at)) = led.and_then(|(term, age)| Some((term, Instant::now().checked_sub(age)?))) {
            leader_contact.record(term, at);
        }
        if let Some(why) = stopped {
            break why;
        }
        if metrics.changed().await.is_err() {
            break "consensus has ended".into();
        }
    };
    if stop.is_cancelled() {
        return;
    }
    // The log has a more readable error.
    if let Some(error) = log.error() {
        return fatal.stop(with_cause(&error));
    }
    // A panic closes the channels of its task, and so ends the core, before the task records its message.
    let _ = timeout(UNWINDING, fatal.watch().wait_for(Option::is_some)).await;
    fatal.stop(reason);
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]

    use std::sync::atomic::AtomicUsize;

    use bytes::Bytes;
    use campanile_core::machine::Machine;
    use campanile_storage::log::{Limits, Limits as LogLimits, MemoryDisk, MemoryLog, Writer};

    use super::*;
    use crate::view::AppliedState;

    const LEASE: Duration = Duration::from_millis(300);

    #[test]
    fn a_pause_of_the_process_counts_as_at_most_one_second() {
        let (mut lasting, start) = (HeldFor::default(), Instant::now());
        let at = |millis| start + Duration::from_millis(millis);
        let durations =
            [(true, 0), (true, 250), (true, 60_000), (true, 60_250), (false, 60_500), (true, 60_750)]
                .map(|(holds, millis)| lasting.sample(holds, at(millis)).as_millis());
        assert_eq!(durations, [0, 250, 1_250, 1_500, 0, 0]);
    }

    #[test]
    fn a_hang_is_counted_when_it_begins() {
        let watchdogs = WatchdogState::default();
        let new = [false, true, true, false, true].map(|hangs| watchdogs.note_disk(hangs));
        assert_eq!(new, [false, true, false, true, true]);
        assert_eq!(
            watchdogs.stats(),
            WatchdogStats { disk_hangs_now: true, disk_hangs: 2, ..WatchdogStats::default() }
        );
    }

    fn limits(step_down: Option<u64>, stop: Option<u64>) -> WatchdogLimits {
        let seconds = |limit: Option<u64>| limit.map(Duration::from_secs);
        WatchdogLimits {
            disk_step_down: seconds(step_down),
            disk_stop: seconds(stop),
            ..WatchdogLimits::default()
        }
    }

    /// Returns the states of a disk with their times in milliseconds. The first batch ends after 1 s and the
    /// second one at `ends`. Samples are taken every 500 ms.
    fn health_changes(limits: WatchdogLimits, ends: u64) -> Vec<(u64, DiskHealth)> {
        let (mut disk, start) = (DiskMonitor::new(limits), Instant::now());
        let mut changes: Vec<(u64, DiskHealth)> = Vec::new();
        for at in (0..=12_000).step_by(500) {
            let (batches, is_busy) = (u64::from(at >= 1_000) + u64::from(at >= ends), at < ends);
            let stats = LogStats { batches, is_busy, ..LogStats::default() };
            let health = disk.sample(&stats, start + Duration::from_millis(at));
            if changes.last().is_none_or(|(_, last)| *last != health) {
                changes.push((at, health));
            }
        }
        changes
    }

    #[test]
    fn a_write_that_does_not_complete_is_reported_as_hanging_and_then_as_lost() {
        use DiskHealth::{Hangs, Lost, Works};
        let never = u64::MAX;
        for (what, limits, ends, expected) in [
            ("it ends in time", limits(Some(5), Some(10)), 5_000, vec![(0, Works)]),
            ("it ends", limits(Some(5), Some(10)), 8_000, vec![(0, Works), (6_500, Hangs), (8_000, Works)]),
            ("both", limits(Some(5), Some(10)), never, vec![(0, Works), (6_500, Hangs), (11_500, Lost)]),
            ("no transfer", limits(None, Some(10)), never, vec![(0, Works), (11_500, Lost)]),
            ("no stop", limits(Some(5), None), never, vec![(0, Works), (6_500, Hangs)]),
            ("neither", limits(None, None), never, vec![(0, Works)]),
        ] {
            assert_eq!(health_changes(limits, ends), expected, "{what}");
        }
    }

    #[test]
    fn a_busy_disk_that_completes_batches_and_an_idle_disk_do_not_hang() {
        let start = Instant::now();
        for (what, batches, is_busy) in [("busy", 1, true), ("idle", 0, false)] {
            let mut disk = DiskMonitor::new(limits(Some(1), Some(2)));
            for sample in 0..100 {
                let stats = LogStats { batches: sample * batches, is_busy, ..LogStats::default() };
                let health = disk.sample(&stats, start + SAMPLE_INTERVAL * u32::try_from(sample).unwrap());
                assert_eq!(health, DiskHealth::Works, "{what}");
            }
        }
    }

    /// A watched log whose writer runs only when the test calls it.
    struct WatchedLog {
        log: Log,
        writer: Writer,
        disk: MemoryDisk,
        watchdogs: Arc<WatchdogState>,
        fatal: Fatal,
        transfer_requests: Arc<AtomicUsize>,
        progress: watch::Sender<Progress>,
    }

    impl WatchedLog {
        /// Returns a log whose leadership transfer fails at the first request and succeeds at the second.
        fn new(limits: WatchdogLimits) -> Self {
            let disk = MemoryDisk::default();
            let store = Box::new(MemoryLog::open(&disk));
            let (log, writer) = Log::without_thread(store, LogLimits::default()).unwrap();
            let (watchdogs, fatal, transfer_requests) =
                (WatchdogState::new(), Fatal::default(), Arc::<AtomicUsize>::default());
            let requests = Arc::clone(&transfer_requests);
            let transfer = move || std::future::ready(requests.fetch_add(1, Ordering::Relaxed) > 0);
            let outlier = Progress {
                write_latency: LEASE,
                quorum_latency: Some(Duration::ZERO),
                ..Progress::default()
            };
            let progress = watch::Sender::new(outlier);
            crate::runtime::spawn(watch_disk(
                log.clone(),
                limits,
                Arc::clone(&watchdogs),
                fatal.clone(),
                progress.subscribe(),
                transfer,
            ));
            Self { log, writer, disk, watchdogs, fatal, transfer_requests, progress }
        }

        async fn pass(&self, seconds: u64) {
            tokio::time::sleep(Duration::from_secs(seconds)).await;
        }
    }

    #[tokio::test(start_paused = true)]
    async fn an_unsynced_vote_triggers_one_leadership_transfer_and_then_stops_the_node() {
        let watched = WatchedLog::new(limits(Some(5), Some(30)));
        watched.pass(100).await;
        assert_eq!(watched.watchdogs.stats(), WatchdogStats::default(), "the disk is idle");
        watched.log.save_vote(Bytes::from("vote"), Box::new(|_| ()));
        watched.pass(4).await;
        assert!(!watched.watchdogs.disk_hangs());
        watched.pass(2).await;
        assert!(watched.watchdogs.disk_hangs());
        watched.pass(20).await;
        assert_eq!(
            watched.transfer_requests.load(Ordering::Relaxed),
            2,
            "one failed and one successful request"
        );
        assert_eq!(
            (watched.watchdogs.stats().disk_hangs, watched.watchdogs.stats().disk_leadership_transfers),
            (1, 1)
        );
        assert_eq!(watched.fatal.reason(), None);
        watched.pass(6).await;
        let reason = "the disk hangs: a write to the log has not completed for 30 s";
        assert_eq!(watched.fatal.reason().as_deref(), Some(reason));
    }

    #[tokio::test(start_paused = true)]
    async fn a_leader_steps_down_within_two_seconds_only_if_a_much_faster_quorum_is_ahead() {
        for (stored, quorum_latency, steps_down) in
            [(Some(1), Duration::ZERO, true), (None, Duration::ZERO, false), (Some(1), LEASE, false)]
        {
            let mut watched = WatchedLog::new(WatchdogLimits::default());
            watched.progress.send_modify(|progress| {
                progress.stored_by_followers = stored.map(campanile_core::primitives::id::LogIndex);
                progress.quorum_latency = Some(quorum_latency);
            });
            watched.log.append(vec![(1, Bytes::from("entry"))], Box::new(|_| ())).unwrap();
            watched.pass(1).await;
            assert!(!watched.watchdogs.steps_down(), "the disk may only be slow");
            watched.pass(1).await;
            assert_eq!(watched.watchdogs.steps_down(), steps_down, "{stored:?}, {quorum_latency:?}");
            watched.writer.run_once();
            watched.pass(1).await;
            assert!(!watched.watchdogs.steps_down());
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_leader_keeps_leading_if_the_quorum_is_as_slow() {
        let watched = WatchedLog::new(limits(Some(5), Some(30)));
        watched.progress.send_replace(Progress { quorum_latency: Some(LEASE), ..Progress::default() });
        watched.log.save_vote(Bytes::from("vote"), Box::new(|_| ()));
        watched.pass(20).await;
        assert!(watched.watchdogs.disk_hangs() && !watched.watchdogs.steps_down());
        assert_eq!(watched.transfer_requests.load(Ordering::Relaxed), 0);
    }

    #[tokio::test(start_paused = true)]
    async fn a_disk_that_works_again_lets_its_node_lead_again() {
        let mut watched = WatchedLog::new(limits(Some(5), Some(30)));
        for hangs in 1..=3 {
            watched.log.append(vec![(hangs, Bytes::from("entry"))], Box::new(|_| ())).unwrap();
            watched.pass(10).await;
            assert!(watched.watchdogs.disk_hangs());
            watched.writer.run_once();
            watched.pass(1).await;
            assert!(!watched.watchdogs.disk_hangs());
            assert_eq!(watched.watchdogs.stats().disk_hangs, hangs);
        }
        assert_eq!(watched.fatal.reason(), None);
    }

    #[tokio::test(start_paused = true)]
    async fn a_log_that_has_failed_stops_the_node_before_consensus_writes_again() {
        let mut watched = WatchedLog::new(limits(None, None));
        watched.disk.refuse_syncs();
        watched.log.purge_to(0, Bytes::new(), Box::new(|_| ()));
        watched.writer.run_once();
        watched.pass(1).await;
        let reason = watched.fatal.reason().unwrap();
        assert!(reason.starts_with("syncing the log failed"), "{reason}");
    }

    fn view(role: Role, silence: Option<u64>) -> QuorumView {
        let silence = silence.map(Duration::from_millis);
        QuorumView { own: 1, voters: vec![1, 2, 3], role, silence }
    }

    /// Returns the state that a node determines. Uses the responses only if it must.
    fn health(view: &QuorumView, responses: &[HelloResponse]) -> QuorumHealth {
        view.evaluate_locally(LEASE).unwrap_or_else(|| view.evaluate(responses))
    }

    #[test]
    fn consensus_counts_as_stalled_only_while_a_majority_is_reachable() {
        use QuorumHealth::{Stuck, Unknown, Works};
        use Role::{Candidate, Leader, Other};
        for (what, role, silence, responses, expected) in [
            ("a leader with a quorum", Leader, Some(299), vec![], Works),
            ("a follower with a leader", Other, Some(299), vec![], Works),
            ("an isolated leader", Leader, Some(300), vec![], Unknown),
            ("a leader that only a learner answers", Leader, Some(300), vec![(4, Some(1))], Unknown),
            ("a leader that a voter answers", Leader, Some(300), vec![(2, Some(1))], Stuck),
            ("a leader that was never answered", Leader, None, vec![(2, None), (3, None)], Stuck),
            ("a deposed leader", Leader, Some(300), vec![(2, Some(3))], Stuck),
            ("an isolated candidate", Candidate, None, vec![], Unknown),
            ("a candidate that is not elected", Candidate, Some(9_000), vec![(2, None)], Stuck),
            ("a candidate beside a leader", Candidate, Some(9_000), vec![(2, None), (3, Some(2))], Unknown),
            ("a follower without contact", Other, Some(9_000), vec![(2, None)], Unknown),
        ] {
            assert_eq!(health(&view(role, silence), &responses), expected, "{what}");
        }
    }

    #[test]
    fn learners_and_single_voters_are_never_stuck() {
        let silent = view(Role::Leader, None);
        let (learner, single) = (vec![2, 3], vec![1]);
        let all = [(2, Some(1)), (3, Some(1))];
        assert_eq!(health(&QuorumView { voters: learner, ..silent.clone() }, &all), QuorumHealth::Unknown);
        assert_eq!(health(&QuorumView { voters: single, ..silent.clone() }, &[]), QuorumHealth::Works);
        let half = QuorumView { voters: vec![1, 2, 3, 4], ..silent };
        assert_eq!(health(&half, &all[..1]), QuorumHealth::Unknown, "two of four are not a majority");
    }

    #[test]
    fn slow_disks_lengthen_the_timeout_up_to_a_limit() {
        let after = |millis| {
            let progress = Progress { write_latency: Duration::from_millis(millis), ..Progress::default() };
            stuck_after(Duration::from_secs(10), &progress).as_millis()
        };
        assert_eq!(
            [5, 250, 5_000, 30_000, 3_600_000].map(after),
            [10_000, 14_500, 100_000, 550_000, 550_000]
        );
    }

    /// Returns the second at which a node stops, if it takes one of these samples each second.
    fn stops(samples: impl IntoIterator<Item = QuorumHealth>) -> Option<usize> {
        let (mut quorum, start) = (QuorumMonitor::new(Duration::from_secs(3)), Instant::now());
        let mut moments = (0..).map(|second| start + Duration::from_secs(second));
        samples
            .into_iter()
            .position(|health| moments.next().is_some_and(|now| quorum.sample(health, now).is_some()))
    }

    #[test]
    fn a_node_stops_after_a_continuous_standstill_and_later_if_consensus_never_worked() {
        use QuorumHealth::{Stuck, Unknown, Works};
        let still = || std::iter::repeat_n(Stuck, 100);
        assert_eq!(stops([Works].into_iter().chain(still())), Some(4));
        assert_eq!(stops(still()), Some(30), "the restart did not help");
        assert_eq!(stops([Unknown].into_iter().chain(still())), Some(31));
        let broken = [Works, Stuck, Stuck, Stuck, Unknown];
        assert_eq!(stops(broken.into_iter().chain(still())), Some(8), "it counts from zero again");
        let flickers = [Works, Stuck, Stuck].into_iter().cycle().take(100);
        assert_eq!(stops(flickers), None);
    }

    /// Ends consensus without an error. Returns why the node stops if a panic is recorded a second later.
    async fn reason_with(panic: Option<&str>) -> Option<String> {
        let store = Box::new(MemoryLog::open(&MemoryDisk::default()));
        let (log, _writer) = Log::without_thread(store, Limits::default()).unwrap();
        let (sender, metrics) = watch::channel(RaftMetrics::new_initial(1));
        let fatal = Fatal::default();
        let leader_contact = Arc::new(LeaderContact::new(Arc::new(AppliedState::new(Machine::default()))));
        let watching =
            tokio::spawn(watch_core(metrics, log, leader_contact, fatal.clone(), CancellationToken::new()));
        drop(sender);
        tokio::time::sleep(Duration::from_secs(1)).await;
        panic.into_iter().for_each(|message| fatal.stop(message));
        watching.await.unwrap();
        fatal.reason()
    }

    #[tokio::test(start_paused = true)]
    async fn the_node_stops_if_consensus_ends_without_an_error() {
        assert_eq!(reason_with(None).await.as_deref(), Some("consensus has ended"));
    }

    #[tokio::test(start_paused = true)]
    async fn a_panic_is_the_reason_even_if_consensus_ends_before_it_is_recorded() {
        assert_eq!(reason_with(Some("consensus panicked")).await.as_deref(), Some("consensus panicked"));
    }
}
