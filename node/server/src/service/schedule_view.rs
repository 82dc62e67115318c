//! Builds the API view of schedules and previews: description, next scheduled times, warnings and active runs.
//!
//! This node evaluates time zones and cron patterns with its own time zone data. `next_at` and the watermark are the
//! values that the cluster decided.

use std::sync::Arc;
use std::time::Duration;

use campanile_api::after::PeriodStatus;
use campanile_api::health::Health;
use campanile_api::hold::Hold;
use campanile_api::maintenance::Maintenance;
use campanile_api::preview::{Preview, PreviewParams, UpcomingRun, UpcomingRuns};
use campanile_api::problem::{Code, Problem};
use campanile_api::schedule::{LastFiring, Schedule as Shown, ScheduleStatus, state_name};
use campanile_api::time::Rfc3339;
use campanile_core::machine::Machine;
use campanile_core::model::definition::Definition;
use campanile_core::model::describe;
use campanile_core::model::firing::Phase;
use campanile_core::model::maintenance::MaintenanceKind;
use campanile_core::model::schedule::{Schedule, ScheduleState};
use campanile_core::plan::Forecast;
use campanile_core::primitives::id::ScheduleUid;
use campanile_core::primitives::time::Timestamp;
use campanile_core::query::health::{self, Condition, HealthContext, Reason};
use campanile_core::query::hold;
use campanile_core::recurrence::occurrences::{Occurrences, ParseCache, SearchBudget};
use campanile_core::recurrence::spec::Exclusion;
use campanile_core::state::MachineState;

use super::Service;
use crate::history::{NamespaceFilter, pending};
use crate::reports::health::detail;
use crate::reports::upcoming::hold_at;
use campanile_api::lint;
use campanile_api::times::MAX_SEARCH_UNITS;
use campanile_api::times::cannot_evaluate;

/// Number of next scheduled times in the view of one schedule.
const NEXT_SHOWN: usize = 5;
/// Maximum number of active runs that are counted as running or waiting. Further ones count as waiting.
const LIVE_SHOWN: usize = 1000;
/// Maximum number of workers in each list of a status.
const WORKERS_SHOWN: usize = 20;

/// Maximum time for building the view of a schedule after a write.
const VIEW_TIMEOUT: Duration = Duration::from_secs(2);

/// How much of a schedule the view contains.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Detail {
    /// Everything. For a single schedule.
    Full,
    /// Only what is cheap to compute. For lists.
    Summary,
}

impl Service {
    /// Returns a schedule with its status.
    pub fn view(&self, machine: &Machine, schedule: &Schedule, level: Detail) -> Shown {
        let text = self.planners.english(&schedule.definition);
        // A definition that cannot be evaluated has the state `errored`, with a note that gives the reason.
        let series = match level {
            Detail::Full => self.series(machine, &schedule.definition).ok(),
            Detail::Summary => None,
        };
        let warnings = (level == Detail::Full).then(|| {
            let series_warnings = |series| {
                self.warnings(
                    machine,
                    Some(schedule),
                    &schedule.definition,
                    series,
                    &lint::DefinitionSet::new(),
                )
            };
            let found = series.as_ref().map(series_warnings).unwrap_or_default();
            let calendars = lint::check_calendars(machine, &schedule.definition, self.now());
            found
                .into_iter()
                .chain(lint::check_references(machine, &schedule.definition, |_| false))
                .chain(calendars)
                .collect()
        });
        let (note, until) = match &schedule.state {
            ScheduleState::Active | ScheduleState::Finished => (None, None),
            ScheduleState::Paused { note, until } => (Some(note), *until),
            ScheduleState::Errored { reason } => (Some(reason), None),
        };
        let live = || machine.live_firings_of(schedule.uid);
        let running =
            live().take(LIVE_SHOWN).filter(|firing| matches!(firing.phase, Phase::Running(_))).count();
        let running = u32::try_from(running).unwrap_or(u32::MAX);
        let held = if schedule.is_active() {
            0
        } else {
            live().filter(|firing| firing.is_on_hold.0 && firing.lease().is_none()).count()
        };
        let (now, roster) = (self.now().max(machine.clock()), machine.roster());
        let waiting_since = pending::waiting_since(machine, schedule, now);
        let away = roster.away_for(schedule).filter(|_| schedule.needs_workers());
        let timers = machine.timers_of(schedule.uid);
        let window = |kind| {
            machine.windows().of(kind, schedule, now).map(|window| Box::new(Maintenance::of(window, now)))
        };
        let context = self.health_context(machine);
        let condition = health::evaluate(context, schedule);
        let detail =
            condition.as_ref().map(|condition| detail(&self.history, machine, context, schedule, condition));
        let error = condition.as_ref().and_then(|condition| self.failure_line(machine, condition));
        let waits = self.history.waits(machine, now);
        let paused_worker =
            condition.as_ref().and_then(|condition| waits.to_resume(schedule, condition.reason));
        let status = ScheduleStatus {
            health: Some(Box::new(
                Health { error, ..Health::of(condition.as_ref(), detail) }
                    .with_paused_worker(paused_worker, &schedule.definition),
            )),
            state: state_name(&schedule.state).into(),
            note: note.filter(|note| !note.is_empty()).map(|note| note.to_string()),
            until: until.map(Rfc3339),
            next: next_times(machine, schedule, series.as_ref()),
            watermark: Rfc3339(schedule.watermark),
            text,
            last: schedule.newest_outcomes().next().map(|outcome| LastFiring::of(schedule, outcome)),
            recent: Vec::new(),
            last_success_at: schedule.last_success_at().map(Rfc3339),
            missing_since: machine.missing_since(schedule).map(|at| Rfc3339(at.min(now))),
            succeeded_for: schedule.succeeded_for().map(Rfc3339),
            fired: schedule.fired,
            running,
            queued: schedule.unfinished.saturating_sub(schedule.held).saturating_sub(running),
            waiting: schedule.held,
            held: u32::try_from(held).ok().filter(|held| *held > 0),
            timers: timers.map(|set| set.len() as u64),
            next_timer_at: timers.and_then(|set| set.first()).map(|timer| Rfc3339(timer.at)),
            waiting_since: waiting_since.map(Rfc3339),
            waiting_reason: waiting_since.and_then(|_| Some(waits.of_schedule(schedule)?.text)),
            freeze: window(MaintenanceKind::Freeze),
            silence: window(MaintenanceKind::Silence),
            holds: hold::planned(machine, schedule)
                .filter(|hold| hold.until() > now)
                .map(|hold| Hold::of(hold, &schedule.definition))
                .collect(),
            dependents: match level {
                Detail::Full => dependents(machine, schedule, |other| other == schedule.name.namespace()),
                Detail::Summary => Vec::new(),
            },
            period: machine
                .joins()
                .of(schedule.uid)
                .next_back()
                .filter(|_| !schedule.definition.upstream().is_empty())
                .map(|join| PeriodStatus::of(join, &schedule.definition)),
            away_workers: away.take(WORKERS_SHOWN).map(ToString::to_string).collect(),
            failing_workers: roster
                .failures_of(schedule.uid)
                .take(WORKERS_SHOWN)
                .map(|(name, _)| name.to_string())
                .collect(),
            consecutive_failures: schedule.consecutive_failures,
            next_after_run: schedule.is_active()
                && schedule.next_at.is_none()
                && schedule.definition.fixed_delay().is_some(),
            warnings,
            queue_warnings: Vec::new(),
        };
        Shown::of(schedule, status)
    }

    /// Returns the error line of the schedule's own firing, if its failure is the cause of the condition. Ignores a
    /// ledger error, because the rest of the view is still useful.
    fn failure_line(&self, machine: &Machine, condition: &Condition) -> Option<String> {
        let is_failure = matches!(condition.reason, Reason::Failed | Reason::PausedByRule | Reason::Retrying);
        self.history.firing(machine, condition.firing.filter(|_| is_failure)?).ok()??.error
    }

    /// Returns the state, the time and the grace period with which this node evaluates health.
    pub fn health_context<'a>(&self, machine: &'a Machine) -> HealthContext<'a> {
        let grace_period =
            self.notifier.as_ref().map_or(health::GRACE_PERIOD, |notifier| notifier.pace.grace_period);
        HealthContext { state: machine, now: self.now().max(machine.clock()), grace_period }
    }

    /// Returns the occurrences of a definition with the current calendars.
    ///
    /// Fails with `invalid_schedule` if this node's time zone data cannot evaluate it.
    pub(super) fn series(&self, machine: &Machine, definition: &Definition) -> Result<Occurrences, Problem> {
        self.planners
            .with(|planner| planner.series(machine, definition))
            .map_err(|bad| cannot_evaluate(&bad, &definition.specs, &definition.exclude))
    }

    /// Returns the view of a schedule after a write. Returns `None` after 2 seconds, so that a committed write is
    /// always answered.
    pub async fn show_written(self: &Arc<Self>, schedule: Arc<Schedule>) -> Option<Shown> {
        let (machine, is_short) = (self.cluster_handle().state(), schedule.definition.has_frequent_times());
        let written = schedule.clone();
        let shown =
            self.run_for_write(is_short, move |service| Ok(service.view(&machine, &schedule, Detail::Full)));
        let mut shown = tokio::time::timeout(VIEW_TIMEOUT, shown).await.ok()?.ok()?;
        let active = written.is_active().then_some((&written.name, &*written.definition));
        shown.status.queue_warnings = self.worker_warnings(Vec::from_iter(active)).await;
        Some(shown)
    }

    /// Returns the next scheduled times after `after`, with their daylight saving shifts and holds. Slow.
    ///
    /// Fails with `invalid_schedule` if this node's time zone data cannot evaluate it.
    pub fn next(
        &self,
        machine: &Machine,
        schedule: &Schedule,
        after: Timestamp,
        count: usize,
    ) -> Result<UpcomingRuns, Problem> {
        let definition = &*schedule.definition;
        let known = definition.fixed_delay().map(|_| definition.only_at(machine.fixed_delay_due(schedule)));
        let specs = &known.as_ref().unwrap_or(definition).specs;
        let series = self.series(machine, known.as_ref().unwrap_or(definition))?;
        let (mut items, is_truncated) =
            UpcomingRun::list(&series, specs, after, count, &SearchBudget::up_to(MAX_SEARCH_UNITS));
        let now = self.now();
        let mut forecast = Forecast::of(machine, schedule, &series, self.planners.options);
        for run in items.iter_mut().filter(|run| run.scheduled_at.0 >= now) {
            run.hold = hold_at(machine, schedule, &mut forecast, run.scheduled_at.0);
        }
        let warnings = is_truncated.then(|| lint::cut_short(items.len())).into_iter().collect();
        let text = self.planners.english(definition);
        Ok(UpcomingRuns { items, text, warnings })
    }

    /// Previews specs with the current calendars. Slow.
    pub fn preview(
        &self,
        machine: &Machine,
        user: &NamespaceFilter,
        query: &PreviewParams,
    ) -> Result<Preview, Problem> {
        // The scheduled times would show the dates of a calendar.
        let mut calendars = query.exclude.iter().filter_map(Exclusion::calendar);
        if let Some(name) = calendars.find(|name| !user.sees_calendar(machine, name)) {
            return Err(Problem::new(
                Code::Forbidden,
                format!("the calendar {name} belongs to another namespace"),
            ));
        }
        let now = self.now();
        // Use a separate cache, so that previews do not evict the patterns of real schedules.
        let mut cache = ParseCache::default();
        let PreviewParams { specs, exclude, window, .. } = query;
        let state: &MachineState = machine;
        let series = Occurrences::from_specs(specs, exclude, *window, state, &mut cache)
            .map_err(|bad| cannot_evaluate(&bad, specs, exclude))?;
        let after = query.after.unwrap_or(now);
        let (next, is_truncated) =
            UpcomingRun::list(&series, specs, after, query.count, &SearchBudget::up_to(MAX_SEARCH_UNITS));
        let mut found = lint::check_specs(specs, &mut cache, now);
        if next.is_empty() && !is_truncated && !exclude.is_empty() {
            let message = "the exclusions leave out everything".to_owned();
            let bare = Occurrences::from_specs(specs, &[], *window, state, &mut cache);
            let covered = bare.is_ok_and(|bare| bare.next(after).is_some());
            found.extend(covered.then(|| lint::warning("all_excluded", "/exclude", message)));
        }
        found.extend(is_truncated.then(|| lint::cut_short(next.len())));
        Ok(Preview {
            text: describe::describe(specs, exclude, &mut cache)
                + describe::describe_moves(window.if_excluded.0),
            next,
            warnings: found,
        })
    }
}

/// Returns the schedules that run after this one, in the namespaces that the reader can see.
pub(crate) fn dependents(
    machine: &Machine,
    schedule: &Schedule,
    can_see: impl Fn(&str) -> bool,
) -> Vec<String> {
    let all = machine.joins().dependents(&schedule.name).filter_map(|uid| machine.schedule(uid));
    all.filter(|it| can_see(it.name.namespace())).map(|it| it.name.to_string()).collect()
}

/// Adds the last results to the view of a schedule.
pub(crate) fn add_recent(machine: &Machine, shown: &mut Shown) {
    if let Some(schedule) = shown.uid.parse().ok().and_then(|uid| machine.schedule(ScheduleUid(uid))) {
        shown.status.recent =
            schedule.newest_outcomes().map(|outcome| LastFiring::of(schedule, outcome)).collect();
    }
}

/// Returns the next scheduled time of an active schedule. It is in the past while a freeze keeps it undecided.
pub(super) fn next_time(machine: &Machine, schedule: &Schedule) -> Option<Timestamp> {
    machine.first_undecided(schedule).filter(|at| *at != Timestamp::NEVER && schedule.is_active())
}

/// Returns the next scheduled times of an active schedule. The first one is what the cluster decided. The others are
/// from `series`, if it is given.
pub(super) fn next_times(
    machine: &Machine,
    schedule: &Schedule,
    series: Option<&Occurrences>,
) -> Vec<Rfc3339> {
    let Some(first) = next_time(machine, schedule) else { return Vec::new() };
    let mut next = vec![Rfc3339(first)];
    if let Some(series) = series {
        let left = schedule.definition.max_firings.map_or(NEXT_SHOWN, |max| {
            usize::try_from(max.saturating_sub(schedule.fired)).unwrap_or(NEXT_SHOWN).min(NEXT_SHOWN)
        });
        let later = std::iter::successors(series.next(first), |occurrence| series.next(occurrence.at));
        next.extend(later.take(left.saturating_sub(1)).map(|occurrence| Rfc3339(occurrence.at)));
    }
    next
}
