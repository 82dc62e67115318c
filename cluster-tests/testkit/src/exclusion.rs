//! The README's promise "a job does not run beside itself", as an oracle for the log of a cluster with `overlap: auto`.
//!
//! - Two runs of a job's whole work, and two firings with one key, never have a lease at the same time. No kind of firing is
//!   exempt. A lease ends only with a report, with a cancellation, or when its time is over.
//! - A run that could start waits for others no longer than the failover grace, and an item waits only for its key.
//! - An entry that merges a run also creates one.
//! - A success counts, also if it is late.
//!
//! It reads commands, rows and plain fields of the state, and calls none of the code that decides.

use std::collections::{BTreeMap, BTreeSet};

use campanile_core::machine::Machine;
use campanile_core::machine::command::Operation;
use campanile_core::model::attempt::{AttemptResult, Holder};
use campanile_core::model::definition::{CatchUpMode, Overlap};
use campanile_core::model::event::{AfterAttempt, Event, EventRow};
use campanile_core::model::firing::{Firing, FiringId, FiringKind, FiringResult, Phase};
use campanile_core::model::reply::Reply;
use campanile_core::primitives::id::{BackfillId, RerunNumber};
use campanile_core::primitives::time::{Span, Timestamp};

use crate::step::{Step, missed_run};

/// A broken promise.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Violation {
    Overlap(String),
    Wait(String),
    Merge(String),
    Success(String),
}

/// What the entries so far have shown.
#[derive(Debug, Default, Clone)]
pub struct Exclusion {
    /// Timers, triggers with a payload, and their re-runs and follow-ups.
    items: BTreeSet<FiringId>,
    /// The items that have ended under format version 12. Their follow-ups are items too.
    ended_items: BTreeSet<FiringId>,
    /// The firings that were decided with `auto`, while no edit has allowed them to overlap.
    serial: BTreeSet<FiringId>,
    /// Those of them that have not ended.
    unfinished: BTreeSet<FiringId>,
    backfills: BTreeMap<BackfillId, Overlap>,
    /// For each blocked firing that could start: since when the same others have been ahead of it.
    waits: BTreeMap<FiringId, (Timestamp, Vec<(FiringId, Phase)>)>,
    /// The unfinished firings of which an attempt has succeeded.
    succeeded: BTreeSet<FiringId>,
    longest_grace: Span,
}

impl Exclusion {
    /// Returns true if a firing is for one item.
    pub fn is_item(&self, id: FiringId) -> bool {
        self.items.contains(&id)
    }

    /// Returns true if the promise applies to a firing, which does the whole work of its job.
    pub fn is_exclusive(&self, id: FiringId) -> bool {
        self.serial.contains(&id) && !self.is_item(id)
    }

    /// Checks the next entry. The promises hold from format version 12 on.
    pub fn check(&mut self, step: Step<'_>) -> Result<(), Violation> {
        step.rows.iter().for_each(|row| self.classify(step, &row.event));
        self.unfinished.retain(|id| step.after.firing(*id).is_some());
        if !step.has_format_12() {
            return Ok(());
        }
        self.nothing_overlaps(step)?;
        self.a_success_counts(step)?;
        a_merge_creates_a_run(step)?;
        self.waits_are_short(step)
    }

    fn classify(&mut self, step: Step<'_>, event: &Event) {
        match event {
            Event::BackfillCreated { id, plan, .. } => _ = self.backfills.insert(*id, plan.overlap),
            Event::Defined { uid, definition, .. } if definition.policy.overlap == Overlap::Allow => {
                self.serial.retain(|id| id.uid != *uid || step.after.firing(*id).is_none());
                self.unfinished.retain(|id| id.uid != *uid);
            }
            // "The last five values are strict. They apply to firings of every kind."
            Event::Defined { uid, definition, .. } if definition.policy.overlap != Overlap::AUTO => {
                self.unfinished.retain(|id| id.uid != *uid || !self.items.contains(id));
            }
            Event::AttemptEnded { firing, outcome: AfterAttempt::End { .. }, .. }
                if self.is_item(*firing) && step.has_format_12() =>
            {
                self.ended_items.insert(*firing);
            }
            Event::Fired { firing, kind, payload, timer, .. } => {
                let is_period = step
                    .rows
                    .iter()
                    .any(|row| matches!(row.event, Event::Joined { firing: Some(id), .. } if id == *firing));
                let first_run = FiringId { run: RerunNumber(*firing.run.all_runs().start()), ..*firing };
                let follows_item = match kind {
                    FiringKind::FollowUp(cause) => self.ended_items.contains(cause) && !is_period,
                    FiringKind::Rerun => {
                        matches!(&step.command.body, Operation::Rerun(it) if it.follows_item.0)
                            && self.is_item(first_run)
                    }
                    _ => false,
                };
                if payload.0.is_some() || timer.0.is_some() || follows_item {
                    self.items.insert(*firing);
                }
                if self.is_decided_with_auto(step, *firing, *kind) {
                    self.serial.insert(*firing);
                    self.unfinished.insert(*firing);
                }
            }
            _ => {}
        }
    }

    fn is_decided_with_auto(&self, step: Step<'_>, id: FiringId, kind: FiringKind) -> bool {
        let Some(firing) = step.after.firing(id) else { return false };
        let chosen = match (kind, &step.command.body) {
            (FiringKind::Notification(_), _) => return false,
            (FiringKind::Backfill(id), _) => self.backfills.get(&id).copied(),
            (FiringKind::Manual, Operation::Trigger(trigger)) => trigger.overlap,
            (FiringKind::Manual | FiringKind::Rerun | FiringKind::Restart(_), Operation::Rerun(rerun)) => {
                rerun.overlap
            }
            _ => None,
        };
        // A job that sends pings is started by somebody else.
        let is_started_here = firing.definition.target.ping().is_none();
        step.has_format_12()
            && is_started_here
            && chosen.unwrap_or(firing.definition.policy.overlap) == Overlap::AUTO
    }

    /// Returns true if two firings have one key, or both do the whole work of one job. With `every_worker`, the job of each
    /// machine is one of its own.
    fn are_rivals(&self, one: &Firing, other: &Firing) -> bool {
        let key = one.definition.concurrency_key.as_ref().filter(|_| one.worker.is_none());
        let is_same_job = one.id.uid == other.id.uid && one.worker == other.worker;
        let shares_job = is_same_job && !self.is_item(one.id) && !self.is_item(other.id);
        one.id != other.id
            && !other.is_notification()
            && (shares_job || key.is_some() && key == other.definition.concurrency_key.as_ref())
    }

    fn nothing_overlaps(&self, step: Step<'_>) -> Result<(), Violation> {
        for row in step.rows {
            match &row.event {
                Event::AttemptStarted { firing, lease } if self.unfinished.contains(firing) => {
                    // A restore only learns of an attempt that the lost cluster has started.
                    if matches!(&lease.holder, Holder::Worker(name) if name.contains("restore")) {
                        continue;
                    }
                    let started = step.after.firing(*firing).unwrap();
                    let is_earlier = |other: &Firing| {
                        other.lease().is_some_and(|it| it.fencing_token < lease.fencing_token)
                    };
                    let mut others = self.unfinished.iter().filter_map(|id| step.after.firing(*id));
                    if let Some(other) =
                        others.find(|other| is_earlier(other) && self.are_rivals(started, other))
                    {
                        return Err(Violation::Overlap(format!(
                            "{firing:?} has started beside {:?}",
                            other.id
                        )));
                    }
                }
                Event::AttemptEnded { firing, report: None, outcome, .. } if self.serial.contains(firing) => {
                    let is_cancelled =
                        step.rows.iter().any(
                            |row| matches!(row.event, Event::Cancelled { firing: id, .. } if id == *firing),
                        ) || matches!(outcome, AfterAttempt::End { state: FiringResult::Cancelled, .. })
                            || step.after.schedule(firing.uid).is_none();
                    let lease = step.before.firing(*firing).and_then(|it| it.lease());
                    if !is_cancelled && lease.is_some_and(|lease| lease.until > row.at) {
                        return Err(Violation::Overlap(format!("the lease of {firing:?} has ended early")));
                    }
                }
                _ => {}
            }
        }
        Ok(())
    }

    fn a_success_counts(&mut self, step: Step<'_>) -> Result<(), Violation> {
        if let (Operation::LeaseOps(batch), Reply::LeaseOpsResult(_)) = (&step.command.body, step.reply) {
            let mut reported = BTreeSet::new();
            for settle in batch.settles.iter().filter(|it| !it.is_requeue.0) {
                let is_first = reported.insert(settle.firing)
                    && step.before.is_unreported(settle.firing, settle.attempt);
                if is_first
                    && settle.report.result == AttemptResult::Succeeded
                    && step.before.firing(settle.firing).is_some()
                {
                    self.succeeded.insert(settle.firing);
                }
            }
        }
        for row in step.rows {
            let (firing, is_success) = match &row.event {
                Event::AttemptStarted { firing, .. } => (firing, false),
                Event::AttemptEnded { firing, outcome, .. } => {
                    (firing, matches!(outcome, AfterAttempt::End { state: FiringResult::Succeeded, .. }))
                }
                _ => continue,
            };
            if self.succeeded.remove(firing) && !is_success {
                return Err(Violation::Success(format!("the late success of {firing:?} has not counted")));
            }
        }
        Ok(())
    }

    fn waits_are_short(&mut self, step: Step<'_>) -> Result<(), Violation> {
        let (state, now) = (step.after, step.after.clock());
        if state.live_count() > 0 {
            self.longest_grace =
                self.longest_grace.max(step.before.failover_grace()).max(state.failover_grace());
        }
        let mut waits = BTreeMap::new();
        for waiter in
            self.unfinished.iter().filter_map(|id| state.firing(*id)).filter(|it| it.phase == Phase::Blocked)
        {
            if self.is_item(waiter.id) && waiter.definition.concurrency_key.is_none() {
                return Err(Violation::Wait(format!(
                    "the item {:?} waits, although it has no key",
                    waiter.id
                )));
            }
            let Some(ahead) = self.ahead_of(state, waiter) else { continue };
            let known = self.waits.get(&waiter.id).filter(|(_, known)| *known == ahead);
            let since = known.map_or(now, |(since, _)| *since).max(state.current_leader().since);
            // The leader has caught up with everything that is due.
            let is_idle = state.due().next_tick().is_none_or(|at| at > now);
            if is_idle && now.since(since) > self.longest_grace {
                return Err(Violation::Wait(format!("{:?} could start, but waits for {ahead:?}", waiter.id)));
            }
            waits.insert(waiter.id, (since, ahead));
        }
        self.waits = waits;
        Ok(())
    }

    /// Returns the unblocked rivals of a firing. `None` if it could not start without them either, or if one is running.
    fn ahead_of(&self, state: &Machine, waiter: &Firing) -> Option<Vec<(FiringId, Phase)>> {
        let key = waiter.definition.concurrency_key.iter();
        let of_key = key.flat_map(|key| state.due().keyed(key)).filter_map(|id| state.firing(id));
        let rivals = state
            .live_firings_of(waiter.id.uid)
            .chain(of_key)
            .filter(|it| it.phase != Phase::Blocked && self.are_rivals(waiter, it));
        let mut ahead = Vec::new();
        for rival in rivals {
            let [own, other] = [waiter, rival].map(|it| &it.definition.target);
            let has_same_workers = rival.id.uid == waiter.id.uid
                && own.limiting_queue() == other.limiting_queue()
                && own.queue_target().map(|it| &it.workers) == other.queue_target().map(|it| &it.workers)
                && own.host().map(|(host, _)| host) == other.host().map(|(host, _)| host);
            let is_due = rival.ready_at().is_some_and(|at| at <= state.clock());
            if rival.lease().is_some() || has_same_workers && is_due {
                return None;
            }
            ahead.push((rival.id, rival.phase.clone()));
        }
        Some(ahead)
    }
}

fn a_merge_creates_a_run(step: Step<'_>) -> Result<(), Violation> {
    for row in step.rows {
        let Some(missed) = missed_run(&row.event).and_then(|id| step.before.firing(id)) else { continue };
        let (firing, rule) = (missed.id, missed.definition.policy.catch_up);
        let can_expire =
            missed.kind.is_scheduled() && (rule.window.is_some() || rule.mode == CatchUpMode::None);
        let replaces = |row: &EventRow| matches!(row.event, Event::Fired { firing: new, .. } if new.uid == firing.uid && new.scheduled_at > firing.scheduled_at);
        if !can_expire && !step.rows.iter().any(replaces) {
            return Err(Violation::Merge(format!("{firing:?} was merged into no run")));
        }
    }
    Ok(())
}
