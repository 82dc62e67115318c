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
use campanile_core::definition::Definition;
use campanile_core::describe;
use campanile_core::firing::Phase;
use campanile_core::health::{self, Judge, Reason, Trouble};
use campanile_core::hold;
use campanile_core::id::ScheduleUid;
use campanile_core::machine::Machine;
use campanile_core::maintenance::MaintenanceKind;
use campanile_core::occurrences::{Occurrences, ParseCache, SearchBudget};
use campanile_core::schedule::{Schedule, ScheduleState};
use campanile_core::spec::Spec;
use campanile_core::state::MachineState;
use campanile_core::time::Timestamp;

use super::diff::local;
use super::validate::cannot_evaluate;
use super::{Service, lint};
use crate::forecast::Forecast;
use crate::health::detail;
use crate::history::pending;
use crate::planners::MAX_SEARCH_UNITS;
use campanile_api::preview::{Preview, PreviewParams, UpcomingRun, UpcomingRuns};
use campanile_api::problem::Problem;
use campanile_api::schedule::{LastFiring, Schedule as Shown, ScheduleStatus, state_name};
use campanile_api::time::Rfc3339 as ShownInstant;

/// Number of next scheduled times in the view of one schedule.
const NEXT_SHOWN: usize = 5;
/// Maximum number of active runs that are counted as running or waiting. Further ones count as waiting.
const LIVE_SHOWN: usize = 1000;
/// Maximum number of workers in each list of a status.
const WORKERS_SHOWN: usize = 20;

/// Maximum time for building the view of a schedule after a write.
const WITHIN: Duration = Duration::from_secs(2);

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
    pub fn view(&self, machine: &Machine, schedule: &Schedule, depth: Detail) -> Shown {
        let text = self.planners.english(&schedule.definition);
        // A definition that cannot be evaluated has the state `errored`, with a note that gives the reason.
        let series = match depth {
            Detail::Full => self.series(machine, &schedule.definition).ok(),
            Detail::Summary => None,
        };
        let warnings = (depth == Detail::Full).then(|| {
            let of_series = |series| {
                self.warnings(machine, Some(schedule), &schedule.definition, series, &lint::after::Set::new())
            };
            let found = series.as_ref().map(of_series).unwrap_or_default();
            let calendars = lint::of_calendars(machine, &schedule.definition, self.now());
            found
                .into_iter()
                .chain(lint::of_actions(machine, &schedule.definition))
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
        let held = if schedule.is_active() { 0 } else { live().filter(|firing| firing.is_on_hold.0).count() };
        let (now, roster) = (self.now().max(machine.clock()), machine.roster());
        let waiting_since = pending::waiting_since(machine, schedule, now);
        let away = roster.away_for(schedule).filter(|_| schedule.needs_workers());
        let timers = machine.timers_of(schedule.uid);
        let window = |kind| {
            machine.windows().of(kind, schedule, now).map(|window| Box::new(Maintenance::of(window, now)))
        };
        let judge = self.judge(machine);
        let trouble = health::of(judge, schedule);
        let detail = trouble.as_ref().map(|trouble| detail(machine, judge, schedule, trouble));
        let error = trouble.as_ref().and_then(|trouble| self.error_of(machine, trouble));
        let status = ScheduleStatus {
            health: Some(Box::new(Health { error, ..Health::of(trouble.as_ref(), detail) })),
            state: state_name(&schedule.state).into(),
            note: note.filter(|note| !note.is_empty()).map(|note| note.to_string()),
            until: until.map(ShownInstant),
            next: next_of(machine, schedule, series.as_ref()),
            watermark: ShownInstant(schedule.watermark),
            text,
            last: schedule.newest_outcomes().next().map(|outcome| LastFiring::of(schedule, outcome)),
            recent: Vec::new(),
            last_success_at: schedule.last_success_at().map(ShownInstant),
            missing_since: machine.missing_since(schedule).map(|at| ShownInstant(at.min(now))),
            fired: schedule.fired,
            running,
            queued: schedule.unfinished.saturating_sub(schedule.held).saturating_sub(running),
            waiting: schedule.held,
            held: u32::try_from(held).ok().filter(|held| *held > 0),
            timers: timers.map(|set| set.len() as u64),
            next_timer_at: timers.and_then(|set| set.first()).map(|timer| ShownInstant(timer.at)),
            waiting_since: waiting_since.map(ShownInstant),
            waiting_reason: waiting_since.and_then(|_| pending::schedule_reason(machine, schedule, now)),
            freeze: window(MaintenanceKind::Freeze),
            silence: window(MaintenanceKind::Silence),
            holds: hold::planned(machine, schedule)
                .filter(|hold| hold.until() > now)
                .map(|hold| Hold::of(hold, &schedule.definition))
                .collect(),
            dependents: if depth == Detail::Full { dependents(machine, schedule) } else { Vec::new() },
            period: machine
                .joins()
                .of(schedule.uid)
                .next_back()
                .map(|join| PeriodStatus::of(join, &schedule.definition)),
            away_workers: away.take(WORKERS_SHOWN).map(ToString::to_string).collect(),
            failing_workers: roster
                .failures_of(schedule.uid)
                .take(WORKERS_SHOWN)
                .map(|(name, _)| name.to_string())
                .collect(),
            consecutive_failures: schedule.consecutive_failures,
            warnings,
            queue_warnings: Vec::new(),
        };
        Shown::of(schedule, status)
    }

    /// Returns the error line of the schedule's own firing, if its failure is the trouble. The rest of the view is useful
    /// also if the ledger cannot be read.
    fn error_of(&self, machine: &Machine, trouble: &Trouble) -> Option<String> {
        let is_failure = matches!(trouble.reason, Reason::Failed | Reason::PausedByRule | Reason::Retrying);
        self.history.firing(machine, trouble.firing.filter(|_| is_failure)?).ok()??.error
    }

    /// Returns the state and the time for which this node judges health now.
    pub fn judge<'a>(&self, machine: &'a Machine) -> Judge<'a> {
        let patience = self.notifier.as_ref().map_or(health::PATIENCE, |notifier| notifier.pace.patience);
        Judge { state: machine, now: self.now().max(machine.clock()), patience }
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
        let mut shown = tokio::time::timeout(WITHIN, shown).await.ok()?.ok()?;
        shown.status.queue_warnings =
            self.unserved_queues(written.definition.queues().filter(|_| written.is_active()).collect()).await;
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
        let specs = &definition.specs;
        let series = self.series(machine, definition)?;
        let (mut items, cut) = upcoming(&series, specs, after, count, &SearchBudget::up_to(MAX_SEARCH_UNITS));
        let (now, mut forecast) = (self.now(), Forecast::new(machine, schedule, &series, &self.planners));
        for run in items.iter_mut().filter(|run| run.scheduled_at.0 >= now) {
            run.hold = forecast.hold_at(run.scheduled_at.0);
        }
        let warnings = cut.then(|| lint::cut_short(items.len())).into_iter().collect();
        let text = self.planners.english(definition);
        Ok(UpcomingRuns { items, text, warnings })
    }

    /// Previews specs with the current calendars. Slow.
    pub fn preview(&self, machine: &Machine, query: &PreviewParams) -> Result<Preview, Problem> {
        let now = self.now();
        // Use a separate cache, so that previews do not evict the patterns of real schedules.
        let mut texts = ParseCache::default();
        let PreviewParams { specs, exclude, window, .. } = query;
        let state: &MachineState = machine;
        let series = Occurrences::of_specs(specs, exclude, *window, state, &mut texts)
            .map_err(|bad| cannot_evaluate(&bad, specs, exclude))?;
        let after = query.after.unwrap_or(now);
        let (next, cut) =
            upcoming(&series, specs, after, query.count, &SearchBudget::up_to(MAX_SEARCH_UNITS));
        let mut found = lint::of_specs(specs, &mut texts, now);
        if next.is_empty() && !cut && !exclude.is_empty() {
            let message = "the exclusions leave out everything".to_owned();
            let bare = Occurrences::of_specs(specs, &[], *window, state, &mut texts);
            let covered = bare.is_ok_and(|bare| bare.next(after).is_some());
            found.extend(covered.then(|| lint::warning("all_excluded", "/exclude", message)));
        }
        found.extend(cut.then(|| lint::cut_short(next.len())));
        Ok(Preview {
            text: describe::describe(specs, exclude, &mut texts)
                + describe::describe_moves(window.if_excluded.0),
            next,
            warnings: found,
        })
    }
}

/// The reader may have no access to other namespaces, so they are left out.
fn dependents(machine: &Machine, schedule: &Schedule) -> Vec<String> {
    let all = machine.joins().dependents(&schedule.name).filter_map(|uid| machine.schedule(uid));
    all.filter(|it| it.name.namespace() == schedule.name.namespace()).map(|it| it.name.to_string()).collect()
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

/// Returns the next scheduled times of an active schedule. The first one is what the cluster decided. The others are from
/// `series`, if it is given.
fn next_of(machine: &Machine, schedule: &Schedule, series: Option<&Occurrences>) -> Vec<ShownInstant> {
    let Some(first) = next_time(machine, schedule) else { return Vec::new() };
    let mut next = vec![ShownInstant(first)];
    if let Some(series) = series {
        let left = schedule.definition.max_firings.map_or(NEXT_SHOWN, |max| {
            usize::try_from(max.saturating_sub(schedule.fired)).unwrap_or(NEXT_SHOWN).min(NEXT_SHOWN)
        });
        let later = std::iter::successors(series.next(first), |occurrence| series.next(occurrence.at));
        next.extend(later.take(left.saturating_sub(1)).map(|occurrence| ShownInstant(occurrence.at)));
    }
    next
}

/// Returns the next scheduled times, each in the time zone of the first spec that produces it. The second value is true
/// if the search budget ended before `count` were found.
pub(super) fn upcoming(
    series: &Occurrences,
    specs: &[Spec],
    after: Timestamp,
    count: usize,
    work: &SearchBudget,
) -> (Vec<UpcomingRun>, bool) {
    let mut next = Vec::with_capacity(count);
    let mut after = after;
    while next.len() < count {
        if work.is_over() {
            return (next, true);
        }
        let Some((index, tick)) = series.next_of(after, work) else { break };
        after = tick.at;
        next.push(local(tick, specs, index));
    }
    (next, false)
}
