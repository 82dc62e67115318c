//! An ordinary week of 100 jobs, with the leader's real tasks for health, workers and messages, in paused time.
//!
//! [`Site`] plays the machines and their jobs. The [`oracle`] reads only the ledger and the messages.
#![allow(clippy::unwrap_used, clippy::print_stderr)]

mod oracle;

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use campanile_api::notify::NotifyMessage;
use campanile_core::attempt::{AttemptReport, AttemptResult};
use campanile_core::command::{
    Command, LeaderEpoch, LeaseFromQueue, LeaseOps, Operation, Precondition, RequestMeta, SettleAttempt,
};
use campanile_core::definition::{
    self, Definition, DeliverTo, Overlap, Policy, ScheduleName, Target, WorkerSelection,
};
use campanile_core::event::EventRow;
use campanile_core::format::{FormatVersion, Since};
use campanile_core::id::{LogIndex, NodeId, Term};
use campanile_core::machine::Machine;
use campanile_core::plan::{Planner, PlannerOptions, WriteTarget};
use campanile_core::reply::{LeasedFiring, Reply};
use campanile_core::spec::Spec;
use campanile_core::time::{Span, Timestamp};
use campanile_raft::ProposeError;
use campanile_raft::runtime::{self, watch};
use campanile_storage::ledger::{self, Ledger};
use futures_util::FutureExt;
use proptest::prelude::Rng;
use proptest::test_runner::{RngAlgorithm, TestRng};
use tokio::time::{Instant, sleep};
use tokio_util::sync::CancellationToken;

use super::{
    Flapping, LeaderHandle, LeaderTask, NotificationTask, ProblemTask, Sender, WorkerFinder, WorkersTask,
};
use crate::clock::{Clock, WallClock};
use crate::cluster::worker_registry::{Announcement, WorkerRegistry};
use crate::config::{NotifyRule, ServeArgs, load_from};
use crate::history::HistoryStore;
use crate::metrics::Metrics;
use crate::notify::{Notifier, PostJson};

/// A Monday at midnight.
const START: Timestamp = Timestamp::from_millis(1_799_020_800_000);
const MINUTE: u64 = 60;
const HOUR: u64 = 60 * MINUTE;
const DAY: u64 = 24 * HOUR;
/// The seconds between two steps of the machines.
const STEP: u64 = 5;

/// The machines, each with its queue. The laptop is ephemeral.
const MACHINES: [(&str, &str); 5] =
    [("web-1", "web"), ("web-2", "web"), ("laptop", "web"), ("db-1", "db"), ("batch-1", "batch")];

/// The messages, each with the time of its arrival.
type Inbox = Arc<Mutex<Vec<(Timestamp, NotifyMessage)>>>;

#[tokio::test(start_paused = true)]
#[ignore = "slow"]
async fn an_ordinary_week_alerts_each_incident_at_once_and_little_else() {
    let seed = std::env::var("SEED").map_or(1, |seed| seed.parse().unwrap());
    eprintln!("SEED={seed}");
    let mut site = Site::new(seed);
    site.define_jobs();
    for second in (0..7 * DAY).step_by(STEP as usize) {
        site.step(second);
        sleep(Duration::from_secs(STEP)).await;
    }
    oracle::check(&site.log.0.lock().unwrap().1, &site.inbox.lock().unwrap());
}

/// A log without replicas: the state, and the ledger.
#[derive(Clone)]
struct Log(Arc<Mutex<(Arc<Machine>, Vec<EventRow>)>>, watch::Sender<LogIndex>);

impl Log {
    fn commit(&self, now: Timestamp, body: Operation) -> Reply {
        let (machine, ledger) = &mut *self.0.lock().unwrap();
        let (index, epoch) = (LogIndex(machine.applied().0 + 1), machine.epoch());
        let (reply, rows) = Arc::make_mut(machine).apply(index, &Command { at: now, epoch, body });
        ledger.extend(rows);
        self.1.send_replace(index);
        reply
    }
}

impl LeaderHandle for Log {
    fn node(&self) -> NodeId {
        self.state().current_leader().node
    }

    fn state(&self) -> Arc<Machine> {
        Arc::clone(&self.0.lock().unwrap().0)
    }

    async fn wait_applied(&self, index: LogIndex) {
        let _ = self.1.subscribe().wait_for(|applied| *applied > index).await;
    }

    fn clock_is_trusted(&self, _: Timestamp) -> bool {
        true
    }

    async fn propose(
        &self,
        now: Timestamp,
        plan: impl FnOnce(Timestamp, &Machine) -> Option<Operation> + Send,
    ) -> Result<Option<Reply>, ProposeError> {
        Ok(plan(now, &self.state()).map(|body| self.commit(now, body)))
    }
}

struct PausedTime(Instant);

impl WallClock for PausedTime {
    fn micros(&self) -> i128 {
        i128::from(START.as_millis()) * 1_000 + self.0.elapsed().as_micros() as i128
    }
}

/// The cluster, its machines, and what happens to them. Times are seconds since [`START`].
struct Site {
    log: Log,
    clock: Clock,
    planner: Planner,
    random: TestRng,
    inbox: Inbox,
    registry: Arc<WorkerRegistry>,
    /// Ends the tasks of the present leader.
    term: CancellationToken,
    ledger: (Ledger, tempfile::TempDir),
    /// The attempts that run, by their end.
    running: BTreeMap<(u64, u64), (LeasedFiring, AttemptResult)>,
    /// The three incidents: `db/payroll` fails, `web/sync` hangs, and `batch-1` is dead.
    incidents: [Range<u64>; 3],
    /// When `web-2` reboots on each day, and when the nodes restart.
    reboots: Vec<u64>,
    restart: u64,
}

impl Site {
    fn new(seed: u8) -> Self {
        let mut random = TestRng::from_seed(RngAlgorithm::ChaCha, &[seed; 32]);
        let mut time = |from: u64, within: u64| from + random.next_u64() % within / STEP * STEP;
        let incidents = [(); 3].map(|()| time(DAY, 5 * DAY)).map(|start| start..start + 90 * MINUTE);
        let (reboots, restart) =
            ((0..7).map(|day| time(day * DAY + HOUR, 22 * HOUR)).collect(), time(DAY, 5 * DAY));
        let dir = tempfile::tempdir().unwrap();
        let machine = Arc::new(Machine::at_version(FormatVersion::NEWEST));
        let mut site = Self {
            log: Log(Arc::new(Mutex::new((machine, Vec::new()))), watch::Sender::new(LogIndex(0))),
            clock: Clock::from_source(Box::leak(Box::new(PausedTime(Instant::now())))),
            planner: Planner::new(PlannerOptions::default()),
            random,
            inbox: Inbox::default(),
            registry: Arc::default(),
            term: CancellationToken::new(),
            ledger: (Ledger::open(&dir.path().join("ledger"), ledger::Options::default()).unwrap(), dir),
            running: BTreeMap::new(),
            incidents,
            reboots,
            restart,
        };
        site.elect();
        site
    }

    /// Starts a new leader, which knows only the state.
    fn elect(&mut self) {
        std::mem::take(&mut self.term).cancel();
        let (log, clock, term) = (&self.log, self.clock, self.log.state().current_leader().term.0 + 1);
        let (node, leaderless_since) = (NodeId(term % 3 + 1), Some(clock.now()));
        let epoch = LeaderEpoch { node, incarnation: term, term: Term(term), ledger: None, leaderless_since };
        log.commit(clock.now(), Operation::LeaderEpoch(epoch));

        let mut config =
            load_from(Vec::new(), &ServeArgs { dev: true, ..ServeArgs::default() }).unwrap().config;
        config.notify =
            vec![NotifyRule { webhook: Some("http://pager.example".into()), ..NotifyRule::default() }];
        let (inbox, registry) = (Arc::clone(&self.inbox), Arc::clone(&self.registry));
        let receive: PostJson = Arc::new(move |_, body| {
            inbox.lock().unwrap().push((clock.now(), serde_json::from_slice(&body).unwrap()));
            std::future::ready(Ok((200, None, String::new()))).boxed()
        });
        let notifier = Arc::new(Notifier::new(&config, &[], receive).unwrap());
        let (flapping, grace_period) =
            (Flapping::new(notifier.pace, &log.state()), notifier.pace.grace_period);
        let finder = WorkerFinder::new(move |query| std::future::ready(registry.find(&query)).boxed());
        let problems = ProblemTask::new(log.clone(), clock, Arc::clone(&notifier), flapping.clone());
        let sender = Sender { notifier, records: HistoryStore::new(self.ledger.0.reader()), outputs: None };
        runtime::spawn(problems.run(self.term.clone()));
        runtime::spawn(
            NotificationTask::new(log.clone(), clock, sender, flapping, Metrics::new())
                .run(self.term.clone()),
        );
        runtime::spawn(WorkersTask::new(log.clone(), clock, finder, grace_period).run(self.term.clone()));
    }

    fn define_jobs(&mut self) {
        let special = [
            ("web/flaky", MINUTE),
            ("db/sometimes-long", MINUTE),
            ("web/everywhere", 10 * MINUTE),
            ("web/sync", 5 * MINUTE),
            ("db/payroll", HOUR),
        ];
        let ordinary = (0..95).map(|number| {
            let every = [15 * MINUTE, HOUR, HOUR, 6 * HOUR, DAY][number % 5];
            (format!("{}/job-{number}", ["web", "db", "batch"][number % 3]), every)
        });
        for (name, every) in special.map(|(name, every)| (name.to_owned(), every)).into_iter().chain(ordinary)
        {
            let name = ScheduleName::parse(&name).unwrap();
            let mut command = definition::Command::new("job", name.namespace());
            if name.name() == "everywhere" {
                command.queue.workers = WorkerSelection::of(BTreeMap::new(), DeliverTo::EveryWorker, None);
            }
            let anchor = START + Span::from_secs(self.random.next_u64() % (every / MINUTE) * MINUTE);
            let specs = vec![Spec::Every { every: Span::from_secs(every), anchor }];
            let policy = Arc::new(Policy { overlap: Overlap::Skip, ..Policy::default() });
            let definition =
                Definition { policy, ..Definition::new(specs, Target::Command(Box::new(command))) };
            let wanted = WriteTarget { name, condition: Precondition::None, request: request() };
            let put = self.planner.put(&self.log.state(), START, wanted, Arc::new(definition)).unwrap();
            self.log.commit(START, put);
        }
    }

    fn step(&mut self, second: u64) {
        // The nodes restart one after the other, and each is the leader when it does.
        if [0, MINUTE, 2 * MINUTE].iter().any(|offset| second == self.restart + offset) {
            self.elect();
        }
        let now = self.clock.now();
        let later = self.running.split_off(&(second + 1, 0));
        let settles = std::mem::replace(&mut self.running, later).into_values().map(|(leased, result)| {
            let report =
                AttemptReport { result, sent_at: now, status: None, error: "".into(), output: "".into() };
            SettleAttempt { firing: leased.firing, attempt: leased.lease.attempt, report }
        });
        let work = LeaseOps { settles: settles.collect(), ..LeaseOps::default() };
        if !work.settles.is_empty() {
            self.log.commit(now, Operation::LeaseOps(work));
        }
        while let Some(tick) = self.planner.tick(&self.log.state(), now) {
            self.log.commit(now, Operation::Tick(tick));
        }
        for (name, queue) in MACHINES {
            if self.is_up(name, second) {
                let said = Announcement { is_permanent: name != "laptop", ..Announcement::default() };
                self.registry.record((queue.into(), name.into()), said);
                self.take(name, queue, second);
            }
        }
    }

    fn is_up(&self, machine: &str, second: u64) -> bool {
        match machine {
            "laptop" => [9..12, 13..18].iter().any(|hours| hours.contains(&(second % DAY / HOUR))),
            // On one day, it is slow to come back and goes down again three times.
            "web-2" => {
                !self.reboots.iter().enumerate().any(|(day, at)| match (day, second.checked_sub(*at)) {
                    (3, Some(after)) => after < 40 * MINUTE && after % (10 * MINUTE) < 3 * MINUTE,
                    (_, after) => after.is_some_and(|after| after < 40),
                })
            }
            "batch-1" => !self.incidents[2].contains(&second),
            _ => true,
        }
    }

    fn take(&mut self, worker: &str, queue: &str, second: u64) {
        if self.log.state().due().queued().counts(queue).waiting == 0 {
            return;
        }
        let take = LeaseFromQueue {
            queue: queue.into(),
            worker: worker.into(),
            labels: BTreeMap::new(),
            namespaces: Since::default(),
            handlers: Since::default(),
            most: 100,
            ttl: Span::from_secs(2 * HOUR),
            request: request(),
            owners: Since::default(),
        };
        let work = LeaseOps { takes: vec![take], ..LeaseOps::default() };
        let Reply::LeaseOpsResult(result) = self.log.commit(self.clock.now(), Operation::LeaseOps(work))
        else {
            panic!("a worker was refused")
        };
        for leased in result.taken.into_iter().flatten().flatten() {
            let (name, luck) =
                (self.log.state().schedule(leased.firing.uid).unwrap().name.clone(), self.random.next_u64());
            let (end, result) = match name.name() {
                "flaky" if luck % 5 == 0 => (second + STEP, AttemptResult::Refused),
                "sometimes-long" if luck % 8 == 0 => (second + 230, AttemptResult::Succeeded),
                "payroll" if self.incidents[0].contains(&second) => (second + STEP, AttemptResult::Refused),
                "sync" if self.incidents[1].contains(&second) => {
                    (self.incidents[1].end, AttemptResult::Succeeded)
                }
                _ => (second + STEP, AttemptResult::Succeeded),
            };
            self.running.insert((end, leased.lease.fencing_token.0), (leased, result));
        }
    }
}

fn request() -> RequestMeta {
    RequestMeta { by: "test".into(), origin: None, key: None }
}
