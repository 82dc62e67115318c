//! What a worker and a supervisor tell each other: lines of JSON on a socket, which is standard input of the supervisor.
//!
//! Both run the same program file, so these types can change in any release.

use std::io;
use std::os::fd::AsFd;
use std::os::unix::net::UnixStream;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use campanile_api::lease::LeasedFiring;
use campanile_client::PreferredNode;
use campanile_client::worker::Outcome;
use campanile_client::worker::parts::{ClientSettings, Grant, JobResult};
use campanile_process::telemetry::Log;
use rustix::time::{ClockId, clock_gettime};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader, Lines};
use tokio::net::unix::{OwnedReadHalf, OwnedWriteHalf};
use tokio::time::Instant;

use super::procfs::ProcessId;
use super::program::Program;

/// The only argument of the fork server and of a supervisor.
pub(super) const SUPERVISE: &str = "supervise-command";
/// Set to 0, this stops the allocator from using huge pages, and turns them off for its process. A single huge page is
/// larger than all other memory of a supervisor.
pub(super) const ALLOW_HUGE_PAGES: &str = "MIMALLOC_ALLOW_THP";

/// How a worker runs its commands.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(super) struct Settings {
    pub(super) worker: String,
    pub(super) program: Program,
    /// Time between SIGTERM and SIGKILL.
    pub(super) grace: Duration,
    /// True if the output of the commands is printed.
    pub(super) prints: bool,
    /// The directory or bucket that keeps the whole output of the commands.
    pub(super) archive: Option<String>,
    /// The directory for results.
    pub(super) spool: Option<PathBuf>,
    pub(super) log: Log,
    /// True if a command is stopped when the worker is gone, because the node is gone with it.
    pub(super) ends_with_worker: bool,
}

/// The first message to a process that the worker has executed. A forked supervisor inherits it from the fork server.
#[derive(Serialize, Deserialize)]
// On macOS, a worker whose file was replaced executes another release, which must fail rather than misunderstand it.
#[serde(deny_unknown_fields)]
pub(super) struct Setup {
    pub(super) settings: Settings,
    pub(super) client: ClientSettings,
    /// True if the worker has set [`ALLOW_HUGE_PAGES`], which must not affect the command.
    pub(super) restores_huge_pages: bool,
}

/// The message that gives a supervisor its lease.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct Assignment {
    leased: Arc<LeasedFiring>,
    ttl: Duration,
    has_auto_ttl: bool,
    /// The times of the request and the response, by the monotonic clock of the machine.
    sent: Duration,
    received: Duration,
    /// The node that the worker uses.
    pub(super) node: PreferredNode,
    /// The id of the supervisor.
    pub(super) id: String,
    /// The cgroup that the supervisor creates for its command.
    pub(super) cgroup: Option<PathBuf>,
}

/// The further messages to a supervisor.
#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
pub(super) enum Order {
    Terminate,
    Kill,
}

/// The messages of a supervisor or of the fork server.
#[derive(Debug, Serialize, Deserialize)]
pub(super) enum Event {
    /// The response to [`Setup`].
    Ready,
    /// The supervisor with this process id has its lease. It starts nothing before it has sent this.
    Accepted(i32),
    /// It cannot run a command, for this reason.
    Unusable(String),
    /// The command has this process.
    Started(Option<ProcessId>),
    /// The attempt is overdue, or no longer.
    Overdue(bool),
    /// The command has ended.
    Ended(Ending),
    /// The lease has ended.
    Reported(JobResult),
}

/// How a command has ended.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(super) struct Ending {
    pub(super) outcome: Outcome,
    /// True if the worker has stopped it.
    pub(super) is_interrupted: bool,
    /// Why the one command of the worker cannot be started.
    pub(super) spawn_error: Option<String>,
    /// How long it has run, if it has started.
    pub(super) duration: Option<Duration>,
}

impl From<Outcome> for Ending {
    fn from(outcome: Outcome) -> Self {
        Self { outcome, is_interrupted: false, spawn_error: None, duration: None }
    }
}

impl Assignment {
    pub(super) fn new(grant: &Grant, node: PreferredNode, id: String, cgroup: Option<PathBuf>) -> Self {
        // Read this clock first, so that a delay between the readings makes the lease look older, never younger.
        let now = monotonic();
        let reading = |at: Instant| now.saturating_sub(at.elapsed());
        Self {
            leased: grant.leased.clone(),
            ttl: grant.ttl,
            has_auto_ttl: grant.has_auto_ttl,
            sent: reading(grant.sent),
            received: reading(grant.received),
            node,
            id,
            cgroup,
        }
    }
}

impl From<Assignment> for Grant {
    fn from(Assignment { leased, ttl, has_auto_ttl, sent, received, .. }: Assignment) -> Self {
        let now = Instant::now();
        let instant = |at: Duration| now.checked_sub(monotonic().saturating_sub(at)).unwrap_or(now);
        Self { leased, ttl, has_auto_ttl, sent: instant(sent), received: instant(received) }
    }
}

fn monotonic() -> Duration {
    Duration::try_from(clock_gettime(ClockId::Monotonic)).unwrap_or_default()
}

/// One end of the socket.
#[derive(Debug)]
pub(super) struct Channel {
    lines: Lines<BufReader<OwnedReadHalf>>,
    out: OwnedWriteHalf,
}

impl Channel {
    pub(super) fn new(socket: UnixStream) -> io::Result<Self> {
        socket.set_nonblocking(true)?;
        let (from, out) = tokio::net::UnixStream::from_std(socket)?.into_split();
        Ok(Self { lines: BufReader::new(from).lines(), out })
    }

    pub(super) fn socket(&self) -> &tokio::net::UnixStream {
        self.out.as_ref()
    }

    pub(super) async fn send(&mut self, message: &impl Serialize) -> io::Result<()> {
        self.out.write_all(&line(message)).await
    }

    /// Returns the next message, or `None` if the other process is gone. Can be dropped and called again.
    pub(super) async fn receive<T: DeserializeOwned>(&mut self) -> Option<T> {
        loop {
            // A supervisor does not wait for a frozen worker, so it can have written half a line.
            if let Ok(message) = serde_json::from_str(&self.lines.next_line().await.ok()??) {
                return Some(message);
            }
        }
    }
}

/// Returns a duplicate of standard input. Fails if that is not a socket.
pub(super) fn socket_to_worker() -> io::Result<UnixStream> {
    let socket = UnixStream::from(io::stdin().as_fd().try_clone_to_owned()?);
    socket.local_addr()?;
    Ok(socket)
}

/// Returns a value as a line of JSON.
pub(super) fn line(value: &impl Serialize) -> Vec<u8> {
    let mut line = serde_json::to_vec(value).unwrap_or_default();
    line.push(b'\n');
    line
}
