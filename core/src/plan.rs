//! Plans commands from the current state and time.
//!
//! Only the proposer evaluates time zones and cron patterns. Commands contain the results as numbers.
//! Planning changes nothing and reads no clock: `now` is an argument. If the state changes before a command
//! is applied, `apply` rejects it as stale, and it is planned again. A schedule that cannot be evaluated
//! becomes errored and does not affect others.

mod backfill;
mod catch_up;
mod error;
mod follow_up;
mod forecast;
mod freezes;
mod jitter;
mod open_period;
mod prepared;
mod recompute;
mod rerun;
mod restore;
mod watermark;
mod write;

use std::collections::BTreeSet;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;

use crate::machine::command::{Decision, OnTime, PauseEnd, Tick};
use crate::model::definition::{CatchUp, Definition, FAILOVER_GRACE, Jitter, Overlap};
use crate::model::firing::{FiringKind, MayHaveRun};
use crate::model::schedule::{Schedule, ScheduleState};
use crate::primitives::format::{Gate, Since};
use crate::primitives::id::{LogIndex, ScheduleUid};
use crate::primitives::mutant::{self, Mutant};
use crate::primitives::time::{Span, Timestamp};
use crate::recurrence::cron::unknown_zone;
use crate::recurrence::occurrences::{Occurrences, ParseCache, SpecError, SpecList};
use crate::recurrence::spec::{Exclusion, Spec};
use crate::state::MachineState;
use crate::state::recovery_window::{Gap, WorkOrigin};

pub use backfill::{BackfillPreview, FiringHistory};
pub use error::PlanError;
pub use forecast::Forecast;
pub use freezes::Freezes;
pub use prepared::Prepared;
pub use rerun::{FiringOverrides, as_restart};
pub use restore::GapWork;
pub use watermark::{REWIND_MAX_IN_FLIGHT, WatermarkPreview};
pub use write::{BulkWrite, PauseOptions, ResumeFrom, WriteTarget};

/// Ended leases can take one eighth of a tick, and deadlines another eighth. They are planned before the
/// schedules, which could fill the whole tick.
const LEASE_SHARE: usize = 8;
/// A tick fires a third as many timers as scheduled times. They take time to apply, but no space in its log entry.
const TIMER_SHARE: usize = 3;
/// By how many scheduled times a tick can exceed its budget to decide all schedules of a concurrency key.
const KEY_MARGIN: usize = 100;

/// The schedules that one tick decides.
struct Selection<'a> {
    now: Timestamp,
    /// The schedules that another tick decides.
    taken: &'a BTreeSet<ScheduleUid>,
    /// If some times are late: the concurrency keys that have been planned. The schedules of one key are then decided in one
    /// log entry, so that their runs can start in the order of their times.
    keys: Option<BTreeSet<Arc<str>>>,
}

/// Plans commands. Caches parsed specs, which does not affect the results.
#[derive(Debug)]
pub struct Planner {
    options: PlannerOptions,
    texts: ParseCache,
    #[cfg(feature = "mutants")]
    repeated: BTreeSet<ScheduleUid>,
    /// Planning this schedule panics, for tests.
    #[cfg(test)]
    poison: Option<ScheduleUid>,
}

impl Planner {
    pub fn new(options: PlannerOptions) -> Self {
        Self {
            options,
            texts: ParseCache::default(),
            #[cfg(feature = "mutants")]
            repeated: BTreeSet::new(),
            #[cfg(test)]
            poison: None,
        }
    }

    /// Returns the cache of parsed specs, for previews.
    pub fn parse_cache(&mut self) -> &mut ParseCache {
        &mut self.texts
    }

    /// Returns everything that is due at `now`, in a bounded batch, or `None`. Call it again after the batch
    /// is applied, because more can be due.
    pub fn tick(&mut self, state: &MachineState, now: Timestamp) -> Option<Tick> {
        self.tick_without(state, now, &BTreeSet::new())
    }

    /// Like [`Planner::tick`], without the schedules in `taken`, which another tick decides that is not
    /// applied yet. Schedules are independent, so both ticks can be in progress at the same time.
    ///
    /// The scheduled times of a schedule are computed from its replicated watermark, so a new leader needs nothing from
    /// the old one: it finds every time that no committed tick has decided.
    pub fn tick_without(
        &mut self,
        state: &MachineState,
        now: Timestamp,
        taken: &BTreeSet<ScheduleUid>,
    ) -> Option<Tick> {
        let all = self.options.instants_per_tick;
        let mut tick = self.empty_tick(state);
        let ended = state.due().leases().take_while(|(at, _)| *at <= now).take((all / LEASE_SHARE).max(1));
        tick.lease_ends
            .extend(ended.filter_map(|(_, id)| state.firing(id).map(|firing| (id, firing.attempt))));
        let overdue =
            state.due().deadlines().take_while(|(at, _)| *at <= now).take((all / LEASE_SHARE).max(1));
        tick.overdue.extend(overdue.map(|(_, id)| id));
        tick.chains = self.plan_follow_ups(state, now);
        self.renew_open_periods(state, now, (all / LEASE_SHARE).max(1), &mut tick);
        let used = tick.lease_ends.len() + tick.overdue.len() + tick.chains.len() + tick.open_periods.0.len();
        self.plan_schedules(state, now, all.saturating_sub(used).max(1), taken, &mut tick);
        if state.due().next_timer().is_some_and(|(at, _)| at <= now) {
            tick.timers = Since(u32::try_from(all / TIMER_SHARE).unwrap_or(u32::MAX).max(1));
        }
        // Every tick removes replaced secrets that no longer sign, reports missing schedules, and checks periods
        // that are over. So one is needed even if it is empty.
        let due = state.due();
        let is_needed = due.secret_that_ends_by(now).is_some()
            || due.success_missing_at(now).is_some()
            || state.joins().next_check().is_some_and(|(at, ..)| at <= now);
        (is_needed || !tick.is_empty()).then_some(tick)
    }

    /// Like [`Planner::tick_without`], for schedules only. Ended leases, deadlines, follow-ups and timers are in the
    /// other tick.
    pub fn schedules_without(
        &mut self,
        state: &MachineState,
        now: Timestamp,
        taken: &BTreeSet<ScheduleUid>,
    ) -> Option<Tick> {
        let mut tick = self.empty_tick(state);
        self.plan_schedules(state, now, self.options.instants_per_tick, taken, &mut tick);
        (!tick.is_empty()).then_some(tick)
    }

    fn empty_tick(&self, state: &MachineState) -> Tick {
        let grace = self.options.failover_grace;
        let is_new = state.failover_grace() != grace;
        Tick { rules_at: state.rules_at(), failover_grace: Since(is_new.then_some(grace)), ..Tick::default() }
    }

    fn plan_schedules(
        &mut self,
        state: &MachineState,
        now: Timestamp,
        budget: usize,
        taken: &BTreeSet<ScheduleUid>,
        tick: &mut Tick,
    ) {
        let is_free = |(_, uid): &(Timestamp, ScheduleUid)| !taken.contains(uid);
        let missed_before = now - self.options.failover_grace;
        let old = |(at, _): &(Timestamp, ScheduleUid)| *at < missed_before;
        let mut backlog = state.due().schedules().take_while(old).filter(is_free).peekable();
        // Schedules that are due now come first and get up to half of the tick. So a backlog of a million
        // schedules does not delay the others.
        let fresh = state.due().schedules_from(missed_before).take_while(|(at, _)| *at <= now);
        let fresh_budget = if backlog.peek().is_some() { budget.div_ceil(2) } else { budget };
        let is_late = backlog.peek().is_some() || !state.deferred.times.is_empty();
        let selection = &mut Selection { now, taken, keys: is_late.then(BTreeSet::new) };
        let used = self.plan_all(state, fresh.filter(is_free), selection, fresh_budget, tick);
        self.plan_all(state, backlog, selection, budget.saturating_sub(used), tick);
        // Of schedules with one key and the same times, `overlap: skip` lets only the first run. So they run round robin.
        let last_turn = |uid| {
            let schedule = state.schedule(uid).filter(|it| it.definition.concurrency_key.is_some())?;
            let takes_turns = schedule.definition.policy.overlap == Overlap::Skip;
            takes_turns.then_some(schedule.newest_outcomes().next()?.scheduled_at)
        };
        tick.on_time.sort_by_cached_key(|item| (item.scheduled_at, last_turn(item.uid)));
        let first_of_key = |decision: &Decision| {
            state.schedule(decision.uid)?.definition.concurrency_key.as_ref()?;
            Some(decision.fire.first()?.scheduled_at)
        };
        tick.decisions.sort_by_cached_key(|decision| (last_turn(decision.uid), first_of_key(decision)));
    }

    /// Plans schedules in order until `budget` is used up. Returns how much of it they use.
    fn plan_all(
        &mut self,
        state: &MachineState,
        due: impl Iterator<Item = (Timestamp, ScheduleUid)>,
        selection: &mut Selection<'_>,
        budget: usize,
        tick: &mut Tick,
    ) -> usize {
        let (now, mut used) = (selection.now, 0);
        for schedule in due.filter_map(|(_, uid)| state.schedule(uid)) {
            if used >= budget {
                break;
            }
            let Some((key, keys)) = schedule.definition.concurrency_key.as_ref().zip(selection.keys.as_mut())
            else {
                used += self.plan_schedule(state, schedule, now, true, tick);
                continue;
            };
            if !keys.insert(key.clone()) {
                continue;
            }
            let is_due = |other: &&Arc<Schedule>| {
                other.uid != schedule.uid
                    && other.next_at.is_some_and(|at| at <= now)
                    && !selection.taken.contains(&other.uid)
            };
            for schedule in [schedule].into_iter().chain(state.schedules_with_key(key).filter(is_due)) {
                if used >= budget + KEY_MARGIN {
                    break;
                }
                used += self.plan_schedule(state, schedule, now, false, tick);
            }
        }
        used
    }

    /// Adds the decision for a due schedule. Returns how much of the tick it uses. Unless it `can_go_first`, it gets a full
    /// decision, because those are sorted.
    fn plan_schedule(
        &mut self,
        state: &MachineState,
        schedule: &Schedule,
        now: Timestamp,
        can_go_first: bool,
        tick: &mut Tick,
    ) -> usize {
        let uid = schedule.uid;
        // With `deliver: every_worker`, scheduled times wait until the leader knows the workers.
        let Some(firings) = state.firings_per_time(schedule) else { return 0 };
        if let ScheduleState::Paused { until: Some(until), .. } = schedule.state {
            return self.plan_pause_end(state, schedule, until, now, tick) * firings;
        }
        if can_go_first
            && let Ok(Some(on_time)) =
                self.guarded(schedule, |planner, schedule| planner.on_time(state, schedule, now))
        {
            mutant::note_proposed(uid, on_time.scheduled_at);
            tick.on_time.push(on_time);
            return firings;
        }
        if mutant::is_on(Mutant::MarkBeforeCommit)
            && mutant::decided_up_to(uid, schedule.watermark) > schedule.watermark
        {
            return 0; // Everything that is due has been proposed.
        }
        let decision = truncate_to_last_time(self.decide(state, schedule, now));
        let instants = 1 + decision.fire.len() + decision.skips.len();
        let is_late = decision.fire.iter().any(|fire| fire.kind == FiringKind::CatchUp);
        tick.decisions.push(decision);
        instants * firings + if is_late { self.add_open_period(state, schedule, now, tick) } else { 0 }
    }

    /// Plans the common case: exactly one scheduled time is undecided, and it is within the failover grace.
    fn on_time(
        &mut self,
        state: &MachineState,
        schedule: &Schedule,
        now: Timestamp,
    ) -> Result<Option<OnTime>, SpecError> {
        if schedule.definition.policy.jitter != Jitter::default() {
            return Ok(None); // Jitter needs a full decision.
        }
        if schedule.unfinished > 0 && Freezes::of(state, schedule).early_run.is_some() {
            return Ok(None);
        }
        let series = self.series_of(state, schedule)?;
        #[cfg(feature = "mutants")]
        if let Some(again) = self.repeat_last_decision(schedule, &series) {
            return Ok(Some(again));
        }
        let grace = now - self.options.failover_grace;
        let decided = mutant::decided_up_to(schedule.uid, undecided_after(state, schedule));
        let Some(scheduled_at) = series.next(decided).map(|o| o.at).filter(|at| *at <= now && *at >= grace)
        else {
            return Ok(None);
        };
        let next_at = series.next(scheduled_at).map_or(Timestamp::NEVER, |occurrence| occurrence.at);
        Ok((next_at > now).then_some(OnTime {
            uid: schedule.uid,
            revision: schedule.revision,
            scheduled_at,
            next_at,
        }))
    }

    /// Decides the undecided scheduled times of a schedule up to `now`, with its catch-up rule. If the
    /// schedule cannot be evaluated, the decision makes it errored.
    pub fn decide(&mut self, state: &MachineState, schedule: &Schedule, now: Timestamp) -> Decision {
        self.guard(state, schedule, |planner, schedule| {
            let series = planner.series_of(state, schedule)?;
            let from = undecided_after(state, schedule);
            let (options, freezes) =
                (planner.options.for_schedule(state, schedule), Freezes::of(state, schedule));
            // A one-off time fires, so that it leaves a dead letter when the restore cancels it.
            let definition = &schedule.definition;
            let needs_firing = definition.is_one_off()
                && definition.target.ping().is_none()
                && state.has(Gate::RestoreKeepsWork);
            let is_skipped = |gap: &&Gap| {
                gap.skipped_by.is_some()
                    && !needs_firing
                    && gap.classify(state, schedule, WorkOrigin::ScheduledTime(from.next_millis()))
                        == MayHaveRun::Likely
            };
            Ok(match state.gap.as_ref().filter(is_skipped) {
                Some(gap) => {
                    catch_up::skip_gap(&freezes, &options, schedule, &series, (from, gap.until), now)
                }
                None => catch_up::decide(&freezes, &options, schedule, &series, from, now),
            })
        })
    }

    fn plan_pause_end(
        &mut self,
        state: &MachineState,
        schedule: &Schedule,
        until: Timestamp,
        now: Timestamp,
        tick: &mut Tick,
    ) -> usize {
        let decision = self.guard(state, schedule, |planner, schedule| {
            let (options, freezes) =
                (planner.options.for_schedule(state, schedule), Freezes::of(state, schedule));
            let series = planner.series_of(state, schedule)?;
            // An unlimited catch-up also covers the pause.
            if schedule.definition.catch_up() == CatchUp::UNLIMITED {
                return Ok(catch_up::decide(&freezes, &options, schedule, &series, schedule.watermark, now));
            }
            Ok(catch_up::end_pause(&freezes, &options, schedule, &series, until, now))
        });
        let instants = 1 + decision.fire.len() + decision.skips.len();
        tick.pause_ends.push(PauseEnd { uid: schedule.uid, until, decision });
        instants
    }

    /// Plans the end of a pause without catch-up.
    fn skip_pause(&mut self, state: &MachineState, schedule: &Schedule, now: Timestamp) -> Decision {
        self.guard(state, schedule, |planner, schedule| {
            let series = planner.series_of(state, schedule)?;
            Ok(catch_up::skip_pause(schedule, &series, now))
        })
    }

    /// Returns the scheduled times of a definition, with the current calendars.
    /// Fails with the first spec that cannot be evaluated.
    pub fn series(
        &mut self,
        state: &MachineState,
        definition: &Definition,
    ) -> Result<Occurrences, SpecError> {
        self.options.check_zones(definition)?;
        Occurrences::from_definition(definition, state, &mut self.texts)
    }

    /// Like [`Planner::series`], with the next time of a fixed delay if that is known.
    pub fn series_of(&mut self, state: &MachineState, schedule: &Schedule) -> Result<Occurrences, SpecError> {
        match state.fixed_delay_due(schedule) {
            Some(due) => Occurrences::from_specs(
                &[Spec::At(due)],
                &[],
                *schedule.definition.window,
                state,
                &mut self.texts,
            ),
            None => self.series(state, &schedule.definition),
        }
    }

    /// Returns the planned decision, or one that makes the schedule errored.
    fn guard(
        &mut self,
        state: &MachineState,
        schedule: &Schedule,
        plan: impl FnOnce(&mut Self, &Schedule) -> Result<Decision, SpecError>,
    ) -> Decision {
        self.guarded(schedule, plan).unwrap_or_else(|reason| errored(schedule, state.rules_at(), reason))
    }

    /// Plans one schedule. Converts an invalid spec or a panic into an error, so that other schedules are not
    /// affected.
    fn guarded<T>(
        &mut self,
        schedule: &Schedule,
        plan: impl FnOnce(&mut Self, &Schedule) -> Result<T, SpecError>,
    ) -> Result<T, String> {
        let guarded = || {
            #[cfg(test)]
            assert!(self.poison != Some(schedule.uid), "panic for a test");
            plan(self, schedule)
        };
        match catch_unwind(AssertUnwindSafe(guarded)) {
            Ok(Ok(planned)) => Ok(planned),
            Ok(Err(error)) => Err(error.to_string()),
            Err(_) => Err("planning it panicked".to_owned()),
        }
    }
}

/// Returns the time after which scheduled times can be undecided. This is normally the watermark. If a
/// calendar has changed too often since then, its older contents are lost. Then `next_at` is used, which was
/// computed when they were still known.
fn undecided_after(state: &MachineState, schedule: &Schedule) -> Timestamp {
    let names = schedule.definition.exclude.iter().filter_map(Exclusion::calendar);
    let forgotten = names.filter_map(|name| state.calendar(name)?.forgotten()).max();
    match forgotten.and_then(|forgotten| Some((forgotten, state.first_undecided(schedule)?))) {
        Some((forgotten, next_at)) => schedule.watermark.max(forgotten.min(next_at - Span::from_millis(1))),
        None => schedule.watermark,
    }
}

/// Limits the new watermark to the last decided time. A tick moves the watermark to a scheduled time, not to
/// its own time.
fn truncate_to_last_time(mut decision: Decision) -> Decision {
    let fired = decision.fire.last().map(|fire| fire.scheduled_at);
    let skipped = decision.skips.last().map(|skip| skip.to);
    decision.mark = fired.max(skipped).unwrap_or(decision.after);
    decision
}

/// Returns the decision that makes a schedule errored. It decides nothing and keeps the watermark.
fn errored(schedule: &Schedule, rules_at: LogIndex, reason: String) -> Decision {
    Decision { next_at: None, error: Some(reason.into()), ..Decision::nothing_due(schedule, rules_at) }
}

/// Cluster settings that affect planning. Commands do not contain them, only the results.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct PlannerOptions {
    /// Scheduled times that are at most this late never count as missed. Separates a failover from an outage.
    pub failover_grace: Span,
    /// The maximum number of missed times of one schedule that fire at once. Older ones are skipped with the
    /// reason `limit`.
    pub max_catch_up: usize,
    /// The maximum number of scheduled times in one tick. Keeps the log entry small.
    pub instants_per_tick: usize,
    /// A time zone that this node treats as unknown. Tests use it for clusters whose nodes have different
    /// time zone data: an older leader cannot evaluate a schedule that a newer node has accepted.
    pub lacks_zone: Option<&'static str>,
}

impl Default for PlannerOptions {
    fn default() -> Self {
        Self {
            failover_grace: FAILOVER_GRACE,
            max_catch_up: 1_000,
            instants_per_tick: 3_000,
            lacks_zone: None,
        }
    }
}

impl PlannerOptions {
    /// Returns the options for a schedule. With `deliver: every_worker`, fewer scheduled times fire at once, so
    /// that the number of firings stays the same.
    fn for_schedule(self, state: &MachineState, schedule: &Schedule) -> Self {
        match state.firings_per_time(schedule).unwrap_or(1) {
            1 => self,
            firings => Self {
                max_catch_up: (self.max_catch_up / firings).max(1),
                instants_per_tick: (self.instants_per_tick / firings).max(1),
                ..self
            },
        }
    }

    /// Checks that the time zones of all specs are known.
    fn check_zones(&self, definition: &Definition) -> Result<(), SpecError> {
        let Some(unknown) = self.lacks_zone else { return Ok(()) };
        match definition.specs.iter().position(|spec| spec.time_zone() == unknown) {
            Some(index) => Err(SpecError { list: SpecList::Specs, index, error: unknown_zone(unknown) }),
            None => Ok(()),
        }
    }
}

/// The planner's part of [`Mutant::NoDuplicateRefusal`]: a new leader repeats the last decision of the previous one.
#[cfg(feature = "mutants")]
impl Planner {
    /// Returns the last decided time of a schedule again, once per planner.
    fn repeat_last_decision(&mut self, schedule: &Schedule, series: &Occurrences) -> Option<OnTime> {
        if !mutant::is_on(Mutant::NoDuplicateRefusal) {
            return None;
        }
        let scheduled_at = series.prev(schedule.watermark.next_millis())?.at;
        let next_at = schedule.next_at?;
        (scheduled_at == schedule.watermark && self.repeated.insert(schedule.uid)).then_some(OnTime {
            uid: schedule.uid,
            revision: schedule.revision,
            scheduled_at,
            next_at,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::machine::Machine;
    use crate::machine::command::{Command, LeaderEpoch, Operation, Precondition, RequestMeta};
    use crate::model::definition::{ScheduleName, Target, Webhook};
    use crate::primitives::id::{Epoch, NodeId, Term};
    use crate::recurrence::cron::{DayMatch, DstGap, DstOverlap};
    use crate::recurrence::spec::{CronSpec, Spec};

    fn commit(machine: &mut Machine, at: Timestamp, body: Operation) {
        let index = LogIndex(machine.applied().0 + 1);
        machine.apply(index, &Command { at, epoch: machine.epoch(), body });
    }

    fn definition(spec: Spec) -> Arc<Definition> {
        let webhook = Webhook { timeout: Span::from_secs(1), ..Webhook::new("http://receiver") };
        Arc::new(Definition::new(vec![spec], Target::Webhook(Box::new(webhook))))
    }

    /// Returns a machine with a leader and these schedules, each due every ten seconds.
    fn machine_with(names: &[ScheduleName], planner: &mut Planner, specs: &[Spec]) -> Machine {
        let mut machine = Machine::default();
        let start = LeaderEpoch {
            node: NodeId(1),
            incarnation: 1,
            term: Term(1),
            ledger: None,
            leaderless_since: None,
        };
        commit(&mut machine, Timestamp::EPOCH, Operation::LeaderEpoch(start));
        assert_eq!(machine.epoch(), Epoch(1));
        for (name, spec) in names.iter().zip(specs) {
            let request = RequestMeta { origin: None, by: "ann".into(), key: None };
            let target = WriteTarget { name: name.clone(), condition: Precondition::None, request };
            let body = planner
                .put(&machine, Timestamp::EPOCH, target, definition(spec.clone()))
                .expect("a valid spec");
            commit(&mut machine, Timestamp::EPOCH, body);
        }
        machine
    }

    fn tick_until(machine: &mut Machine, planner: &mut Planner, ends: [i64; 2]) {
        for now in ends.map(Timestamp::from_millis) {
            while let Some(tick) = planner.tick(machine, now) {
                commit(machine, now, Operation::Tick(tick));
            }
        }
    }

    fn every_ten_seconds() -> Spec {
        Spec::Every { every: Span::from_secs(10), anchor: Timestamp::EPOCH }
    }

    fn cron_in(time_zone: &str) -> Spec {
        Spec::Cron(Box::new(CronSpec {
            text: "*/10 * * * * *".into(),
            time_zone: time_zone.into(),
            day_match: DayMatch::Any,
            dst_gap: DstGap::RunAfter,
            dst_overlap: DstOverlap::First,
        }))
    }

    #[test]
    fn a_panic_while_planning_makes_only_that_schedule_errored() {
        let mut planner = Planner::new(PlannerOptions::default());
        let names = ["a", "poison", "z"].map(|name| ScheduleName::parse(name).expect("a name"));
        let mut machine = machine_with(&names, &mut planner, &[(); 3].map(|()| every_ten_seconds()));
        planner.poison = machine.named(&names[1]).map(|schedule| schedule.uid);
        tick_until(&mut machine, &mut planner, [10_000, 20_000]);
        let [a, poison, z] = names.map(|name| machine.named(&name).expect("an existing schedule").clone());
        assert_eq!((a.fired, z.fired, poison.fired), (2, 2, 0));
        assert_eq!(poison.state, ScheduleState::Errored { reason: "planning it panicked".into() });
    }

    #[test]
    fn a_schedule_in_an_unknown_time_zone_becomes_errored_and_its_put_is_rejected() {
        let (mut newer, mut older) = (Planner::new(PlannerOptions::default()), PlannerOptions::default());
        older.lacks_zone = Some("America/Coyhaique");
        let mut older = Planner::new(older);
        let names = ["utc", "coyhaique"].map(|name| ScheduleName::parse(name).expect("a name"));
        let specs = ["UTC", "America/Coyhaique"].map(cron_in);
        let mut machine = machine_with(&names, &mut newer, &specs);
        tick_until(&mut machine, &mut newer, [10_000, 20_000]);
        tick_until(&mut machine, &mut older, [30_000, 40_000]);
        let [utc, coyhaique] =
            names.clone().map(|name| machine.named(&name).expect("an existing schedule").clone());
        assert_eq!((utc.fired, coyhaique.fired), (4, 2));
        let ScheduleState::Errored { reason } = &coyhaique.state else { panic!("{:?}", coyhaique.state) };
        assert!(reason.contains("unknown time zone `America/Coyhaique`"), "{reason}");
        let request = RequestMeta { origin: None, by: "ann".into(), key: None };
        let target = WriteTarget { name: names[1].clone(), condition: Precondition::None, request };
        let [_, spec] = specs;
        assert!(older.put(&machine, Timestamp::from_millis(40_000), target, definition(spec)).is_err());
    }
}
