//! Finds the waiting runs that a new one stands for, if only the latest is to run (`catch_up`).
//!
//! Runs are merged only when their schedule has been behind for longer than a failover takes. The new run inherits their
//! position. At the end of the line, no run of the schedule would ever start while the line is longer than its interval.

use std::sync::Arc;

use super::Admission;
use crate::model::attempt::{Holder, NODE_LEASE};
use crate::model::definition::Overlap;
use crate::model::firing::{Claim, ConcurrencyGroup, Firing, FiringKind, Phase, Work};
use crate::primitives::time::Timestamp;
use crate::query::blocking;
use crate::state::MachineState;

/// Returns an admission with the runs that `new` merges, and gives `new` their position.
pub(super) fn plan(state: &MachineState, new: &mut Firing, mode: Overlap) -> Admission {
    let can_merge = new.kind.is_scheduled() || mode == Overlap::AUTO && is_mergeable_follow_up(new);
    if !can_merge {
        return Admission::default();
    }
    let missed_since = missed_since(state, new);
    let Some((mut merges, since)) = overdue_runs(state, new) else {
        // Only one run stands for the missed ones. Another would still look overdue after that one has started.
        let has_heir =
            || state.live_firings_of(new.id.uid).any(|it| it.queued_since.0.is_some() && it.is_idle());
        return Admission { queued_since: missed_since.filter(|_| !has_heir()), ..Admission::default() };
    };
    merges.sort_by_key(|firing| firing.phase != Phase::Blocked);
    if new.claim.0.is_some() {
        new.claim.0 = Some(Claim::at(inherited_position(state, new, &merges)));
    }
    Admission { merges, queued_since: Some(since), ..Admission::default() }
}

/// Returns the runs to merge into `new`, and since when their schedule has been behind.
fn overdue_runs(state: &MachineState, new: &Firing) -> Option<(Vec<Arc<Firing>>, Timestamp)> {
    let (uid, now) = (new.id.uid, new.decided.at);
    if state.schedule(uid)?.unfinished == 0 || !new.definition.catch_up().replaces_waiting() {
        return None;
    }
    // A firing of this log entry has not waited yet.
    let has_waited = |run: &&Arc<Firing>| stands_for(new, run) && waits_from(run).is_some_and(|at| at < now);
    let waiting: Vec<_> = state.firings_of_job(new).filter(has_waited).cloned().collect();
    let own = waiting.iter().flat_map(|run| [waits_from(run), run.queued_since.0.as_deref().copied()]);
    let since = own.flatten().min()?;
    let since = missed_since(state, new).map_or(since, |missed| missed.min(since));
    (waited_until(state, new).since(since) > state.failover_grace()).then_some((waiting, since))
}

/// Returns since when no worker has taken a scheduled run. That says nothing about a follow-up, or about one of the machines.
fn missed_since(state: &MachineState, new: &Firing) -> Option<Timestamp> {
    state.roster().missed_since(new.id.uid).filter(|_| new.kind.is_scheduled() && new.worker.is_none())
}

/// Returns true if `new` makes a run unnecessary that has not started.
fn stands_for(new: &Firing, run: &Firing) -> bool {
    // A follow-up is told its cause, so one job's failure cannot stand for another's.
    let cause =
        |firing: &Firing| firing.cause.as_ref().map(|it| (it.firing.uid, it.state, it.worker.clone()));
    match new.kind.is_scheduled() {
        true => run.can_be_missed(),
        false => run.obeys_catch_up() && is_mergeable_follow_up(run) && cause(run) == cause(new),
    }
}

/// Each period of `after` has work of its own, and so has the follow-up of an item or of a past run.
fn is_mergeable_follow_up(firing: &Firing) -> bool {
    matches!(firing.kind, FiringKind::FollowUp(_))
        && firing.work() == Work::Live
        && firing.definition.upstream().is_empty()
}

/// Returns from when on a run could start, if it did not wait for a worker, a node, its job or the end of an exclusion. A
/// strict overlap rule has its own way with the firings that it blocks.
fn waits_from(run: &Firing) -> Option<Timestamp> {
    if run.excluded_until().is_some() && !run.is_on_hold.0 {
        return Some(run.id.scheduled_at);
    }
    let Some(claim) = run.claim.0 else { return run.ready_at() };
    let from =
        if run.phase == Phase::Blocked && !run.is_on_hold.0 { run.decided.at } else { run.ready_at()? };
    Some(from.max(claim.excused_until))
}

/// Returns up to when the wait of a schedule counts. If a node holds the job, that is the last renewal of its lease: the
/// node may have failed since, and the failure of a node skips no run.
fn waited_until(state: &MachineState, new: &Firing) -> Timestamp {
    let now = new.decided.at;
    let holder = blocking::blocker(state, new, now).filter(|holder| holder.pending_report.0.is_none());
    match holder.and_then(|holder| holder.lease()) {
        Some(lease) if matches!(lease.holder, Holder::Node(_)) => {
            (lease.until - NODE_LEASE).max(lease.started_at).min(now)
        }
        Some(_) | None => now,
    }
}

/// Returns the position of the oldest merged run, but behind the runs of other jobs of the key whose times have come since.
/// Otherwise today's "open" would start before yesterday's "close".
///
/// Runs that cannot be merged are overtaken, because an endless backlog of them would keep the job from ever running.
fn inherited_position(state: &MachineState, new: &Firing, merges: &[Arc<Firing>]) -> Timestamp {
    let own =
        merges.iter().filter_map(|run| Some(run.claim.0?.position)).min().unwrap_or(new.id.scheduled_at);
    let group @ ConcurrencyGroup::Key(key) = &new.waits_in() else { return own };
    let oldest = merges.iter().map(|run| run.id.scheduled_at).min().unwrap_or(new.id.scheduled_at);
    let is_between = |run: &&Arc<Firing>| {
        run.id.uid != new.id.uid
            && run.can_be_missed()
            && run.definition.catch_up().replaces_waiting()
            && (oldest.next_millis()..new.id.scheduled_at).contains(&run.id.scheduled_at)
    };
    let others =
        state.due().blocked_in(group).chain(state.due().keyed(key)).filter_map(|id| state.firing(id));
    let behind = others.filter(is_between).filter_map(|run| Some(run.claim.0?.position.next_millis()));
    behind.fold(own, Timestamp::max)
}
