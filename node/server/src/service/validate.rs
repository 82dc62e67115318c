//! Validates definitions before they are proposed.
//!
//! This runs outside the proposal lock, because a search through exclusions can be long and would delay every other
//! write. It uses the current state. The log checks again. It rejects writes that were overtaken, that need a calendar
//! or secret which was removed since, or that make a cycle of follow-up schedules.

use campanile_api::backup::Destination;
use campanile_api::lint::warning;
use campanile_api::problem::{Code, FieldError, Problem};
use campanile_api::schedule::Warning;
use campanile_api::sign::SigningKey;
use campanile_api::times::{PastTimes, validate_times};
use campanile_core::machine::Machine;
use campanile_core::model::definition::{Definition, Target};
use campanile_core::model::schedule::Schedule;
use campanile_core::primitives::time::Timestamp;
use campanile_core::state::MachineState;
use url::Url;

use super::Service;
use crate::dispatch::webhook::secret_url;
use crate::egress::EgressDenied;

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
        errors.extend(self.planners.with(|it| validate_times(it, machine, now, current, definition, past)));
        errors
    }

    /// Returns an error for each secret of a target that does not exist, or whose text does not fit its use.
    fn unusable_secrets(&self, machine: &Machine, definition: &Definition) -> Vec<FieldError> {
        let mut errors = Vec::new();
        for (target_pointer, target) in definition.targets_with_pointers() {
            if let Some(name) = target.secret() {
                let pointer = format!("{target_pointer}/webhook/secret_ref");
                errors.extend(self.cannot_sign(machine, pointer.clone(), name));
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

    /// Returns an error if a secret is not a signing key.
    pub(super) fn cannot_sign(&self, machine: &Machine, pointer: String, name: &str) -> Option<FieldError> {
        SigningKey::parse(self.secret_cipher.value(machine, name).ok()?.expose()).err()?;
        let detail = format!("the secret {name} cannot sign requests, because it does not begin with whsec_");
        let hint = "for a token, use the secret as the value of a header".into();
        Some(FieldError { pointer, detail, hint, column: None })
    }

    /// Checks new webhook targets against the egress policy. Hosts that the schedule already calls are skipped, so that a
    /// stricter configuration does not block unrelated edits. Every request is checked again when it is sent.
    fn validate_targets(&self, current: Option<&Schedule>, definition: &Definition) -> Vec<FieldError> {
        let Some(egress) = &self.egress else { return Vec::new() };
        let known = current.into_iter().flat_map(|current| current.definition.targets());
        let known: Vec<_> = known.map(Target::host).collect();
        let new = definition.targets_with_pointers().filter(|(_, target)| !known.contains(&target.host()));
        new.filter_map(|(pointer, target)| {
            let Target::Webhook(webhook) = target else { return None };
            let checked = Url::parse(&webhook.url).map(|url| egress.check_url(&url));
            let Ok(Err(EgressDenied { detail, hint })) = checked else { return None };
            Some(FieldError { pointer: format!("{pointer}/webhook/url"), detail, hint, column: None })
        })
        .collect()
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

/// Warns if this node lacks the folder of a backup, which would otherwise show only at its first run. Only a new target
/// is checked, so that reading a schedule never waits for a disk.
pub(super) fn check_backup_directory(current: Option<&Schedule>, definition: &Definition) -> Option<Warning> {
    let is_new = current.is_none_or(|current| current.definition.target != definition.target);
    let (Target::Backup(backup, _), true) = (&definition.target, is_new) else { return None };
    let Ok(Destination::Directory(directory)) = Destination::parse(&backup.to) else { return None };
    let message =
        || format!("this node has no folder {}: create it on all nodes, or the backups fail", backup.to);
    (!directory.is_dir()).then(|| warning("no_such_folder", "/target/backup/to", message()))
}
