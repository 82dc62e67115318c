//! Environment variables of a command.
//!
//! A command inherits the environment of the worker, except the `CAMPANILE_` variables. Only the endpoint and
//! the CA stay. A command with a user inherits only a few variables, as in cron, and so does a service.

use std::ffi::OsStr;
use std::process::Command;

use campanile_api::lease::LeasedFiring;

use super::users::Account;

/// Variables that are kept, because the command may call the API with its own token.
const SHARED: [&str; 2] = ["CAMPANILE_ENDPOINT", "CAMPANILE_CA_FILE"];
/// The variables that a command with a user inherits. Others can contain secrets of the worker.
const INHERITED_BY_USERS: [&str; 3] = ["PATH", "LANG", "TZ"];
/// The `PATH` of systemd. It looks for the programs of a service there, whatever their `PATH` is.
pub(super) const SERVICE_PATH: &str = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin";
/// The variables that a service inherits if it runs as the user of the worker, as those of `systemctl --user` do.
const SESSION: [&str; 6] =
    ["HOME", "LOGNAME", "USER", "SHELL", "XDG_RUNTIME_DIR", "DBUS_SESSION_BUS_ADDRESS"];

/// Sets the environment of a scheduled command, without its own variables.
pub(super) fn prepare(command: &mut Command, leased: &LeasedFiring, account: Option<&Account>) {
    let is_service = leased.command.as_ref().is_some_and(|given| given.systemd);
    if is_service || account.is_some() {
        inherit(command.env_clear(), INHERITED_BY_USERS.into_iter().chain(SHARED));
    }
    if is_service {
        command.env("PATH", SERVICE_PATH);
        inherit(command, SESSION.into_iter().filter(|_| account.is_none_or(Account::is_worker)));
    }
    if let Some(Account { name, home, shell, .. }) = account {
        let shell = if is_service { shell } else { "/bin/sh" };
        command.current_dir("/").env("HOME", home).env("LOGNAME", name).env("USER", name).env("SHELL", shell);
    }
    set_variables(command, leased);
}

fn inherit(command: &mut Command, names: impl Iterator<Item = &'static str>) {
    for name in names {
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
