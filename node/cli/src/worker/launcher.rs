//! The first process of a command with `env_file` or `systemd`. The supervisor watches it like any other command, so
//! time limits and cancellation also cover a file that cannot be read in time.
//!
//! ```text
//! env_file      read the files ─▶ become the command
//! systemd       conditions ─▶ for each line: read the files, start the program, wait
//! ```
//!
//! It runs as the user of the worker. It reads no file with more rights than the worker would give a command.

mod conditions;
mod env_file;
mod service;
mod wildcard;

use std::collections::BTreeMap;
use std::io::{self, Write};
use std::os::unix::process::CommandExt;
use std::process::{Command, ExitCode};

use campanile_api::command::Command as ScheduledCommand;
use campanile_api::command::service::Service;
use serde::{Deserialize, Serialize};

use super::platform;
use super::program::{self, PREFIX};
use super::users::{Account, AllowedUsers, Identity};

/// The only argument of a launcher.
const LAUNCH: &str = "launch-command";
/// The variable with the [`Launch`]. Unlike arguments, other users cannot read it.
const PLAN: &str = "CAMPANILE_LAUNCH";
/// The exit code for a command that cannot be started.
const NOT_STARTED: u8 = 127;

/// What a launcher runs, and with which rights.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct Launch {
    /// The command without its variables. They are passed one by one, because the size of a single variable is limited.
    command: ScheduledCommand,
    account: Option<Account>,
    /// Who the command runs as, unless that is the worker.
    identity: Option<Identity>,
    /// True if the worker would also run a command as its own user.
    has_worker_rights: bool,
}

impl Launch {
    /// Decides about the rights of a command whose user is allowed.
    /// Returns the reason if a line needs rights that the worker does not give.
    pub(super) async fn new(
        given: &ScheduledCommand,
        account: Option<&Account>,
        users: &AllowedUsers,
    ) -> Result<Self, String> {
        let service = if given.systemd { Service::parse(&given.run)? } else { Service::default() };
        let own_user = users.account(None).await;
        if let (Err(why), true) = (&own_user, service.lines.iter().any(|(_, line)| line.is_privileged)) {
            return Err(format!("a line has the prefix `+` or `!`, and {why}"));
        }
        let has_worker_rights = own_user.is_ok();
        let identity = Identity::look_up(account, service.group.as_deref(), has_worker_rights).await?;
        let command = ScheduledCommand { env: BTreeMap::new(), ..given.clone() };
        Ok(Self { command, account: account.cloned(), identity, has_worker_rights })
    }

    /// Returns the process of the launcher. `prepare` sets the variables that the command inherits.
    pub(super) fn process(
        &self,
        env: &BTreeMap<String, String>,
        prepare: impl FnOnce(&mut Command),
    ) -> Command {
        let mut command = Command::new(platform::own_program());
        command.arg0("campanile").arg(LAUNCH);
        prepare(&mut command);
        command.envs(env.iter().map(|(name, value)| (format!("{PREFIX}{name}"), value)));
        command.env(PLAN, serde_json::to_string(self).unwrap_or_default());
        command
    }

    fn received() -> Result<Self, String> {
        let plan = serde_json::from_str::<Self>(&std::env::var(PLAN).unwrap_or_default());
        let mut launch = plan.map_err(|_| "only `campanile worker` starts launchers")?;
        let given =
            own_variables().filter_map(|(name, value)| Some((name.strip_prefix(PREFIX)?.into(), value)));
        launch.command.env = given.collect();
        Ok(launch)
    }

    /// Runs a function that reads the files of a schedule.
    fn read<T: Send>(&self, read: impl FnOnce() -> Result<T, String> + Send) -> Result<T, String> {
        match self.identity.as_ref().filter(|_| !self.has_worker_rights) {
            None => read(),
            Some(identity) => identity.act(read)?.map_err(|why| {
                format!("{why}; this worker reads files as the user of the command, unless it has --allow-user root")
            }),
        }
    }

    /// Returns the variables of the command with those of its files.
    fn variables(&self) -> Result<BTreeMap<String, String>, String> {
        let mut variables = self.command.env.clone();
        if !self.command.env_file.is_empty() {
            variables.extend(self.read(|| env_file::read_all(&self.command.env_file))?);
        }
        Ok(variables)
    }

    /// Returns the exit code of a service. Any other command replaces this process.
    fn run(mut self) -> Result<u8, String> {
        if self.command.systemd {
            return service::run(&self);
        }
        self.command.env = self.variables()?;
        let mut command = program::process(&self.command, self.account.as_ref(), |command| {
            for (name, _) in own_variables().filter(|(name, _)| is_for_launcher(name)) {
                command.env_remove(name);
            }
        })?;
        let error = command.exec();
        Err(format!("{} cannot be started: {error}", command.get_program().display()))
    }
}

/// Runs a launcher if a supervisor has started this process as one.
pub(super) fn launch_if_asked() -> Option<ExitCode> {
    std::env::args_os().nth(1).filter(|first| first == LAUNCH)?;
    let ended = Launch::received().and_then(Launch::run);
    Some(ended.inspect_err(|why| log_to_output(why)).unwrap_or(NOT_STARTED).into())
}

/// Adds a line to the output of the command.
fn log_to_output(text: &str) {
    let _ = writeln!(io::stderr(), "campanile: {text}");
}

fn own_variables() -> impl Iterator<Item = (String, String)> {
    std::env::vars_os()
        .filter_map(|(name, value)| Some((name.into_string().ok()?, value.into_string().ok()?)))
}

fn is_for_launcher(name: &str) -> bool {
    name == PLAN || name.starts_with(PREFIX)
}

/// Returns `None` if a file is missing. A lack of rights is an error, because systemd would have seen the file.
fn if_present<T>(result: io::Result<T>) -> io::Result<Option<T>> {
    match result {
        Err(error) if error.kind() == io::ErrorKind::PermissionDenied => Err(error),
        other => Ok(other.ok()),
    }
}
