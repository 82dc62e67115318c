//! Builds histories for tests with the real state machine and planner. A test changes parts of a history and passes it
//! to an invariant.

#![allow(clippy::unwrap_used)]

use std::collections::BTreeMap;
use std::ops::Deref;
use std::sync::Arc;

use campanile_core::machine::Machine;
use campanile_core::machine::command::{
    Command, IdempotencyKey, LeaseOps, Operation, Precondition, PutQueue, RequestMeta, SettleAttempt,
};
use campanile_core::model::attempt::{AttemptReport, AttemptResult, Holder, Lease};
use campanile_core::model::definition::{
    Definition, Overlap, Policy, QueueTarget, ScheduleName, Target, Webhook,
};
use campanile_core::model::event::{Event, EventRow};
use campanile_core::model::firing::FiringId;
use campanile_core::model::queue::QueueSettings;
use campanile_core::model::reply::{LeasedFiring, Reply, SettleResult};
use campanile_core::plan::{FiringOverrides, PauseOptions, ResumeFrom, WriteTarget};
use campanile_core::primitives::format::FormatVersion;
use campanile_core::primitives::id::{AttemptNumber, Epoch, NodeId};
use campanile_core::primitives::time::{Span, Timestamp};
use campanile_core::state::capacity::Capacities;
use campanile_testkit::leader::Leader;
use campanile_testkit::values;

use super::{Findings, Invariant};
use crate::history::{Call, CallResult, CommittedEntry, FinalState, History, SimMillis, WebhookRequest};

/// The true time at the start of a history: 2026-01-01.
pub(super) const BEGIN: i64 = 1_767_225_600_000;
const TTL: Span = Span::from_secs(30);

/// A committed entry that a test can change.
pub(super) struct BuiltEntry {
    pub(super) index: u64,
    pub(super) term: u64,
    pub(super) seen: SimMillis,
    pub(super) now: Timestamp,
    pub(super) command: Command,
    pub(super) before: Machine,
    pub(super) after: Machine,
    pub(super) reply: Reply,
    pub(super) rows: Vec<EventRow>,
}

pub(super) struct HistoryBuilder {
    pub(super) leader: Leader,
    pub(super) entries: Vec<BuiltEntry>,
    pub(super) history: History,
    /// The ledgers of the nodes. By default two nodes have the rows of the log.
    pub(super) ledgers: Option<BTreeMap<u64, Vec<(u64, EventRow)>>>,
    pub(super) moment: SimMillis,
}

impl Deref for HistoryBuilder {
    type Target = Leader;

    fn deref(&self) -> &Leader {
        &self.leader
    }
}

/// Returns the true time at a moment.
pub(super) fn instant(moment: SimMillis) -> Timestamp {
    Timestamp::from_millis(BEGIN + moment as i64)
}

pub(super) fn name(text: &str) -> ScheduleName {
    ScheduleName::parse(text).unwrap()
}

/// Returns a webhook schedule with this interval in seconds.
pub(super) fn every(secs: u64, policy: Policy) -> Definition {
    let target = Target::Webhook(Box::new(Webhook::new("http://receiver/")));
    Definition { policy: Arc::new(policy), ..Definition::new(vec![values::every(secs)], target) }
}

/// Returns a schedule for the queue `q` with this interval in seconds.
pub(super) fn queued(secs: u64) -> Definition {
    let target = Target::Queue(Arc::new(QueueTarget::new("q", 0)));
    Definition { target, ..every(secs, Policy::default()) }
}

pub(super) fn request(key: Option<&str>) -> RequestMeta {
    let key = key.map(|key| IdempotencyKey {
        text: format!("c:{key}").into(),
        fingerprint: [0; 16],
        keep: Span::from_secs(86_400),
    });
    RequestMeta { origin: None, by: "ann".into(), key }
}

pub(super) fn wanted(schedule: &str, key: Option<&str>) -> WriteTarget {
    WriteTarget { name: name(schedule), condition: Precondition::None, request: request(key) }
}

impl HistoryBuilder {
    /// Creates a cluster with node 1 as the leader.
    pub(super) fn new() -> Self {
        Self::with_capacities(Capacities::default())
    }

    /// Creates a cluster that writes this format version.
    pub(super) fn at_version(version: FormatVersion, capacities: Capacities) -> Self {
        let mut new = Self::with_capacities(capacities);
        new.commit(Operation::SetFormatVersion(version));
        new
    }

    /// Creates a cluster with the newest format version and the schedule `n/a`.
    pub(super) fn at_newest_version(definition: Definition) -> Self {
        let mut new = Self::at_version(FormatVersion::NEWEST, Capacities::default());
        new.put("n/a", definition, None);
        new
    }

    fn with_capacities(capacities: Capacities) -> Self {
        let mut new = Self {
            // The invariants replay a log from the default machine, which has the oldest format version.
            leader: Leader::of(Machine::default().with_capacities(capacities)),
            entries: Vec::new(),
            history: History::default(),
            ledgers: None,
            moment: 1_000,
        };
        new.start_leader(1);
        new
    }

    /// Creates a cluster with the schedule `n/a`.
    pub(super) fn with(definition: Definition) -> Self {
        let mut new = Self::new();
        new.put("n/a", definition, None);
        new
    }

    /// Creates a cluster with a schedule that has fired every ten seconds for a minute. All firings are delivered.
    pub(super) fn plain() -> Self {
        let mut new = Self::with(every(10, Policy::default()));
        for moment in (10_000..=60_000).step_by(10_000) {
            new.tick_at(moment);
            new.deliver();
        }
        new
    }

    pub(super) fn now(&self) -> Timestamp {
        instant(self.moment)
    }

    pub(super) fn start_leader(&mut self, node: u64) {
        let epoch = self.leader.elect(NodeId(node), None);
        self.commit(epoch);
    }

    pub(super) fn commit(&mut self, body: Operation) -> Reply {
        self.apply(self.leader.command(self.now(), body))
    }

    /// Commits a command with the epoch of another leader.
    pub(super) fn commit_as(&mut self, epoch: u64, body: Operation) -> Reply {
        self.apply(Command { at: self.now(), epoch: Epoch(epoch), body })
    }

    fn apply(&mut self, command: Command) -> Reply {
        let before = self.machine.clone();
        let reply = self.leader.apply(&command);
        let rows = self.leader.take_rows();
        self.entries.push(BuiltEntry {
            index: self.machine.applied().0,
            term: self.term.0,
            seen: self.moment,
            now: self.now(),
            command,
            before,
            after: self.machine.clone(),
            reply: reply.clone(),
            rows,
        });
        reply
    }

    pub(super) fn put(&mut self, schedule: &str, definition: Definition, key: Option<&str>) -> Reply {
        let (at, wanted) = (self.now(), wanted(schedule, key));
        let body = self.leader.planner.put(&self.leader.machine, at, wanted, Arc::new(definition)).unwrap();
        self.commit(body)
    }

    pub(super) fn delete(&mut self, schedule: &str, key: Option<&str>) -> Reply {
        let body =
            self.leader.planner.delete(&self.leader.machine, instant(self.moment), wanted(schedule, key));
        self.commit(body)
    }

    pub(super) fn pause(&mut self, schedule: &str, until: Option<SimMillis>) -> Reply {
        let until = PauseOptions { note: "tea".into(), until: until.map(instant), ..PauseOptions::default() };
        let body = self.leader.planner.pause(
            &self.leader.machine,
            instant(self.moment),
            wanted(schedule, None),
            until,
        );
        self.commit(body)
    }

    pub(super) fn resume(&mut self, schedule: &str, from: ResumeFrom) -> Reply {
        let body = self.leader.planner.resume(
            &self.leader.machine,
            instant(self.moment),
            wanted(schedule, None),
            from,
        );
        self.commit(body)
    }

    pub(super) fn trigger(&mut self, schedule: &str, key: Option<&str>) -> Reply {
        self.trigger_as(schedule, key, None)
    }

    pub(super) fn trigger_as(
        &mut self,
        schedule: &str,
        key: Option<&str>,
        overlap: Option<Overlap>,
    ) -> Reply {
        let overrides = FiringOverrides { overlap, ..FiringOverrides::default() };
        let body = self
            .leader
            .planner
            .trigger(&self.leader.machine, instant(self.moment), wanted(schedule, key), overrides)
            .unwrap();
        self.commit(body)
    }

    /// Sets the limits of the queue `q`.
    pub(super) fn put_queue(&mut self, max_in_flight: Option<u32>, max_in_flight_per_key: u32) {
        let settings = QueueSettings { max_in_flight, max_in_flight_per_key, ..QueueSettings::default() };
        let (condition, request) = (Precondition::None, request(None));
        self.commit(Operation::PutQueue(PutQueue { name: "q".into(), settings, condition, request }));
    }

    /// Decides everything that is due at this moment.
    pub(super) fn tick_at(&mut self, moment: SimMillis) {
        self.moment = moment;
        while let Some(tick) = self.leader.planner.tick(&self.leader.machine, instant(self.moment)) {
            self.commit(Operation::Tick(tick));
        }
    }

    /// Begins all firings that can be sent, on node 1.
    pub(super) fn begin(&mut self) -> Vec<(FiringId, Lease)> {
        let work = LeaseOps::begin(Holder::Node(NodeId(1)), self.leader.ready(self.now(), TTL));
        self.commit(Operation::LeaseOps(work));
        let rows = &self.entries.last().unwrap().rows;
        let started = rows.iter().filter_map(|row| match &row.event {
            Event::AttemptStarted { firing, lease } => Some((*firing, lease.clone())),
            _ => None,
        });
        started.collect()
    }

    /// Sends a request that the receiver answers with this status.
    pub(super) fn send(&mut self, firing: FiringId, lease: &Lease, status: u16) {
        self.moment += 5;
        self.history.sends.push(WebhookRequest {
            node: 1,
            firing,
            attempt: lease.attempt.0,
            token: lease.fencing_token.0,
            url: "http://receiver/".into(),
            sent: self.moment,
            arrived: Some(self.moment + 2),
            answered: Some(status),
            answered_at: None,
        });
        self.moment += 5;
    }

    pub(super) fn settle(
        &mut self,
        firing: FiringId,
        attempt: u32,
        verdict: AttemptResult,
    ) -> Option<SettleResult> {
        let status = (verdict == AttemptResult::Succeeded).then_some(200);
        let report = AttemptReport { status, ..AttemptReport::new(verdict, self.now(), "") };
        let item = SettleAttempt::new(firing, AttemptNumber(attempt), report);
        match self.commit(Operation::LeaseOps(LeaseOps::settle(vec![item]))) {
            Reply::LeaseOpsResult(worked) => worked.settled[0].ok(),
            other => panic!("{other:?}"),
        }
    }

    /// Begins, sends and settles all firings that can be sent, with success.
    pub(super) fn deliver(&mut self) {
        for (firing, lease) in self.begin() {
            self.send(firing, &lease, 204);
            self.settle(firing, lease.attempt.0, AttemptResult::Succeeded);
        }
    }

    pub(super) fn take(&mut self, most: u32, key: Option<&str>) -> Vec<LeasedFiring> {
        self.take_as("w", most, key)
    }

    pub(super) fn take_as(&mut self, worker: &str, most: u32, key: Option<&str>) -> Vec<LeasedFiring> {
        let take = values::lease_request("q", worker, most, TTL, request(key));
        match self.commit(Operation::LeaseOps(LeaseOps { takes: vec![take], ..LeaseOps::default() })) {
            Reply::LeaseOpsResult(worked) => worked.taken[0].clone().unwrap(),
            other => panic!("{other:?}"),
        }
    }

    /// Adds a call that has just ended.
    pub(super) fn post(&mut self, path: &str, body: serde_json::Value, result: CallResult) {
        self.history.calls.push(Call {
            client: 1,
            node: 0,
            method: "POST",
            path: path.into(),
            key: None,
            body: Some(body),
            sent_at: self.moment,
            ended: Some((self.moment, result)),
        });
    }

    /// Returns the first entry with such an event, and the position of its row.
    pub(super) fn find(&mut self, is_it: impl Fn(&Event) -> bool) -> (&mut BuiltEntry, usize) {
        let position = |entry: &BuiltEntry| entry.rows.iter().position(|row| is_it(&row.event));
        let entry = self.entries.iter_mut().find(|entry| position(entry).is_some()).unwrap();
        let row = position(entry).unwrap();
        (entry, row)
    }

    /// Passes the history to an invariant.
    pub(super) fn check(&self, invariant: &mut dyn Invariant) -> Findings {
        let mut found = Findings::default();
        for entry in &self.entries {
            let BuiltEntry { index, term, seen, now, command, before, after, reply, rows } = entry;
            let (index, term, seen, now) = (*index, *term, *seen, *now);
            invariant.step(
                &CommittedEntry { index, term, seen, now, command, before, after, reply, rows },
                &mut found,
            );
        }
        let rows = self.rows();
        let equal = || [1, 2].into_iter().map(|node| (node, rows.clone())).collect();
        let ledgers = self.ledgers.clone().unwrap_or_else(equal);
        let (history, machine, moment, now) = (&self.history, &self.machine, self.moment, self.now());
        invariant
            .end(&FinalState { history, machine, rows: &rows, ledgers: &ledgers, now, moment }, &mut found);
        found
    }

    /// Returns all rows with the index of their entry.
    pub(super) fn rows(&self) -> Vec<(u64, EventRow)> {
        let rows =
            self.entries.iter().flat_map(|entry| entry.rows.iter().map(|row| (entry.index, row.clone())));
        rows.collect()
    }

    /// Asserts that no invariant finds a violation.
    #[track_caller]
    pub(super) fn assert_clean(&self) {
        for mut invariant in super::all() {
            let found = self.check(&mut *invariant);
            assert!(found.is_clean(), "{}: {found:#?}", invariant.name());
        }
    }

    /// Asserts that the invariant with this name finds no violation.
    #[track_caller]
    pub(super) fn assert_accepted(&self, invariant: &str) {
        let found = self.findings_of(invariant);
        assert!(found.is_clean(), "{found:#?}");
    }

    /// Asserts that the invariant with this name finds a violation with this text.
    #[track_caller]
    pub(super) fn assert_found(&self, invariant: &str, words: &str) {
        let found = self.findings_of(invariant);
        assert!(found.details.iter().any(|(_, what)| what.contains(words)), "no {words:?} in {found:#?}");
    }

    fn findings_of(&self, invariant: &str) -> Findings {
        let mut known = super::all().into_iter();
        self.check(&mut *known.find(|known| known.name() == invariant).expect("an invariant with that name"))
    }
}
