//! Decides which users the commands of schedules can run as, and looks them up.

use std::io;
use std::os::fd::AsFd;
use std::os::unix::fs::fchown;
use std::process::Stdio;
use std::thread;
use std::time::Duration;

use rustix::process::{getegid, geteuid};
use serde::{Deserialize, Serialize};
use tokio::process::Command;
use tokio::time::timeout;

use super::{os_limits, platform};

/// Maximum time for looking up a user, which can be stored on another machine.
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(10);
/// Allows all users except those with the user id 0.
const ANY: &str = "*";

/// The users from `--allow-user`. If it is empty, commands run only as the user of the worker.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(super) struct AllowedUsers(pub(super) Vec<String>);

/// A user of this machine.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Account {
    pub(super) name: String,
    pub(super) home: String,
    pub(super) shell: String,
    uid: u32,
    gid: u32,
}

/// The user and the groups of a process.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(super) struct Identity {
    uid: u32,
    gid: u32,
    groups: Vec<u32>,
}

impl AllowedUsers {
    /// Returns true if commands can run as root, or as other users than that of the worker.
    pub(super) fn is_privileged(&self) -> bool {
        geteuid().is_root() || !self.0.is_empty()
    }

    /// Returns the account of the user that a command names. Returns `None` if it names none, and runs as the
    /// user of the worker.
    /// Returns the reason if the user does not exist or is not allowed.
    pub(super) async fn account(&self, user: Option<&str>) -> Result<Option<Account>, String> {
        let own = geteuid().as_raw();
        let account = match user {
            Some(user) => lookup(user).await?,
            None if self.0.is_empty() => return Ok(None),
            // --allow-user also applies to commands without a user, which run as the user of the worker.
            None => lookup(&own.to_string()).await?,
        };
        self.check(&account, own)?;
        Ok(user.is_some().then_some(account))
    }

    fn check(&self, account: &Account, own: u32) -> Result<(), String> {
        let Account { name, uid, .. } = account;
        let is_allowed = match self.0.as_slice() {
            [] => *uid == own,
            allowed => allowed.iter().any(|allowed| allowed == name || (allowed == ANY && *uid != 0)),
        };
        if is_allowed {
            return Ok(());
        }
        Err(format!("this worker does not run commands as {name}: start it as root with --allow-user {name}"))
    }
}

impl Identity {
    /// Returns the identity of a command, or `None` if it is that of the worker. Unless `allows_any_group`, the user
    /// must be a member of `group`.
    pub(super) async fn look_up(
        account: Option<&Account>,
        group: Option<&str>,
        allows_any_group: bool,
    ) -> Result<Option<Self>, String> {
        let own = (geteuid().as_raw(), getegid().as_raw());
        let mut identity = Self { uid: own.0, gid: own.1, groups: Vec::new() };
        if let Some(Account { name, uid, gid, .. }) = account.filter(|account| !account.is_worker()) {
            let groups = run_lookup("id", &["-G", "--", name], &format!("the groups of {name}")).await?;
            let groups = groups.split_whitespace().filter_map(|group| group.parse().ok()).collect();
            identity = Self { uid: *uid, gid: *gid, groups };
        }
        if let Some(group) = group {
            let entry = run_lookup("getent", &["group", group], &format!("the group {group}")).await?;
            let gid = entry.split(':').nth(2).and_then(|gid| gid.parse().ok());
            let gid = gid.ok_or_else(|| format!("the group {group} does not exist on this machine"))?;
            if !allows_any_group && !identity.groups.contains(&gid) {
                return Err(format!(
                    "the user is not in the group {group}: add it there, or start the worker with --allow-user root"
                ));
            }
            let replaced = std::mem::replace(&mut identity.gid, gid);
            identity.groups.retain(|other| ![replaced, gid].contains(other));
            identity.groups.push(gid);
        }
        Ok(((identity.uid, identity.gid) != own).then_some(identity))
    }

    /// Runs a function in a thread that has only these rights, and cannot get others back. Processes that it starts
    /// inherit them.
    pub(super) fn act<T: Send>(&self, act: impl FnOnce() -> T + Send) -> Result<T, String> {
        let limited = || platform::set_thread_user(self.uid, self.gid, &self.groups).map(|()| act());
        let done = thread::scope(|scope| Ok(thread::Builder::new().spawn_scoped(scope, limited)?.join()))
            .map_err(|error| format!("a thread cannot be started: {}", os_limits::explain(&error)))?;
        let done = done.unwrap_or_else(|panic| std::panic::resume_unwind(panic));
        done.map_err(|error| format!("the user or the group cannot be changed, which needs root: {error}"))
    }
}

impl Account {
    /// Returns true if this is the user of the worker.
    pub(super) fn is_worker(&self) -> bool {
        self.uid == geteuid().as_raw()
    }

    /// Returns the start of a command line that runs the rest as this user. It is empty for the user of the
    /// worker.
    pub(super) fn switch(&self) -> Vec<String> {
        if self.is_worker() {
            return Vec::new();
        }
        let gid = self.gid.to_string();
        let words = ["setpriv", "--reuid", &self.name, "--regid", &gid, "--init-groups", "--"];
        words.map(str::to_owned).to_vec()
    }

    /// Makes this user the owner of a pipe. Only the owner can open it again, as `/dev/stderr` for example.
    pub(super) fn give(&self, pipe: impl AsFd) -> io::Result<()> {
        fchown(pipe, Some(self.uid), None)
    }

    /// Parses a line of `/etc/passwd`.
    fn parse(line: &str) -> Option<Self> {
        let fields: Vec<&str> = line.split(':').collect();
        let [name, _, uid, gid, _, home, shell] = fields[..] else { return None };
        Some(Self {
            name: name.to_owned(),
            home: home.to_owned(),
            shell: shell.to_owned(),
            uid: uid.parse().ok()?,
            gid: gid.parse().ok()?,
        })
    }
}

/// Looks up a user by its name or id. `getent` also finds the users of directories such as LDAP.
async fn lookup(user: &str) -> Result<Account, String> {
    let found = run_lookup("getent", &["passwd", user], &format!("the user {user}")).await?;
    let account = found.lines().next().and_then(Account::parse);
    account.ok_or_else(|| format!("the user {user} does not exist on this machine"))
}

/// Returns the output of a program that looks up `subject`.
async fn run_lookup(program: &str, arguments: &[&str], subject: &str) -> Result<String, String> {
    let mut command = Command::new(program);
    command.args(arguments).stdin(Stdio::null()).kill_on_drop(true);
    match timeout(LOOKUP_TIMEOUT, command.output()).await {
        Ok(Ok(found)) => Ok(String::from_utf8_lossy(&found.stdout).into_owned()),
        Ok(Err(error)) => {
            Err(format!("{program} cannot be started to look up {subject}: {}", os_limits::explain(&error)))
        }
        Err(_) => Err(format!("looking up {subject} took more than {LOOKUP_TIMEOUT:?}")),
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]

    use super::*;

    #[test]
    fn the_star_allows_all_users_except_root() {
        let account = |name: &str, uid: u32| {
            Account::parse(&format!("{name}:x:{uid}:100:A, B:/home/{name}:/bin/bash")).unwrap()
        };
        let (root, deploy, second_root) = (account("root", 0), account("deploy", 7), account("toor", 0));
        let is_allowed = |allowed: &[&str], account: &Account, own: u32| {
            let users = AllowedUsers(allowed.iter().map(|name| (*name).to_owned()).collect());
            users.check(account, own).is_ok()
        };
        assert!(is_allowed(&[], &deploy, 7) && !is_allowed(&[], &deploy, 0) && is_allowed(&[], &root, 0));
        assert!(is_allowed(&["*"], &deploy, 0) && !is_allowed(&["*"], &root, 0));
        assert!(!is_allowed(&["*"], &second_root, 0) && is_allowed(&["*", "toor"], &second_root, 0));
        assert!(is_allowed(&["deploy"], &deploy, 0) && !is_allowed(&["deploy"], &root, 0));
    }
}
