//! The rules for work that could not run: holds, periods and pings.
//!
//! The checks read rows and plain fields of the state. They call none of the code that decides.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use campanile_core::machine::Machine;
use campanile_core::machine::command::Operation;
use campanile_core::model::definition::{CatchUpMode, Deadline, Definition, ScheduleName};
use campanile_core::model::event::{AfterAttempt, Event, EventRow, SkipReason};
use campanile_core::model::firing::{FiringId, FiringKind, FiringResult, UpstreamResult};
use campanile_core::model::follow_up::FollowUpAction;
use campanile_core::model::maintenance::{Maintenance, MaintenanceKind, Selector};
use campanile_core::model::reply::Reply;
use campanile_core::model::schedule::ScheduleState;
use campanile_core::primitives::id::{LogIndex, ScheduleUid};
use campanile_core::primitives::time::{Span, Timestamp};
use campanile_core::recurrence::period::Period;
use campanile_core::state::join::JoinState;
use campanile_testkit::exclusion::Exclusion;

use super::audit::Entry;
use super::recovery::is_orphan;

/// What the entries so far have shown.
#[derive(Default, Clone)]
pub struct Rules {
    fixed_delays: campanile_testkit::fixed_delay::FixedDelays,
    spans: super::last_success::Spans,
    /// The upstream results that were decided for each schedule since its definition, in order.
    results: BTreeMap<ScheduleUid, Vec<Arc<UpstreamResult>>>,
    /// The firing of each run with an id.
    runs: BTreeMap<(ScheduleUid, u64), FiringId>,
    /// The firing of the run that has begun last.
    last_begun: BTreeMap<ScheduleUid, FiringId>,
    /// The last freeze that was removed or replaced while it was in force, and when that was.
    ended_freeze: Option<(Arc<Maintenance>, Timestamp)>,
}

impl Rules {
    /// Starts from the rows with which a restore has created the definitions.
    pub fn after_recreate(rows: &[(LogIndex, Vec<EventRow>)], machine: &Machine) -> Self {
        let (mut rules, rows) =
            (Self::default(), Vec::from_iter(rows.iter().flat_map(|(_, rows)| rows.clone())));
        rules.fixed_delays.check(&rows, machine).unwrap();
        for row in &rows {
            if let Event::LastSuccessSet { uid, to, .. } = row.event {
                rules.spans.set(uid, to);
            }
        }
        rules
    }

    pub fn check(&mut self, entry: &Entry<'_>, exclusion: &Exclusion) {
        self.fixed_delays.check(entry.rows, entry.after).unwrap();
        self.spans.check(entry, exclusion);
        nothing_starts_in_a_hold(entry);
        self.a_period_starts_after_its_upstream(entry);
        a_firing_has_its_period(entry);
        super::tasks::check(entry);
        super::retries::check(entry);
        self.a_ping_belongs_to_its_run(entry);
        self.a_time_in_a_freeze_stays_skipped(entry);
        a_stall_ends_no_waiting_firing(entry);
        if entry.has_format_11() {
            only_a_scheduled_run_pauses_as_gone(entry);
        }
    }

    /// No period starts whose last result of an upstream schedule, or of one of its machines, is a failure.
    fn a_period_starts_after_its_upstream(&mut self, entry: &Entry<'_>) {
        let left: BTreeSet<_> = entry.after.follow_ups().map(|it| it.id).collect();
        for follow_up in entry.before.follow_ups().filter(|it| !left.contains(&it.id)) {
            if let FollowUpAction::Join { uid, is_check: false, .. } = follow_up.next {
                self.results.entry(uid).or_default().push(follow_up.cause.clone());
            }
        }
        for row in entry.rows {
            match &row.event {
                Event::Defined { .. } | Event::Deleted { .. } => self.results.clear(),
                Event::Joined { uid, period, missing, firing: None, .. } if missing.is_empty() => {
                    let has_row = |it: &Event| matches!(it, Event::Joined { uid: other, period: same, firing: Some(_), .. } if other == uid && same == period);
                    let join = entry.after.joins().of(*uid).find(|join| join.period == *period);
                    assert!(
                        join.is_none_or(|join| join.state != JoinState::Started)
                            || entry.rows.iter().any(|it| has_row(&it.event)),
                        "a period has started without a firing"
                    );
                }
                Event::Joined { uid, period, cause, missing, .. } if missing.is_empty() => {
                    let failure = self.last_failure(entry, *uid, *period, *cause);
                    assert!(failure.is_none(), "a period has started after a failure: {failure:?}");
                }
                _ => {}
            }
        }
    }

    fn last_failure(
        &self,
        entry: &Entry<'_>,
        uid: ScheduleUid,
        period: Period,
        cause: FiringId,
    ) -> Option<FiringId> {
        let upstream = entry.after.schedule(uid)?.definition.upstream();
        let results = self.results.get(&uid)?;
        // One tick can decide further results after the start.
        let results = &results
            [..=results.iter().position(|it| it.firing == cause && it.state == FiringResult::Succeeded)?];
        let is_of_period = |at| {
            entry.after.joins().of(uid).rfind(|it| it.period.covers(at)).is_some_and(|it| it.period == period)
        };
        let results: Vec<_> = results
            .iter()
            .filter(|it| upstream.contains(&it.schedule) && is_of_period(it.logical_time()))
            .collect();
        let replaces = |new: &UpstreamResult, old: &UpstreamResult| {
            new.schedule == old.schedule
                && (new.worker.0.is_none()
                    || new.worker == old.worker
                    || new.firing.scheduled_at > old.firing.scheduled_at)
        };
        let last = results
            .iter()
            .enumerate()
            .filter(|(index, old)| !results[index + 1..].iter().any(|new| replaces(new, old)));
        last.map(|(_, it)| it).find(|it| it.state != FiringResult::Succeeded).map(|it| it.firing)
    }

    fn a_ping_belongs_to_its_run(&mut self, entry: &Entry<'_>) {
        let (Operation::RecordPing(ping), Reply::Leased(leased)) = (&entry.command.body, entry.reply) else {
            return;
        };
        let is_repeated = ping.request.key.is_some() && entry.rows.is_empty();
        let Some(got) = leased.first().map(|it| it.firing).filter(|_| !is_repeated) else { return };
        let is_open = |id: &&FiringId| entry.before.firing(**id).is_some_and(|it| it.lease().is_some());
        if entry.before.schedule(ping.uid).is_none() {
            return;
        }
        let expected = match ping.run.0 {
            Some(run) => self.runs.get(&(ping.uid, run)),
            None => self.last_begun.get(&ping.uid).filter(|_| ping.report.is_some()),
        };
        assert!(expected.filter(is_open).is_none_or(|id| *id == got), "a ping has gone to another run");
        if let Some(run) = ping.run.0 {
            let is_of_other =
                self.runs.iter().any(|((_, other), id)| *other != run && *id == got && is_open(&id));
            assert!(!is_of_other, "a ping has gone to a run with another id");
            self.runs.insert((ping.uid, run), got);
        }
        if entry
            .rows
            .iter()
            .any(|row| matches!(row.event, Event::AttemptStarted { firing, .. } if firing == got))
        {
            self.last_begun.insert(ping.uid, got);
        }
    }

    /// The removal of a freeze does not change the past, also where no tick has decided it yet.
    fn a_time_in_a_freeze_stays_skipped(&mut self, entry: &Entry<'_>) {
        let now = entry.after.clock();
        for row in entry.rows {
            match &row.event {
                Event::MaintenancePut { window, .. } | Event::MaintenanceDeleted { window, .. } => {
                    let old = entry.before.windows().get(window.kind, &window.name);
                    let old = old.filter(|old| old.kind == MaintenanceKind::Freeze && old.from < now);
                    self.ended_freeze = old.map(|old| (old.clone(), now)).or(self.ended_freeze.take());
                }
                Event::Fired { firing, kind: FiringKind::Scheduled | FiringKind::CatchUp, .. } => {
                    let (Some((freeze, end)), Some(live)) = (&self.ended_freeze, entry.after.firing(*firing))
                    else {
                        continue;
                    };
                    let is_inside = (freeze.from..freeze.until.min(*end)).contains(&firing.scheduled_at);
                    // An edit decides the earlier times with the earlier definition.
                    let decided_with =
                        entry.before.schedule(firing.uid).map_or(&live.definition, |it| &it.definition);
                    let keeps_times = freeze.catch_up.0 || decided_with.catch_up().window.is_none();
                    let selects_all = freeze.selector == Selector::default();
                    assert!(
                        !is_inside || keeps_times || !selects_all,
                        "a time in a removed freeze has fired"
                    );
                }
                _ => {}
            }
        }
    }
}

/// In a hold, no timer fires and no attempt starts. A freeze with catch-up lets no tick decide a time.
fn nothing_starts_in_a_hold(entry: &Entry<'_>) {
    let (state, now) = (entry.after, entry.after.clock());
    let freezes = |name: &ScheduleName, definition: &Definition| -> Vec<&Arc<Maintenance>> {
        let selects = |it: &Maintenance| {
            it.selector.namespace.as_deref().is_none_or(|namespace| namespace == name.namespace())
                && it
                    .selector
                    .labels
                    .iter()
                    .all(|(key, value)| definition.about.labels.get(key) == Some(value))
        };
        let freezes = state.windows().iter().filter(|it| it.kind == MaintenanceKind::Freeze);
        freezes.filter(|it| it.from <= now && now < it.until && selects(it)).collect()
    };
    let has_paused_queue = |definition: &Definition| {
        definition
            .target
            .queue()
            .and_then(|name| state.queue(name))
            .is_some_and(|queue| queue.paused.is_some())
    };
    for row in entry.rows {
        let (Event::Fired { firing, .. } | Event::AttemptStarted { firing, .. }) = &row.event else {
            continue;
        };
        let Some(schedule) = state.schedule(firing.uid) else { continue };
        let freezes = freezes(&schedule.name, &schedule.definition);
        match &row.event {
            Event::Fired { kind: FiringKind::Timer(_), .. } => {
                let was_paused = |state: &Machine| {
                    state
                        .schedule(firing.uid)
                        .is_some_and(|it| matches!(it.state, ScheduleState::Paused { .. }))
                };
                // A pause can end, and the failure of this timer can begin another, in one entry.
                let mut earlier = entry.rows.iter().take_while(|other| !std::ptr::eq(*other, row));
                let has_resumed =
                    earlier.any(|it| matches!(it.event, Event::Resumed { uid, .. } if uid == firing.uid));
                let is_held = !freezes.is_empty()
                    || has_paused_queue(&schedule.definition)
                    || was_paused(state) && was_paused(entry.before) && !has_resumed;
                assert!(!is_held, "a timer has fired in a hold");
            }
            Event::Fired { kind: FiringKind::Scheduled | FiringKind::CatchUp, .. } => {
                // A change of the schedule decides its times, and so does the end of its pause. Their firings wait.
                let is_by_tick = matches!(&entry.command.body, Operation::Tick(tick) if tick.pause_ends.iter().all(|end| end.uid != firing.uid));
                let is_held =
                    freezes.iter().any(|it| it.catch_up.0) && schedule.definition.target.ping().is_none();
                assert!(!is_held || !is_by_tick, "a time has fired in a freeze with catch-up");
            }
            Event::AttemptStarted { lease, .. } if !is_orphan(&lease.holder) => {
                let Some(it) = state.firing(*firing).filter(|it| !it.is_notification()) else { continue };
                let is_frozen = !freezes.is_empty() && it.definition.target.ping().is_none();
                assert!(!is_frozen && !has_paused_queue(&it.definition), "an attempt has started in a hold");
            }
            _ => {}
        }
    }
}

/// Nothing can start while the leader is stalled, so right afterwards only a `deadline` can end a firing that waits,
/// or a newer one of the same schedule or concurrency key.
fn a_stall_ends_no_waiting_firing(entry: &Entry<'_>) {
    if !matches!(&entry.command.body, Operation::Tick(tick) if tick.stalled_for.0 > Span::ZERO) {
        return;
    }
    for row in entry.rows {
        let Event::AttemptEnded { firing, outcome: AfterAttempt::End { state, .. }, .. } = row.event else {
            continue;
        };
        let Some(waiting) = entry.before.firing(firing).filter(|it| it.lease().is_none()) else { continue };
        let has_deadline = matches!(waiting.definition.policy.deadline, Deadline::After(_));
        let key = waiting.definition.concurrency_key.as_ref();
        let shares_key = |uid| {
            key.is_some()
                && entry.before.schedule(uid).and_then(|it| it.definition.concurrency_key.as_ref()) == key
        };
        let replaces = |event: &Event| match event {
            Event::Fired { firing: new, .. } => new.uid == firing.uid || shares_key(new.uid),
            // In format version 11, the newer one can then meet its quota or its overlap rule, with or without a stall.
            Event::Skipped { uid, reason: SkipReason::NamespaceLimit(_) | SkipReason::Overlap, .. } => {
                *uid == firing.uid && !entry.has_format_12()
            }
            _ => false,
        };
        let is_replaced = matches!(state, FiringResult::Cancelled | FiringResult::Skipped(..))
            && entry.rows.iter().any(|row| replaces(&row.event));
        // A window limits every late start, so a stall extends it by no more than the grace.
        let (rule, grace) = (
            waiting.definition.policy.catch_up,
            entry.before.failover_grace().min(entry.after.failover_grace()),
        );
        let window = if rule.mode == CatchUpMode::None { Some(grace) } else { rule.window };
        let is_too_late =
            entry.has_format_12() && window.is_some_and(|it| row.at >= firing.scheduled_at + it + grace);
        assert!(
            has_deadline || is_replaced || is_too_late,
            "a firing has timed out while the leader was stalled"
        );
    }
}

/// A follow-up has the period of its cause, and a firing that `after` has started has one with the time of its cause.
fn a_firing_has_its_period(entry: &Entry<'_>) {
    let period_of = |id: FiringId| {
        entry.rows.iter().find_map(|row| match row.event {
            Event::PeriodAssigned { firing, period, .. } if firing == id => Some(period),
            _ => None,
        })
    };
    let joined = |id: FiringId| {
        entry.rows.iter().find_map(|row| match row.event {
            // With `every_worker`, the row names one firing of several.
            Event::Joined { period, firing: Some(first), .. }
                if (first.uid, first.scheduled_at) == (id.uid, id.scheduled_at) && !id.run.has_place() =>
            {
                Some(period)
            }
            _ => None,
        })
    };
    for row in entry.rows {
        let Event::Fired { firing, .. } = row.event else { continue };
        let Some(live) = entry.after.firing(firing) else { continue };
        let period = period_of(firing);
        assert!(
            period.is_none_or(|it| it.covers(live.logical_time())),
            "a firing has the period of another time"
        );
        if let Some(expected) = joined(firing).or(live.cause.as_ref().and_then(|cause| cause.period.0)) {
            assert!(period == Some(expected), "a firing has lost its period");
        }
    }
}

/// "One timer's 410 does not pause its schedule."
fn only_a_scheduled_run_pauses_as_gone(entry: &Entry<'_>) {
    let is_gone = |machine: &Machine, uid| {
        let state = machine.schedule(uid).map(|it| &it.state);
        matches!(state, Some(ScheduleState::Paused { note, .. }) if note.contains("410"))
    };
    let ended = entry.rows.iter().filter_map(|row| match &row.event {
        Event::AttemptEnded { firing, .. } => entry.before.firing(*firing),
        _ => None,
    });
    for uid in ended.clone().map(|firing| firing.id.uid) {
        let is_scheduled = ended.clone().any(|it| it.id.uid == uid && it.kind.is_scheduled());
        assert!(
            is_scheduled || is_gone(entry.before, uid) || !is_gone(entry.after, uid),
            "a 410 for a timer or a trigger has paused its schedule"
        );
    }
}
