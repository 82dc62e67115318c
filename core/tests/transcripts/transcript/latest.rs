//! The promise of `latest` with `in_queue`: runs are replaced if and only if the schedule is further behind than the
//! failover grace.

use std::collections::{BTreeMap, BTreeSet};

use campanile_core::model::attempt::AttemptResult;
use campanile_core::model::definition::CatchUpMode;
use campanile_core::model::event::{BY_CATCH_UP, Event};
use campanile_core::model::firing::{Firing, FiringId, FiringKind, Phase};
use campanile_core::primitives::time::Span;

use super::audit::Entry;
use campanile_core::model::firing::Lock;
use campanile_core::recurrence::spec::Spec;

#[derive(Default, Clone)]
pub struct Latest {
    /// The firings that wait for their first attempt, or have ended without one since their schedule last started any.
    unserved: BTreeSet<FiringId>,
    /// For each of them that `catch_up` has cancelled, the run that has taken its position, as soon as there is one.
    replacements: BTreeMap<FiringId, Option<FiringId>>,
}

impl Latest {
    pub fn check(&mut self, entry: &Entry<'_>) {
        let grace = entry.after.failover_grace();
        for row in entry.rows {
            match &row.event {
                Event::Fired { firing, kind, .. } => {
                    self.unserved.insert(*firing);
                    if *kind == FiringKind::Scheduled {
                        leaves_no_backlog(entry, *firing, grace);
                        for (_, by) in self.replacements.iter_mut().filter(|(id, _)| id.uid == firing.uid) {
                            by.get_or_insert(*firing);
                        }
                    }
                }
                Event::AttemptStarted { firing, lease } => {
                    // A missed run is made up for by a later one, and not by an earlier one, a trigger, a timer or a retry.
                    // Once it has a replacement, a run from before that one does not count either.
                    let is_new_run = lease.attempt.0 == 1
                        && entry.before.firing(*firing).is_none_or(|it| it.kind.is_scheduled());
                    let is_made_up = |id: &FiringId| {
                        is_new_run
                            && id.uid == firing.uid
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
                Event::Cancelled { firing, by } if &**by == BY_CATCH_UP => {
                    let window =
                        entry.before.firing(*firing).and_then(|it| it.definition.policy.catch_up.window);
                    let limit = window.unwrap_or(grace).min(grace);
                    let mut own = self.unserved.iter().filter(|id| id.uid == firing.uid).chain([firing]);
                    let is_behind = own.any(|id| row.at.since(id.scheduled_at) >= limit);
                    assert!(is_behind, "a failover could have replaced {firing:?}");
                    self.replacements.insert(*firing, None);
                }
                _ => {}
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
    if !entry.after.firing(new).is_some_and(|firing| keeps_latest(firing)) {
        return;
    }
    for old in entry.before.live_firings().filter(|it| it.id.uid == new.uid && keeps_latest(it)) {
        let has_waited = old.kind == FiringKind::Scheduled
            && (old.phase == Phase::Ready
                || old.phase == Phase::Blocked && old.lock.0 != Lock::Ignored && old.attempt.0 == 0)
            && !old.is_on_hold.0
            && entry.after.clock().since(old.decided.at) > grace;
        assert!(
            !has_waited || entry.after.firing(old.id).is_none(),
            "{:?} still waits beside {new:?}",
            old.id
        );
    }
}
