//! Describes why the state machine has rejected a command.

use campanile_core::model::reply::Rejection;

use super::problem::{Code, FieldError, Problem};

impl Problem {
    /// Names the part of a set that the log has rejected.
    #[must_use]
    pub fn at(mut self, pointer: String, hint: &str) -> Self {
        self.errors.push(FieldError {
            pointer,
            detail: self.detail.clone(),
            hint: hint.into(),
            column: None,
        });
        self
    }
}

impl From<Rejection> for Problem {
    fn from(rejection: Rejection) -> Self {
        let lasting = rejection.is_lasting_limit();
        let (code, why) = match rejection {
            Rejection::StaleEpoch(_) | Rejection::StalePlan | Rejection::ClockBehind(_) => {
                (Code::RateLimited, "the schedule was changed by another request; try again".to_owned())
            }
            Rejection::NotFound => (Code::NotFound, "there is no such schedule".to_owned()),
            Rejection::AlreadyExists => {
                (Code::AlreadyExists, "the schedule already exists, and the request has If-None-Match: *".to_owned())
            }
            Rejection::VersionConflict(index) => (
                Code::VersionConflict,
                format!(
                    "the schedule was changed: its ETag is now \"{index}\"; read it and repeat the change"
                ),
            ),
            Rejection::KeyReused => (
                Code::IdempotencyMismatch,
                "the Idempotency-Key was used for another request within 24 hours; use a new key for each request"
                    .to_owned(),
            ),
            Rejection::Invalid(why) => (Code::InvalidSchedule, why.into()),
            Rejection::Limit(why) => (Code::RateLimited, why.into()),
            Rejection::NoCalendar(name) => (
                Code::InvalidSchedule,
                format!("there is no calendar {name:?}; create it before the schedules that use it"),
            ),
            Rejection::NoSecret(name) => (
                Code::InvalidSchedule,
                format!("there is no secret {name:?}; create it first: PUT /v1/secrets/{name}"),
            ),
            Rejection::Cycle(path) => (
                Code::InvalidSchedule,
                format!(
                    "the follow-up schedules would form a cycle: {path}; remove one of the steps from on_failure, \
                     on_success or after"
                ),
            ),
            Rejection::InUse(users) => (
                Code::InUse,
                format!("{users} schedules use this calendar; change them first, or replace it with an empty calendar"),
            ),
            Rejection::NoWorker => (
                Code::Conflict,
                "the schedule runs on every worker, and no matching worker has asked for work for 2 minutes, or all are paused; see `campanile worker ls`".to_owned(),
            ),
            // The caller knows the name of each part and adds the one that was rejected.
            Rejection::Part(_, why) => return Self::from(*why),
        };
        Self { lasting, ..Self::new(code, why) }
    }
}
