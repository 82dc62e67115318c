//! Plans the operations of users on schedules. Each plan includes the decision for everything that is due before it. In
//! a set of schedules, each is planned as if it were alone.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::{FiringOverrides, Planner};
use crate::machine::command::{
    BulkApply, Decision, DeleteSchedule, Operation, PauseSchedule, Precondition, PutSchedule, RequestMeta,
    ResumeSchedule, StageSchedules, Trigger, WaitingFirings,
};
use crate::model::definition::{Definition, ScheduleName};
use crate::model::resource::ResourceId;
use crate::model::schedule::Schedule;
use crate::primitives::format::{Gate, Since};
use crate::primitives::id::{LogIndex, ScheduleUid};
use crate::primitives::time::{Span, Timestamp};
use crate::recurrence::occurrences::SpecError;
use crate::recurrence::spec::{RECENT, Spec};
use crate::state::MachineState;
use crate::state::staged_sets::{StagedPart, StagedSchedule};

/// The target of a user's write.
#[derive(Debug, Clone)]
pub struct WriteTarget {
    pub name: ScheduleName,
    pub condition: Precondition,
    pub request: RequestMeta,
}

/// The options of a pause.
#[derive(Debug, Clone, Default)]
pub struct PauseOptions {
    /// A human-readable reason.
    pub note: Box<str>,
    /// When the schedule resumes automatically.
    pub until: Option<Timestamp>,
    /// Whether it replaces a pause that is open or ends later.
    pub replace: bool,
    /// What happens to the firings that wait.
    pub waiting: WaitingFirings,
}

/// The time from which a resumed schedule continues.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum ResumeFrom {
    /// From now. Times in the pause are skipped.
    #[default]
    Now,
    /// From the watermark, with the catch-up rule.
    Mark,
}

impl Planner {
    /// Plans to create or replace a schedule.
    /// Fails if a spec cannot be evaluated.
    pub fn put(
        &mut self,
        state: &MachineState,
        at: Timestamp,
        wanted: WriteTarget,
        definition: Arc<Definition>,
    ) -> Result<Operation, SpecError> {
        self.put_schedule(state, at, wanted, definition).map(Operation::PutSchedule)
    }

    fn put_schedule(
        &mut self,
        state: &MachineState,
        at: Timestamp,
        wanted: WriteTarget,
        definition: Arc<Definition>,
    ) -> Result<PutSchedule, SpecError> {
        let schedule = state.named(&wanted.name);
        let since = match schedule {
            None => self.since(&definition, at),
            Some(schedule) => at.max(schedule.watermark),
        };
        let next_at = self.series(state, &definition)?.next(since).map(|occurrence| occurrence.at);
        Ok(PutSchedule {
            seen: schedule.map(|schedule| schedule.seen()),
            before: schedule.and_then(|schedule| {
                self.decide_before(state, schedule, at).or_else(|| self.paused_times(state, schedule, at))
            }),
            name: wanted.name,
            definition,
            condition: wanted.condition,
            since,
            next_at,
            rules_at: state.rules_at(),
            request: wanted.request,
        })
    }

    pub fn delete(&mut self, state: &MachineState, at: Timestamp, wanted: WriteTarget) -> Operation {
        Operation::DeleteSchedule(self.delete_schedule(state, at, wanted))
    }

    fn delete_schedule(
        &mut self,
        state: &MachineState,
        at: Timestamp,
        wanted: WriteTarget,
    ) -> DeleteSchedule {
        let schedule = state.named(&wanted.name);
        DeleteSchedule {
            seen: schedule.map(|schedule| schedule.seen()),
            before: schedule.and_then(|schedule| self.decide_before(state, schedule, at)),
            name: wanted.name,
            condition: wanted.condition,
            request: wanted.request,
        }
    }

    pub fn pause(
        &mut self,
        state: &MachineState,
        at: Timestamp,
        wanted: WriteTarget,
        options: PauseOptions,
    ) -> Operation {
        let schedule = state.named(&wanted.name);
        Operation::PauseSchedule(PauseSchedule {
            seen: schedule.map(|schedule| schedule.seen()),
            before: schedule.and_then(|schedule| self.decide_before(state, schedule, at)),
            name: wanted.name,
            note: options.note,
            until: options.until,
            waiting: Since(match options.waiting {
                WaitingFirings::Auto(_) if !state.has(Gate::PauseStopsWaiting) => WaitingFirings::Run,
                chosen => chosen,
            }),
            replace: Since(options.replace),
            request: wanted.request,
        })
    }

    pub fn resume(
        &mut self,
        state: &MachineState,
        at: Timestamp,
        wanted: WriteTarget,
        from: ResumeFrom,
    ) -> Operation {
        let schedule = state.named(&wanted.name);
        let decision = schedule.filter(|schedule| !schedule.is_active()).map(|schedule| match from {
            ResumeFrom::Now => self.skip_pause(state, schedule, at),
            ResumeFrom::Mark => self.decide(state, schedule, at),
        });
        Operation::ResumeSchedule(ResumeSchedule {
            seen: schedule.map(|schedule| schedule.seen()),
            decision,
            name: wanted.name,
            request: wanted.request,
        })
    }

    /// Plans to fire a schedule once, now. Returns `None` if this millisecond is a scheduled time or used by
    /// another trigger. Then the caller must try again a millisecond later.
    pub fn trigger(
        &mut self,
        state: &MachineState,
        at: Timestamp,
        wanted: WriteTarget,
        FiringOverrides { payload, overlap, trace }: FiringOverrides,
    ) -> Option<Operation> {
        let schedule = state.named(&wanted.name);
        if schedule.is_some_and(|schedule| self.is_taken(state, schedule, at)) {
            return None;
        }
        Some(Operation::Trigger(Trigger {
            seen: schedule.map(|schedule| schedule.seen()),
            name: wanted.name,
            scheduled_at: at,
            payload,
            overlap,
            period: Since(schedule.and_then(|schedule| self.runs_for(state, schedule, at, &[]).period)),
            trace: Since(trace),
            request: wanted.request,
        }))
    }

    /// Returns true if `at` is a scheduled time or used by another firing. A spec that cannot be evaluated
    /// has no scheduled times.
    pub(super) fn is_taken(&mut self, state: &MachineState, schedule: &Schedule, at: Timestamp) -> bool {
        let scheduled_at = self.guarded(schedule, |planner, schedule| {
            planner.series_of(state, schedule).map(|series| series.contains(at))
        });
        scheduled_at.unwrap_or(false) || at <= schedule.manual_time_after(at)
    }

    fn decide_before(
        &mut self,
        state: &MachineState,
        schedule: &Schedule,
        at: Timestamp,
    ) -> Option<Decision> {
        schedule.is_active().then(|| self.decide(state, schedule, at))
    }

    /// Returns the decision that skips the times of a pause so far, for an edit that would lose them.
    fn paused_times(&mut self, state: &MachineState, schedule: &Schedule, at: Timestamp) -> Option<Decision> {
        // The time of a fixed delay is not lost, because it follows from the last end.
        let decision = schedule.is_paused().then(|| match schedule.definition.fixed_delay() {
            Some(_) => Decision {
                mark: at.max(schedule.watermark),
                ..Decision::nothing_due(schedule, state.rules_at())
            },
            None => self.skip_pause(state, schedule, at),
        })?;
        decision.error.is_none().then_some(decision)
    }

    /// Returns the first watermark of a new schedule. This is now, or just before the first past `at` spec that still fires.
    fn since(&self, definition: &Definition, at: Timestamp) -> Timestamp {
        let past =
            definition.single_times().filter(|time| *time <= at && self.reaches(definition, *time, at));
        past.min().map_or(at, |first| first - Span::from_millis(1))
    }

    /// Returns true if the time of an `at` spec would still fire: it is in the future, or within the catch-up window or the
    /// failover grace. Beside other specs, whose times since then fire too, it must be [recent](RECENT).
    pub fn reaches(&self, definition: &Definition, scheduled_at: Timestamp, now: Timestamp) -> bool {
        // The rule as it is written counts, because a one-off time that is stored runs however late it is.
        let reached = scheduled_at + self.options.failover_grace >= now
            || definition.policy.catch_up.reach().is_none_or(|reach| scheduled_at + reach >= now);
        scheduled_at > now || reached && (definition.specs.len() == 1 || scheduled_at + RECENT >= now)
    }
}

/// A set of schedules to write.
#[derive(Debug, Clone)]
pub struct BulkWrite {
    pub puts: Vec<(ScheduleName, Arc<Definition>)>,
    pub prunes: Vec<ScheduleName>,
    /// The present names of the schedules in `puts` that are renamed, by their new names.
    pub renamed_from: BTreeMap<ScheduleName, ScheduleName>,
    pub pruned_resources: Vec<ResourceId>,
    pub request: RequestMeta,
}

impl Planner {
    /// Plans one command that puts and deletes a set of schedules.
    /// Fails with the index of the first definition that cannot be evaluated, and the reason.
    pub fn apply(
        &mut self,
        state: &MachineState,
        at: Timestamp,
        wanted: BulkWrite,
    ) -> Result<Operation, (usize, SpecError)> {
        // Only the set has an idempotency key. Its parts are never retried alone.
        let request = RequestMeta { origin: None, by: wanted.request.by.clone(), key: None };
        let part = |name| WriteTarget { name, condition: Precondition::None, request: request.clone() };
        let mut puts = Vec::with_capacity(wanted.puts.len());
        for (index, (name, definition)) in wanted.puts.into_iter().enumerate() {
            let present = wanted.renamed_from.get(&name).unwrap_or(&name).clone();
            let put =
                self.put_schedule(state, at, part(present), definition).map_err(|error| (index, error))?;
            puts.push(PutSchedule { name, ..put });
        }
        let prunes: Vec<DeleteSchedule> =
            wanted.prunes.into_iter().map(|name| self.delete_schedule(state, at, part(name))).collect();
        let renames = Since(wanted.renamed_from.into_iter().map(|(to, from)| (from, to)).collect());
        let pruned_resources = Since(wanted.pruned_resources);
        Ok(Operation::BulkApply(BulkApply {
            puts,
            prunes,
            renames,
            pruned_resources,
            request: wanted.request,
        }))
    }

    /// Plans a command that stores one part of a set. `set` is the log index of the first part; `None` starts
    /// a new set.
    /// Fails as [`Planner::apply`] does.
    pub fn stage(
        &mut self,
        state: &MachineState,
        at: Timestamp,
        set: Option<LogIndex>,
        puts: Vec<(ScheduleName, Arc<Definition>)>,
        renamed_from: &BTreeMap<ScheduleName, ScheduleName>,
        prunes: Vec<ScheduleUid>,
    ) -> Result<Operation, (usize, SpecError)> {
        let mut staged = Vec::with_capacity(puts.len());
        for (index, (name, definition)) in puts.into_iter().enumerate() {
            let series = self.series(state, &definition).map_err(|error| (index, error))?;
            let next_at = match *definition.specs {
                // A staged schedule begins before its only time, however old. A tick then records that it is too late.
                [Spec::At(only)] if only <= at => Some(only),
                // Ignores the watermark of a stored schedule, which can be deleted or rewound before the set is
                // applied.
                _ => series.next(self.since(&definition, at)).map(|occurrence| occurrence.at),
            };
            let renamed_from = Since(renamed_from.get(&name).cloned());
            let stored = state.named(renamed_from.0.as_ref().unwrap_or(&name));
            let paused_times = Since(stored.and_then(|it| self.paused_times(state, it, at)).map(Box::new));
            staged.push(StagedSchedule { name, definition, next_at, paused_times, renamed_from });
        }
        let part = StagedPart { rules_at: state.rules_at(), puts: staged, prunes, timers: Since::default() };
        Ok(Operation::StageSchedules(StageSchedules { set, part: Arc::new(part) }))
    }
}
