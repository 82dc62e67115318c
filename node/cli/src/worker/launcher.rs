//! The first process of a command that needs more than its shell to start. The supervisor watches it like any other
//! command, so time limits and cancellation also cover a file that cannot be read in time.
//!
//! ```text
//! a command     read the files, check the directory and the program ─▶ become the command
//! systemd       conditions ─▶ for each line: read the files, start the program, wait
//! ```
//!
//! It runs as the user of the worker. It reads no file with more rights than the worker would give a command.
//!
//! No exit code can say that nothing has started, because a command can have any. And only the launcher knows the credentials in
//! the files, which the supervisor has to mask. So there is a [`channel`] between them.

pub(super) mod channel;
mod conditions;
mod env_file;
mod service;
mod wildcard;

use std::collections::BTreeMap;
use std::ffi::{OsStr, OsString};
use std::fs::{self, File};
use std::io::{self, Write};
use std::os::fd::AsFd;
use std::os::unix::process::CommandExt;
use std::path::PathBuf;
use std::process::{Command, ExitCode};
use std::sync::Arc;

use campanile_api::command::Command as ScheduledCommand;
use campanile_api::command::service::Service;
use campanile_api::credential;
use campanile_core::model::attempt::{MAX_OUTPUT, tail};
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

/// How a launcher ends.
struct Exit {
    code: u8,
    /// True if it has failed before any program started.
    is_refusal: bool,
}

/// What a launcher runs, and with which rights.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct Launch {
    /// The command without its variables. They are passed one by one, because the size of a single variable is limited.
    /// Of its standard input, it matters only whether there is any.
    command: ScheduledCommand,
    account: Option<Account>,
    /// Who the command runs as, unless that is the worker.
    identity: Option<Identity>,
    /// True if the worker would also run a command as its own user.
    has_worker_rights: bool,
    #[serde(skip)]
    supervisor: Option<Arc<channel::Sender>>,
}

impl Launch {
    /// Returns true if a command needs a launcher. Without one, its program is started directly, or is the default shell.
    pub(super) fn is_needed(given: &ScheduledCommand) -> bool {
        let names_program = !given.shell || given.env.contains_key("SHELL");
        given.follows_systemd() || given.working_dir.is_some() || given.user.is_some() && names_program
    }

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
        let stdin = given.stdin.chars().take(1).collect();
        let command = ScheduledCommand { env: BTreeMap::new(), stdin, ..given.clone() };
        Ok(Self { command, account: account.cloned(), identity, has_worker_rights, supervisor: None })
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

    /// Runs a function that opens the files of a schedule.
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
            let dialect =
                if self.command.systemd { env_file::Dialect::Systemd } else { env_file::Dialect::Dotenv };
            let of_files = self.read(|| env_file::read_all(&self.command.env_file, dialect))?;
            let mut credentials: Vec<_> =
                of_files.iter().flat_map(|(name, value)| credential::in_variable(name, value)).collect();
            credentials.retain(|value| credential::is_masked(value));
            if let Some(supervisor) = &self.supervisor {
                supervisor
                    .send_credentials(&credentials)
                    .map_err(|error| format!("the supervisor is gone: {error}"))?;
            }
            variables.extend(of_files);
        }
        Ok(variables)
    }

    /// Checks that the user of the command can enter its directory and execute its program. The shell that does so later has
    /// only its exit code to report an error.
    fn check(&self) -> Result<(), String> {
        let ScheduledCommand { working_dir, env, .. } = &self.command;
        let home = self.account.as_ref().map(|account| env.get("HOME").unwrap_or(&account.home));
        let path = env.get("PATH").map(OsString::from).or_else(|| std::env::var_os("PATH"));
        let words = program::words(&self.command)?;
        let check = || {
            let entered =
                |directory: &String| fs::metadata(format!("{directory}/.")).map(|_| PathBuf::from(directory));
            let directory = match working_dir {
                Some(directory) => {
                    entered(directory).map_err(|error| format!("cannot enter {directory}: {error}"))?
                }
                None => home.and_then(|home| entered(home).ok()).unwrap_or_default(),
            };
            program::check_in(
                OsStr::new(words.first().map_or("", String::as_str)),
                path.as_deref(),
                &directory,
            )
        };
        self.identity.as_ref().map_or_else(check, |identity| identity.act(check)?)
    }

    /// Returns the end of a service. Any other command replaces this process. After an error, nothing has started.
    fn run(mut self) -> Result<Exit, String> {
        if self.command.systemd {
            return service::run(&self);
        }
        self.command.env = self.variables()?;
        self.check()?;
        let mut command = program::process(&self.command, self.account.as_ref(), |command| {
            for (name, _) in own_variables().filter(|(name, _)| is_for_launcher(name)) {
                command.env_remove(name);
            }
        })?;
        let error = command.exec();
        Err(format!("{} cannot be started: {error}", command.get_program().display()))
    }
}

/// Returns true if a process is a launcher.
pub(super) fn is_launcher(command: &Command) -> bool {
    command.get_envs().any(|(name, value)| name == PLAN && value.is_some()) && command.get_args().eq([LAUNCH])
}

/// Runs a launcher if a supervisor has started this process as one.
pub(super) fn launch_if_asked() -> Option<ExitCode> {
    std::env::args_os().nth(1).filter(|first| first == LAUNCH)?;
    let pipe = io::stderr().as_fd().try_clone_to_owned().map(File::from);
    let supervisor = pipe.ok().map(|pipe| Arc::new(channel::Sender(pipe)));
    let launch = Launch::received().map(|launch| Launch { supervisor: supervisor.clone(), ..launch });
    let is_supervised = launch.is_ok() && rustix::stdio::dup2_stderr(io::stdout()).is_ok();
    let is_service = launch.as_ref().is_ok_and(|launch| launch.command.systemd);
    let exit = launch.and_then(Launch::run).inspect_err(|why| log_to_output(why));
    // As in systemd, the error of a service is its exit code.
    let why = exit.as_ref().err().filter(|_| !is_service).map_or("", |why| tail(why, MAX_OUTPUT)).to_owned();
    let exit = exit.unwrap_or(Exit { code: NOT_STARTED, is_refusal: true });
    if let Some(supervisor) = supervisor.filter(|_| exit.is_refusal && is_supervised) {
        let _ = supervisor.send_refusal(&why);
    }
    Some(exit.code.into())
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
