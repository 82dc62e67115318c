//! Ticks: decide everything that the leader found in the due index.
//!
//! A late or repeated tick has no effect. Each part contains the state that it was planned for, such as the
//! revision, the watermark or the attempt. Parts that no longer match count as stale, and the next tick
//! handles them.

use serde::{Deserialize, Serialize};

use super::alerts::problem;
use super::decide::{self, Decision, Fire};
use super::exclusion::{self, OpenPeriod};
use super::follow_up::{self, FireFollowUp};
use super::{
    ApplyContext, defer, fixed_delay, join, lease, lifecycle, release, revision, schedule, settle, timers,
};
use crate::model::event::{Event, SkipReason};
use crate::model::firing::{FiringId, FiringKind};
use crate::model::placement::Alternative;
use crate::model::reply::{Reply, TickResult};
use crate::model::schedule::ScheduleState;
use crate::primitives::format::{ReplayGate, Since};
use crate::primitives::id::{AttemptNumber, LogIndex, Revision, ScheduleUid};
use crate::primitives::mutant::{self, Mutant};
use crate::primitives::time::{Span, Timestamp};

/// Everything that the leader found due, in a bounded batch.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct Tick {
    /// The log index of the last calendar change at planning. If it differs, all scheduled times of the tick
    /// are stale.
    pub rules_at: LogIndex,
    /// Single scheduled times that fire on time. This common case has a small encoding.
    pub on_time: Vec<OnTime>,
    /// All other decisions for schedules.
    pub decisions: Vec<Decision>,
    /// Expired leases.
    pub lease_ends: Vec<(FiringId, AttemptNumber)>,
    /// Pauses whose `until` has come.
    pub pause_ends: Vec<PauseEnd>,
    /// Firings that have not started in time, or within their reservation.
    pub overdue: Vec<FiringId>,
    /// Pending follow-ups.
    pub chains: Vec<FireFollowUp>,
    /// How long the leader stood still before this tick. That time does not count against the leases of workers, or
    /// against firings that wait to start.
    pub stalled_for: Since<5, Span>,
    /// The maximum number of timers to fire. The state says which ones are due.
    pub timers: Since<5, u32>,
    /// For each of `lease_ends`, which other worker could run the next attempt. The list can be shorter.
    pub alternatives: Since<9, Vec<Alternative>>,
    /// `cluster.failover_grace` of the leader, if the state has another one.
    pub failover_grace: Since<11, Option<Span>>,
    /// When the late runs of schedules with exclusions can start.
    pub open_periods: Since<12, Vec<OpenPeriod>>,
}

impl Tick {
    /// Returns the schedules whose scheduled times the tick decides.
    pub fn schedules(&self) -> impl Iterator<Item = ScheduleUid> + '_ {
        let decisions = self.decisions.iter().map(|decision| decision.uid);
        let pauses = self.pause_ends.iter().map(|end| end.uid);
        self.on_time.iter().map(|item| item.uid).chain(decisions).chain(pauses)
    }

    /// Returns true if the tick decides nothing.
    pub fn is_empty(&self) -> bool {
        self.on_time.is_empty()
            && self.decisions.is_empty()
            && self.lease_ends.is_empty()
            && self.pause_ends.is_empty()
            && self.overdue.is_empty()
            && self.chains.is_empty()
            && self.timers.0 == 0
            && self.open_periods.0.is_empty()
    }
}

/// One scheduled time that fires on time.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct OnTime {
    pub uid: ScheduleUid,
    /// The revision at planning. If it differs, this item has no effect.
    pub revision: Revision,
    /// The scheduled time, which becomes the watermark.
    pub scheduled_at: Timestamp,
    /// The next scheduled time, or [`Timestamp::NEVER`].
    pub next_at: Timestamp,
}

/// A pause whose `until` has come.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct PauseEnd {
    pub uid: ScheduleUid,
    /// The `until` at planning.
    pub until: Timestamp,
    /// The decision for the scheduled times in the pause, with the first time after it.
    pub decision: Decision,
}

/// The longest normal time between two commands. An idle leader commits an empty tick once an hour. If the
/// previous command is older than this, no leader was able to decide anything in between.
const LONGEST_IDLE: Span = Span::from_secs(2 * 60 * 60);

pub(super) fn tick(cx: &mut ApplyContext<'_>, command: &Tick) -> Reply {
    let mut ticked = TickResult::default();
    cx.state.failover_grace = command.failover_grace.0.or(cx.state.failover_grace);
    if command.is_empty() && cx.commit.at.since(cx.before) > LONGEST_IDLE {
        problem::outage_ended(cx, cx.before);
    }
    let rules_current = command.rules_at == cx.state.rules_at();
    if command.stalled_for.0 > Span::ZERO {
        lease::extend_all_by(cx, command.stalled_for.0);
        if cx.has(ReplayGate::StallExtendsStartLimits) {
            extend_start_limits(cx, command.stalled_for.0);
        }
    }
    // Leases end first, so that an ended run does not block a scheduled time of the same tick.
    for (index, (firing, attempt)) in command.lease_ends.iter().enumerate() {
        let alternative = command.alternatives.0.get(index).copied().unwrap_or_default();
        if !settle::end_lease(cx, *firing, *attempt, alternative) {
            ticked.stale += 1;
        }
        revision::after_attempt(cx, *firing);
    }
    for firing in &command.overdue {
        let was_reserved = release::end_reservation(cx, *firing);
        if !settle::end_overdue(cx, *firing) && !was_reserved {
            ticked.stale += 1;
        }
    }
    for item in &*mutant::in_order(&command.on_time, cx.commit.index) {
        fire_on_time(cx, item, rules_current, &mut ticked);
        lifecycle::remove_if_done(cx, item.uid);
    }
    for decision in &command.decisions {
        decide_one(cx, decision, &mut ticked);
        lifecycle::remove_if_done(cx, decision.uid);
    }
    for end in &command.pause_ends {
        end_pause(cx, end, &mut ticked);
    }
    for item in &command.open_periods.0 {
        if !(rules_current && exclusion::open(cx, item)) {
            ticked.stale += 1;
        }
    }
    // Follow-ups come last, because they need scheduled times that the decisions of this tick have not used.
    for item in &command.chains {
        if !(rules_current && follow_up::fire(cx, item)) {
            ticked.stale += 1;
        }
    }
    join::begin_checks(cx);
    ticked.timers = Since(timers::fire_due(cx, command.timers.0));
    ticked.skipped += cx.events.iter().filter_map(skipped_run).count() as u64;
    if ticked.skipped > 0 && cx.has(ReplayGate::SkipsByReason) {
        ticked.skipped_by_reason = Since(SkipReason::ALL.map(|reason| skipped_as(cx, reason)));
    }
    Reply::TickResult(ticked)
}

/// Gives more time to the firings whose limit for a start has passed while the leader was stalled: as much as the stall
/// took and at least ten seconds, but no more than a new leader would give.
fn extend_start_limits(cx: &mut ApplyContext<'_>, stalled_for: Span) {
    let now = cx.commit.at;
    let at_most = now + stalled_for.max(lease::AFTER_OUTAGE);
    let overdue = cx.state.due().deadlines().take_while(|(at, _)| *at <= now);
    let waiting = overdue
        .filter_map(|(_, id)| cx.state.firing(id))
        .filter(|it| it.lease().is_none() && it.begin_by <= now);
    let waiting = waiting.filter(|it| !(mutant::is_on(Mutant::StallCancelsQueued) && it.can_be_missed()));
    let rules = cx.state.start_rules();
    let limits: Vec<_> =
        waiting.map(|it| (it.id, it.begin_by_after_outage(now, rules).min(at_most))).collect();
    for (id, begin_by) in limits {
        cx.state.change_firing(id, |firing| firing.begin_by = begin_by);
    }
}

/// Returns the reason if a row skips a run that has waited.
const fn skipped_run(event: &Event) -> Option<SkipReason> {
    if let Event::AttemptEnded { outcome, .. } = event { outcome.skip_reason() } else { None }
}

/// Returns the number of times and runs that this log entry has skipped for a reason.
fn skipped_as(cx: &ApplyContext<'_>, wanted: SkipReason) -> u64 {
    let count = |event: &Event| {
        if let Event::Skipped { reason, count, .. } = event
            && *reason == wanted
        {
            *count
        } else {
            u64::from(skipped_run(event) == Some(wanted))
        }
    };
    cx.events.iter().map(count).sum()
}

/// Fires the next scheduled time of an active schedule, and moves its watermark there. [`decide_one`] does the same for
/// several times, for example after a failover.
fn fire_on_time(cx: &mut ApplyContext<'_>, item: &OnTime, rules_current: bool, ticked: &mut TickResult) {
    let current = cx.state.schedule(item.uid).is_some_and(|schedule| {
        rules_current
            && schedule.is_active()
            && schedule.revision == item.revision
            && is_undecided(item.scheduled_at, schedule.watermark)
            && item.scheduled_at <= cx.commit.at
            && !fixed_delay::is_withdrawn(cx, schedule, item.scheduled_at)
    });
    if !current {
        ticked.stale += 1;
        return;
    }
    if defer::times(cx, item.uid) {
        return;
    }
    let next_at = (item.next_at != Timestamp::NEVER).then_some(item.next_at);
    let fire = Fire { scheduled_at: item.scheduled_at, kind: FiringKind::Scheduled, delay: Span::ZERO };
    if !decide::skip_for_backlog(cx, item.uid, std::slice::from_ref(&fire), &[], ticked) {
        decide::fire_time(cx, item.uid, &fire, next_at, &[], ticked);
    }
    decide::move_watermark(cx, item.uid, item.scheduled_at, next_at);
}

/// Rejects duplicates: only times after the watermark are undecided, whatever the proposer planned.
fn is_undecided(scheduled_at: Timestamp, mark: Timestamp) -> bool {
    scheduled_at > mark || (mutant::is_on(Mutant::NoDuplicateRefusal) && scheduled_at == mark)
}

fn decide_one(cx: &mut ApplyContext<'_>, decision: &Decision, ticked: &mut TickResult) {
    let active = cx.state.schedule(decision.uid).is_some_and(|schedule| schedule.is_active());
    if !(active && decide::is_current(cx, decision)) {
        ticked.stale += 1;
    } else if decision.mark == decision.after || !defer::times(cx, decision.uid) {
        decide::apply_decision(cx, decision, ticked);
    }
}

fn end_pause(cx: &mut ApplyContext<'_>, end: &PauseEnd, ticked: &mut TickResult) {
    let current = end.until <= cx.commit.at
        && cx.state.schedule(end.uid).is_some_and(
            |schedule| matches!(schedule.state, ScheduleState::Paused { until: Some(until), .. } if until == end.until),
        );
    if current && decide::is_current(cx, &end.decision) {
        schedule::end_pause(cx, &end.decision, "campanile", ticked);
        lifecycle::remove_if_done(cx, end.uid);
    } else {
        ticked.stale += 1;
    }
}
