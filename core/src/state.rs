//! The replicated state: [`MachineState`], its tables, and the indexes that are derived from them.
//!
//! The public modules define tables and indexes; the private ones add the methods of [`MachineState`] for one subject.
//! Changes go through methods such as `update` and `change_firing`, which keep the indexes consistent, while the rules
//! for when to change something are in [`crate::machine`]. The maps are persistent, so readers and snapshots can work
//! on a cheap clone.

mod calendars;
pub mod capacity;
pub mod dead_letter;
mod deferred;
pub(crate) mod deleted;
pub mod deployment;
pub mod due;
mod firings;
pub(crate) mod fixed_delay;
pub mod incident;
pub mod intern;
pub mod join;
pub mod late_reports;
mod names;
mod namespaces;
pub mod notice;
pub mod outliers;
pub mod ping;
pub mod problem;
pub mod recovery_window;
mod resources;
mod retention;
pub mod roster;
mod secrets;
pub(crate) mod sessions;
pub mod staged_sets;
mod tasks;
pub mod throttles;
mod timers;
mod workers;

use std::ops::Bound;
use std::sync::Arc;

use imbl::{OrdMap, OrdSet};

use crate::collections::fair_share::{Named, Recent, TableQuota};
use crate::model::backfill::Backfill;
use crate::model::definition::FAILOVER_GRACE;
use crate::model::definition::{Definition, ScheduleName, Target};
use crate::model::firing::{Firing, FiringId, StartRules};
use crate::model::follow_up::FollowUps;
use crate::model::idempotency::{IdempotencyCache, KeyPools, RequestMeta};
use crate::model::identities::Identities;
use crate::model::maintenance::{Maintenance, MaintenanceKind, Windows};
use crate::model::namespace::{Quota, Recipients};
use crate::model::queue::Queue;
use crate::model::reply::{Rejection, Reply};
use crate::model::resource::{ResourceId, SetLabel};
use crate::model::schedule::Schedule;
use crate::model::secret::Secret;
use crate::model::task::{Callers, FormerNames, TaskIndex};
use crate::model::timer::TimerSet;
use crate::model::token::Token;
use crate::primitives::format::Since;
use crate::primitives::format::{FormatVersion, ReplayGate};
use crate::primitives::id::{BackfillId, Epoch, LogIndex, NodeId, RerunNumber, ScheduleUid, Term};
use crate::primitives::mutant::{self, Mutant};
use crate::primitives::time::Span;
use crate::primitives::time::Timestamp;
use crate::recurrence::period::Period;
use crate::recurrence::spec::Exclusion;
use capacity::Capacities;
use dead_letter::DeadLetters;
use deleted::DeletedSchedules;
use deployment::{DeploymentId, Deployments};
use due::DueIndex;
use intern::Interner;
use join::Joins;
use late_reports::{AttemptKey, LostFiring};
use notice::Notices;
use ping::PingLog;
use problem::Problems;
use recovery_window::Gap;
use roster::{Roster, WorkerProfile};
use staged_sets::StagedSets;
use throttles::Throttles;

pub use calendars::{CalendarEntry, CalendarState, KEPT_VERSIONS, RecomputeProgress};
pub use capacity::{KEPT_CHECKPOINTS, MAX_HANDLERS, MAX_LIVE_WORKERS, MAX_WORKER_SELECTIONS};
pub(crate) use deferred::Deferred;
pub use firings::EndedFirings;
pub use resources::RefCounts;
pub use retention::{Checkpoint, CheckpointProgress, RetentionState};
pub use secrets::RemovedSecrets;
pub use timers::ByteUsage;
pub use workers::WorkerGroup;
pub(crate) use workers::{LiveNamespaces, group_of};

/// The first id for a node that joins later. The nodes of the initial configuration have lower ids.
pub const FIRST_JOINED_NODE: u64 = 1000;

/// The replicated state, with indexes derived from it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct MachineState {
    /// The index of the last applied log entry.
    pub(crate) applied: LogIndex,
    /// The log's time: the `at` of the last command that advanced it.
    pub(crate) clock: Timestamp,
    pub(crate) current_leader: Leader,
    /// The id for the next node that joins.
    pub(crate) next_node: NodeId,
    pub(crate) identities: Identities,
    pub(crate) names: names::NameIndex,
    pub(crate) schedules: OrdMap<ScheduleUid, Arc<Schedule>>,
    pub(crate) firings: OrdMap<FiringId, Arc<Firing>>,
    /// The timers that wait. No set is empty.
    pub(crate) timers: OrdMap<ScheduleUid, Arc<TimerSet>>,
    pub(crate) deployments: Deployments,
    pub(crate) former_names: FormerNames,
    pub(crate) deleted: DeletedSchedules,
    /// The sets that declare each resource. No list is empty, but the resource need not exist.
    pub(crate) declarations: OrdMap<ResourceId, Vec<SetLabel>>,
    pub(crate) requests: IdempotencyCache,
    pub(crate) backfills: OrdMap<BackfillId, Arc<Backfill>>,
    pub(crate) calendars: Named<CalendarEntry>,
    pub(crate) queues: Named<Queue>,
    pub(crate) throttles: Throttles,
    /// `cluster.failover_grace`, as a tick has last given it.
    pub(crate) failover_grace: Option<Span>,
    pub(crate) secrets: Named<Secret>,
    pub(crate) removed_secrets: RemovedSecrets,
    pub(crate) tokens: OrdMap<Arc<str>, Arc<Token>>,
    /// Firings that failed permanently.
    pub(crate) dead_letters: DeadLetters,
    /// The number of ended firings by namespace and result.
    pub(crate) ended: EndedFirings,
    /// Ended attempts whose workers can still report.
    pub(crate) unreported: Recent<AttemptKey>,
    /// Ended firings whose result a late report replaces.
    pub(crate) lost: Recent<LostFiring>,
    pub(crate) sessions: sessions::Sessions,
    pub(crate) roster: Roster,
    /// Pending follow-ups of ended firings.
    pub(crate) follow_ups: FollowUps,
    pub(crate) joins: Joins,
    pub(crate) windows: Windows,
    /// The elapsed parts of the last freezes that were removed or replaced, the newest first. A time can be decided
    /// long after it was due, for example after an outage, and is still skipped if it was inside one.
    pub(crate) removed_freezes: Vec<Arc<Maintenance>>,
    pub(crate) deferred: Deferred,
    /// When the last scheduled firing of each schedule with a fixed delay ended, or was skipped.
    pub(crate) last_ends: OrdMap<ScheduleUid, Timestamp>,
    pub(crate) pings: OrdMap<ScheduleUid, PingLog>,
    pub(crate) gap: Option<Gap>,
    pub(crate) quotas: OrdMap<Arc<str>, Quota>,
    pub(crate) recipients: OrdMap<Option<Arc<str>>, Recipients>,
    /// Events that have not been sent as alerts yet.
    pub(crate) notices: Notices,
    pub(crate) problems: Problems,
    /// When schedules with `expect_success_within` must have succeeded. `NEVER` after they were reported.
    pub(crate) success_due: OrdMap<ScheduleUid, Timestamp>,
    /// Sets of schedules that are stored part by part.
    pub(crate) staged: StagedSets,
    /// The live workers of schedules with `deliver: every_worker`, by name.
    pub(crate) live_workers: OrdMap<WorkerGroup, Arc<[Arc<str>]>>,
    pub(crate) live_namespaces: LiveNamespaces,
    /// Calendars and time zones, on which planning depends.
    pub(crate) rules: CalendarState,
    /// The retention state of the ledger.
    pub(crate) retention: RetentionState,
    pub(crate) format_level: FormatVersion,
    /// The last log entry that format version 4 has applied, once a newer version writes.
    pub(crate) version_4_until: LogIndex,
    /// The sizes of the tables. Snapshots do not contain them.
    pub(crate) capacities: Arc<Capacities>,
    /// When schedules, leases and firings are due. Derived, apart from the [turns](due::Turns) of queues.
    pub(crate) due: DueIndex,
    /// Derived: the number and the size of all timers.
    pub(crate) timer_usage: ByteUsage,
    /// Derived: the number and the size of the payloads of unfinished firings whose schedule exists.
    pub(crate) payload_usage: ByteUsage,
    /// Derived: the number of schedules that use each calendar.
    pub(crate) calendar_users: RefCounts,
    /// Derived: the number of schedules that use each secret.
    pub(crate) secret_users: RefCounts,
    /// Derived: the number of schedules that use each queue.
    pub(crate) queue_users: RefCounts,
    /// Derived: the number of schedules that select certain workers of a queue.
    pub(crate) worker_groups: OrdMap<WorkerGroup, u32>,
    /// Derived: the schedules whose target is each queue.
    pub(crate) by_queue: OrdMap<Arc<str>, OrdSet<ScheduleUid>>,
    /// Derived: the schedules that have each concurrency key.
    pub(crate) by_key: OrdSet<(Arc<str>, ScheduleUid)>,
    /// Derived: the schedules that call a task.
    pub(crate) callers: Callers,
    pub(crate) tasks: TaskIndex,
    /// Derived: the schedules that write backups.
    pub(crate) backups: OrdSet<ScheduleUid>,
    /// Derived: shared copies of equal policies and user names.
    pub(crate) shared: Interner,
}

/// The current leader, the only node whose commands are accepted.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, serde::Serialize, serde::Deserialize)]
pub struct Leader {
    /// Its epoch; zero before the first leader.
    pub epoch: Epoch,
    pub node: NodeId,
    pub term: Term,
    /// When its epoch began, in the log's time.
    pub since: Timestamp,
    /// Until when workers may still be looking for it, after an outage or a stall.
    pub workers_back_by: Since<11, Timestamp>,
    /// The last outage or stall.
    pub last_outage: Since<12, Option<Period>>,
}

impl Default for MachineState {
    fn default() -> Self {
        Self {
            applied: LogIndex(0),
            clock: Timestamp::EPOCH,
            current_leader: Leader::default(),
            next_node: NodeId(FIRST_JOINED_NODE),
            identities: Identities::default(),
            names: names::NameIndex::default(),
            schedules: OrdMap::new(),
            firings: OrdMap::new(),
            timers: OrdMap::new(),
            deployments: Deployments::default(),
            former_names: FormerNames::default(),
            deleted: DeletedSchedules::default(),
            declarations: OrdMap::new(),
            callers: Callers::default(),
            tasks: TaskIndex::default(),
            requests: IdempotencyCache::default(),
            backfills: OrdMap::new(),
            calendars: Named::default(),
            queues: Named::default(),
            throttles: Throttles::default(),
            failover_grace: None,
            secrets: Named::default(),
            removed_secrets: RemovedSecrets::default(),
            tokens: OrdMap::new(),
            dead_letters: DeadLetters::default(),
            ended: EndedFirings::default(),
            unreported: Recent::default(),
            lost: Recent::default(),
            sessions: sessions::Sessions::default(),
            roster: Roster::default(),
            follow_ups: FollowUps::default(),
            joins: Joins::default(),
            windows: Windows::default(),
            removed_freezes: Vec::new(),
            deferred: Deferred::default(),
            last_ends: OrdMap::new(),
            pings: OrdMap::new(),
            gap: None,
            quotas: OrdMap::new(),
            recipients: OrdMap::new(),
            notices: Notices::default(),
            problems: Problems::default(),
            success_due: OrdMap::new(),
            staged: StagedSets::default(),
            live_workers: OrdMap::new(),
            live_namespaces: OrdMap::new(),
            rules: CalendarState::default(),
            retention: RetentionState::default(),
            format_level: FormatVersion::OLDEST,
            version_4_until: LogIndex(0),
            capacities: Arc::default(),
            due: DueIndex::default(),
            timer_usage: ByteUsage::default(),
            payload_usage: ByteUsage::default(),
            calendar_users: RefCounts::default(),
            secret_users: RefCounts::default(),
            queue_users: RefCounts::default(),
            worker_groups: OrdMap::new(),
            by_queue: OrdMap::new(),
            by_key: OrdSet::new(),
            backups: OrdSet::new(),
            shared: Interner::default(),
        }
    }
}

impl MachineState {
    /// Returns true if a newer deployment of the same application runs at `now`.
    pub fn is_superseded(&self, deployment: &DeploymentId, now: Timestamp) -> bool {
        self.deployments.is_superseded(deployment, self.current_leader.since, now)
    }

    /// Returns the ids of the deployments of an application that run at `now`. An id can occur several times.
    pub fn running_deployments(
        &self,
        application: &ScheduleName,
        now: Timestamp,
    ) -> impl Iterator<Item = &str> {
        self.deployments.running(application, self.current_leader.since, now)
    }

    /// Returns true if a deployment of the application has ever made a claim, as far as the cluster remembers.
    pub fn knows_application(&self, application: &ScheduleName) -> bool {
        self.deployments.applications.contains_key(application)
    }

    /// Returns a number that changes whenever a deployment of the application ends or becomes the newest one.
    pub fn deployment_generation(&self, application: &ScheduleName) -> Option<LogIndex> {
        self.deployments.generations.get(application).copied()
    }

    /// Returns true if another deployment runs, and this one will apply its schedules again when that one has stopped.
    pub fn can_wait_for_another(&self, deployment: &DeploymentId, now: Timestamp) -> bool {
        self.deployments.can_wait_for_another(deployment, self.current_leader.since, now)
    }

    /// Returns the index of the last applied log entry.
    pub fn applied(&self) -> LogIndex {
        self.applied
    }

    /// Returns the log's time.
    pub fn clock(&self) -> Timestamp {
        self.clock
    }

    pub fn current_leader(&self) -> Leader {
        self.current_leader
    }

    pub fn epoch(&self) -> Epoch {
        self.current_leader.epoch
    }

    pub fn schedule(&self, uid: ScheduleUid) -> Option<&Arc<Schedule>> {
        self.schedules.get(&uid)
    }

    /// Returns the schedule with this name.
    pub fn named(&self, name: &ScheduleName) -> Option<&Arc<Schedule>> {
        self.schedules.get(&self.names.get(name)?)
    }

    /// Returns the schedules in the order of their names, starting at `from`.
    pub fn by_name(&self, from: Bound<ScheduleName>) -> impl Iterator<Item = &Arc<Schedule>> {
        self.names.iter_from(from).filter_map(|uid| self.schedules.get(&uid))
    }

    pub fn schedule_count(&self) -> usize {
        self.schedules.len()
    }

    /// Returns the firing with this id, if it has not ended.
    pub fn firing(&self, id: FiringId) -> Option<&Arc<Firing>> {
        self.firings.get(&id)
    }

    /// Returns all unfinished firings.
    pub fn live_firings(&self) -> impl Iterator<Item = &Arc<Firing>> {
        self.firings.values()
    }

    /// Returns the unfinished firings of one schedule, by scheduled time.
    pub fn live_firings_of(&self, uid: ScheduleUid) -> impl DoubleEndedIterator<Item = &Arc<Firing>> {
        self.live_firings_until(uid, Timestamp::NEVER)
    }

    /// Like [`Self::live_firings_of`], for the scheduled times up to and including `until`.
    pub(crate) fn live_firings_until(
        &self,
        uid: ScheduleUid,
        until: Timestamp,
    ) -> impl DoubleEndedIterator<Item = &Arc<Firing>> {
        let first = FiringId { uid, scheduled_at: Timestamp::from_millis(i64::MIN), run: RerunNumber(0) };
        let last = FiringId { uid, scheduled_at: until, run: RerunNumber(u32::MAX) };
        self.firings.range(first..=last).map(|(_, firing)| firing)
    }

    /// Returns the unfinished firings of the job of a firing. With `deliver: every_worker`, each machine has its own.
    pub(crate) fn firings_of_job<'a>(
        &'a self,
        firing: &Firing,
    ) -> impl Iterator<Item = &'a Arc<Firing>> + use<'a> {
        let uid = firing.id.uid;
        let on_machine = firing.worker.as_deref().map(|worker| self.firings_on(uid, worker.clone()));
        let all = on_machine.is_none().then(|| self.live_firings_of(uid));
        on_machine.into_iter().flatten().chain(all.into_iter().flatten())
    }

    /// Returns the unfinished firings of a schedule that are only for this worker.
    pub(crate) fn firings_on(
        &self,
        uid: ScheduleUid,
        worker: Arc<str>,
    ) -> impl Iterator<Item = &Arc<Firing>> {
        self.due.on_machine(uid, worker).filter_map(|id| self.firing(id))
    }

    /// Returns the schedules with a concurrency key.
    pub(crate) fn schedules_with_key<'a>(
        &'a self,
        key: &'a Arc<str>,
    ) -> impl Iterator<Item = &'a Arc<Schedule>> {
        let entries =
            self.by_key.range((key.clone(), ScheduleUid(0))..).take_while(move |(other, _)| other == key);
        entries.filter_map(|(_, uid)| self.schedule(*uid))
    }

    /// Returns the unfinished firings with the same scheduled time, or of the same timer.
    pub fn live_runs_of(&self, id: FiringId) -> impl Iterator<Item = &Arc<Firing>> {
        let (first, last) = id.run.all_runs().into_inner();
        let runs = FiringId { run: RerunNumber(first), ..id }..=FiringId { run: RerunNumber(last), ..id };
        self.firings.range(runs).map(|(_, firing)| firing)
    }

    /// Returns the number of unfinished firings.
    pub fn live_count(&self) -> usize {
        self.firings.len()
    }

    /// Returns the schedules after `after`, in the order of their uids.
    pub fn schedules_after(&self, after: Option<ScheduleUid>) -> impl Iterator<Item = &Arc<Schedule>> {
        let from = after.map_or(Bound::Unbounded, Bound::Excluded);
        self.schedules.range((from, Bound::Unbounded)).map(|(_, schedule)| schedule)
    }

    pub fn due(&self) -> &DueIndex {
        &self.due
    }

    /// Returns the hosts that have asked a queue to wait.
    pub const fn throttles(&self) -> &Throttles {
        &self.throttles
    }

    /// Returns how long a schedule can be behind before `catch_up` merges the runs that wait.
    pub fn failover_grace(&self) -> Span {
        // The value with which the logs before `OneGrace` were written.
        const REPLACE_AFTER: Span = Span::from_secs(8);
        let configured = self.failover_grace.unwrap_or(FAILOVER_GRACE);
        if self.has(ReplayGate::OneGrace) { configured } else { REPLACE_AFTER }
    }

    /// Returns how long `catch_up` lets a run wait to start, unless its window is shorter.
    pub fn queue_grace(&self) -> Span {
        // The value with which the logs before `OneGrace` were written.
        const QUEUE_GRACE: Span = Span::from_secs(60);
        if self.has(ReplayGate::OneGrace) { self.failover_grace() } else { QUEUE_GRACE }
    }

    pub(crate) fn start_rules(&self) -> StartRules {
        StartRules { grace: self.queue_grace(), format: self.format_level }
    }

    /// Returns the permanent workers, and the schedules that wait for a worker.
    pub fn roster(&self) -> &Roster {
        &self.roster
    }

    /// Returns the schedules of a queue.
    pub fn schedules_in<'a>(&'a self, queue: &str) -> impl Iterator<Item = &'a Arc<Schedule>> + use<'a> {
        self.by_queue.get(queue).into_iter().flatten().filter_map(|uid| self.schedule(*uid))
    }

    /// Returns the schedules of a queue that need a worker, and that a worker with this profile can run.
    pub fn served_by<'a>(
        &'a self,
        queue: &str,
        profile: &'a WorkerProfile,
    ) -> impl Iterator<Item = &'a Arc<Schedule>> + use<'a> {
        self.schedules_in(queue).filter(|schedule| schedule.needs_workers() && profile.serves(schedule))
    }

    /// Returns the schedules of a queue that need workers, in groups that the same workers can run. With many workers, it is
    /// much cheaper to compare each with the first schedule of each group than to call [`Self::served_by`] for each.
    pub fn schedules_by_requirement(&self, queue: &str) -> Vec<Vec<&Arc<Schedule>>> {
        let mut groups = std::collections::BTreeMap::<_, Vec<_>>::new();
        for schedule in self.schedules_in(queue).filter(|schedule| schedule.needs_workers()) {
            let selection =
                schedule.definition.target.queue_target().and_then(|target| target.workers.as_ref());
            let labels = selection.map(|selection| &selection.labels).filter(|labels| !labels.is_empty());
            groups.entry((schedule.name.namespace(), labels)).or_default().push(schedule);
        }
        groups.into_values().collect()
    }

    /// Returns the recovery window of the last restore.
    pub const fn last_restore(&self) -> Option<&Gap> {
        self.gap.as_ref()
    }

    /// Returns the progress of the schedules that run after others.
    pub const fn joins(&self) -> &Joins {
        &self.joins
    }

    /// Returns the freezes and silences.
    pub const fn windows(&self) -> &Windows {
        &self.windows
    }

    /// Returns the freeze that keeps an attempt of a firing from starting at `at`. None holds a notification or a ping.
    pub fn freeze_of(&self, firing: &Firing, at: Timestamp) -> Option<&Arc<Maintenance>> {
        if self.windows.is_empty() || firing.is_notification() || firing.definition.target.ping().is_some() {
            return None;
        }
        self.windows.of(MaintenanceKind::Freeze, self.schedule(firing.id.uid)?, at)
    }

    /// Returns the recovery window of a restore, while its freeze holds the cluster.
    pub fn held_gap(&self) -> Option<&Gap> {
        let gap = self.gap.as_ref()?;
        self.windows
            .get(MaintenanceKind::Freeze, recovery_window::FREEZE)
            .filter(|freeze| freeze.from == gap.from)
            .and(Some(gap))
    }

    /// Like [`MachineState::held_gap`], unless the freeze has expired by `now`.
    pub fn held_gap_at(&self, now: Timestamp) -> Option<&Gap> {
        let freeze = self.windows.get(MaintenanceKind::Freeze, recovery_window::FREEZE)?;
        self.held_gap().filter(|_| now < freeze.until)
    }

    /// Returns the schedules that write backups.
    pub fn backup_schedules(&self) -> impl Iterator<Item = &Arc<Schedule>> {
        self.backups.iter().filter_map(|uid| self.schedule(*uid))
    }

    /// Returns the ids of the cluster and of its disks.
    pub const fn identities(&self) -> &Identities {
        &self.identities
    }

    /// Returns true if format version 4 has applied this log entry.
    pub fn is_of_version_4(&self, index: LogIndex) -> bool {
        self.format_level == FormatVersion::OLDEST || index <= self.version_4_until
    }

    pub fn capacities(&self) -> &Capacities {
        &self.capacities
    }

    /// Returns the quota rule for a table of this size that namespaces share.
    pub fn table_quota(&self, size: usize) -> TableQuota {
        TableQuota { size, has_shares: self.has(ReplayGate::FairShares) }
    }

    pub(crate) fn set_capacities(&mut self, capacities: Capacities) {
        if *self.capacities != capacities {
            self.capacities = Arc::new(capacities);
            self.timers.clone().keys().for_each(|uid| self.index_timers(*uid));
        }
    }

    pub(crate) fn insert(&mut self, mut schedule: Schedule) {
        self.shared.intern(&mut schedule);
        self.due.insert(&schedule);
        let uid = schedule.uid;
        self.index_definition(uid, &schedule.name, None, Some(&schedule.definition));
        self.former_names.forget(&schedule.name);
        self.names.set(&schedule.name, Some(schedule.uid));
        let before = self.schedules.insert(schedule.uid, Arc::new(schedule));
        assert!(before.is_none(), "a new schedule has the uid of an existing one");
        self.count_in_quota(uid, |usage| usage.schedules += 1);
    }

    pub(crate) fn remove(&mut self, uid: ScheduleUid) -> Option<Arc<Schedule>> {
        if self.timers.contains_key(&uid) {
            self.change_timers(uid, std::mem::take);
        }
        let unfinished = self.schedule(uid)?.unfinished;
        self.count_in_quota(uid, |usage| {
            usage.schedules -= 1;
            usage.firings -= u64::from(unfinished);
        });
        // The due index has the firings of a deleted schedule without their namespace.
        let left: Vec<Arc<Firing>> = self.live_firings_of(uid).cloned().collect();
        left.iter().for_each(|firing| self.due.leave_firing(firing, &self.schedules));
        left.iter().for_each(|firing| self.count_payload(firing, -1));
        let schedule = self.schedules.remove(&uid)?;
        left.iter().for_each(|firing| self.due.enter_firing(firing, &self.schedules));
        self.due.remove(&schedule);
        self.index_definition(uid, &schedule.name, Some(&schedule.definition), None);
        self.former_names.set(uid, &[]);
        self.names.set(&schedule.name, None);
        self.set_success_due(uid, None);
        self.roster.remove_schedule(uid);
        self.deferred.times.remove(&uid);
        self.pings.remove(&uid);
        Some(schedule)
    }

    /// Updates the indexes that follow from the definition of a schedule.
    fn index_definition(
        &mut self,
        uid: ScheduleUid,
        name: &ScheduleName,
        old: Option<&Definition>,
        new: Option<&Definition>,
    ) {
        old.into_iter().for_each(|old| self.callers.remove(uid, name, old));
        new.into_iter().for_each(|new| self.callers.insert(uid, name, new));
        self.tasks.update(uid, name, old, new);
        if old.and_then(Definition::fixed_delay).is_some() && new.and_then(Definition::fixed_delay).is_none()
        {
            self.last_ends.remove(&uid);
        }
        // In this order, so that names in both definitions stay in use.
        new.into_iter().for_each(|new| self.count_names(new, 1));
        old.into_iter().for_each(|old| self.count_names(old, -1));
        let [was_after, is_after] = [old, new].map(|it| it.map_or(&[][..], Definition::upstream));
        self.joins.set_upstream(uid, was_after, is_after);
        // Like the watermark, a started period lasts as long as its schedule, so that no edit can repeat it.
        let keeps_started = self.has(ReplayGate::PeriodsOutlastEdits);
        if is_after.is_empty() && (!was_after.is_empty() || keeps_started && new.is_none()) {
            self.joins.retain(uid, |join| keeps_started && new.is_some() && join.has_started());
        }
        if let Some(queue) = old.and_then(|old| old.target.queue())
            && self.by_queue.get_mut(queue).is_some_and(|uids| uids.remove(&uid).is_some() && uids.is_empty())
        {
            self.by_queue.remove(queue);
        }
        if let Some(queue) = new.and_then(|new| new.target.queue()) {
            self.by_queue.entry(queue.clone()).or_default().insert(uid);
        }
        let entry = |definition: &Definition| Some((definition.concurrency_key.clone()?, uid));
        old.and_then(entry).iter().for_each(|old| _ = self.by_key.remove(old));
        self.by_key.extend(new.and_then(entry));
        match new.map(|new| &new.target) {
            Some(Target::Backup(..)) => drop(self.backups.insert(uid)),
            _ if old.is_some() => drop(self.backups.remove(&uid)),
            _ => {}
        }
    }

    /// Updates the numbers of schedules that use each calendar, secret, queue and selection of workers.
    fn count_names(&mut self, definition: &Definition, by: i32) {
        self.calendar_users.count(definition.exclude.iter().filter_map(Exclusion::calendar), by);
        self.secret_users.count(definition.secrets().map(|name| &**name), by);
        self.queue_users.count(definition.limiting_queues().map(|name| &**name), by);
        self.count_worker_groups(definition, by);
    }

    /// Changes an existing schedule and updates the due index.
    pub(crate) fn update<T>(
        &mut self,
        uid: ScheduleUid,
        change: impl FnOnce(&mut Schedule) -> T,
    ) -> Option<T> {
        let schedule = Arc::make_mut(self.schedules.get_mut(&uid)?);
        self.due.remove(schedule);
        let was_paused = schedule.is_paused();
        let result = change(schedule);
        self.due.insert(schedule);
        if schedule.is_paused() != was_paused {
            self.index_timers(uid);
        }
        Some(result)
    }

    /// Replaces the definition of a schedule.
    pub(crate) fn redefine(&mut self, uid: ScheduleUid, definition: &Arc<Definition>) {
        let Some((name, before)) = self.schedule(uid).map(|it| (it.name.clone(), it.definition.clone()))
        else {
            return;
        };
        self.index_definition(uid, &name, Some(&before), Some(definition));
        if let Some(schedule) = self.schedules.get_mut(&uid) {
            let schedule = Arc::make_mut(schedule);
            schedule.definition = definition.clone();
            self.shared.intern(schedule);
        }
    }

    /// Changes fields of a schedule on which no index depends.
    pub(crate) fn update_unindexed<T>(
        &mut self,
        uid: ScheduleUid,
        change: impl FnOnce(&mut Schedule) -> T,
    ) -> Option<T> {
        Some(change(Arc::make_mut(self.schedules.get_mut(&uid)?)))
    }
}

impl MachineState {
    /// Returns the cached replies.
    pub fn requests(&self) -> &IdempotencyCache {
        &self.requests
    }

    /// Returns the reply if the request was applied before, and `None` if it is to be applied now.
    pub(crate) fn earlier_reply(&self, request: &RequestMeta) -> Result<Option<Reply>, Rejection> {
        self.requests.admit(request, self.pools())
    }

    pub(crate) fn remember_reply(&mut self, request: &RequestMeta, reply: &Reply) {
        self.requests.store(self.clock, request, reply, self.pools());
    }

    pub(crate) fn expire_replies(&mut self) {
        self.requests.expire(self.clock, self.pools());
    }

    fn pools(&self) -> KeyPools {
        match !self.has(ReplayGate::ShortKeyTable) || mutant::is_on(Mutant::OwnKeysEvicted) {
            true => KeyPools::One(self.capacities.replies),
            false => KeyPools::Two { short: self.capacities.short_replies, long: self.capacities.replies },
        }
    }
}
