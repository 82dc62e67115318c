//! Environment variables of a command.
//!
//! A command inherits the environment of the worker, except the `CAMPANILE_` variables. Only the endpoint and
//! the CA stay. A command with a user inherits only a few variables, as in cron.

use std::ffi::OsStr;
use std::process::Command;

use campanile_api::lease::LeasedFiring;

/// Variables that are kept, because the command may call the API with its own token.
const SHARED: [&str; 2] = ["CAMPANILE_ENDPOINT", "CAMPANILE_CA_FILE"];
/// The variables that a command with a user inherits. Others can contain secrets of the worker.
const INHERITED_BY_USERS: [&str; 3] = ["PATH", "LANG", "TZ"];

/// Removes all variables from the environment of `command`, except those that any user can see.
pub(super) fn clear(command: &mut Command) {
    command.env_clear();
    for name in INHERITED_BY_USERS.into_iter().chain(SHARED) {
        if let Some(value) = std::env::var_os(name) {
            command.env(name, value);
        }
    }
}

/// Sets the environment of `command` for this firing.
pub(super) fn set_variables(command: &mut Command, leased: &LeasedFiring) {
    for (name, _) in std::env::vars_os().filter(|(name, _)| is_withheld(name)) {
        command.env_remove(name);
    }
    command
        .env("CAMPANILE_FIRING", &leased.firing)
        .env("CAMPANILE_SCHEDULE", &leased.schedule)
        .env("CAMPANILE_SCHEDULED_AT", leased.scheduled_at.to_string())
        .env("CAMPANILE_ATTEMPT", leased.attempt.to_string())
        .env("CAMPANILE_FENCING_TOKEN", leased.fencing_token.to_string())
        .env("CAMPANILE_QUEUE", &leased.queue)
        .env("CAMPANILE_KIND", &leased.kind)
        .env("CAMPANILE_RUN", leased.run.to_string())
        .env("CAMPANILE_LEASE", &leased.lease)
        .env("CAMPANILE_DEADLINE", leased.deadline.to_string());
    if let Some(cause) = &leased.cause {
        command.env("CAMPANILE_CAUSE", cause);
    }
    if let Some(period) = leased.period {
        command
            .env("CAMPANILE_PERIOD_FROM", period.from.to_string())
            .env("CAMPANILE_PERIOD_UNTIL", period.until.to_string());
    }
    if let Some(key) = &leased.timer {
        // A variable ends at a zero byte.
        command.env("CAMPANILE_TIMER", key.replace('\0', "\u{fffd}"));
    }
    if !leased.traceparent.is_empty() {
        command.env("TRACEPARENT", &leased.traceparent).env_remove("TRACESTATE");
    }
}

/// Returns true for variables that the command must not inherit: credentials of the worker, settings of a
/// node on the same machine, and variables of another firing if this worker is itself run by a worker.
fn is_withheld(name: &OsStr) -> bool {
    let name = name.to_string_lossy();
    name.starts_with("CAMPANILE_") && !SHARED.contains(&&*name)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn credentials_and_leftovers_are_withheld_and_the_rest_is_inherited() {
        for name in ["CAMPANILE_TOKEN", "CAMPANILE_TOKEN_FILE", "CAMPANILE_KEY_FILE", "CAMPANILE_CAUSE"] {
            assert!(is_withheld(OsStr::new(name)), "{name}");
        }
        for name in ["PATH", "HOME", "CAMPANILE_ENDPOINT", "CAMPANILE_CA_FILE", "MY_CAMPANILE_TOKEN"] {
            assert!(!is_withheld(OsStr::new(name)), "{name}");
        }
    }
}
