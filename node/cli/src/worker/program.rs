//! Builds the process for a firing: from the command of its schedule, or from the command line of the worker.
//!
//! ```text
//! user of the worker      SHELL -c COMMAND
//! another user            setpriv … /bin/sh -c 'set variables; cd; exec "$@"' sh DIR SHELL -c COMMAND
//! working_dir, env_file   campanile launch-command, which becomes one of these
//! systemd                 campanile launch-command
//! ```

use std::collections::BTreeMap;
use std::ffi::{OsStr, OsString};
use std::os::unix::ffi::OsStrExt;
use std::path::{Path, PathBuf};
use std::process::Command;

use campanile_api::command::{Command as ScheduledCommand, split_words};
use campanile_api::lease::LeasedFiring;
use rustix::fs::{Access, access};
use serde::{Deserialize, Serialize};

use super::launcher::Launch;
use super::users::{Account, AllowedUsers};
use super::{env, platform};

const SHELL: &str = "/bin/sh";
/// Runs the other arguments in the directory `$1`.
const IN_DIRECTORY: &str = r#"cd "$1" && shift && exec "$@""#;
/// Like cron, runs the command in `/` if the user has no home directory.
const IN_HOME: &str = r#"cd "$1" 2> /dev/null; shift; exec "$@""#;
/// Start of the names of variables that the script sets for another user.
pub(super) const PREFIX: &str = "CAMPANILE_SET_";

/// What a worker runs for each firing.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(super) enum Program {
    /// The same command for all firings.
    Fixed {
        /// Path of the program, or its name in `PATH`.
        name: OsString,
        /// Arguments, passed unchanged.
        arguments: Vec<OsString>,
    },
    /// The command of the schedule, as one of these users.
    OfSchedule(AllowedUsers),
}

impl Program {
    /// Returns true if a schedule can run its own command as root, or as another user.
    pub(super) fn is_privileged(&self) -> bool {
        matches!(self, Self::OfSchedule(users) if users.is_privileged())
    }

    /// Returns why this worker refuses a command: it needs Linux, or the worker is privileged and the command was
    /// written with a token that is limited to namespaces.
    pub(super) fn refusal(&self, leased: &LeasedFiring) -> Option<String> {
        if let Some(why) = leased.command.as_ref().and_then(platform::refusal) {
            return Some(why);
        }
        let namespace = leased.schedule.split('/').next().unwrap_or_default();
        (leased.untrusted && self.is_privileged()).then(|| {
            format!(
                "a token that is limited to namespaces wrote this command, and this worker runs as root: \
                 start the worker with --namespace {namespace} to allow it"
            )
        })
    }

    /// Returns the process to start for a firing, and its user if the command names one.
    /// Returns the reason if this worker cannot run the command.
    pub(super) async fn command(&self, leased: &LeasedFiring) -> Result<(Command, Option<Account>), String> {
        match self {
            Self::Fixed { name, arguments } => {
                let mut command = Command::new(name);
                command.args(arguments);
                env::set_variables(&mut command, leased);
                Ok((command, None))
            }
            Self::OfSchedule(users) => scheduled(leased, users).await,
        }
    }

    /// Returns the text for standard input.
    pub(super) fn stdin(&self, leased: &LeasedFiring) -> Vec<u8> {
        let given = leased.command.as_ref().map(|command| command.stdin.as_str());
        match (self, given) {
            (Self::OfSchedule(_), Some(stdin)) if !stdin.is_empty() => stdin.into(),
            _ => leased.payload.0.as_bytes().to_vec(),
        }
    }
}

async fn scheduled(
    leased: &LeasedFiring,
    users: &AllowedUsers,
) -> Result<(Command, Option<Account>), String> {
    let Some(given) = &leased.command else {
        return Err(format!(
            "the schedule has no command: set `target.command`, or work on its queue with \
             `campanile worker --queue {} -- CMD`",
            leased.queue
        ));
    };
    let given = ScheduledCommand::from_leased(given)?;
    let account = users.account(given.user.as_deref()).await?;
    let prepare = |command: &mut Command| env::prepare(command, leased, account.as_ref());
    let command = match Launch::is_needed(&given) {
        true => Launch::new(&given, account.as_ref(), users).await?.process(&given.env, prepare),
        false => process(&given, account.as_ref(), prepare)?,
    };
    Ok((command, account))
}

/// Returns the process of a command line. `prepare` sets the variables that it inherits.
pub(super) fn process(
    given: &ScheduledCommand,
    account: Option<&Account>,
    prepare: impl FnOnce(&mut Command),
) -> Result<Command, String> {
    let line = command_line(given, account, words(given)?);
    let mut command = Command::new(&line[0]);
    command.args(&line[1..]);
    if account.is_none() {
        prepare(command.envs(&given.env));
    } else {
        prepare(&mut command);
        command.envs(given.env.iter().map(|(name, value)| (format!("{PREFIX}{name}"), value)));
    }
    Ok(command)
}

/// Returns the program and its arguments, without a change of the user or directory.
pub(super) fn words(given: &ScheduledCommand) -> Result<Vec<String>, String> {
    if !given.shell {
        return split_words(&given.run).map_err(|why| format!("the command is invalid: {why}"));
    }
    let shell = given.env.get("SHELL").map_or(SHELL, String::as_str);
    Ok([shell, "-c", &given.run].map(str::to_owned).to_vec())
}

/// Returns the complete command line. A shell changes the directory after the change of the user, so that the
/// user must have access to it.
fn command_line(given: &ScheduledCommand, account: Option<&Account>, words: Vec<String>) -> Vec<String> {
    let (dir, change) = match (&given.working_dir, account) {
        (Some(dir), _) => (dir, IN_DIRECTORY),
        (None, Some(account)) => (given.env.get("HOME").unwrap_or(&account.home), IN_HOME),
        (None, None) => return words,
    };
    let (mut line, mut script) = (Vec::new(), String::new());
    if let Some(account) = account {
        line = account.switch();
        script = export_script(&given.env);
    }
    script.push_str(change);
    line.extend([SHELL, "-c", &script, "sh", dir].map(str::to_owned));
    line.extend(words);
    line
}

/// Returns a script that sets the variables of a command. Until the user has changed, they have another name:
/// variables such as `LD_PRELOAD` would otherwise run code of the schedule as `root`.
fn export_script(env: &BTreeMap<String, String>) -> String {
    env.keys().map(|name| format!("export {name}=\"${PREFIX}{name}\"; unset {PREFIX}{name}; ")).collect()
}

/// Checks that a program can be started. Looks up `name` as `exec` does: as a path, or in `PATH` if it has no slash.
pub(super) fn check_program(name: &OsStr) -> Result<(), String> {
    check_in(name, std::env::var_os("PATH").as_deref(), Path::new(""))
}

/// Like [`check_program`], with this `PATH`, in this working directory.
pub(super) fn check_in(name: &OsStr, path: Option<&OsStr>, directory: &Path) -> Result<(), String> {
    if name.is_empty() {
        return Err("the command has no name".into());
    }
    let shown = name.display();
    let is_path = name.as_bytes().contains(&b'/');
    let candidates: Vec<PathBuf> = if is_path {
        vec![directory.join(name)]
    } else {
        let path = path.unwrap_or(OsStr::new(env::SERVICE_PATH));
        std::env::split_paths(path).map(|folder| directory.join(folder).join(name)).collect()
    };
    if candidates.iter().any(|candidate| is_program(candidate)) {
        return Ok(());
    }
    match candidates.iter().find(|candidate| candidate.exists()) {
        Some(there) => Err(format!("{} is not an executable file for this user", there.display())),
        None if is_path => Err(format!("{shown} does not exist")),
        None => Err(format!("{shown:?} was not found in PATH")),
    }
}

/// Returns true if this thread can execute a file.
pub(super) fn is_program(path: &Path) -> bool {
    path.is_file() && access(path, Access::EXEC_OK).is_ok()
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]

    use super::*;

    fn words_of(command: &ScheduledCommand) -> Vec<String> {
        words(command).expect("a valid command")
    }

    #[test]
    fn a_command_runs_in_the_shell_of_its_variables_or_without_one() {
        let mut command = ScheduledCommand::new("echo 'a  b' | wc");
        assert_eq!(words_of(&command), ["/bin/sh", "-c", "echo 'a  b' | wc"]);
        command.env.insert("SHELL".into(), "/bin/bash".into());
        assert_eq!(words_of(&command), ["/bin/bash", "-c", "echo 'a  b' | wc"]);
        command.shell = false;
        assert_eq!(words_of(&command), ["echo", "a  b", "|", "wc"]);
    }

    #[test]
    fn a_working_directory_is_entered_by_a_shell() {
        let mut command = ScheduledCommand::new("date");
        let line = |command: &ScheduledCommand| command_line(command, None, vec!["date".into()]);
        assert_eq!(line(&command), ["date"]);
        command.working_dir = Some("/srv/a b".into());
        assert_eq!(line(&command), ["/bin/sh", "-c", IN_DIRECTORY, "sh", "/srv/a b", "date"]);
    }

    #[test]
    fn variables_get_their_names_after_the_change_of_the_user() {
        let env = [("LD_PRELOAD".to_owned(), "/tmp/x.so".to_owned())].into();
        let expected = "export LD_PRELOAD=\"$CAMPANILE_SET_LD_PRELOAD\"; unset CAMPANILE_SET_LD_PRELOAD; ";
        assert_eq!(export_script(&env), expected);
    }

    #[test]
    fn a_program_is_found_as_exec_finds_it() {
        let check =
            |name: &str, path: &str| check_in(OsStr::new(name), Some(OsStr::new(path)), Path::new(""));
        assert_eq!(check("sh", "/nowhere:/bin"), Ok(()));
        assert_eq!(check("/bin/sh", "/nowhere"), Ok(()));
        for (name, expected) in [
            ("/nowhere/x", "/nowhere/x does not exist"),
            ("echo a line for a shell", "\"echo a line for a shell\" was not found in PATH"),
            ("/etc/passwd", "/etc/passwd is not an executable file for this user"),
            ("/etc", "/etc is not an executable file for this user"),
            ("", "the command has no name"),
        ] {
            assert_eq!(check(name, "/bin:/nowhere").unwrap_err(), expected);
        }
    }
}
