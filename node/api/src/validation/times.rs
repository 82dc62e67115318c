//! Checks that the scheduled times of a definition can be evaluated, and that they can still come.

use campanile_core::model::definition::Definition;
use campanile_core::model::schedule::Schedule;
use campanile_core::plan::Planner;
use campanile_core::primitives::time::Timestamp;
use campanile_core::recurrence::cron::meaning_in_quartz;
use campanile_core::recurrence::occurrences::{Occurrences, ParseCache, SpecError, SpecList};
use campanile_core::recurrence::spec::{Exclusion, Spec};
use campanile_core::state::MachineState;

use crate::parse_definition::reject_past_times;
use crate::problem::{Code, FieldError, Problem};

/// Search budget of one request: up to half a second if almost everything is excluded.
pub const MAX_SEARCH_UNITS: u64 = 500_000;

/// What happens to an `at` spec that can no longer fire.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum PastTimes {
    /// It is an error.
    Reject,
    /// The schedule is stored as finished, with a warning.
    Accept,
}

/// Returns every reason why the times of `definition` cannot replace those of `current` at `now`. Slow.
pub fn validate_times(
    planner: &mut Planner,
    state: &MachineState,
    now: Timestamp,
    current: Option<&Schedule>,
    definition: &Definition,
    past: PastTimes,
) -> Vec<FieldError> {
    if current.is_some_and(|current| has_same_occurrences(&current.definition, definition)) {
        // The times were validated when they were added. Times that have passed since then do not make them invalid.
        return Vec::new();
    }
    let ambiguous = ambiguous_weekdays(current, definition);
    if !ambiguous.is_empty() {
        return ambiguous;
    }
    // A changed definition applies from its commit, so it never runs past times.
    let reaches = |at| {
        at > now || past == PastTimes::Accept || (current.is_none() && planner.reaches(definition, at, now))
    };
    if let Err(past) = reject_past_times(definition, reaches) {
        return past.errors;
    }
    match planner.series(state, definition) {
        Err(bad) => vec![field_error(&bad, &definition.specs, &definition.exclude)],
        Ok(series) => never_fires(state, definition, &series, now).into_iter().collect(),
    }
}

/// Refuses each new cron expression whose weekday numbers mean other days in Quartz, where its `?` most likely comes from.
fn ambiguous_weekdays(current: Option<&Schedule>, definition: &Definition) -> Vec<FieldError> {
    let stored = current.map(|current| cron_expressions(&current.definition)).unwrap_or_default();
    let new = cron_expressions(definition)
        .into_iter()
        .filter(|(_, text)| stored.iter().all(|(_, old)| old != text));
    let refuse = |(pointer, text): (String, &str)| {
        let (in_quartz, in_cron) = (meaning_in_quartz(text)?, text.replace('?', "*"));
        Some(FieldError {
            pointer,
            detail: "a weekday number beside `?` is ambiguous: 1 is Sunday in Quartz, but Monday in cron and Spring".into(),
            hint: format!("write `{in_quartz}` for the days of Quartz, or `{in_cron}` for those of cron"),
            column: None,
        })
    };
    new.filter_map(refuse).collect()
}

/// Returns the cron expressions of a definition, each with its JSON pointer.
fn cron_expressions(definition: &Definition) -> Vec<(String, &str)> {
    let period = definition.policy.after.0.as_ref().and_then(|after| after.period.as_ref());
    let specs = definition.specs.iter().enumerate().map(|(index, spec)| (format!("/specs/{index}"), spec));
    let specs =
        specs.chain(period.map(|spec| ("/period".to_owned(), spec))).filter_map(
            |(pointer, spec)| match spec {
                Spec::Cron(cron) => Some((pointer, cron)),
                _ => None,
            },
        );
    let excluded = definition.exclude.iter().enumerate().filter_map(|(index, exclusion)| match exclusion {
        Exclusion::Cron(cron) => Some((format!("/exclude/{index}"), cron)),
        _ => None,
    });
    specs.chain(excluded).map(|(pointer, cron)| (pointer + "/cron", &*cron.text)).collect()
}

/// Returns true if both definitions have the same specs, exclusions, `start_at` and `end_at`.
fn has_same_occurrences(old: &Definition, new: &Definition) -> bool {
    (&old.specs, &old.exclude, &old.window) == (&new.specs, &new.exclude, &new.window)
}

/// Rejects exclusions that remove every scheduled time, or every one within the search limit. The limit depends only on
/// the definition, so every node gives the same result, however busy it is.
fn never_fires(
    state: &MachineState,
    definition: &Definition,
    series: &Occurrences,
    now: Timestamp,
) -> Option<FieldError> {
    let comes_without = || without_exclusions(state, definition).is_some_and(|all| all.next(now).is_some());
    (series.next(now).is_none() && comes_without()).then(|| FieldError {
        pointer: "/exclude".into(),
        detail: "the exclusions leave out every scheduled time, so the schedule never fires".into(),
        hint: "exclude less, or delete the schedule".into(),
        column: None,
    })
}

/// Returns the occurrences of a definition without its exclusions.
pub(super) fn without_exclusions(state: &MachineState, definition: &Definition) -> Option<Occurrences> {
    let mut cache = ParseCache::default();
    Occurrences::from_specs(&definition.specs, &[], *definition.window, state, &mut cache).ok()
}

/// Returns the problem that this node cannot evaluate a spec or an exclusion.
pub fn cannot_evaluate(bad: &SpecError, specs: &[Spec], exclude: &[Exclusion]) -> Problem {
    Problem::validation(Code::InvalidSchedule, vec![field_error(bad, specs, exclude)])
}

fn field_error(bad: &SpecError, specs: &[Spec], exclude: &[Exclusion]) -> FieldError {
    let (list, field) = match bad.list {
        SpecList::Specs => ("specs", specs.get(bad.index).map(spec_field)),
        SpecList::Exclude => ("exclude", exclude.get(bad.index).map(exclusion_field)),
    };
    let field = field.map(|field| format!("/{field}")).unwrap_or_default();
    FieldError {
        pointer: format!("/{list}/{}{field}", bad.index),
        detail: bad.error.detail.clone(),
        hint: bad.error.hint.clone(),
        column: bad.error.column,
    }
}

const fn spec_field(spec: &Spec) -> &'static str {
    match spec {
        Spec::Cron(_) => "cron",
        Spec::Every { .. } => "every",
        Spec::At(_) => "at",
        Spec::RRule(_) => "rrule",
        Spec::FixedDelay(..) => "fixed_delay",
    }
}

const fn exclusion_field(exclusion: &Exclusion) -> &'static str {
    match exclusion {
        Exclusion::Cron(_) => "cron",
        Exclusion::Dates { .. } => "dates",
        Exclusion::Calendar { .. } => "calendar",
    }
}
