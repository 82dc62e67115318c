//! Judges the unfinished firings of a schedule, and the work that it has lost since its last success.

use super::{Judge, LONG_PATIENCE, Reason, Trouble};
use crate::attempt::Holder;
use crate::firing::{Firing, FiringKind, FiringResult, Phase};
use crate::problem::{Arrears, Loss};
use crate::query;
use crate::schedule::Schedule;
use crate::time::{Span, Timestamp};

/// The number of setbacks that is no accident.
const SETBACKS: u64 = 3;
/// The most firings of a schedule that are read, the oldest first.
const READ: usize = 100;

impl Judge<'_> {
    /// Returns the trouble of a schedule whose work is due and does not succeed. If it last failed at `failed_at`, only
    /// what is wrong besides that counts.
    pub(super) fn behind(self, schedule: &Schedule, failed_at: Option<Timestamp>) -> Option<Trouble> {
        let arrears = self.state.problems().arrears_of(schedule.uid);
        if schedule.unfinished == 0 && arrears.is_none() {
            return None;
        }
        // A ping that does not come fails its firing, so the wait for it needs no judgement.
        let firings = self.state.live_firings_of(schedule.uid).take(READ).map(|firing| &**firing);
        let firings: Vec<&Firing> = firings
            .filter(|firing| !firing.is_notification() && firing.definition.target.ping().is_none())
            .collect();
        let is_idle = firings.is_empty();
        let is_new =
            |trouble: &Trouble| failed_at.is_none_or(|at| is_lost_after(at, schedule, trouble, is_idle));
        let has_old_firing = || firings.iter().any(|firing| self.is_old(due_since(firing)));
        slow(&firings)
            .or_else(|| self.not_started(schedule, &firings))
            .or_else(|| self.lost(schedule, arrears?.loss?, is_idle).filter(is_new))
            .or_else(|| {
                self.set_back(schedule, &firings, arrears).filter(|it| is_new(it) || has_old_firing())
            })
    }

    /// A firing could start, and no worker or node takes it. Waiting for a limit of its queue is a setback instead.
    fn not_started(self, schedule: &Schedule, firings: &[&Firing]) -> Option<Trouble> {
        let ready = firings.iter().filter(|firing| !self.is_limited(firing)).filter_map(|firing| {
            // A backfill creates more firings than can start.
            let last_success =
                schedule.last_success_at().filter(|_| matches!(firing.kind, FiringKind::Backfill(_)));
            Some((firing.ready_at()?.max(last_success.unwrap_or(Timestamp::EPOCH)), *firing))
        });
        let (ready_at, firing) = ready.min_by_key(|(at, _)| *at)?;
        let since =
            self.state.roster().missed_since(schedule.uid).map_or(ready_at, |missed| missed.min(ready_at));
        let reason = match firing.definition.target.queue() {
            None => Reason::Unsent,
            Some(_) if self.has_only_away_workers(schedule, firing) => Reason::WorkerAway,
            Some(_) => Reason::Waiting,
        };
        let is_old = ready_at <= self.now && self.is_old(since.max(self.resumed_at(schedule)));
        is_old.then(|| Trouble { firing: Some(firing.id), ..Trouble::new(reason, since) })
    }

    fn has_only_away_workers(self, schedule: &Schedule, firing: &Firing) -> bool {
        let roster = self.state.roster();
        if let Some(only) = firing.worker.as_deref() {
            return roster.away_for(schedule).any(|name| name == only);
        }
        let mut workers =
            firing.definition.target.queue().into_iter().flat_map(|queue| roster.workers_in(queue));
        roster.away_for(schedule).next().is_some()
            && !workers.any(|(_, it)| !it.is_away && it.profile.serves(schedule))
    }

    /// Returns true if the worker of an attempt is away, or has lost it and nobody is left for the next one.
    fn has_lost_its_worker(self, schedule: &Schedule, firing: &Firing) -> bool {
        match firing.lease().map(|lease| &lease.holder) {
            Some(Holder::Worker(name)) => self.state.roster().away_for(schedule).any(|away| away == name),
            Some(Holder::Node(_)) => false,
            None => firing.has_lost(firing.attempt) && self.has_only_away_workers(schedule, firing),
        }
    }

    fn is_limited(self, firing: &Firing) -> bool {
        firing.ready_at().is_some_and(|at| at <= self.now)
            && query::queue_limit(self.state, &firing.definition, self.now).is_some()
    }

    /// Work was lost, and no success can come soon.
    fn lost(self, schedule: &Schedule, loss: Loss, is_idle: bool) -> Option<Trouble> {
        if loss.reason == Reason::FollowUpMissing {
            let with_name = self.lacks_follow_up(schedule);
            return with_name.or(Some(Trouble::new(loss.reason, loss.since)));
        }
        // After another job of its key, a frequent one has its next chance.
        let tries_again = loss.reason == Reason::Stuck
            && schedule.next_at.is_some_and(|at| at < loss.since + LONG_PATIENCE);
        let is_final = is_idle && !tries_again && self.is_old(loss.since.max(self.resumed_at(schedule)));
        (is_final || matches!(loss.reason, Reason::TooLate | Reason::Dropped))
            .then(|| self.explain(schedule, loss.reason, loss.since, None))
    }

    /// Work is on its way, but has had too many setbacks for too long.
    fn set_back(
        self,
        schedule: &Schedule,
        firings: &[&Firing],
        arrears: Option<&Arrears>,
    ) -> Option<Trouble> {
        let loss = arrears.and_then(|arrears| arrears.loss);
        let due = || firings.iter().copied().filter(|firing| due_since(firing) <= self.now);
        let failed = due().map(failed_attempts).max().unwrap_or(0);
        let piled = due().filter(|firing| is_first_of_its_time(firing)).skip(1).count() as u64;
        let is_held_up = due().any(|firing| firing.phase == Phase::Blocked || self.is_limited(firing));
        // On one of many machines, a job can hang while it succeeds on the others.
        let alone =
            due().find(|firing| firing.worker.is_some() && firing.id.scheduled_at < schedule.watermark);
        let setbacks =
            (loss.map_or(0, |loss| loss.count) + failed + piled).max((is_held_up || alone.is_some()).into());

        let oldest = due().min_by_key(|firing| (firing.phase == Phase::Blocked, due_since(firing)));
        let first = oldest.map(due_since).into_iter().chain(loss.map(|loss| loss.since)).min()?;
        let since = first.max(schedule.last_success_at().unwrap_or(Timestamp::EPOCH));
        let age = |since: Timestamp| self.now.since(since.max(self.resumed_at(schedule)));
        let expected = schedule.definition.policy.expect_duration.0.unwrap_or(Span::ZERO);
        let usual =
            Span::from_millis(arrears.map_or(0, |arrears| arrears.usual.as_millis().saturating_mul(2)));
        let patience =
            if setbacks >= SETBACKS { usual.clamp(self.patience, LONG_PATIENCE) } else { LONG_PATIENCE };
        if let Some(alone) = alone.filter(|firing| age(due_since(firing)) >= LONG_PATIENCE.max(expected)) {
            return Some(self.explain(schedule, Reason::Stuck, due_since(alone), Some(alone)));
        }
        let reason = match (loss, oldest) {
            (_, Some(firing)) if self.has_lost_its_worker(schedule, firing) => Reason::WorkerAway,
            (_, Some(firing)) if failed_attempts(firing) > 0 => Reason::Retrying,
            (_, Some(firing)) if self.is_limited(firing) => Reason::QueueLimit,
            (Some(loss), _) => loss.reason,
            (None, _) => Reason::Stuck,
        };
        (setbacks > 0 && age(since) >= patience.max(expected))
            .then(|| self.explain(schedule, reason, since, oldest))
    }

    /// Names the other job if one holds the concurrency key.
    fn explain(
        self,
        schedule: &Schedule,
        reason: Reason,
        since: Timestamp,
        firing: Option<&Firing>,
    ) -> Trouble {
        let is_in_turn = firing.is_some_and(|firing| firing.phase != Phase::Blocked);
        let key =
            schedule.definition.concurrency_key.as_ref().filter(|_| reason == Reason::Stuck && !is_in_turn);
        match key.and_then(|key| self.state.due().keyed(key).find(|holder| holder.uid != schedule.uid)) {
            Some(holder) => {
                let cause = self.state.schedule(holder.uid).map(|other| other.name.clone());
                Trouble { reason: Reason::KeyHeld, since, firing: Some(holder), cause }
            }
            None => Trouble { firing: firing.map(|firing| firing.id), ..Trouble::new(reason, since) },
        }
    }
}

/// Returns true if work was lost after a failure, and not because of it. Only a success clears a loss, so it can be older.
fn is_lost_after(failed_at: Timestamp, schedule: &Schedule, trouble: &Trouble, is_idle: bool) -> bool {
    let has_lost_last_time = schedule.newest_outcomes().next().is_some_and(|newest| {
        newest.state == FiringResult::Cancelled || is_idle && newest.scheduled_at < schedule.watermark
    });
    !matches!(trouble.reason, Reason::Stuck | Reason::FollowUpMissing)
        && (trouble.since > failed_at || has_lost_last_time)
}

fn slow(firings: &[&Firing]) -> Option<Trouble> {
    let firing = firings.iter().find(|firing| firing.is_slow.0)?;
    let started_at = firing.lease().map_or(firing.decided.at, |lease| lease.started_at);
    Some(Trouble { firing: Some(firing.id), ..Trouble::new(Reason::Slow, started_at) })
}

/// Returns since when a firing could have done its work. The time in a freeze or a jitter does not count.
fn due_since(firing: &Firing) -> Timestamp {
    match &firing.phase {
        Phase::Waiting { until } if firing.attempt.0 == 0 => *until,
        Phase::Running(lease) if firing.attempt.0 == 1 => lease.started_at,
        Phase::Ready | Phase::Blocked | Phase::Waiting { .. } | Phase::Running(_) => firing.decided.at,
    }
}

fn failed_attempts(firing: &Firing) -> u64 {
    u64::from(firing.attempt.0) - u64::from(firing.lease().is_some())
}

/// Returns true for one firing of each scheduled time. Triggers and timers can rightly run side by side.
const fn is_first_of_its_time(firing: &Firing) -> bool {
    matches!(firing.kind, FiringKind::Scheduled | FiringKind::CatchUp) && firing.id.run.0 == 0
}
