//! Snapshots of the state machine. Indexes and counters are computed on load, also those that have bytes.
//!
//! Taking a snapshot is a shallow copy: call [`MachineSnapshot::from_machine`] on a clone of the machine, outside of
//! `apply`. A new field of any type in a snapshot is marked with its version: see [`crate::primitives::format`].

use std::fmt;
use std::marker::PhantomData;
use std::sync::Arc;

use imbl::OrdMap;
use serde::de::{SeqAccess, Visitor};
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use super::Machine;
use crate::collections::fair_share::{Recent, StoredTenant};
use crate::model::attempt::{AttemptEnd, AttemptReport};
use crate::model::backfill::Backfill;
use crate::model::definition::{Definition, ScheduleName};
use crate::model::firing::Lock;
use crate::model::firing::dead_letter::DeadLetterRecord;
use crate::model::firing::{
    Claim, CommitPoint, Firing, FiringId, FiringKind, Followers, MayHaveRun, Phase, RunsFor, UpstreamResult,
    Work,
};
use crate::model::follow_up::FollowUp;
use crate::model::idempotency::CachedReply;
use crate::model::identities::Identities;
use crate::model::maintenance::{Maintenance, Windows};
use crate::model::namespace::{Limits, Recipients};
use crate::model::placement::Placement;
use crate::model::queue::Queue;
use crate::model::resource::{ResourceId, SetLabel};
use crate::model::schedule::Schedule;
use crate::model::secret::Secret;
use crate::model::task::{FormerNames, NamesOfTasks};
use crate::model::timer::{SkimmedTimers, TimerSet};
use crate::model::token::Token;
use crate::model::trace::TraceContext;
use crate::primitives::format::{FormatVersion, ReplayGate, Since};
use crate::primitives::id::{AttemptNumber, LogIndex, NodeId, Revision, ScheduleUid, SessionId};
use crate::primitives::mutant::{self, Mutant};
use crate::primitives::time::{Span, Timestamp};
use crate::recurrence::period::Period;
use crate::state::deleted::{DeletedSchedules, StoredDeletions};
use crate::state::deployment::{Applications, Deployments, Generations, Processes};
use crate::state::due::{DueIndex, Turns};
use crate::state::join::Join;
use crate::state::late_reports::{AttemptKey, LostFiring};
use crate::state::notice::{Notice, Notices};
use crate::state::ping::PingLog;
use crate::state::problem::Problems;
use crate::state::recovery_window::Gap;
use crate::state::roster::{Roster, RosterSnapshot};
use crate::state::staged_sets::StagedSets;
use crate::state::throttles::Throttles;
use crate::state::{
    CalendarEntry, CalendarState, Deferred, EndedFirings, Leader, LiveNamespaces, MachineState,
    RemovedSecrets, RetentionState, WorkerGroup, intern,
};

/// Decodes what a [`MachineSnapshot`] decodes, and drops each item at once. It shows that a snapshot can be read,
/// without a second copy of the state in memory.
pub type SkimmedSnapshot = MachineSnapshot<false>;

/// The complete state machine at one log index.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct MachineSnapshot<const KEEPS: bool = true> {
    applied: LogIndex,
    clock: Timestamp,
    current_leader: Leader,
    next_node: NodeId,
    #[serde(deserialize_with = "read_schedules")]
    schedules: List<Arc<Schedule>, KEEPS>,
    firings: List<LiveFiring, KEEPS>,
    requests: List<(Arc<str>, Arc<CachedReply>), KEEPS>,
    backfills: Vec<Arc<Backfill>>,
    calendars: List<(Arc<str>, Arc<CalendarEntry>), KEEPS>,
    rules: CalendarState,
    queues: Vec<(Arc<str>, Arc<Queue>)>,
    secrets: List<(Arc<str>, Arc<Secret>), KEEPS>,
    removed_secrets: RemovedSecrets,
    letters: List<Arc<DeadLetterRecord>, KEEPS>,
    ended: EndedFirings,
    unreported: Vec<(AttemptKey, StoredTenant)>,
    chains: List<Arc<FollowUp>, KEEPS>,
    keeping: RetentionState,
    format_level: FormatVersion,
    notices: Vec<Arc<Notice>>,
    dropped_notices: u64,
    success_due: Vec<(ScheduleUid, Timestamp)>,
    staged: StagedSets,
    live_workers: Vec<(WorkerGroup, Arc<[Arc<str>]>)>,
    tokens: Vec<(Arc<str>, Arc<Token>)>,
    lost: Since<5, Vec<(LostFiring, StoredTenant)>>,
    roster: Since<5, RosterSnapshot>,
    version_4_until: Since<5, LogIndex>,
    identities: Since<5, Identities>,
    deployments: Since<5, Applications>,
    joins: Since<5, List<(ScheduleUid, Arc<Join>), KEEPS>>,
    windows: Since<5, Windows>,
    limits: Since<5, Vec<(Arc<str>, Limits)>>,
    recipients: Since<5, OrdMap<Option<Arc<str>>, Recipients>>,
    timers: Since<5, TimerLists<KEEPS>>,
    problems: Since<6, Problems>,
    deferred: Since<6, Deferred>,
    pings: Since<6, OrdMap<ScheduleUid, PingLog>>,
    gap: Since<6, Option<Gap>>,
    dropped: Since<6, Dropped>,
    live_namespaces: Since<6, LiveNamespaces>,
    processes: Since<6, Processes>,
    former_names: Since<6, NamesOfTasks>,
    removed_freezes: Since<7, Vec<Arc<Maintenance>>>,
    generations: Since<8, Generations>,
    sessions: Since<10, Vec<(AttemptKey, SessionId)>>,
    turns: Since<10, OrdMap<Arc<str>, Turns>>,
    throttles: Since<10, Throttles>,
    last_ends: Since<10, OrdMap<ScheduleUid, Timestamp>>,
    failover_grace: Since<11, Option<Span>>,
    deleted: Since<12, StoredDeletions>,
    declarations: Since<12, OrdMap<ResourceId, Vec<SetLabel>>>,
}

/// How many entries each table of history has dropped.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
struct Dropped {
    letters: u64,
    unreported: u64,
    lost: u64,
    applications: u64,
}

type TimerLists<const KEEPS: bool> = List<(ScheduleUid, Arc<TimerSet>), KEEPS, (ScheduleUid, SkimmedTimers)>;

/// An unfinished firing. The definition is included only if it differs from the current one of the schedule.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
struct LiveFiring {
    id: FiringId,
    kind: FiringKind,
    revision: Revision,
    definition: Option<Arc<Definition>>,
    decided: CommitPoint,
    payload: Option<Box<str>>,
    cause: Option<Arc<UpstreamResult>>,
    overtaken_at: Option<Timestamp>,
    attempt: AttemptNumber,
    last_end: Option<AttemptEnd>,
    stop_asked: Option<Timestamp>,
    begin_by: Timestamp,
    worker: Option<Box<Arc<str>>>,
    is_on_hold: Since<5, bool>,
    timer: Since<5, Option<Box<str>>>,
    is_slow: Since<5, bool>,
    has_own_wait: Since<6, bool>,
    runs_for: Since<6, Option<Box<RunsFor>>>,
    may_have_run: Since<7, MayHaveRun>,
    followers: Since<7, Option<Box<Followers>>>,
    trace: Since<7, Option<Box<TraceContext>>>,
    checkpoint: Since<7, Option<Box<str>>>,
    checkpoint_sequence: Since<8, (AttemptNumber, u32)>,
    placement: Since<9, Option<Box<Placement>>>,
    queued_since: Since<10, Option<Box<Timestamp>>>,
    is_queued_webhook: Since<10, bool>,
    lock: Since<11, Lock>,
    dead_letter: Since<11, Option<Arc<DeadLetterRecord>>>,
    last_success: Since<11, Option<Timestamp>>,
    inherited_work: Since<12, Work>,
    claim: Since<12, Option<Claim>>,
    pending_report: Since<12, Option<Box<AttemptReport>>>,
    excused: Since<12, Span>,
    open_period: Since<12, Option<Box<Period>>>,
    phase: Phase,
}

/// The error for a snapshot that is inconsistent.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct InvalidSnapshot(pub String);

impl fmt::Display for InvalidSnapshot {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "the snapshot is inconsistent: {}", self.0)
    }
}

impl std::error::Error for InvalidSnapshot {}

impl MachineSnapshot {
    pub fn from_machine(machine: &Machine) -> Self {
        let state: &MachineState = machine;
        Self {
            applied: state.applied,
            clock: state.clock,
            current_leader: state.current_leader,
            next_node: state.next_node,
            schedules: state.schedules.values().cloned().collect(),
            firings: state.firings.values().map(|firing| LiveFiring::new(state, firing)).collect(),
            requests: state.requests.iter().map(|(key, cached)| (key.clone(), cached.clone())).collect(),
            backfills: state.backfills.values().cloned().collect(),
            calendars: named(&state.calendars),
            rules: state.rules.clone(),
            queues: named(&state.queues),
            secrets: named(&state.secrets),
            removed_secrets: state.removed_secrets,
            letters: state.dead_letters.iter().cloned().collect(),
            ended: state.ended.clone(),
            unreported: state.unreported.iter().cloned().collect(),
            chains: state.follow_ups().cloned().collect(),
            keeping: state.retention.clone(),
            format_level: state.format_level,
            notices: state.notices.iter().cloned().collect(),
            dropped_notices: state.notices.dropped(),
            success_due: state.success_due.iter().map(|(uid, at)| (*uid, *at)).collect(),
            staged: state.staged.clone(),
            live_workers: state
                .live_workers
                .iter()
                .map(|(group, names)| (group.clone(), names.clone()))
                .collect(),
            tokens: named(&state.tokens),
            lost: Since(state.lost.iter().cloned().collect()),
            roster: Since(state.roster.snapshot()),
            version_4_until: Since(state.version_4_until),
            identities: Since(state.identities.clone()),
            deployments: Since(state.deployments.applications.clone()),
            joins: Since(state.joins.iter().map(|(uid, join)| (uid, join.clone())).collect()),
            windows: Since(state.windows.clone()),
            removed_freezes: Since(state.removed_freezes.clone()),
            problems: Since(state.problems.clone()),
            deferred: Since(state.deferred.clone()),
            pings: Since(state.pings.clone()),
            gap: Since(state.gap.clone()),
            live_namespaces: Since(state.live_namespaces.clone()),
            processes: Since(state.deployments.processes.clone()),
            generations: Since(state.deployments.generations.clone()),
            sessions: Since(state.sessions.iter().collect()),
            turns: Since(state.due.queued().turns().clone()),
            throttles: Since(state.throttles.clone()),
            last_ends: Since(state.last_ends.clone()),
            failover_grace: Since(state.failover_grace),
            deleted: Since(state.deleted.snapshot()),
            declarations: Since(state.declarations.clone()),
            former_names: Since(state.former_names.of_tasks.clone()),
            dropped: Since(Dropped {
                letters: state.dead_letters.dropped,
                unreported: state.unreported.dropped,
                lost: state.lost.dropped,
                applications: state.deployments.dropped,
            }),
            limits: Since(state.quotas.iter().map(|(name, quota)| (name.clone(), quota.limits)).collect()),
            recipients: Since(state.recipients.clone()),
            timers: Since(state.timers.iter().map(|(uid, set)| (*uid, set.clone())).collect()),
        }
    }

    /// Returns the index of the last applied log entry.
    pub fn applied(&self) -> LogIndex {
        self.applied
    }

    /// Removes the timers and passes their bytes to `consume`, for a checksum. Equal machines give the same stream of
    /// bytes, and the same encoding of what is left. The encoding of a whole snapshot can differ, because a restart
    /// changes where the pages of timers are split.
    pub fn drain_timers(&mut self, consume: &mut dyn FnMut(&[u8])) {
        for (_, set) in &mut self.timers.0.0 {
            *set = Arc::new(set.without_pages(consume));
        }
    }

    /// Allocates the next node id, for a node that starts a new cluster from this snapshot. Forgets the ids of
    /// the old cluster and its disks. So nodes of it that still run do not mistake the new one for their own.
    pub fn begin_new_cluster(&mut self) -> NodeId {
        self.identities = Since::default();
        let node = self.next_node;
        self.next_node = NodeId(node.0 + 1);
        node
    }

    /// Checks all that [`MachineSnapshot::into_machine`] needs.
    ///
    /// The rules of [`crate::machine::invariant`] are not among it. A state that breaks one has run until the snapshot,
    /// so it can run after it, and refusing it would stop every replica. Fails if no machine can have this content.
    pub fn check(&self) -> Result<(), InvalidSnapshot> {
        let (schedules, firings) = (&self.schedules.0, &self.firings.0);
        let schedule =
            |uid| schedules.binary_search_by_key(&uid, |schedule| schedule.uid).ok().map(|at| &schedules[at]);
        let mut names: Vec<&ScheduleName> = schedules.iter().map(|schedule| &schedule.name).collect();
        names.sort_unstable();
        let lacks_definition = |firing: &&LiveFiring| {
            firing.definition.is_none()
                && schedule(firing.id.uid).is_none_or(|own| own.revision != firing.revision)
        };
        let why = if !schedules.is_sorted_by(|a, b| a.uid < b.uid) || !names.is_sorted_by(|a, b| a < b) {
            "a schedule is in it twice".to_owned()
        } else if !firings.is_sorted_by(|a, b| a.id < b.id) {
            "a firing is in it twice".to_owned()
        } else if let Some(firing) = firings.iter().find(lacks_definition) {
            format!("firing {} has no definition", firing.id)
        } else if let Some((uid, _)) =
            self.timers.0.0.iter().find(|(uid, set)| schedule(*uid).is_none() || !set.is_consistent())
        {
            format!("the timers of schedule {uid} are inconsistent")
        } else {
            return Ok(());
        };
        Err(InvalidSnapshot(why))
    }

    /// Restores the machine, and computes everything that is derived.
    /// Fails as [`MachineSnapshot::check`] does.
    pub fn into_machine(self) -> Result<Machine, InvalidSnapshot> {
        self.check()?;
        let mut state = MachineState {
            applied: self.applied,
            clock: self.clock,
            current_leader: self.current_leader,
            next_node: self.next_node,
            rules: self.rules,
            retention: self.keeping,
            format_level: self.format_level,
            removed_secrets: self.removed_secrets,
            ended: self.ended,
            notices: Notices::restore(self.notices, self.dropped_notices),
            staged: self.staged,
            live_workers: self.live_workers.into_iter().collect(),
            tokens: self.tokens.into_iter().collect(),
            unreported: Recent::restore(self.unreported, self.dropped.0.unreported),
            lost: Recent::restore(self.lost.0, self.dropped.0.lost),
            sessions: self.sessions.0.into_iter().collect(),
            throttles: self.throttles.0,
            last_ends: self.last_ends.0,
            failover_grace: self.failover_grace.0,
            deleted: DeletedSchedules::restore(self.deleted.0),
            declarations: self.declarations.0,
            due: DueIndex::new(self.format_level, self.turns.0),
            roster: Roster::restore(self.roster.0),
            version_4_until: self.version_4_until.0,
            identities: self.identities.0,
            deployments: Deployments::restore(
                self.deployments.0,
                self.processes.0,
                self.generations.0,
                self.dropped.0.applications,
            ),
            windows: self.windows.0,
            removed_freezes: self.removed_freezes.0,
            problems: self.problems.0,
            deferred: self.deferred.0,
            pings: self.pings.0,
            gap: self.gap.0,
            live_namespaces: self.live_namespaces.0,
            ..MachineState::default()
        };
        self.calendars.into_iter().for_each(|(name, calendar)| state.calendars.insert(name, calendar));
        self.secrets.into_iter().for_each(|(name, secret)| state.insert_secret(&name, secret));
        for (name, queue) in self.queues {
            state.insert_queue(&name, Arc::unwrap_or_clone(queue));
        }
        self.letters.into_iter().for_each(|letter| state.dead_letters.insert(letter));
        state.dead_letters.dropped = self.dropped.0.letters;
        for backfill in self.backfills {
            state.insert_backfill(Backfill { unfinished: 0, ..Arc::unwrap_or_clone(backfill) });
        }
        let mut counted_as_blocked = Vec::new();
        for schedule in self.schedules {
            if schedule.held > 0 && !self.format_level.has(ReplayGate::ExactBlockedCount) {
                counted_as_blocked.push((schedule.uid, schedule.held));
            }
            let stored = Arc::unwrap_or_clone(schedule);
            state.insert(Schedule {
                unfinished: 0,
                held: 0,
                live_notifications: 0,
                pending_follow_ups: 0,
                ..stored
            });
        }
        state.former_names = FormerNames::restore(self.former_names.0);
        for firing in self.firings {
            state.insert_firing(firing.into_firing(&state));
        }
        counted_as_blocked.into_iter().for_each(|(uid, held)| state.miscount_blocked(uid, held));
        self.chains.into_iter().for_each(|follow_up| state.insert_follow_up(follow_up));
        for (uid, set) in self.timers.0 {
            state.change_timers(uid, |timers| *timers = Arc::unwrap_or_clone(set));
        }
        self.joins
            .0
            .into_iter()
            .for_each(|(uid, join)| state.joins.insert(uid, Arc::unwrap_or_clone(join), usize::MAX));
        self.limits.0.into_iter().for_each(|(namespace, limits)| state.set_limits(&namespace, limits));
        for (namespace, recipients) in self.recipients.0 {
            state.set_recipients(namespace, Some(recipients));
        }
        for (key, cached) in self.requests {
            state.requests.enter(key, Arc::unwrap_or_clone(cached));
        }
        for (uid, at) in self.success_due {
            state.set_success_due(uid, Some(at));
        }
        Ok(Machine::from_state(state))
    }
}

/// Returns the entries of a map as a list.
fn named<T, L: FromIterator<(Arc<str>, Arc<T>)>>(map: &OrdMap<Arc<str>, Arc<T>>) -> L {
    map.iter().map(|(name, value)| (name.clone(), value.clone())).collect()
}

impl LiveFiring {
    fn new(state: &MachineState, firing: &Firing) -> Self {
        let current = state.schedule(firing.id.uid).is_some_and(|schedule| {
            schedule.revision == firing.revision && schedule.definition == firing.definition
        });
        Self {
            id: firing.id,
            kind: firing.kind,
            revision: firing.revision,
            definition: (!current).then(|| firing.definition.clone()),
            decided: firing.decided,
            payload: firing.payload.clone(),
            cause: firing.cause.clone(),
            overtaken_at: firing.next_scheduled_at,
            attempt: firing.attempt,
            last_end: firing.last_end,
            stop_asked: firing.cancel_requested_at,
            begin_by: firing.begin_by,
            worker: firing.worker.clone(),
            is_on_hold: firing.is_on_hold,
            timer: firing.timer.clone(),
            is_slow: firing.is_slow,
            has_own_wait: firing.has_own_wait,
            runs_for: firing.runs_for.clone(),
            may_have_run: firing.may_have_run,
            followers: firing.followers.clone(),
            trace: firing.trace.clone(),
            checkpoint: firing.checkpoint.clone(),
            checkpoint_sequence: firing.checkpoint_sequence,
            placement: firing.placement.clone(),
            queued_since: firing.queued_since.clone(),
            is_queued_webhook: firing.is_queued_webhook,
            lock: firing.lock,
            last_success: firing.last_success,
            dead_letter: firing.dead_letter.clone(),
            inherited_work: firing.inherited_work,
            claim: firing.claim,
            pending_report: firing.pending_report.clone(),
            excused: firing.excused,
            open_period: firing.open_period.clone(),
            phase: firing.phase.clone(),
        }
    }

    fn into_firing(self, state: &MachineState) -> Firing {
        let current = || Some(state.schedule(self.id.uid)?.definition.clone());
        let definition = self.definition.or_else(current).expect("the snapshot was checked");
        let phase = match self.phase {
            Phase::Waiting { .. } if self.attempt.0 > 0 && mutant::is_on(Mutant::RetryWaitInMemory) => {
                Phase::Waiting { until: state.clock }
            }
            phase => phase,
        };
        Firing {
            id: self.id,
            kind: self.kind,
            revision: self.revision,
            definition,
            decided: self.decided,
            payload: self.payload,
            cause: self.cause,
            next_scheduled_at: self.overtaken_at,
            attempt: self.attempt,
            last_end: self.last_end,
            cancel_requested_at: self.stop_asked,
            begin_by: self.begin_by,
            worker: self.worker,
            is_on_hold: self.is_on_hold,
            timer: self.timer,
            is_slow: self.is_slow,
            has_own_wait: self.has_own_wait,
            runs_for: self.runs_for,
            may_have_run: self.may_have_run,
            followers: self.followers,
            trace: self.trace,
            checkpoint: self.checkpoint,
            checkpoint_sequence: self.checkpoint_sequence,
            placement: self.placement,
            queued_since: self.queued_since,
            is_queued_webhook: self.is_queued_webhook,
            lock: self.lock,
            last_success: self.last_success,
            dead_letter: self.dead_letter,
            inherited_work: self.inherited_work,
            claim: self.claim,
            pending_report: self.pending_report,
            excused: self.excused,
            open_period: self.open_period,
            phase,
        }
    }
}

/// A long list that can be decoded without keeping its items. It has the bytes of a `Vec<T>`. Without `KEEPS`, each
/// item is decoded as a `Skimmed` and dropped.
#[derive(Debug, Clone, PartialEq, Eq)]
struct List<T, const KEEPS: bool, Skimmed = T>(Vec<T>, PhantomData<Skimmed>);

impl<T, const KEEPS: bool, S> Default for List<T, KEEPS, S> {
    fn default() -> Self {
        Self(Vec::new(), PhantomData)
    }
}

impl<T, S> FromIterator<T> for List<T, true, S> {
    fn from_iter<I: IntoIterator<Item = T>>(items: I) -> Self {
        Self(items.into_iter().collect(), PhantomData)
    }
}

impl<T, S> IntoIterator for List<T, true, S> {
    type Item = T;
    type IntoIter = std::vec::IntoIter<T>;

    fn into_iter(self) -> Self::IntoIter {
        self.0.into_iter()
    }
}

impl<T: Serialize, const KEEPS: bool, S> Serialize for List<T, KEEPS, S> {
    fn serialize<W: Serializer>(&self, out: W) -> Result<W::Ok, W::Error> {
        self.0.serialize(out)
    }
}

impl<'de, T: Deserialize<'de>, const KEEPS: bool, S: Deserialize<'de>> Deserialize<'de>
    for List<T, KEEPS, S>
{
    fn deserialize<D: Deserializer<'de>>(input: D) -> Result<Self, D::Error> {
        if KEEPS {
            Vec::deserialize(input).map(|items| Self(items, PhantomData))
        } else {
            input.deserialize_seq(Self::default())
        }
    }
}

impl<'de, T, const KEEPS: bool, S: Deserialize<'de>> Visitor<'de> for List<T, KEEPS, S> {
    type Value = Self;

    fn expecting(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str("a list")
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut items: A) -> Result<Self, A::Error> {
        while items.next_element::<S>()?.is_some() {}
        Ok(self)
    }
}

/// Decodes schedules. Those that are kept share their equal parts.
fn read_schedules<'de, D: Deserializer<'de>, const KEEPS: bool>(
    input: D,
) -> Result<List<Arc<Schedule>, KEEPS>, D::Error> {
    if KEEPS {
        intern::read_schedules(input).map(|all| List(all, PhantomData))
    } else {
        List::deserialize(input)
    }
}
