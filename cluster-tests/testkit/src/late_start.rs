//! The promise "a run that starts late obeys its schedule as it is now", as an oracle for the log of a cluster.
//!
//! - An attempt uses the present definition. Only a retry with a checkpoint, or for another kind of target, keeps its own.
//! - Nothing that existed when its schedule was paused starts before the pause ends, and nothing is lost that no later run
//!   makes up for.
//! - No scheduled run begins inside an exclusion, unless it is late by no more than the failover grace.
//! - No scheduled run begins after its window.
//!
//! It reads commands, rows and plain fields of the state, and calls none of the code that decides.

use std::collections::{BTreeMap, BTreeSet};
use std::mem::discriminant;
use std::sync::Arc;

use campanile_core::machine::Machine;
use campanile_core::machine::command::{Operation, WaitingFirings};
use campanile_core::model::attempt::{AttemptResult, Holder, Lease};
use campanile_core::model::definition::{CatchUpMode, Definition, Jitter};
use campanile_core::model::event::{AfterAttempt, Event, SkipReason};
use campanile_core::model::firing::{Firing, FiringId, FiringKind, FiringResult};
use campanile_core::model::maintenance::MaintenanceKind;
use campanile_core::model::schedule::ScheduleState;
use campanile_core::primitives::id::ScheduleUid;
use campanile_core::primitives::time::{Span, Timestamp};
use campanile_core::recurrence::calendar::Calendar;
use campanile_core::recurrence::cron::Cron;
use campanile_core::recurrence::spec::{Exclusion, Spec};

use crate::step::Step;

/// A broken promise.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Violation {
    Definition(String),
    Pause(String),
    Loss(String),
    Exclusion(String),
    Window(String),
}

/// What the entries so far have shown.
#[derive(Debug, Default, Clone)]
pub struct LateStart {
    /// The unfinished firings of format version 12, apart from notifications.
    runs: BTreeMap<FiringId, Run>,
    /// Those that a pause has to hold.
    paused: BTreeSet<FiringId>,
    longest_grace: Span,
    /// When the cluster has last come back from an outage or a stall.
    recovered_at: Timestamp,
}

#[derive(Debug, Clone)]
struct Run {
    kind: FiringKind,
    decided_at: Timestamp,
    /// The longest jitter that it can have got.
    jitter: Span,
    /// The definition of the last attempt that may have done work.
    has_run_as: Option<Arc<Definition>>,
    /// Whether that attempt had a checkpoint at its end. A worker that has lost its lease can save one after an edit.
    had_checkpoint: bool,
    /// Whether it has waited for a freeze that ends with one run, or while it had no window but the mode `none`.
    is_excused: bool,
}

impl LateStart {
    /// Checks the next entry.
    pub fn check(&mut self, step: Step<'_>) -> Result<(), Violation> {
        if !step.has_format_12() {
            return Ok(());
        }
        self.note_waits(step);
        for row in step.rows {
            match &row.event {
                Event::Fired { kind: FiringKind::Notification(_), .. } => {}
                Event::Fired { firing, kind, .. } => self.add(step, *firing, *kind),
                Event::Paused { uid, .. } if !lets_waiting_work_run(step) => {
                    self.paused.extend(self.runs.keys().filter(|id| id.uid == *uid));
                }
                Event::Resumed { uid, .. } => self.paused.retain(|id| id.uid != *uid),
                Event::AttemptStarted { firing, lease } => self.started(step, *firing, lease)?,
                Event::AttemptEnded { firing, outcome: AfterAttempt::End { state, .. }, .. } => {
                    let run = self.runs.remove(firing);
                    self.paused.remove(firing);
                    if let (Some(run), FiringResult::Skipped(reason, _)) = (run, state) {
                        may_be_skipped(step, *firing, &run, *reason)?;
                    }
                }
                Event::AttemptEnded { firing, report, .. }
                    if report.as_ref().is_none_or(|it| it.result != AttemptResult::NotSent) =>
                {
                    if let Some((run, live)) = self.runs.get_mut(firing).zip(step.before.firing(*firing)) {
                        (run.has_run_as, run.had_checkpoint) =
                            (Some(live.definition.clone()), live.checkpoint.0.is_some());
                    }
                }
                _ => {}
            }
        }
        let is_paused =
            |uid| step.after.schedule(uid).is_some_and(|it| matches!(it.state, ScheduleState::Paused { .. }));
        self.paused.retain(|id| is_paused(id.uid));
        Ok(())
    }

    fn note_waits(&mut self, step: Step<'_>) {
        let (state, now) = (step.before, step.after.clock());
        self.longest_grace = self.longest_grace.max(state.failover_grace()).max(step.after.failover_grace());
        match &step.command.body {
            Operation::LeaderEpoch(_) => self.recovered_at = now,
            Operation::Tick(tick) if tick.stalled_for.0 > Span::ZERO => self.recovered_at = now,
            Operation::PauseSchedule(pause) if lets_waiting_work_run(step) => {
                self.paused.retain(|id| state.named(&pause.name).is_none_or(|it| it.uid != id.uid));
            }
            _ => {}
        }
        if step.rows.iter().any(|row| matches!(row.event, Event::Restored { .. })) {
            self.runs.retain(|id, _| step.after.firing(*id).is_some());
        }
        if ends_with_one_run(state, now) {
            self.runs.values_mut().for_each(|run| run.is_excused = true);
        }
    }

    fn add(&mut self, step: Step<'_>, id: FiringId, kind: FiringKind) {
        let policies =
            [step.before, step.after].map(|state| state.schedule(id.uid).map(|it| &it.definition.policy));
        let jitters = policies.iter().flatten().map(|policy| match policy.jitter {
            Jitter::Auto => Span::from_secs(10),
            Jitter::Fixed(max) => max,
        });
        let decided_at = step.after.clock();
        let is_excused = ends_with_one_run(step.after, decided_at)
            || policies.iter().flatten().any(|it| it.catch_up.mode == CatchUpMode::None);
        let jitter = jitters.max().unwrap_or_default();
        self.runs.insert(
            id,
            Run { kind, decided_at, jitter, has_run_as: None, had_checkpoint: false, is_excused },
        );
    }

    fn started(&self, step: Step<'_>, id: FiringId, lease: &Lease) -> Result<(), Violation> {
        // A restore only learns of an attempt that the lost cluster has started, and a ping of one that somebody else has.
        let is_elsewhere = matches!(&lease.holder, Holder::Worker(name) if name.contains("restore"));
        let Some(firing) =
            step.after.firing(id).filter(|it| it.definition.target.ping().is_none() && !is_elsewhere)
        else {
            return Ok(());
        };
        let Some(run) = self.runs.get(&id) else { return Ok(()) };
        uses_the_present_definition(step.after, firing, run, lease)?;
        if self.paused.contains(&id) {
            return Err(Violation::Pause(format!("{id:?} has started in a pause")));
        }
        // A node that could not reach the receiver has still made an attempt.
        if !run.kind.is_scheduled() || run.has_run_as.is_some() || firing.counted_attempts() > 1 {
            return Ok(());
        }
        let (now, grace) = (lease.started_at, self.longest_grace);
        if now.since(id.scheduled_at) > grace && is_excluded(step.after, &firing.definition, now) {
            return Err(Violation::Exclusion(format!("{id:?} has started inside an exclusion at {now:?}")));
        }
        let rule = firing.definition.policy.catch_up;
        let Some(window) =
            rule.window.filter(|_| rule.in_queue.0 && rule.mode != CatchUpMode::None && !run.is_excused)
        else {
            return Ok(());
        };
        // A run that is decided at the end of its window gets time to start, and a failover costs no run.
        let end = (id.scheduled_at + window).max(run.decided_at + window.min(grace)) + run.jitter;
        let end = if self.recovered_at > run.decided_at { end + grace } else { end };
        match now > end {
            true => Err(Violation::Window(format!(
                "{id:?} has started at {now:?}, after its window had ended at {end:?}"
            ))),
            false => Ok(()),
        }
    }
}

fn lets_waiting_work_run(step: Step<'_>) -> bool {
    matches!(&step.command.body, Operation::PauseSchedule(pause) if pause.waiting.0 == WaitingFirings::Run)
}

fn ends_with_one_run(state: &Machine, now: Timestamp) -> bool {
    state.windows().iter().any(|it| it.kind == MaintenanceKind::Freeze && it.run_once.0 && it.from <= now)
}

fn uses_the_present_definition(
    state: &Machine,
    firing: &Firing,
    run: &Run,
    lease: &Lease,
) -> Result<(), Violation> {
    let Some(schedule) = state.schedule(firing.id.uid) else { return Ok(()) };
    let kind = |it: &Definition| (discriminant(&it.target), it.target.is_for_every_worker());
    let is_present = firing.definition == schedule.definition && lease.revision.0 == Some(schedule.revision);
    let is_right = match &run.has_run_as {
        Some(earlier) if run.had_checkpoint => firing.definition == *earlier,
        Some(earlier) => {
            is_present || firing.checkpoint.0.is_some() || kind(earlier) != kind(&schedule.definition)
        }
        None => is_present || firing.counted_attempts() > 1,
    };
    match is_right {
        true => Ok(()),
        false => Err(Violation::Definition(format!("{:?} has started with the wrong definition", firing.id))),
    }
}

/// Only a run that a later one makes up for is skipped, or one whose window is over.
fn may_be_skipped(step: Step<'_>, id: FiringId, run: &Run, reason: SkipReason) -> Result<(), Violation> {
    let firing = step.before.firing(id);
    let is_item = firing.is_some_and(|it| it.payload.is_some() || it.timer.0.is_some());
    let expects_ping = firing.is_some_and(|it| it.definition.target.ping().is_some());
    let is_dispensable = |definition: &Definition| {
        let rule = definition.policy.catch_up;
        let has_expired = rule.window.is_some_and(|window| id.scheduled_at + window <= step.after.clock());
        let is_one_off =
            !definition.specs.is_empty() && definition.specs.iter().all(|spec| matches!(spec, Spec::At(_)));
        let is_too_late = has_expired || rule.mode == CatchUpMode::None && reason != SkipReason::PausedGap;
        is_too_late || !is_one_off && rule.mode != CatchUpMode::All || definition.target.ping().is_some()
    };
    let is_allowed = match run.kind {
        FiringKind::Scheduled | FiringKind::CatchUp => {
            expects_ping || definitions(step, id.uid).any(is_dispensable)
        }
        FiringKind::FollowUp(_) => reason != SkipReason::PausedGap,
        _ => false,
    };
    match is_allowed && !is_item {
        true => Ok(()),
        false => Err(Violation::Loss(format!("{id:?} was skipped, and nothing makes up for it"))),
    }
}

fn definitions(step: Step<'_>, uid: ScheduleUid) -> impl Iterator<Item = &Definition> {
    [step.before, step.after].into_iter().filter_map(move |state| Some(&*state.schedule(uid)?.definition))
}

/// Exclusions count in whole seconds.
fn is_excluded(state: &Machine, definition: &Definition, at: Timestamp) -> bool {
    let second = Timestamp::from_millis(at.as_millis() / 1_000 * 1_000);
    let covers = |exclusion: &Exclusion, spec: &Spec| {
        let (calendar, own) = match exclusion {
            Exclusion::Cron(cron) => return Some(Cron::parse(cron).ok()?.excludes(at)),
            Exclusion::Dates { dates, time_zone } => {
                (Calendar { dates: dates.to_vec(), ..Calendar::default() }, time_zone)
            }
            Exclusion::Calendar { name, time_zone } => {
                (Calendar::clone(&state.calendar(name)?.calendar), time_zone)
            }
        };
        let calendar = Calendar { time_zone: own.clone().or(calendar.time_zone), ..calendar };
        let resolved = calendar.resolve(spec.time_zone()).ok()?;
        Some(resolved.excludes(at) && resolved.excludes(second))
    };
    definition.specs.iter().any(|spec| definition.exclude.iter().any(|it| covers(it, spec) == Some(true)))
}
