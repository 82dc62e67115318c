//! The promise of `latest` with `in_queue`: runs are replaced if and only if the schedule is further behind than the
//! failover grace.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use campanile_core::model::attempt::{AttemptResult, Holder};
use campanile_core::model::definition::CatchUpMode;
use campanile_core::model::event::Event;
use campanile_core::model::firing::{Firing, FiringId, FiringKind, Phase};
use campanile_core::primitives::time::Span;
use campanile_testkit::step::missed_run;

use super::audit::Entry;
use campanile_core::model::firing::Lock;
use campanile_core::recurrence::spec::Spec;

#[derive(Default, Clone)]
pub struct Latest {
    /// The firings that wait for their first attempt, or have ended without one since their schedule last started any.
    unserved: BTreeSet<FiringId>,
    /// For each of them that `catch_up` has ended, the run that has taken its position, as soon as there is one.
    replacements: BTreeMap<FiringId, Option<FiringId>>,
    /// A merged follow-up is made up for by a later follow-up, and any other run by a scheduled one.
    follow_ups: BTreeSet<FiringId>,
    /// With `every_worker`, the job of each machine is one of its own.
    machines: BTreeMap<FiringId, Arc<str>>,
    /// The grace to check, if not the machine's own.
    pub promised_grace: Option<Span>,
}

impl Latest {
    pub fn check(&mut self, entry: &Entry<'_>) {
        let grace = self.promised_grace.unwrap_or(entry.after.failover_grace());
        for row in entry.rows {
            if let Event::WorkerAssigned { firing, worker } = &row.event {
                self.machines.insert(*firing, worker.clone());
            }
        }
        let job = |id: &FiringId| (id.uid, self.machines.get(id));
        for row in entry.rows {
            match &row.event {
                Event::Fired { firing, kind, .. } => {
                    self.unserved.insert(*firing);
                    let is_follow_up = matches!(kind, FiringKind::FollowUp(_));
                    if is_follow_up {
                        self.follow_ups.insert(*firing);
                    } else if *kind == FiringKind::Scheduled {
                        leaves_no_backlog(entry, *firing, grace);
                    } else {
                        continue;
                    }
                    let is_alike = |id: &FiringId| {
                        job(id) == job(firing) && self.follow_ups.contains(id) == is_follow_up
                    };
                    for (_, by) in self.replacements.iter_mut().filter(|(id, _)| is_alike(id)) {
                        by.get_or_insert(*firing);
                    }
                }
                Event::AttemptStarted { firing, lease } => {
                    // A missed run is made up for by a later one, and not by an earlier one, a trigger, a timer or a retry.
                    // Once it has a replacement, a run from before that one does not count either.
                    let is_scheduled = entry.before.firing(*firing).is_none_or(|it| it.kind.is_scheduled());
                    let is_made_up = |id: &FiringId| {
                        let is_follow_up = self.follow_ups.contains(id) && self.replacements.contains_key(id);
                        lease.attempt.0 == 1
                            && if is_follow_up { self.follow_ups.contains(firing) } else { is_scheduled }
                            && job(id) == job(firing)
                            && id < firing
                            && entry.before.firing(*id).is_none()
                            && self.replacements.get(id).copied().flatten().is_none_or(|by| by <= *firing)
                    };
                    self.unserved.retain(|id| id != firing && !is_made_up(id));
                    self.replacements.retain(|id, _| self.unserved.contains(id));
                }
                // Nothing has run, so the firing waits for its first attempt again.
                Event::AttemptEnded { firing, attempt, report: Some(report), .. }
                    if attempt.0 == 1
                        && report.result == AttemptResult::NotSent
                        && entry.after.firing(*firing).is_some() =>
                {
                    self.unserved.insert(*firing);
                }
                event => {
                    let Some(firing) = &missed_run(event) else { continue };
                    let window =
                        entry.before.firing(*firing).and_then(|it| it.definition.policy.catch_up.window);
                    let limit = window.unwrap_or(grace).min(grace);
                    // Before format 12, the runs of all machines counted for their schedule.
                    let is_own = |id: &&FiringId| {
                        job(id) == job(firing) || id.uid == firing.uid && !entry.has_format_12()
                    };
                    let mut own = self.unserved.iter().filter(is_own).chain([firing]);
                    let is_behind = own.any(|id| row.at.since(id.scheduled_at) >= limit);
                    assert!(is_behind, "a failover could have replaced {firing:?}");
                    self.replacements.insert(*firing, None);
                }
            }
        }
    }
}

fn leaves_no_backlog(entry: &Entry<'_>, new: FiringId, grace: Span) {
    let keeps_latest = |firing: &Firing| {
        let rule = firing.definition.policy.catch_up;
        let is_in_queue = firing.definition.target.queue().is_some() || firing.is_queued_webhook.0;
        let is_one_off = firing.definition.specs.iter().all(|spec| matches!(spec, Spec::At(_)));
        rule.mode == CatchUpMode::Latest && rule.in_queue.0 && is_in_queue && !is_one_off
    };
    let Some(worker) = entry.after.firing(new).filter(|firing| keeps_latest(firing)).map(|it| &it.worker)
    else {
        return;
    };
    for old in entry
        .before
        .live_firings()
        .filter(|it| it.id.uid == new.uid && it.worker == *worker && keeps_latest(it))
    {
        let has_waited = old.kind == FiringKind::Scheduled
            && (old.phase == Phase::Ready
                || old.phase == Phase::Blocked
                    && (old.lock.0 != Lock::Ignored || old.claim.0.is_some())
                    && old.attempt.0 == 0)
            && !old.is_on_hold.0
            && entry.after.clock().since(old.decided.at) > grace;
        // The failure of a node skips no run, and a node that holds the job or its key may have failed.
        let key = entry.after.firing(new).and_then(|it| it.definition.concurrency_key.as_ref());
        let is_held_by_node = entry.before.live_firings().any(|it| {
            it.lease().is_some_and(|lease| matches!(lease.holder, Holder::Node(_)))
                && (it.id.uid == new.uid || key.is_some() && it.definition.concurrency_key.as_ref() == key)
        });
        let is_excused = is_held_by_node
            || old.claim.0.is_some_and(|claim| entry.after.clock().since(claim.excused_until) <= grace);
        assert!(
            !has_waited || is_excused || entry.after.firing(old.id).is_none(),
            "{:?} still waits beside {new:?}",
            old.id
        );
    }
}
