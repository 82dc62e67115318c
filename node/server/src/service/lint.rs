//! Warnings for definitions that are valid, but probably not what the user wants.

pub(super) mod after;
pub(super) mod exclusions;

use campanile_core::cron::{CronWarning, timestamp_text};
use campanile_core::definition::{Definition, Jitter, Target};
use campanile_core::occurrences::{Occurrences, ParseCache, SearchBudget};
use campanile_core::schedule::{Schedule, ScheduleState};
use campanile_core::spec::{Exclusion, Spec};
use campanile_core::state::MachineState;
use campanile_core::time::{Span, Timestamp};

use crate::planners::MAX_SEARCH_UNITS;
use campanile_api::backup::Destination;
use campanile_api::schedule::Warning;

/// How far ahead exclusions are checked: 365 days.
const HORIZON: Span = Span::from_secs(365 * 86_400);
/// Number of occurrences between which the shortest interval is searched.
const DISTANCES: usize = 24;

/// Returns the warnings for each cron pattern and recurrence rule.
pub(super) fn of_specs(specs: &[Spec], texts: &mut ParseCache, now: Timestamp) -> Vec<Warning> {
    let mut warnings = Vec::new();
    for (place, spec) in specs.iter().enumerate() {
        let (field, found) = match spec {
            Spec::Cron(cron) => ("cron", texts.cron(cron).map(|cron| cron.warnings(now))),
            Spec::RRule(rule) => ("rrule", texts.rule(rule).map(|rule| rule.warnings(now))),
            Spec::Every { .. } | Spec::At(_) => continue,
        };
        let warning =
            |found: CronWarning| warning(found.code, &format!("/specs/{place}/{field}"), found.message);
        warnings.extend(found.unwrap_or_default().into_iter().map(warning));
    }
    warnings
}

/// Returns the warnings for a whole definition. `bare` has the occurrences without exclusions. Slow.
pub(super) fn of_parts(
    definition: &Definition,
    current: Option<&Schedule>,
    series: &Occurrences,
    bare: Option<&Occurrences>,
    now: Timestamp,
) -> Vec<Warning> {
    // All of them are about scheduled times.
    if definition.specs.is_empty() {
        return Vec::new();
    }
    [
        nothing_to_come(series, current, now).filter(|_| !runs_now(definition, current, now)),
        bare.and_then(|bare| all_excluded(bare, series, now)),
        cut_jitter(definition.policy.jitter, series, now),
        used_up(definition, current),
    ]
    .into_iter()
    .flatten()
    .collect()
}

/// Warns of an interval whose job runs elsewhere. That job has its own phase, which the times of the interval do not follow.
pub(super) fn of_ping(definition: &Definition) -> Option<Warning> {
    let grace = definition.target.ping()?.grace;
    let place = definition.specs.iter().position(
        |spec| matches!(spec, Spec::Every { every, anchor } if *every > grace && *anchor == Timestamp::EPOCH),
    )?;
    let message = format!(
        "a ping must come within {grace} after each of these times; for a job at any phase, leave out specs and set \
         expect_success_within"
    );
    Some(warning("ping_phase", &format!("/specs/{place}/every"), message))
}

/// Warns if this node lacks the folder of a backup, which would otherwise show only at its first run. Only a new target
/// is checked, so that reading a schedule never waits for a disk.
pub(super) fn of_backup(current: Option<&Schedule>, definition: &Definition) -> Option<Warning> {
    let is_new = current.is_none_or(|current| current.definition.target != definition.target);
    let (Target::Backup(backup, _), true) = (&definition.target, is_new) else { return None };
    let Ok(Destination::Directory(directory)) = Destination::parse(&backup.to) else { return None };
    let message =
        || format!("this node has no folder {}: create it on all nodes, or the backups fail", backup.to);
    (!directory.is_dir()).then(|| warning("no_such_folder", "/target/backup/to", message()))
}

/// Warns if the schedule stays paused after the change.
pub(super) fn of_change(current: Option<&Schedule>, definition: &Definition) -> Option<Warning> {
    let current = current.filter(|current| !definition.paused && current.is_paused_after(definition))?;
    match &current.state {
        ScheduleState::Paused { until: None, .. } => Some(warning(
            "stays_paused",
            "",
            "the schedule stays paused: nothing runs until it is resumed".into(),
        )),
        ScheduleState::Paused { until: Some(until), .. } => Some(warning(
            "stays_paused",
            "",
            format!("the schedule stays paused until {}", timestamp_text(*until)),
        )),
        ScheduleState::Active | ScheduleState::Errored { .. } | ScheduleState::Finished => None,
    }
}

/// Warns if a follow-up or upstream schedule does not exist. It may be created later, or its name may be misspelt.
pub(super) fn of_actions<'a>(
    state: &'a MachineState,
    definition: &'a Definition,
) -> impl Iterator<Item = Warning> + 'a {
    let actions = definition.actions_with_pointers();
    let triggered = actions.filter_map(|(pointer, action)| {
        Some((format!("{pointer}/schedule"), action.schedule()?, "no follow-up runs"))
    });
    let triggered = triggered.filter(|(_, name, _)| state.follower_named(name).is_none());
    let upstream = definition.upstream().iter().filter(|name| state.named(name).is_none());
    triggered.chain(upstream.map(|name| ("/after".to_owned(), name, "this one does not run"))).map(
        |(pointer, name, effect)| {
            warning(
                "no_such_schedule",
                &pointer,
                format!("there is no schedule {name}: {effect} until it exists"),
            )
        },
    )
}

/// Warns about calendars whose dates and spans are all in the past.
pub(super) fn of_calendars(state: &MachineState, definition: &Definition, now: Timestamp) -> Vec<Warning> {
    let expired = |(place, exclusion): (usize, &Exclusion)| {
        let name = exclusion.calendar()?;
        let calendar = &state.calendar(name)?.calendar;
        let has_entries = !calendar.dates.is_empty() || !calendar.spans.is_empty();
        (has_entries && matches!(calendar.remaining(now), ([], []))).then(|| {
            let message =
                format!("all of the calendar {name} is in the past, so it excludes nothing; put a newer one");
            warning("calendar_expired", &format!("/exclude/{place}/calendar"), message)
        })
    };
    definition.exclude.iter().enumerate().filter_map(expired).collect()
}

/// Warns that a list of scheduled times is incomplete.
pub(super) fn cut_short(shown: usize) -> Warning {
    let message =
        format!("the search for scheduled times took too long: {shown} are shown, and there may be more");
    warning("cut_short", "", message)
}

fn nothing_to_come(series: &Occurrences, current: Option<&Schedule>, now: Timestamp) -> Option<Warning> {
    // A finished schedule never has future times. Its state already says so.
    let is_news = current.is_none_or(|current| current.state != ScheduleState::Finished);
    (is_news && series.next(now).is_none()).then(|| {
        warning(
            "nothing_to_come",
            "/specs",
            "there are no future scheduled times: the schedule finishes at once".into(),
        )
    })
}

/// Returns true for a one-off whose time has come, and that fires at once.
fn runs_now(definition: &Definition, current: Option<&Schedule>, now: Timestamp) -> bool {
    let [Spec::At(at)] = &*definition.specs else { return false };
    match current {
        Some(current) => current.next_at == Some(*at),
        None => definition.policy.catch_up.window.is_none_or(|window| *at + window >= now),
    }
}

/// Warns if the exclusions remove every scheduled time within a year, and there would be some without them.
pub(super) fn all_excluded(without: &Occurrences, series: &Occurrences, now: Timestamp) -> Option<Warning> {
    let within = |series: &Occurrences| series.next(now).is_some_and(|next| next.at <= now + HORIZON);
    (within(without) && !within(series)).then(|| {
        let message = match series.next(now) {
            Some(next) => {
                format!(
                    "the exclusions leave out everything for a year; the next run is {}",
                    timestamp_text(next.at)
                )
            }
            None => "the exclusions leave out everything".into(),
        };
        warning("all_excluded", "/exclude", message)
    })
}

fn cut_jitter(jitter: Jitter, series: &Occurrences, now: Timestamp) -> Option<Warning> {
    let Jitter::Fixed(most) = jitter else { return None };
    if most == Span::ZERO {
        return None;
    }
    // A long search means that occurrences are years apart. Jitter is never that long.
    let work = SearchBudget::up_to(MAX_SEARCH_UNITS / 10);
    let next = |after: Timestamp| {
        let (_, found) = (!work.is_over()).then(|| series.next_of(after, &work))??;
        Some(found.at)
    };
    let instants: Vec<Timestamp> =
        std::iter::successors(next(now), |last| next(*last)).take(DISTANCES).collect();
    let shortest = instants.windows(2).map(|pair| pair[1].since(pair[0])).min()?;
    (most >= shortest).then(|| {
        let message = format!(
            "a jitter of {most} is shortened where the next scheduled time is closer, down to {shortest}"
        );
        warning("jitter_cut", "/jitter", message)
    })
}

fn used_up(definition: &Definition, current: Option<&Schedule>) -> Option<Warning> {
    let (most, fired) = (definition.max_firings?, current?.fired);
    (fired >= most).then(|| {
        let message =
            format!("the schedule has run {fired} times, so max_firings = {most} allows no more runs");
        warning("max_firings_used", "/max_firings", message)
    })
}

pub(super) fn warning(code: &str, pointer: &str, message: String) -> Warning {
    Warning { code: code.to_owned(), pointer: pointer.to_owned(), message }
}
