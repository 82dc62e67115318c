//! Runs the leader's tasks and a dispatcher for each node on the fake cluster, and creates schedules.

use std::future::Future;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::Bytes;
use campanile_core::machine::Machine;
use campanile_core::machine::command::{Operation, Precondition, RequestMeta};
use campanile_core::model::definition::{Definition, Policy, RetryPolicy, ScheduleName, Target, Webhook};
use campanile_core::model::event::Event;
use campanile_core::model::firing::FiringId;
use campanile_core::model::reply::Reply;
use campanile_core::plan::{Planner, PlannerOptions, WriteTarget};
use campanile_core::primitives::format::FormatVersion;
use campanile_core::primitives::time::{Span, Timestamp};
use campanile_core::recurrence::spec::Spec;
use campanile_raft::runtime::watch;
use campanile_server::clock::{Clock, WallClock};
use campanile_server::cluster::handle::ClusterHandle;
use campanile_server::cluster::leadership::LeaderHandle;
use campanile_server::disk::guard::DiskGuard;
use campanile_server::dispatch::transport::WebhookTransport;
use campanile_server::dispatch::{self, DispatchContext, DispatchLimiter, DispatchLimits, webhook};
use campanile_server::egress::{EgressPolicy, EgressRules};
use campanile_server::history::HistoryStore;
use campanile_server::leader::{self, LeaderContext, Retention, Shutdown};
use campanile_server::lease_commands::{self, LeaseCommands};
use campanile_server::metrics::Metrics;
use campanile_storage::ledger::{self, Ledger};
use futures_util::FutureExt;
use tokio::task::JoinHandle;
use tokio::time::Instant;
use tokio_util::task::TaskTracker;

use super::memory_transport::{MemoryTransport, is_time_paused};
use crate::fake_cluster::leader::Leader;
use crate::fake_cluster::log::Log;
use crate::fake_cluster::node::{Members, Node};

/// Timeout of a test. Much longer than any test takes on a busy machine.
const TIMEOUT: Duration = Duration::from_secs(30);

/// Waits for `future`, and fails after the timeout.
pub(crate) async fn in_time<T>(future: impl Future<Output = T>) -> T {
    tokio::time::timeout(TIMEOUT, future).await.expect("the test timed out")
}

/// Limits that are high enough for tests about other subjects.
pub(crate) const HIGH_LIMITS: DispatchLimits = DispatchLimits { in_flight: 256, per_host: 64 };

/// A wall clock that follows the time of the runtime.
struct PausedTime(Instant);

impl WallClock for PausedTime {
    fn micros(&self) -> i128 {
        1_800_000_000_000_000 + self.0.elapsed().as_micros() as i128
    }
}

/// A log, the tasks of its leader, and the nodes that dispatch.
pub(crate) struct TestCluster {
    pub(crate) log: Arc<Log>,
    /// The current leader, which runs the leader's tasks. At first, node 1.
    current_leader: watch::Sender<Option<Leader>>,
    /// The nodes, in the order of their ids. Ids start at 1.
    pub(crate) members: Vec<Member>,
    stop: Shutdown,
    leader: JoinHandle<()>,
    /// The directory of the history, which is empty because no test here needs it.
    _dir: tempfile::TempDir,
}

/// A node that dispatches.
pub(crate) struct Member {
    pub(crate) node: Arc<Node>,
    pub(crate) context: DispatchContext,
    pub(crate) stop: Shutdown,
    dispatch: JoinHandle<()>,
}

impl TestCluster {
    pub(crate) fn one_node() -> Self {
        Self::with_limits(HIGH_LIMITS)
    }

    pub(crate) fn with_limits(limits: DispatchLimits) -> Self {
        Self::with_nodes(1, limits)
    }

    /// Starts `count` nodes. The first one leads.
    pub(crate) fn with_nodes(count: u64, limits: DispatchLimits) -> Self {
        let egress = || EgressPolicy::new(EgressRules::allow_private(), Arc::new(Vec::new));
        Self::build(count, limits, &|| sender(egress()))
    }

    /// Starts one node with this egress policy.
    pub(crate) fn with_egress(egress: EgressPolicy) -> Self {
        let egress = std::cell::Cell::new(Some(egress));
        Self::build(1, HIGH_LIMITS, &|| sender(egress.take().unwrap()))
    }

    /// Starts one node with this transport.
    pub(crate) fn with_transport(transport: &Arc<dyn WebhookTransport>) -> Self {
        Self::build(1, HIGH_LIMITS, &|| webhook::WebhookSender::with_transport(Arc::clone(transport)))
    }

    fn build(count: u64, limits: DispatchLimits, sender: &dyn Fn() -> webhook::WebhookSender) -> Self {
        let clock = if is_time_paused() {
            Clock::from_source(Box::leak(Box::new(PausedTime(Instant::now()))))
        } else {
            Clock::system()
        };
        let mut log = Log::new(FormatVersion::NEWEST, Timestamp::EPOCH, None);
        log.yields = true;
        log.elect(1);
        let log = Arc::new(log);
        let current_leader = watch::Sender::new(log.leader());
        let (records, dir) = empty_history();
        let (metrics, stop) = (Metrics::new(), Shutdown::default());
        let context = LeaderContext {
            clock,
            plan: PlannerOptions::default(),
            records,
            retention: Retention::default(),
            metrics,
            notifier: None,
            outputs: None,
            workers: None,
            directory: None,
            problems: None,
            disk: DiskGuard::default(),
            secrets: None,
            fitness: Default::default(),
        };
        let leader =
            tokio::spawn(leader::run_while_leader(current_leader.subscribe(), context, stop.clone()));
        let all = Members::new(count);
        let nodes = (1..=count).map(|id| Node::new(log.clone(), id, all.clone()));
        let members = nodes.map(|node| Member::run(node, limits, clock, sender())).collect();
        Self { log, current_leader, members, stop, leader, _dir: dir }
    }

    /// Waits for the empty tick with which a new leader advances the log time from 1970. A test that counts log entries
    /// must call this first, because the tick could otherwise come between any two of them.
    pub(crate) async fn wait_for_first_tick(&self) {
        let mut changes = self.log.changes();
        while self.log.view().clock() <= Timestamp::EPOCH {
            in_time(changes.changed()).await.unwrap();
        }
    }

    pub(crate) fn now(&self) -> Timestamp {
        self.members[0].context.clock.now()
    }

    /// Makes another node the leader.
    pub(crate) fn elect(&self, node: u64) {
        self.log.elect(node);
        self.current_leader.send_replace(self.log.leader());
    }

    /// Removes the leader without a successor.
    pub(crate) fn remove_leader(&self) {
        self.current_leader.send_replace(None);
        self.log.set_leader(None);
    }

    /// Returns the dispatch limiter of the first node.
    pub(crate) fn limiter(&self) -> &DispatchLimiter {
        &self.members[0].context.limiter
    }

    /// Proposes as the current leader.
    pub(crate) async fn propose(
        &self,
        plan: impl FnOnce(Timestamp, &Machine) -> Option<Operation> + Send,
    ) -> Option<Reply> {
        let leader = self.log.leader().unwrap();
        leader.propose(self.now(), plan).await.unwrap()
    }

    /// Creates or replaces a schedule.
    pub(crate) async fn put(&self, name: &str, definition: &Definition) {
        let mut planner = Planner::new(PlannerOptions::default());
        let (target, definition) = (write_target(name), Arc::new(definition.clone()));
        let put = move |at, machine: &Machine| planner.put(machine, at, target, definition).ok();
        let reply = self.propose(put).await;
        assert!(matches!(reply, Some(Reply::Schedule(_))), "{reply:?}");
    }

    /// Triggers a schedule once, now. Tries again if another trigger has the same millisecond.
    pub(crate) async fn trigger(&self, name: &str) -> FiringId {
        loop {
            let mut planner = Planner::new(PlannerOptions::default());
            let target = write_target(name);
            let plan = move |at, machine: &Machine| planner.trigger(machine, at, target, Default::default());
            match self.propose(plan).await {
                Some(Reply::Fired(firing)) => return firing.id,
                None => tokio::time::sleep(Duration::from_millis(1)).await,
                other => panic!("not fired: {other:?}"),
            }
        }
    }

    /// Waits until `condition` is true for the events, and returns them.
    pub(crate) async fn events(&self, condition: impl Fn(&[Event]) -> bool) -> Vec<Event> {
        let mut changes = self.log.changes();
        in_time(async {
            loop {
                changes.borrow_and_update();
                let events = self.log.events();
                if condition(&events) {
                    return events;
                }
                changes.changed().await.unwrap();
            }
        })
        .await
    }

    /// Waits until `count` attempts are settled, and returns the events.
    pub(crate) async fn settled(&self, count: usize) -> Vec<Event> {
        self.events(|events| {
            events.iter().filter(|event| matches!(event, Event::AttemptEnded { .. })).count() >= count
        })
        .await
    }

    pub(crate) async fn close(self) {
        self.stop.stop.cancel();
        in_time(self.leader).await.unwrap();
        for member in self.members {
            member.kill().await;
        }
    }
}

impl Member {
    fn run(node: Arc<Node>, limits: DispatchLimits, clock: Clock, sender: webhook::WebhookSender) -> Self {
        let quorum = Arc::clone(&node) as Arc<dyn ClusterHandle>;
        let intake = LeaseCommands::start(Arc::clone(&quorum), Arc::new(move || clock.now()));
        let receiver = (intake.clone(), quorum.clone());
        let handler = move |frame: Bytes| {
            let (intake, node) = receiver.clone();
            async move { lease_commands::handle_frame(&intake, &*node, &frame).await.unwrap() }.boxed()
        };
        node.members.connect(node.node(), Arc::new(handler));
        let (desk, attempts, metrics) =
            (Arc::new(DispatchLimiter::new(limits)), TaskTracker::new(), Metrics::new());
        let context = DispatchContext {
            sender,
            limiter: desk,
            attempts,
            clock,
            metrics,
            cluster: quorum,
            lease_commands: intake,
            backups: Default::default(),
        };
        let stop = Shutdown::default();
        let run = dispatch::run(context.clone(), stop.drain.clone(), stop.stop.clone());
        Self { node, context, stop, dispatch: tokio::spawn(run) }
    }

    /// Stops its dispatcher. Its requests continue.
    pub(crate) async fn kill(self) {
        self.stop.stop.cancel();
        in_time(self.dispatch).await.unwrap();
    }

    /// Restarts its dispatcher with an empty limiter, like a new process.
    pub(crate) async fn restart(self) -> Self {
        let (node, clock, sender) = (Arc::clone(&self.node), self.context.clock, self.context.sender.clone());
        self.kill().await;
        Self::run(node, HIGH_LIMITS, clock, sender)
    }
}

impl Node {
    /// Waits until the state was read `times` more times. Everything that follows from one read has then happened.
    pub(crate) async fn wait_for_state_reads(&self, times: usize) {
        self.wait_for_total_state_reads(self.state_reads.load(Ordering::Relaxed) + times).await;
    }

    /// Waits until the state was read `times` times in total.
    pub(crate) async fn wait_for_total_state_reads(&self, times: usize) {
        in_time(async {
            while self.state_reads.load(Ordering::Relaxed) < times {
                tokio::time::sleep(Duration::from_millis(5)).await;
            }
        })
        .await;
    }
}

fn sender(egress: EgressPolicy) -> webhook::WebhookSender {
    if is_time_paused() {
        return webhook::WebhookSender::with_transport(Arc::new(MemoryTransport));
    }
    webhook::WebhookSender::new(Arc::new(egress)).unwrap().0
}

fn empty_history() -> (HistoryStore, tempfile::TempDir) {
    let dir = tempfile::tempdir().unwrap();
    let ledger = Ledger::open(&dir.path().join("ledger"), ledger::Options::default()).unwrap();
    (HistoryStore::new(ledger.reader()), dir)
}

pub(crate) fn request() -> RequestMeta {
    RequestMeta { origin: None, by: "test".into(), key: None }
}

fn write_target(name: &str) -> WriteTarget {
    WriteTarget {
        name: ScheduleName::parse(name).unwrap(),
        condition: Precondition::None,
        request: request(),
    }
}

/// Returns a schedule that runs only when triggered, and is retried after a few milliseconds.
pub(crate) fn on_demand(url: &str) -> Definition {
    let target = Target::Webhook(Box::new(Webhook {
        headers: [("x-env".into(), "test".into())].into(),
        timeout: Span::from_secs(20),
        ..Webhook::new(url)
    }));
    let retry =
        RetryPolicy { initial: Span::from_millis(1), max: Span::from_millis(5), ..RetryPolicy::default() };
    Definition {
        payload: "{\"kind\":\"full\"}".into(),
        policy: Arc::new(Policy { retry, ..Policy::default() }),
        ..Definition::new(vec![Spec::At(Timestamp::from_millis(32_503_680_000_000))], target)
    }
}

/// Returns a schedule that runs every second, at this millisecond.
pub(crate) fn every_second(url: &str, millisecond: i64) -> Definition {
    let spec = Spec::Every { every: Span::from_secs(1), anchor: Timestamp::from_millis(millisecond) };
    Definition { specs: [spec].into(), ..on_demand(url) }
}

pub(crate) fn with_policy(definition: Definition, change: impl FnOnce(&mut Policy)) -> Definition {
    let mut policy = Policy::clone(&definition.policy);
    change(&mut policy);
    Definition { policy: Arc::new(policy), ..definition }
}

pub(crate) fn with_webhook(definition: Definition, change: impl FnOnce(&mut Webhook)) -> Definition {
    let Target::Webhook(mut webhook) = definition.target else { panic!("not a webhook: {definition:?}") };
    change(&mut webhook);
    Definition { target: Target::Webhook(webhook), ..definition }
}

pub(crate) fn started_attempts(events: &[Event]) -> usize {
    events.iter().filter(|event| matches!(event, Event::AttemptStarted { .. })).count()
}
