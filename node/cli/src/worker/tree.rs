//! All processes of one command.
//!
//! The supervisor is a subreaper: a process whose parent ends becomes its child. So its descendants are exactly the
//! processes of the command, whatever their group or session is. Without the supervisor, [`CommandProcesses`] finds them.
//! Only Linux has subreapers; elsewhere, an orphan is recognized by its session.

use std::io;
use std::os::unix::process::ExitStatusExt;
use std::path::PathBuf;
use std::process::ExitStatus;
use std::time::Duration;

use campanile_client::worker::Outcome;
use rustix::io::Errno;
use rustix::process::{Pid, Signal, WaitOptions, getpid, kill_process_group, wait};
use serde::{Deserialize, Serialize};
use tokio::signal::unix::{self, SignalKind};
use tokio::time::{Instant, sleep, timeout};

use super::cgroup::Cgroup;
use super::platform;
use super::procfs::{self, Process, ProcessId};

/// The variable that has the id of the supervisor in each process of its command.
pub(super) const MARK: &str = "CAMPANILE_SUPERVISOR";
/// Time between two rounds of SIGKILL. A process can start another one while it is being killed.
const KILL_INTERVAL: Duration = Duration::from_millis(50);
/// Maximum time to wait for killed processes. One may belong to another user, or wait for a disk.
const KILL_LIMIT: Duration = Duration::from_secs(10);
/// Time between SIGTERM and SIGKILL for a command without a supervisor. Its lease can end at any time.
const ORPHAN_GRACE: Duration = Duration::from_millis(200);

/// Collects the children of this process that have ended.
#[derive(Debug)]
pub(super) struct Reaper(unix::Signal);

impl Reaper {
    pub(super) fn new() -> io::Result<Self> {
        unix::signal(SignalKind::child()).map(Self)
    }

    /// Calls `ended` for each child that has ended. Returns true if others are left.
    pub(super) fn reap(mut ended: impl FnMut(i32, ExitStatus)) -> bool {
        loop {
            match wait(WaitOptions::NOHANG) {
                Ok(Some((pid, status))) => ended(pid.as_raw_pid(), ExitStatus::from_raw(status.as_raw())),
                Ok(None) => return true,
                Err(Errno::INTR) => {}
                Err(_) => return false,
            }
        }
    }

    /// Waits until a child may have ended.
    pub(super) async fn changed(&mut self) {
        self.0.recv().await;
    }
}

/// The processes of the command of this supervisor.
#[derive(Debug)]
pub(super) struct Tree {
    /// The first process, and the id of its group.
    first: i32,
    status: Option<ExitStatus>,
    reaper: Reaper,
}

impl Tree {
    pub(super) fn new(first: i32, reaper: Reaper) -> Self {
        Self { first, status: None, reaper }
    }

    /// Waits until the first process has ended. Collects other processes too.
    pub(super) async fn status(&mut self) -> ExitStatus {
        loop {
            self.reap();
            if let Some(status) = self.status {
                return status;
            }
            self.reaper.changed().await;
        }
    }

    /// Collects the children of this process, until none is left.
    pub(super) async fn collect(&mut self) {
        while self.reap() {
            self.reaper.changed().await;
        }
    }

    /// Waits until all processes have ended.
    pub(super) async fn ended(&mut self) {
        self.collect().await;
        while !platform::IS_LINUX && descendants().iter().any(|one| !one.has_ended) {
            sleep(KILL_INTERVAL).await;
        }
    }

    /// Sends SIGTERM to each process, once.
    pub(super) fn terminate(&mut self) {
        // A suspended process handles SIGTERM only after it continues.
        self.signal(&[Signal::TERM, Signal::CONT]);
    }

    /// Kills all processes. Returns how many are left.
    pub(super) async fn kill(&mut self, cgroup: Option<&Cgroup>) -> usize {
        let until = Instant::now() + KILL_LIMIT;
        while Instant::now() < until {
            cgroup.inspect(|cgroup| cgroup.kill());
            self.signal(&[Signal::KILL]);
            if timeout(KILL_INTERVAL, self.ended()).await.is_ok() {
                return 0;
            }
        }
        descendants().len().max(1)
    }

    fn signal(&mut self, signals: &[Signal]) {
        let all = descendants();
        // Signal the group only while it has processes, because the id of an empty group can be reused.
        let has_group = self.status.is_none() || all.iter().any(|one| one.group == self.first);
        for signal in signals {
            if let Some(group) = Pid::from_raw(self.first).filter(|_| has_group) {
                let _ = kill_process_group(group, *signal);
            }
            all.iter().filter(|one| one.group != self.first).for_each(|one| one.signal(*signal));
        }
    }

    fn reap(&mut self) -> bool {
        Reaper::reap(|pid, status| {
            if pid == self.first {
                self.status.get_or_insert(status);
            }
        })
    }
}

/// Returns the descendants of this process.
fn descendants() -> Vec<Process> {
    let own = getpid().as_raw_pid();
    procfs::trees(&platform::processes(), |one| one.parent == own || one.session == own && one.id.pid != own)
}

/// What identifies the processes of a command after its supervisor is gone.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct CommandProcesses {
    /// The id of the supervisor, and the value of [`MARK`].
    pub(super) id: String,
    pub(super) boot_id: String,
    /// The process id of the supervisor, and so the id of its session.
    pub(super) session: i32,
    /// The first process of the command.
    pub(super) first: Option<ProcessId>,
    pub(super) cgroup: Option<PathBuf>,
}

impl CommandProcesses {
    /// Stops the processes, and returns the outcome of their attempt.
    pub(super) async fn stop(&self) -> Outcome {
        if self.boot_id != platform::boot_id() {
            return Outcome::unknown("the machine was restarted while the command ran");
        }
        let (cgroup, until) = (self.cgroup.clone().map(Cgroup), Instant::now() + KILL_LIMIT);
        let mut left = self.find(&[], cgroup.as_ref());
        let count = left.len();
        left.iter().for_each(|one| one.signal(Signal::TERM));
        let mut pause = ORPHAN_GRACE;
        while !left.is_empty() && Instant::now() < until {
            sleep(std::mem::replace(&mut pause, KILL_INTERVAL)).await;
            left = self.find(&left, cgroup.as_ref());
            cgroup.iter().for_each(Cgroup::kill);
            left.iter().for_each(|one| one.signal(Signal::KILL));
        }
        cgroup.iter().for_each(Cgroup::remove);
        match (count, left.len()) {
            (0, _) => Outcome::unknown("the supervisor of the command was killed, and the result is unknown"),
            (_, 0) => {
                Outcome::timed_out("the supervisor of the command was killed, so the command was stopped")
            }
            (_, left) => with_unstopped(Outcome::unknown("the supervisor of the command was killed"), left),
        }
    }

    /// Returns the running processes: those in `known` or in the cgroup, the first one, those with the mark, and
    /// the descendants of all these.
    fn find(&self, known: &[Process], cgroup: Option<&Cgroup>) -> Vec<Process> {
        let (all, mark) = (platform::processes(), format!("{MARK}={}", self.id));
        let members = cgroup.map(Cgroup::members).unwrap_or_default();
        let sure = procfs::trees(&all, |one| {
            let is_known = Some(one.id) == self.first || known.iter().any(|known| known.id == one.id);
            is_known || members.contains(&one.id.pid) || platform::has_variable(one, &mark)
        });
        // Trust the session id only if one of these processes is in it, because otherwise it may have been reused.
        let has_session = sure.iter().any(|one| one.session == self.session);
        let mut found =
            procfs::trees(&all, |one| sure.contains(one) || (has_session && one.session == self.session));
        // Never kill this worker, which the command itself may have started.
        found.retain(|one| !one.has_ended && one.id.pid != getpid().as_raw_pid());
        found
    }
}

/// Returns the outcome of a stopped command, of which `left` processes still run. Every way of stopping ends here.
pub(super) fn with_unstopped(outcome: Outcome, left: usize) -> Outcome {
    if left == 0 {
        return outcome;
    }
    tracing::error!(left, "processes of the command could not be stopped, so it is not retried");
    outcome.with_unstopped_processes(&still_running(left))
}

/// Describes processes that SIGKILL has not ended.
pub(super) fn still_running(count: usize) -> String {
    format!("{count} of its processes could not be stopped: end them on the machine of the worker")
}
