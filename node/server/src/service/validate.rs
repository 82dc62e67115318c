//! Validates definitions before they are proposed.
//!
//! This runs outside the proposal lock, because a search through exclusions can be long and would delay every other
//! write. It uses the current state. The log checks again. It rejects writes that were overtaken, that need a calendar
//! or secret which was removed since, or that make a cycle of follow-up schedules.

use campanile_api::parse_definition;
use campanile_api::problem::{Code, FieldError, Problem};
use campanile_api::sign::SigningKey;
use campanile_core::machine::Machine;
use campanile_core::model::definition::{Definition, Target};
use campanile_core::model::schedule::Schedule;
use campanile_core::primitives::time::Timestamp;
use campanile_core::recurrence::occurrences::{Occurrences, SpecError, SpecList};
use campanile_core::recurrence::spec::{Exclusion, Spec};
use campanile_core::state::MachineState;
use url::Url;

use super::Service;
use crate::dispatch::webhook::secret_url;
use crate::egress::EgressDenied;

/// What happens to an `at` spec that can no longer fire.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum PastTimes {
    Reject,
    /// The schedule is stored as finished, with a warning.
    Accept,
}

impl Service {
    /// Returns every reason why `definition` cannot replace `current` at `now`, with JSON pointers. Slow.
    pub(super) fn validate(
        &self,
        machine: &Machine,
        now: Timestamp,
        current: Option<&Schedule>,
        definition: &Definition,
        past: PastTimes,
    ) -> Vec<FieldError> {
        let unknown = self.unusable_secrets(machine, definition);
        if !unknown.is_empty() {
            return unknown;
        }
        let mut errors = self.validate_targets(current, definition);
        let before = current.and_then(|current| current.definition.policy.notify.as_deref());
        if let Some(notify) = definition.policy.notify.as_deref().filter(|notify| Some(*notify) != before) {
            errors.extend(self.validate_recipients(machine, "/notify", notify));
        }
        errors.extend(self.validate_times(machine, now, current, definition, past));
        errors
    }

    /// Returns an error for each secret of a target that does not exist, or whose text does not fit its use.
    fn unusable_secrets(&self, machine: &Machine, definition: &Definition) -> Vec<FieldError> {
        let mut errors = Vec::new();
        for (target_pointer, target) in definition.targets_with_pointers() {
            if let Some(name) = target.secret() {
                let pointer = format!("{target_pointer}/webhook/secret_ref");
                let text = self.secret_cipher.value(machine, name);
                if text.is_ok_and(|text| SigningKey::parse(text.expose()).is_err()) {
                    let detail = format!(
                        "the secret {name} cannot sign requests, because it does not begin with whsec_"
                    );
                    let hint = "for a token, write {\"secret\": NAME} as the value of a header".into();
                    errors.push(FieldError { pointer: pointer.clone(), detail, hint, column: None });
                }
                errors.extend(unknown_secret(machine, pointer, name));
            }
            if let Some(name) = target.secret_url() {
                let pointer = format!("{target_pointer}/webhook/url");
                let text = self.secret_cipher.value(machine, name);
                if let Ok(Err(detail)) = text.map(|text| secret_url(name, &text)) {
                    let hint = format!("set it with `campanile secret put {name}`");
                    errors.push(FieldError { pointer: pointer.clone(), detail, hint, column: None });
                }
                errors.extend(unknown_secret(machine, pointer, name));
            }
            let field = if target.command().is_some() { "command/env" } else { "webhook/headers" };
            for (key, name) in target.secret_refs().into_iter().flatten() {
                errors.extend(unknown_secret(machine, format!("{target_pointer}/{field}/{key}"), name));
            }
        }
        errors
    }

    /// Checks new webhook targets against the egress policy. Unchanged targets are skipped, so that a stricter
    /// configuration does not block unrelated edits. Every request is checked again when it is sent.
    fn validate_targets(&self, current: Option<&Schedule>, definition: &Definition) -> Vec<FieldError> {
        let Some(egress) = &self.egress else { return Vec::new() };
        let known = current.into_iter().flat_map(|current| current.definition.targets());
        let known: Vec<&Target> = known.collect();
        let new = definition.targets_with_pointers().filter(|(_, target)| !known.contains(target));
        new.filter_map(|(pointer, target)| {
            let Target::Webhook(webhook) = target else { return None };
            let checked = Url::parse(&webhook.url).map(|url| egress.check_url(&url));
            let Ok(Err(EgressDenied { detail, hint })) = checked else { return None };
            Some(FieldError { pointer: format!("{pointer}/webhook/url"), detail, hint, column: None })
        })
        .collect()
    }

    fn validate_times(
        &self,
        machine: &Machine,
        now: Timestamp,
        current: Option<&Schedule>,
        definition: &Definition,
        past: PastTimes,
    ) -> Vec<FieldError> {
        if current.is_some_and(|current| has_same_occurrences(&current.definition, definition)) {
            // The times were validated when they were added. Times that have passed since then do not make them
            // invalid.
            return Vec::new();
        }
        // A changed definition applies from its commit, so it never runs past times.
        let reaches = |at| {
            at > now
                || past == PastTimes::Accept
                || (current.is_none() && self.planners.with(|planner| planner.reaches(definition, at, now)))
        };
        if let Err(past) = parse_definition::reject_past_times(definition, reaches) {
            return past.errors;
        }
        match self.planners.with(|planner| planner.series(machine, definition)) {
            Err(bad) => vec![field_error(&bad, &definition.specs, &definition.exclude)],
            Ok(series) => never_fires(machine, definition, &series, now).into_iter().collect(),
        }
    }

    /// Like [`Service::validate`], but returns all reasons as one `invalid_schedule` problem.
    pub(super) fn validate_definition(
        &self,
        machine: &Machine,
        now: Timestamp,
        current: Option<&Schedule>,
        definition: &Definition,
    ) -> Result<(), Problem> {
        match self.validate(machine, now, current, definition, PastTimes::Reject) {
            none if none.is_empty() => Ok(()),
            errors => Err(Problem::validation(Code::InvalidSchedule, errors)),
        }
    }
}

/// Returns an error if a secret does not exist.
pub(super) fn unknown_secret(state: &MachineState, pointer: String, name: &str) -> Option<FieldError> {
    state.secret(name).is_none().then(|| FieldError {
        pointer,
        detail: format!("there is no secret {name:?}"),
        hint: format!("create the secret first: `campanile secret put {name}`, or PUT /v1/secrets/{name}"),
        column: None,
    })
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
    let mut cache = campanile_core::recurrence::occurrences::ParseCache::default();
    Occurrences::from_specs(&definition.specs, &[], *definition.window, state, &mut cache).ok()
}

/// Returns the problem that this node cannot evaluate a spec or an exclusion.
pub(super) fn cannot_evaluate(bad: &SpecError, specs: &[Spec], exclude: &[Exclusion]) -> Problem {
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
