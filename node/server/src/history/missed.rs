//! Finds missed runs: those that were due, never started, and were not held on purpose.
//!
//! No single row says this. A dead worker leaves firings without an attempt, while the catch-up rule records the
//! same skips after a planned freeze as after an outage. So this module collects all runs that never started, and
//! compares them with the freezes and the pauses of queues at their time.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::{ControlFlow, Range};
use std::sync::Arc;

use campanile_api::missed::{MissedRun, MissedRuns};
use campanile_api::problem::Problem;
use campanile_api::time::Rfc3339;
use campanile_core::machine::Machine;
use campanile_core::model::event::{
    AfterAttempt, BY_CATCH_UP, BY_EARLY_PING, BY_RESTORE, Event, EventRow, SkipReason,
};
use campanile_core::model::firing::{FiringId, FiringKind, FiringResult};
use campanile_core::model::maintenance::{Maintenance, MaintenanceKind};
use campanile_core::model::schedule::Schedule;
use campanile_core::primitives::id::{RerunNumber, ScheduleUid};
use campanile_core::primitives::time::{Span, Timestamp};
use campanile_storage::history::{Order, Window};

use super::firing_builder::SYSTEM_USER;
use super::{FiringFilter, HistoryReader, HistoryStore, SKIPS, read_row, recent};

/// The maximum number of rows that one search reads.
const MAX_ROWS: usize = 200_000;
/// The reasons for which a user wanted a run not to start.
const INTENDED: [&str; 5] = ["paused_gap", "superseded", "frozen", "queue_paused", "cancelled"];

impl HistoryStore {
    /// Returns the runs that never started, of one schedule or of all. The limit of the filter applies to missed and to
    /// intended runs separately, so that a long freeze does not push a missed run off the list. Slow.
    pub(crate) fn missed(
        &self,
        machine: &Machine,
        uid: Option<ScheduleUid>,
        filter: &FiringFilter,
    ) -> Result<MissedRuns, Problem> {
        let mut search = Search::default();
        let complete = match uid {
            Some(uid) => search.read_schedule(self, uid, filter)?,
            None => read_back_to(self, filter.after, |row| search.add(&row))?,
        };
        let holds = PastHolds::new(machine, &search.hold_rows);
        let mut reader = HistoryReader::new(self, machine);
        let mut found = MissedRuns { complete, ..MissedRuns::default() };
        let mut listed = [0; 2];
        for run in search.runs.iter().filter(|run| run.is_in_range(filter)) {
            let Some(name) = reader.name_of(run.id.uid)? else { continue };
            if !filter.namespaces.includes(&name) {
                continue;
            }
            let schedule = machine.schedule(run.id.uid).map(|schedule| &**schedule);
            let reason = run.hold(|at| holds.at(name.namespace(), schedule, at)).unwrap_or(run.reason);
            let intended = INTENDED.contains(&reason);
            let made_up = search.made_up(run);
            if intended {
                found.intended += run.count;
            } else {
                found.missed += run.count;
                found.made_up += made_up;
            }
            if listed[usize::from(intended)] == filter.limit {
                continue;
            }
            listed[usize::from(intended)] += 1;
            found.items.push(MissedRun {
                id: run.id.to_string(),
                schedule: name.to_string(),
                from: Rfc3339(run.from),
                to: Rfc3339(run.id.scheduled_at),
                count: run.count,
                ended_at: Rfc3339(run.ended_at),
                reason: reason.to_owned(),
                intended,
                fired: run.fired,
                rerun: run.rerun,
                made_up,
            });
        }
        Ok(found)
    }

    /// Returns `frozen` or `queue_paused` if that held the work of a schedule at a time. Slow.
    pub(super) fn hold_at(
        &self,
        machine: &Machine,
        uid: ScheduleUid,
        namespace: &str,
        at: Timestamp,
    ) -> Result<Option<&'static str>, Problem> {
        let mut search = Search::default();
        read_back_to(self, Some(at), |row| search.add_hold(&row))?;
        let schedule = machine.schedule(uid).map(|schedule| &**schedule);
        Ok(PastHolds::new(machine, &search.hold_rows).at(namespace, schedule, at))
    }
}

/// Visits the rows that were written since a time, newest first. Returns false if there are too many.
fn read_back_to(
    store: &HistoryStore,
    since: Option<Timestamp>,
    mut visit: impl FnMut(EventRow),
) -> Result<bool, Problem> {
    let mut left = MAX_ROWS.min(store.scan_limit);
    recent::for_each_row_before(store, None, |row| {
        let row = read_row(row)?;
        if left == 0 || since.is_some_and(|since| row.at < since) {
            return Ok(ControlFlow::Break(()));
        }
        left -= 1;
        visit(row);
        Ok(ControlFlow::Continue(()))
    })?;
    Ok(left > 0)
}

/// A firing without an attempt, or a range of skips. See [`MissedRun`] for the fields.
struct UnstartedRun {
    id: FiringId,
    from: Timestamp,
    count: u64,
    ended_at: Timestamp,
    reason: &'static str,
    fired: bool,
    rerun: bool,
    /// The only worker that it was for.
    worker: Option<Arc<str>>,
}

impl UnstartedRun {
    const fn of_firing(id: FiringId, ended_at: Timestamp, reason: &'static str) -> Self {
        Self {
            id,
            from: id.scheduled_at,
            count: 1,
            ended_at,
            reason,
            fired: true,
            rerun: false,
            worker: None,
        }
    }

    fn of_skips(row: &EventRow) -> Option<Self> {
        let Event::Skipped { uid, reason, from, to, count, .. } = row.event else { return None };
        let last = FiringId { uid, scheduled_at: to, run: RerunNumber(0) };
        Some(Self { from, count, fired: false, ..Self::of_firing(last, row.at, reason.as_str()) })
    }

    /// Returns true if it overlaps the time range of the filter.
    fn is_in_range(&self, filter: &FiringFilter) -> bool {
        filter.after.is_none_or(|after| self.id.scheduled_at > after)
            && filter.before.is_none_or(|before| self.from < before)
    }

    /// Returns the hold that kept it from starting. A range that begins or ends outside of a hold counts as missed.
    fn hold(&self, hold_at: impl Fn(Timestamp) -> Option<&'static str>) -> Option<&'static str> {
        if INTENDED.contains(&self.reason) {
            return None;
        }
        if self.fired {
            return hold_at(self.ended_at).or_else(|| hold_at(self.from.halfway_to(self.ended_at)));
        }
        // The one run of a freeze also stands for a time that is due exactly at its end.
        let margin = Span::from_millis(u64::from(self.reason == SkipReason::Coalesced.as_str()));
        let held = |at: Timestamp| hold_at(at).or_else(|| hold_at(at - margin));
        held(self.from).and(held(self.id.scheduled_at))
    }
}

/// Collects unstarted runs from rows that come newest first, so the decision of a firing is the last of its rows.
#[derive(Default)]
struct Search {
    runs: Vec<UnstartedRun>,
    /// When and why firings ended without an attempt, until their decision is read.
    ends: BTreeMap<FiringId, (Timestamp, &'static str)>,
    /// The workers of firings with `deliver: every_worker`, until their decision is read.
    workers: BTreeMap<FiringId, Arc<str>>,
    /// The firings with an attempt, until their decision is read.
    started: BTreeSet<FiringId>,
    reruns: BTreeSet<(ScheduleUid, Option<Arc<str>>, Timestamp)>,
    /// The scheduled times for which a requested run has started, each with the time of the last such request.
    late_starts: BTreeMap<(ScheduleUid, Option<Arc<str>>, Timestamp), Timestamp>,
    /// The rows that start or end a hold, newest first.
    hold_rows: Vec<EventRow>,
}

impl Search {
    /// Reads the runs of one schedule from the index. Returns false if the search for runs or for holds was cut short.
    fn read_schedule(
        &mut self,
        store: &HistoryStore,
        uid: ScheduleUid,
        filter: &FiringFilter,
    ) -> Result<bool, Problem> {
        let mut complete = match filter.before {
            Some(before) => self.read_skips_across(store, uid, before)?,
            None => true,
        };
        let window = Window {
            after: filter.after.map(Timestamp::as_millis),
            before: filter.before.map(Timestamp::as_millis),
        };
        let mut rows = store.rows(uid, window, Order::Descending);
        for row in rows.by_ref().take(MAX_ROWS.min(store.scan_limit)) {
            self.add(&row?);
        }
        complete &= rows.next().is_none();
        // Holds are not in the index.
        let oldest = self.runs.iter().filter(|run| !INTENDED.contains(&run.reason)).map(|run| run.from).min();
        if oldest.is_some() {
            complete &= read_back_to(store, oldest.min(filter.after), |row| self.add_hold(&row))?;
        }
        Ok(complete)
    }

    /// Reads the ranges of skips that begin before a time and end at or after it, which the index lists by their end.
    /// Returns false if there are too many later entries.
    fn read_skips_across(
        &mut self,
        store: &HistoryStore,
        uid: ScheduleUid,
        at: Timestamp,
    ) -> Result<bool, Problem> {
        let later = Window { after: Some(at.as_millis().saturating_sub(1)), before: None };
        let mut entries = store.entries(uid, None, later, Order::Ascending);
        let mut skips = Vec::new();
        for entry in entries.by_ref().take(MAX_ROWS.min(store.scan_limit)) {
            let entry = entry?;
            if entry.key.run == SKIPS
                && let Some(row) = store.row_of(&entry)?
                && matches!(row.event, Event::Skipped { from, .. } if from < at)
            {
                skips.push(row);
            }
        }
        for row in skips.iter().rev() {
            self.add(row);
        }
        Ok(entries.next().is_none())
    }

    fn add(&mut self, row: &EventRow) {
        match &row.event {
            Event::Skipped { .. } => self.runs.extend(UnstartedRun::of_skips(row)),
            Event::AttemptEnded { firing, attempt, outcome: AfterAttempt::End { state, .. }, .. }
                if attempt.0 == 0 =>
            {
                let reason = match state {
                    FiringResult::Cancelled => "cancelled",
                    FiringResult::TimedOut => "timed_out",
                    FiringResult::Skipped(reason, _) => reason.as_str(),
                    // These are the results of jobs that run elsewhere, or that may have run before a restore.
                    FiringResult::Succeeded | FiringResult::Failed | FiringResult::Unknown => return,
                };
                self.ends.insert(*firing, (row.at, reason));
            }
            Event::Cancelled { firing, by } => {
                let Some((ended_at, reason)) = self.ends.remove(firing) else { return };
                let reason = match &**by {
                    // The job has run, slightly before its time.
                    BY_EARLY_PING => return,
                    BY_CATCH_UP => "not_taken",
                    SYSTEM_USER => "replaced",
                    _ => reason,
                };
                self.ends.insert(*firing, (ended_at, reason));
            }
            Event::WorkerAssigned { firing, worker } => {
                self.workers.insert(*firing, worker.clone());
            }
            Event::AttemptStarted { firing, .. } => {
                self.started.insert(*firing);
            }
            Event::Fired { firing, kind, .. } => self.add_decision(*firing, *kind, row.at),
            _ => self.add_hold(row),
        }
    }

    /// Returns for how many times of a run another one has started. A request is not enough, because it can be missed too.
    fn made_up(&self, run: &UnstartedRun) -> u64 {
        let key = |at| (run.id.uid, run.worker.clone(), at);
        let starts = self.late_starts.range(key(run.from)..=key(run.id.scheduled_at));
        (starts.filter(|(_, requested_at)| **requested_at >= run.ended_at).count() as u64).min(run.count)
    }

    fn add_decision(&mut self, id: FiringId, kind: FiringKind, at: Timestamp) {
        let key = (id.uid, self.workers.remove(&id), id.scheduled_at);
        let is_requested = kind.is_rerun() || matches!(kind, FiringKind::Backfill(_) | FiringKind::Manual);
        if self.started.remove(&id) && is_requested {
            self.late_starts.entry(key.clone()).or_insert(at);
            // A skip is for no worker in particular, so a run on any of them makes up for it.
            self.late_starts.entry((id.uid, None, id.scheduled_at)).or_insert(at);
        }
        match (kind, self.ends.remove(&id)) {
            (FiringKind::Rerun | FiringKind::Restart(_) | FiringKind::Backfill(_), None) => {
                self.reruns.insert(key);
            }
            (FiringKind::Scheduled | FiringKind::CatchUp, Some((ended_at, reason))) => {
                let rerun = self.reruns.contains(&key);
                self.runs.push(UnstartedRun {
                    rerun,
                    worker: key.1,
                    ..UnstartedRun::of_firing(id, ended_at, reason)
                });
            }
            _ => {}
        }
    }

    fn add_hold(&mut self, row: &EventRow) {
        let is_hold = match &row.event {
            Event::MaintenancePut { window, .. } | Event::MaintenanceDeleted { window, .. } => {
                window.kind == MaintenanceKind::Freeze
            }
            Event::QueuePaused { .. } | Event::QueueResumed { .. } | Event::QueueDeleted { .. } => true,
            _ => false,
        };
        if is_hold {
            self.hold_rows.push(row.clone());
        }
    }
}

/// The freezes and the pauses of queues, each with the time in which it was in effect.
#[derive(Default)]
pub(super) struct PastHolds {
    freezes: Vec<(Arc<Maintenance>, Range<Timestamp>)>,
    queue_pauses: BTreeMap<Arc<str>, Vec<Range<Timestamp>>>,
}

impl PastHolds {
    /// The rows provide the holds that were deleted or replaced, and the state those that are older than the rows.
    pub(super) fn new(machine: &Machine, newest_first: &[EventRow]) -> Self {
        let mut holds = Self::default();
        for row in newest_first.iter().rev() {
            holds.apply(row);
        }
        for freeze in machine.windows().iter().filter(|window| is_planned_freeze(window)) {
            holds.freezes.push((freeze.clone(), freeze.from..freeze.until));
        }
        for (name, queue) in machine.queues() {
            if let Some(pause) = &queue.paused {
                holds.pauses_of(name).push(pause.at..Timestamp::NEVER);
            }
        }
        holds
    }

    /// Returns true if a row skips runs that a user did not want to start.
    pub(super) fn is_intended_skip(&self, machine: &Machine, row: &EventRow) -> bool {
        let run = match &row.event {
            Event::AttemptEnded { firing, outcome, .. } => {
                outcome.skip_reason().map(|reason| UnstartedRun::of_firing(*firing, row.at, reason.as_str()))
            }
            _ => UnstartedRun::of_skips(row),
        };
        run.is_some_and(|run| {
            let schedule = machine.schedule(run.id.uid).map(|schedule| &**schedule);
            let namespace = schedule.map_or("", |schedule| schedule.name.namespace());
            INTENDED.contains(&run.hold(|at| self.at(namespace, schedule, at)).unwrap_or(run.reason))
        })
    }

    pub(super) fn apply(&mut self, row: &EventRow) {
        match &row.event {
            Event::MaintenancePut { window, .. } if is_planned_freeze(window) => {
                self.end_freeze(&window.name, row.at);
                self.freezes.push((window.clone(), window.from..window.until));
            }
            Event::MaintenanceDeleted { window, .. } if is_planned_freeze(window) => {
                self.end_freeze(&window.name, row.at);
                self.freezes.push((window.clone(), window.from..window.until.min(row.at)));
            }
            Event::QueuePaused { name, .. } => {
                self.end_pause(name, row.at);
                self.pauses_of(name).push(row.at..Timestamp::NEVER);
            }
            // The pause began before the oldest row.
            Event::QueueResumed { name, .. } if !self.queue_pauses.contains_key(name) => {
                self.pauses_of(name).push(Timestamp::EPOCH..row.at);
            }
            Event::QueueResumed { name, .. } | Event::QueueDeleted { name, .. } => {
                self.end_pause(name, row.at)
            }
            _ => {}
        }
    }

    fn pauses_of(&mut self, queue: &Arc<str>) -> &mut Vec<Range<Timestamp>> {
        self.queue_pauses.entry(queue.clone()).or_default()
    }

    fn end_freeze(&mut self, name: &str, at: Timestamp) {
        if let Some((_, time)) = self.freezes.iter_mut().rfind(|(freeze, _)| &*freeze.name == name) {
            time.end = time.end.min(at);
        }
    }

    fn end_pause(&mut self, queue: &Arc<str>, at: Timestamp) {
        if let Some(time) = self.pauses_of(queue).last_mut() {
            time.end = time.end.min(at);
        }
    }

    /// Returns what held a schedule at a time, going by its current labels and queue. A deleted one has neither.
    fn at(&self, namespace: &str, schedule: Option<&Schedule>, at: Timestamp) -> Option<&'static str> {
        let selects = |Maintenance { selector, .. }: &Maintenance| match schedule {
            Some(schedule) => selector.selects(schedule),
            None => {
                selector.labels.is_empty() && selector.namespace.as_deref().is_none_or(|own| own == namespace)
            }
        };
        if self.freezes.iter().any(|(freeze, time)| time.contains(&at) && selects(freeze)) {
            return Some("frozen");
        }
        let pauses = self.queue_pauses.get(schedule?.definition.target.limiting_queue()?)?;
        pauses.iter().any(|time| time.contains(&at)).then_some("queue_paused")
    }
}

/// The hold after a restore reaches back to the backup, so it covers an outage that nobody planned.
fn is_planned_freeze(window: &Maintenance) -> bool {
    window.kind == MaintenanceKind::Freeze && &*window.updated_by != BY_RESTORE
}
