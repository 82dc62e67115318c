//! A cluster with 100 jobs in paused time. It has the leader's real tasks for health, workers and alerts, and plays the
//! machines and their jobs.

use campanile_core::model::firing::FiringId;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use campanile_api::incident::Incident;
use campanile_api::notify::NotifyMessage;
use campanile_api::time::Rfc3339;
use campanile_core::machine::Machine;
use campanile_core::machine::command::{
    Command, DismissIncident, IncidentChange, LeaderEpoch, LeaseFromQueue, LeaseOps, Operation, Precondition,
    PutMaintenance, RequestMeta, SettleAttempt, UpdateIncidents,
};
use campanile_core::model::attempt::{AttemptReport, AttemptResult};
use campanile_core::model::definition::{
    self, CatchUp, CatchUpMode, Definition, DeliverTo, NotifySettings, Overlap, Policy, ScheduleName, Target,
    WorkerSelection,
};
use campanile_core::model::maintenance::{MaintenanceKind, Selector};
use campanile_core::model::reply::{LeasedFiring, Reply};
use campanile_core::plan::FiringOverrides;
use campanile_core::plan::{Planner, PlannerOptions, WriteTarget};
use campanile_core::primitives::format::{FormatVersion, Needs, Since};
use campanile_core::primitives::id::{LogIndex, NodeId, Term};
use campanile_core::primitives::time::{Span, Timestamp};
use campanile_core::recurrence::spec::Spec;
use campanile_core::state::incident::{Cause, IncidentId, Member};
use campanile_raft::runtime::{self, watch};
use campanile_raft::{ProposeError, versioned};
use campanile_storage::ledger::{self, Ledger};
use futures_util::FutureExt;
use proptest::prelude::Rng;
use proptest::test_runner::{RngAlgorithm, TestRng};
use tokio::time::{Instant, sleep};
use tokio_util::sync::CancellationToken;

use super::pager::Pager;
use crate::alerting::{
    ImpactCache, NotificationTask, Notifier, Observer, Pace, PostJson, ProblemTask, Sender, view,
    watch_leader,
};
use crate::clock::{Clock, WallClock};
use crate::cluster::leadership::{LeaderHandle, LeaderTask};
use crate::cluster::worker_registry::{Announcement, WorkerRegistry};
use crate::config::{NotifyRule, ServeArgs, load_from};
use crate::history::{HISTORY_KEYS, HistoryStore, NamespaceFilter};
use crate::leader::outliers::OutlierTask;
use crate::leader::{WorkerFinder, WorkersTask};
use crate::metrics::Metrics;

/// A Monday at midnight.
pub(super) const START: Timestamp = Timestamp::from_millis(1_799_020_800_000);
pub(super) const MINUTE: u64 = 60;
pub(super) const HOUR: u64 = 60 * MINUTE;
pub(super) const DAY: u64 = 24 * HOUR;
/// Stands for the day between two reminders.
pub(super) const REMINDER: u64 = HOUR;
/// The seconds between two steps of the machines.
const STEP: u64 = 5;

/// The machines, each with its queue. The laptop is ephemeral.
const MACHINES: [(&str, &str); 5] =
    [("web-1", "web"), ("web-2", "web"), ("laptop", "web"), ("db-1", "db"), ("batch-1", "batch")];

/// What goes wrong for a while.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Fault {
    /// This job fails, and prints nothing.
    Fails(&'static str),
    /// This job fails with an error of its own.
    Crashes(&'static str),
    /// `web/sync` hangs.
    Hang,
    /// `batch-1` is dead.
    DeadWorker,
    /// The three machines of the queue `web` are dead. Each dies ten seconds after the one before.
    DeadRack,
    /// `web-2` is down for three minutes out of ten.
    Reboots,
    /// The ordinary jobs of `web` and `db` print the same error.
    Database,
    /// The ordinary jobs of a namespace print one error, each time with another time stamp, process id and port.
    Volatile(&'static str),
    /// `web-1` has a full disk, and every job fails there.
    BrokenWorker,
    /// `web-1` and `web-2` take the work in alternate minutes, and every job fails on `web-1`. After the first ten minutes,
    /// each has an error of its own.
    BrokenOfTwo,
    /// This job prints the error of [`Fault::Database`].
    LacksDatabase(&'static str),
    NoQuorum,
    /// PagerDuty responds with 503.
    PagerDown,
}

/// What the channels have accepted, each with the second of its arrival.
#[derive(Default)]
pub(super) struct Inbox {
    pub(super) messages: Vec<(u64, NotifyMessage)>,
    pub(super) pager: Pager,
    /// The messages to hosts whose names begin with `team`, each with its host.
    pub(super) of_teams: Vec<(u64, String, serde_json::Value)>,
    /// The status with which some of those hosts refuse.
    pub(super) refusals: BTreeMap<String, u16>,
    is_pager_down: bool,
}

/// A log without replicas: the state, and the ledger.
#[derive(Clone)]
struct Log(Arc<Mutex<(Arc<Machine>, Ledger)>>, watch::Sender<LogIndex>);

impl Log {
    fn commit(&self, now: Timestamp, body: Operation) -> Reply {
        let (machine, ledger) = &mut *self.0.lock().unwrap();
        let (index, epoch) = (LogIndex(machine.applied().0 + 1), machine.epoch());
        let format = machine.format_level();
        let (reply, rows) = Arc::make_mut(machine).apply(index, &Command { at: now, epoch, body });
        let rows: Vec<_> = rows.iter().map(|row| versioned::encode_row(format, row).unwrap()).collect();
        ledger.append(index.0, &rows).unwrap();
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
pub(super) struct Site {
    pub(super) second: u64,
    pub(super) faults: Vec<(Fault, Range<u64>)>,
    pub(super) failovers: Vec<u64>,
    /// When every schedule gets a new description.
    pub(super) edits: Vec<u64>,
    /// The jobs whose latest run has met a fault.
    pub(super) failing: BTreeMap<String, Fault>,
    /// Whether `web/flaky`, `web/tolerant` and `db/sometimes-long` have bad runs now and then.
    pub(super) has_noise: bool,
    /// When a run first met each fault.
    pub(super) first_hits: BTreeMap<Fault, u64>,
    pub(super) inbox: Arc<Mutex<Inbox>>,
    /// The jobs whose latest result is a failure.
    failed: BTreeSet<String>,
    log: Log,
    clock: Clock,
    planner: Planner,
    random: TestRng,
    sender: Sender,
    registry: Arc<WorkerRegistry>,
    /// Ends the tasks of the present leader.
    term: CancellationToken,
    /// The attempts that run, by their end, each with its output.
    running: BTreeMap<(u64, u64), (LeasedFiring, AttemptResult, String)>,
    _dir: tempfile::TempDir,
}

impl Site {
    pub(super) fn new(seed: u8, format: FormatVersion) -> Self {
        let dir = tempfile::tempdir().unwrap();
        let options = ledger::Options { keys: HISTORY_KEYS, ..ledger::Options::default() };
        let ledger = Ledger::open(&dir.path().join("ledger"), options).unwrap();
        let clock = Clock::from_source(Box::leak(Box::new(PausedTime(Instant::now()))));
        let inbox = Arc::default();
        let notifier = notifier(clock, Arc::clone(&inbox));
        let mut site = Self {
            second: 0,
            faults: Vec::new(),
            failovers: Vec::new(),
            edits: Vec::new(),
            failing: BTreeMap::new(),
            failed: BTreeSet::new(),
            has_noise: false,
            first_hits: BTreeMap::new(),
            inbox,
            sender: Sender { notifier, records: HistoryStore::new(ledger.reader()), outputs: None },
            log: Log(
                Arc::new(Mutex::new((Arc::new(Machine::at_version(format)), ledger))),
                watch::Sender::new(LogIndex(0)),
            ),
            clock,
            planner: Planner::new(PlannerOptions::default()),
            random: TestRng::from_seed(RngAlgorithm::ChaCha, &[seed; 32]),
            registry: Arc::default(),
            term: CancellationToken::new(),
            running: BTreeMap::new(),
            _dir: dir,
        };
        site.elect(START);
        site.define_jobs();
        site
    }

    /// Returns a time at which the machines take a step.
    pub(super) fn random_time(&mut self, range: Range<u64>) -> u64 {
        range.start + self.random.next_u64() % (range.end - range.start) / STEP * STEP
    }

    pub(super) async fn run_until(&mut self, second: u64) {
        while self.second < second {
            self.step(self.second);
            sleep(Duration::from_secs(STEP)).await;
            self.second += STEP;
        }
    }

    /// Returns what `campanile status` shows.
    pub(super) fn status(&self, user: &NamespaceFilter) -> Vec<Incident> {
        view::list(self.observer(&self.log.state(), &ImpactCache::new()), user, &[]).items
    }

    /// Fails if an incident says that it works, or advises on a job that works, while the latest run of a member has failed.
    /// Returns the number of incidents that have members of both kinds.
    pub(super) fn check_truth_of(&self, status: &[Incident]) -> usize {
        let has_failed = |name: &String| self.failed.contains(name);
        // The incident of a worker lists all that it could run, also what fails in an incident of its own.
        let has_own =
            |name: &String| status.iter().any(|it| it.kind == "schedule" && it.schedules.contains(name));
        let failing = status.iter().filter(|incident| {
            incident
                .schedules
                .iter()
                .any(|name| has_failed(name) && (incident.kind == "schedule" || !has_own(name)))
        });
        let check = |incident: &&Incident| {
            let works =
                ["works at the moment", "failed lately"].iter().any(|it| incident.detail.contains(it));
            assert!(!works, "at {}: {incident:#?}", self.second);
            if incident.reason == "failed" {
                let firing: FiringId = incident.firing.as_ref().unwrap().parse().unwrap();
                let name = self.log.state().schedule(firing.uid).unwrap().name.to_string();
                assert!(has_failed(&name), "at {}: {incident:#?}", self.second);
            }
            !incident.schedules.iter().all(has_failed)
        };
        failing.filter(check).count()
    }

    pub(super) fn dismiss(&self, id: &str) {
        let incident = IncidentId(u64::from_str_radix(id, 16).unwrap());
        let members = view::members(
            self.observer(&self.log.state(), &ImpactCache::new()),
            &NamespaceFilter::default(),
            &[],
            incident,
        )
        .unwrap();
        self.commit(Operation::DismissIncident(DismissIncident {
            incident,
            members,
            request: request(),
            needs: Needs,
        }));
    }

    pub(super) fn silence(&self, namespace: &str, seconds: u64) {
        self.commit(Operation::PutMaintenance(PutMaintenance {
            kind: MaintenanceKind::Silence,
            name: "quiet".into(),
            selector: Selector { namespace: Some(namespace.into()), ..Selector::default() },
            note: "".into(),
            from: None,
            until: self.clock.now() + Span::from_secs(seconds),
            catch_up: Since::default(),
            run_once: Since::default(),
            condition: Precondition::None,
            request: request(),
            needs: Needs,
        }));
    }

    /// Gives every member this cause, with its volatile parts, as release 0.2.0 has stored it.
    pub(super) fn store_causes(&self, line: &str) {
        let state = self.log.state();
        let changes =
            state.problems().incidents().members.iter().map(|(subject, member)| IncidentChange::Member {
                subject: subject.clone(),
                from: member.status,
                to: Some(Member { cause: Some(Cause::Text(line.into())), ..member.clone() }),
            });
        self.commit(Operation::UpdateIncidents(UpdateIncidents { changes: changes.collect(), needs: Needs }));
    }

    pub(super) fn commit(&self, body: Operation) {
        self.log.commit(self.clock.now(), body);
    }

    pub(super) fn has(&self, fault: Fault) -> bool {
        self.time_of(fault).is_some()
    }

    fn time_of(&self, fault: Fault) -> Option<Range<u64>> {
        self.faults
            .iter()
            .find(|(it, time)| *it == fault && time.contains(&self.second))
            .map(|it| it.1.clone())
    }

    fn observer<'a>(&'a self, machine: &'a Machine, impact: &'a ImpactCache) -> Observer<'a> {
        Observer {
            impact,
            machine,
            records: &self.sender.records,
            notifier: Some(&self.sender.notifier),
            now: self.clock.now(),
        }
    }

    /// Starts a new leader, which knows only the state.
    fn elect(&mut self, leaderless_since: Timestamp) {
        std::mem::take(&mut self.term).cancel();
        let (log, clock, term) = (&self.log, self.clock, self.log.state().current_leader().term.0 + 1);
        let (node, leaderless_since) = (NodeId(term % 3 + 1), Some(leaderless_since));
        self.commit(Operation::LeaderEpoch(LeaderEpoch {
            node,
            incarnation: term,
            term: Term(term),
            ledger: None,
            leaderless_since,
        }));

        let registry = Arc::clone(&self.registry);
        let finder = WorkerFinder::new(move |query| std::future::ready(registry.find(&query)).boxed());
        let grace_period = self.sender.notifier.pace.grace_period;
        runtime::spawn(ProblemTask::new(log.clone(), clock, self.sender.clone()).run(self.term.clone()));
        runtime::spawn(
            NotificationTask::new(log.clone(), clock, self.sender.clone(), Metrics::new())
                .run(self.term.clone()),
        );
        runtime::spawn(
            OutlierTask::new(log.clone(), clock, self.sender.records.clone()).run(self.term.clone()),
        );
        runtime::spawn(WorkersTask::new(log.clone(), clock, finder, grace_period).run(self.term.clone()));
    }

    /// Ends the leader's tasks. Two nodes survive, and are restarted before the next election.
    fn lose_quorum(&mut self) {
        std::mem::take(&mut self.term).cancel();
        for node in [NodeId(1), NodeId(2)] {
            let state = self.log.state();
            let watch = watch_leader(Arc::clone(&self.sender.notifier), self.clock, node, move || {
                (Arc::clone(&state), None)
            });
            runtime::spawn(self.term.clone().run_until_cancelled_owned(watch));
        }
    }

    /// Runs each failing job once, as an operator does after a repair.
    fn rerun_failing(&mut self) {
        for schedule in self.log.state().schedules_after(None).filter(|it| it.consecutive_failures > 0) {
            self.trigger(schedule.name.clone());
        }
    }

    /// Runs a job, unless it is due in this millisecond anyway.
    pub(super) fn trigger(&mut self, name: ScheduleName) {
        self.trigger_with(name, FiringOverrides::default());
    }

    pub(super) fn trigger_with(&mut self, name: ScheduleName, overrides: FiringOverrides) {
        let wanted = WriteTarget { name, condition: Precondition::None, request: request() };
        if let Some(body) = self.planner.trigger(&self.log.state(), self.clock.now(), wanted, overrides) {
            self.commit(body);
        }
    }

    pub(super) fn state(&self) -> Arc<Machine> {
        self.log.state()
    }

    fn define_jobs(&mut self) {
        let special = [
            ("web/flaky", MINUTE),
            ("db/sometimes-long", MINUTE),
            ("web/everywhere", 10 * MINUTE),
            ("web/sync", 5 * MINUTE),
            ("db/payroll", HOUR),
            ("db/export", MINUTE),
            ("web/tolerant", MINUTE),
        ];
        let ordinary = (0..93).map(|number| {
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
            let tolerant = NotifySettings { after_failures: Since(Some(3)), ..NotifySettings::default() };
            let notify = (name.name() == "tolerant").then(|| Arc::new(tolerant));
            let catch_up = CatchUp::new(CatchUpMode::Latest, None);
            let policy = Arc::new(Policy { overlap: Overlap::Skip, notify, catch_up, ..Policy::default() });
            let definition =
                Definition { policy, ..Definition::new(specs, Target::Command(Box::new(command))) };
            self.put(name, definition);
        }
    }

    /// Adds a job that nothing triggers, and that must succeed within some time.
    pub(super) fn expect_success(&mut self, name: &str, within: u64) {
        let policy = Policy { expect_success_within: Some(Span::from_secs(within)), ..Policy::default() };
        let target = Target::Command(Box::new(definition::Command::new("job", "db")));
        self.put(
            ScheduleName::parse(name).unwrap(),
            Definition { policy: Arc::new(policy), ..Definition::new(Vec::new(), target) },
        );
    }

    fn edit_descriptions(&mut self) {
        for schedule in self.log.state().schedules_after(None) {
            let mut definition = Definition::clone(&schedule.definition);
            Arc::make_mut(&mut definition.about).description = format!("Runbook {}", self.second).into();
            self.put(schedule.name.clone(), definition);
        }
    }

    fn put(&mut self, name: ScheduleName, definition: Definition) {
        let wanted = WriteTarget { name, condition: Precondition::None, request: request() };
        let put =
            self.planner.put(&self.log.state(), self.clock.now(), wanted, Arc::new(definition)).unwrap();
        self.commit(put);
    }

    fn step(&mut self, second: u64) {
        self.inbox.lock().unwrap().is_pager_down = self.has(Fault::PagerDown);
        let now = self.clock.now();
        let outage = self.faults.iter().find(|(fault, _)| *fault == Fault::NoQuorum).map(|it| it.1.clone());
        match outage {
            Some(time) if time.start == second => return self.lose_quorum(),
            Some(time) if time.contains(&second) => return,
            Some(time) if time.end == second => self.elect(START + Span::from_secs(time.start)),
            _ if self.failovers.contains(&second) => self.elect(now),
            _ => {}
        }
        let later = self.running.split_off(&(second + 1, 0));
        let settles =
            std::mem::replace(&mut self.running, later).into_values().map(|(leased, result, output)| {
                let name = self.log.state().schedule(leased.firing.uid).unwrap().name.to_string();
                _ = if result == AttemptResult::Succeeded {
                    self.failed.remove(&name)
                } else {
                    self.failed.insert(name)
                };
                let error = if result == AttemptResult::Succeeded { "" } else { "exit code 1" };
                let report = AttemptReport {
                    result,
                    sent_at: now,
                    status: None,
                    error: error.into(),
                    output: output.into(),
                    duration: Since::default(),
                    never_arrived: Default::default(),
                    ended_at: Default::default(),
                };
                SettleAttempt::new(leased.firing, leased.lease.attempt, report)
            });
        let work = LeaseOps { settles: settles.collect(), ..LeaseOps::default() };
        if !work.settles.is_empty() {
            self.log.commit(now, Operation::LeaseOps(work));
        }
        while let Some(tick) = self.planner.tick(&self.log.state(), now) {
            self.log.commit(now, Operation::Tick(tick));
        }
        if self.edits.contains(&second) {
            self.edit_descriptions();
        }
        if self
            .faults
            .iter()
            .any(|(fault, time)| time.end == second && !matches!(fault, Fault::LacksDatabase(_)))
        {
            self.rerun_failing();
        }
        let mut machines = MACHINES;
        // The first machine takes all the work. `web-2` does that until `web-1` breaks, and then in two minutes of seven.
        let is_turn_of_second = |time: &Range<u64>| second < time.start || second / MINUTE % 7 >= 5;
        if self.faults.iter().any(|(fault, time)| *fault == Fault::BrokenWorker && is_turn_of_second(time)) {
            machines.swap(0, 1);
        }
        if self.faults.iter().any(|(fault, _)| *fault == Fault::BrokenOfTwo) && second / MINUTE % 2 == 1 {
            machines.swap(0, 1);
        }
        for (name, queue) in machines {
            if self.is_up(name, second) {
                let said = Announcement { is_permanent: name != "laptop", ..Announcement::default() };
                self.registry.record((queue.into(), name.into()), said);
                self.take(name, queue, second);
            }
        }
    }

    fn is_up(&self, machine: &str, second: u64) -> bool {
        let position = MACHINES.iter().position(|it| *it == (machine, "web"));
        let rack = self.time_of(Fault::DeadRack).zip(position);
        match machine {
            _ if rack.is_some_and(|(time, position)| second >= time.start + 10 * position as u64) => false,
            "laptop" => [9..12, 13..18].iter().any(|hours| hours.contains(&(second % DAY / HOUR))),
            "web-2" => match self.time_of(Fault::Reboots) {
                Some(time) => (second - time.start) % (10 * MINUTE) >= 3 * MINUTE,
                // Its daily reboot is short.
                None => !(23 * HOUR..23 * HOUR + 40).contains(&(second % DAY)),
            },
            "batch-1" => !self.has(Fault::DeadWorker),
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
            is_alone: Since::default(),
            exempt: Since::default(),
            session: Default::default(),
            is_final: Default::default(),
        };
        let work = LeaseOps { takes: vec![take], ..LeaseOps::default() };
        let Reply::LeaseOpsResult(result) = self.log.commit(self.clock.now(), Operation::LeaseOps(work))
        else {
            panic!("a worker was refused")
        };
        for leased in result.taken.into_iter().flatten().flatten() {
            let name = self.log.state().schedule(leased.firing.uid).unwrap().name.clone();
            let (end, result, output) = self.play(&name, worker, second);
            self.running.insert((end, leased.lease.fencing_token.0), (leased, result, output));
        }
    }

    /// Returns the end, the result and the output of a run.
    fn play(&mut self, name: &ScheduleName, worker: &str, second: u64) -> (u64, AttemptResult, String) {
        let fails = |output: &str| (second + STEP, AttemptResult::Failed, output.to_owned());
        let succeeds_at = |end| (end, AttemptResult::Succeeded, String::new());
        self.failing.remove(name.as_str());
        for (fault, time) in self.faults.iter().filter(|(_, time)| time.contains(&second)) {
            let run = match fault {
                Fault::Fails(job) if *job == name.as_str() => fails(""),
                Fault::Crashes(job) if *job == name.as_str() => fails("ImportError: no module named shop"),
                Fault::Hang if name.name() == "sync" => succeeds_at(time.end),
                Fault::Database if name.name().starts_with("job") && name.namespace() != "batch" => {
                    fails("psql: error: connection refused")
                }
                Fault::Volatile(namespace)
                    if name.name().starts_with("job") && name.namespace() == *namespace =>
                {
                    let (pid, port) =
                        (self.random.next_u64() % 99_999, 32_768 + self.random.next_u64() % 28_000);
                    let time = Rfc3339(self.clock.now());
                    fails(&format!(
                        "{time} job[{pid}]: error: read tcp 192.0.2.5:{port}->{namespace}.example:5432: reset"
                    ))
                }
                Fault::BrokenWorker if worker == "web-1" && name.name() != "everywhere" => {
                    fails("cp: No space left on device")
                }
                Fault::BrokenOfTwo if worker == "web-1" && name.name() != "everywhere" => {
                    let program = if second < time.start + 10 * MINUTE { "cp" } else { name.name() };
                    fails(&format!("cannot write /var/{program}: No space left on device"))
                }
                Fault::LacksDatabase(job) if *job == name.as_str() => {
                    fails("psql: error: connection refused")
                }
                _ => continue,
            };
            self.failing.insert(name.to_string(), *fault);
            self.first_hits.entry(*fault).or_insert(second);
            return run;
        }
        let luck = self.random.next_u64();
        match name.name() {
            "flaky" if self.has_noise && luck.is_multiple_of(5) => fails(""),
            "tolerant" if self.has_noise && (second / MINUTE).is_multiple_of(20) => fails(""),
            "sometimes-long" if self.has_noise && luck.is_multiple_of(8) => succeeds_at(second + 230),
            _ => succeeds_at(second + STEP),
        }
    }
}

fn notifier(clock: Clock, inbox: Arc<Mutex<Inbox>>) -> Arc<Notifier> {
    let data = tempfile::tempdir().unwrap();
    let mut config = load_from(
        Vec::new(),
        &ServeArgs { dev: true, data_dir: Some(data.path().into()), ..ServeArgs::default() },
    )
    .unwrap()
    .config;
    let webhook = Some("http://chat.example".into());
    config.notify = vec![NotifyRule { webhook, pagerduty: Some("key".into()), ..NotifyRule::default() }];
    let receive: PostJson = Arc::new(move |url, body, _| {
        let second = clock.now().since(START).as_millis() / 1_000;
        let mut inbox = inbox.lock().unwrap();
        let mut status = 200;
        match url.host_str() {
            Some("chat.example") => inbox.messages.push((second, serde_json::from_slice(&body).unwrap())),
            Some("gone.example") => status = 410,
            Some(host) if inbox.refusals.contains_key(host) => status = inbox.refusals[host],
            Some(host) if host.starts_with("team") => {
                inbox.of_teams.push((second, host.to_owned(), serde_json::from_slice(&body).unwrap()));
            }
            _ if inbox.is_pager_down => status = 503,
            _ => inbox.pager.receive(second, &serde_json::from_slice(&body).unwrap()),
        }
        std::future::ready(Ok((status, None, String::new()))).boxed()
    });
    let pace = Pace { reminder: Span::from_secs(REMINDER), ..Pace::default() };
    Arc::new(Notifier::new(&config, &[], receive).unwrap().with_pace(pace))
}

pub(super) fn request() -> RequestMeta {
    RequestMeta { by: "test".into(), origin: None, key: None }
}
