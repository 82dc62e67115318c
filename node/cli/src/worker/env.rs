//! Environment variables of a command.
//!
//! A command inherits the environment of the worker, except the `CAMPANILE_` variables. It is told the endpoints
//! and the CA file that its worker uses. A command with a user inherits only a few variables, as in cron, and so does a service.

use std::ffi::{OsStr, OsString};
use std::process::Command;

use campanile_api::lease::LeasedFiring;
use campanile_client::Client;

use super::users::Account;

/// The variables of a [`Cluster`].
const OF_CLUSTER: [&str; 2] = ["CAMPANILE_ENDPOINT", "CAMPANILE_CA_FILE"];
/// The variables that a command with a user inherits. Others can contain secrets of the worker.
const INHERITED_BY_USERS: [&str; 3] = ["PATH", "LANG", "TZ"];
/// The `PATH` of systemd. It looks for the programs of a service there, whatever their `PATH` is.
pub(super) const SERVICE_PATH: &str = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin";
/// The variables that a service inherits if it runs as the user of the worker, as those of `systemctl --user` do.
const SESSION: [&str; 6] =
    ["HOME", "LOGNAME", "USER", "SHELL", "XDG_RUNTIME_DIR", "DBUS_SESSION_BUS_ADDRESS"];

/// An environment variable that tells a command about its firing. The reference is generated from these.
#[derive(Debug, Clone, Copy)]
pub struct EnvVariable {
    pub name: &'static str,
    pub description: &'static str,
    value: fn(&LeasedFiring) -> Option<String>,
}

pub const ENV_VARIABLES: [EnvVariable; 18] = [
    EnvVariable {
        name: "CAMPANILE_FIRING",
        description: "The id of the firing. It is the same in each attempt, so use it as an idempotency key.",
        value: |leased| Some(leased.firing.clone()),
    },
    EnvVariable {
        name: "CAMPANILE_SCHEDULE",
        description: "The schedule, as `namespace/name`.",
        value: |leased| Some(leased.schedule.clone()),
    },
    EnvVariable {
        name: "CAMPANILE_SCHEDULED_AT",
        description: "The scheduled time in RFC 3339 and UTC, such as `2026-12-01T01:30:00Z`. A late run or a backfill \
                      gets the time that it runs for, not the present.",
        value: |leased| Some(leased.scheduled_at.to_string()),
    },
    EnvVariable {
        name: "CAMPANILE_LAST_SUCCESS",
        description: "The scheduled time of the schedule's last success, in the same form. An incremental job processes the span \
                      from there to its own scheduled time. It is not set before the first success.",
        value: |leased| leased.last_success.map(|at| at.to_string()),
    },
    EnvVariable {
        name: "CAMPANILE_TIME_ZONE",
        description: "The time zone of the schedule, such as `Europe/Berlin`. For its local date, use \
                      `TZ=$CAMPANILE_TIME_ZONE date`.",
        value: |leased| Some(leased.time_zone.as_deref().unwrap_or("UTC").to_owned()),
    },
    EnvVariable {
        name: "CAMPANILE_ATTEMPT",
        description: "The number of the attempt, starting at 1.",
        value: |leased| Some(leased.attempt.to_string()),
    },
    EnvVariable {
        name: "CAMPANILE_FENCING_TOKEN",
        description: "A number that only grows for each schedule name. A system that the command writes to can reject \
                      writes with an older token, which come from a stale attempt.",
        value: |leased| Some(leased.fencing_token.to_string()),
    },
    EnvVariable {
        name: "CAMPANILE_QUEUE",
        description: "The queue from which the worker has leased the firing.",
        value: |leased| Some(leased.queue.clone()),
    },
    EnvVariable {
        name: "CAMPANILE_KIND",
        description: "Why the firing was created: `scheduled`, `catch_up`, `manual`, `backfill`, `rerun`, `timer`, \
                      `follow_up` or `notification`.",
        value: |leased| Some(leased.kind.clone()),
    },
    EnvVariable {
        name: "CAMPANILE_RUN",
        description: "0 for the first run of a scheduled time. Each requested rerun adds one.",
        value: |leased| Some(leased.run.to_string()),
    },
    EnvVariable {
        name: "CAMPANILE_LEASE",
        description: "The id of the attempt's lease. The worker extends the lease and reports the result.",
        value: |leased| Some(leased.lease.clone()),
    },
    EnvVariable {
        name: "CAMPANILE_DEADLINE",
        description: "The latest possible end of the attempt, in RFC 3339. It is in the year 9999 if there is no limit.",
        value: |leased| Some(leased.deadline.to_string()),
    },
    EnvVariable {
        name: "CAMPANILE_CAUSE",
        description: "The id of the firing whose end has caused this one. Only set if there is one, as for a follow-up.",
        value: |leased| leased.cause.clone(),
    },
    EnvVariable {
        name: "CAMPANILE_PERIOD_FROM",
        description: "The start of the period that the firing runs for, in RFC 3339. Only set if the schedule has \
                      `after`, or follows a schedule that has.",
        value: |leased| leased.period.map(|period| period.from.to_string()),
    },
    EnvVariable {
        name: "CAMPANILE_PERIOD_UNTIL",
        description: "The end of that period.",
        value: |leased| leased.period.map(|period| period.until.to_string()),
    },
    EnvVariable {
        name: "CAMPANILE_TIMER",
        description: "The key of the timer. Only set if a timer has caused the firing.",
        // A variable ends at a zero byte.
        value: |leased| leased.timer.as_ref().map(|key| key.replace('\0', "\u{fffd}")),
    },
    EnvVariable {
        name: "TRACEPARENT",
        description: "The W3C trace context of the attempt, for OpenTelemetry.",
        value: |leased| Some(leased.traceparent.clone()).filter(|context| !context.is_empty()),
    },
    EnvVariable {
        name: super::tree::MARK,
        description: "Identifies the supervisor process, which uses it to find the processes of the command. Leave it \
                      unchanged.",
        // The supervisor sets it when it starts the command.
        value: |_| None,
    },
];

/// The endpoints and the CA file of a worker, so that its commands can call the same cluster with their own tokens.
#[derive(Debug)]
pub(super) struct Cluster([Option<OsString>; 2]);

impl Cluster {
    pub(super) fn of(client: &Client) -> Self {
        let endpoints: Vec<_> = client.endpoints().iter().map(ToString::to_string).collect();
        // A command can have another working directory.
        let ca_file = client.ca_file().and_then(|file| std::path::absolute(file).ok());
        Self([Some(endpoints.join(",").into()), ca_file.map(Into::into)])
    }

    /// Replaces the inherited values, which can be those of another cluster. Those that the schedule sets stay.
    pub(super) fn set_variables(&self, command: &mut Command) {
        for (name, value) in OF_CLUSTER.into_iter().zip(&self.0) {
            if command.get_envs().any(|(own, value)| own == name && value.is_some()) {
                continue;
            }
            match value {
                Some(value) => command.env(name, value),
                None => command.env_remove(name),
            };
        }
    }
}

/// Sets the environment of a scheduled command, without its own variables.
pub(super) fn prepare(command: &mut Command, leased: &LeasedFiring, account: Option<&Account>) {
    let is_service = leased.command.as_ref().is_some_and(|given| given.systemd);
    if is_service || account.is_some() {
        inherit(command.env_clear(), INHERITED_BY_USERS.into_iter());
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
    for variable in &ENV_VARIABLES {
        if let Some(value) = (variable.value)(leased) {
            command.env(variable.name, value);
        }
    }
    if !leased.traceparent.is_empty() {
        command.env_remove("TRACESTATE");
    }
}

/// Returns true for variables that the command must not inherit: credentials of the worker, settings of a
/// node on the same machine, and variables of another firing if this worker is itself run by a worker.
fn is_withheld(name: &OsStr) -> bool {
    let name = name.to_string_lossy();
    name.starts_with("CAMPANILE_") && !OF_CLUSTER.contains(&&*name)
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
