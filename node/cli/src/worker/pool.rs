//! Starts supervisors, some of them in advance, so that a command does not wait for the start of a second program.

use std::convert::Infallible;
use std::io;
use std::os::fd::OwnedFd;
use std::os::unix::net::UnixStream;
use std::os::unix::process::CommandExt;
use std::path::PathBuf;
use std::process::Command;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use tokio::sync::Notify;
use tokio::time::timeout;

use super::messages::{ALLOW_HUGE_PAGES, Assignment, Channel, Event, SUPERVISE, Settings, Setup};
use super::tree::Traces;
use super::{cgroup, platform};
use campanile_api::ledger::hex;
use campanile_client::Client;
use campanile_client::worker::parts::{ClientSettings, Grant};

/// Maximum number of idle supervisors.
const MAX_IDLE: usize = 200;
/// Time without a new command before idle supervisors are started. They would compete with commands that start.
const QUIET: Duration = Duration::from_millis(300);

/// A supervisor that this worker has started. An idle one ends when this is dropped.
#[derive(Debug)]
pub(super) struct Supervisor {
    pub(super) channel: Channel,
    pub(super) traces: Traces,
}

/// Starts the supervisors of a worker.
#[derive(Debug)]
pub(super) struct Pool {
    pub(super) client: Arc<Client>,
    pub(super) settings: Settings,
    /// The start of the id of each supervisor.
    pub(super) prefix: String,
    places: usize,
    cgroup: Option<PathBuf>,
    boot_id: String,
    started: AtomicU64,
    busy: AtomicUsize,
    idle: Mutex<Vec<Supervisor>>,
    changed: Notify,
}

/// A place that a command uses until this is dropped.
#[derive(Debug)]
pub(super) struct Place<'a>(&'a Pool);

impl Pool {
    /// Creates the pool of a worker that runs at most `places` commands.
    pub(super) fn new(client: &Client, settings: Settings, places: usize) -> io::Result<Self> {
        let mut random = [0; 8];
        getrandom::fill(&mut random).map_err(|error| io::Error::other(error.to_string()))?;
        Ok(Self {
            client: client.with_timeout(client.timeout()).into(),
            settings,
            prefix: format!("{}-", hex(&random)),
            places,
            cgroup: platform::IS_LINUX.then(cgroup::delegated).flatten(),
            boot_id: platform::boot_id(),
            started: AtomicU64::new(0),
            busy: AtomicUsize::new(0),
            idle: Mutex::default(),
            changed: Notify::new(),
        })
    }

    /// Returns true if commands get cgroups.
    pub(super) fn has_cgroups(&self) -> bool {
        self.cgroup.is_some()
    }

    /// Takes a place.
    pub(super) fn occupy(&self) -> Place<'_> {
        self.busy.fetch_add(1, Ordering::Relaxed);
        self.changed.notify_one();
        Place(self)
    }

    /// Passes a lease to an idle supervisor, or to a new one.
    pub(super) async fn assign(&self, grant: &Grant) -> io::Result<Supervisor> {
        let assignment = Assignment::from(grant);
        loop {
            let Some(mut idle) = self.idle().pop() else { break };
            // This fails if somebody has ended it.
            if idle.channel.send(&assignment).await.is_ok() {
                return Ok(idle);
            }
        }
        let mut new = self.start().await?;
        // If it has ended, its messages say why.
        let _ = new.channel.send(&assignment).await;
        Ok(new)
    }

    /// Keeps an idle supervisor for each free place.
    pub(super) async fn fill(&self) -> Infallible {
        loop {
            while timeout(QUIET, self.changed.notified()).await.is_ok() {}
            let filled = async {
                while self.lacks_one()
                    && let Some(ready) = self.start_idle().await
                {
                    self.idle().push(ready);
                }
                std::future::pending().await
            };
            tokio::select! {
                biased;
                () = self.changed.notified() => {}
                never = filled => return never,
            }
        }
    }

    /// Ends the idle supervisors.
    pub(super) fn close(&self) {
        self.idle().clear();
    }

    fn lacks_one(&self) -> bool {
        self.idle().len() < self.places.saturating_sub(self.busy.load(Ordering::Relaxed)).min(MAX_IDLE)
    }

    /// Starts a supervisor and waits until it is ready. An error shows again when a command needs one.
    async fn start_idle(&self) -> Option<Supervisor> {
        let mut new = self.start().await.ok()?;
        matches!(new.channel.receive().await, Some(Event::Ready)).then_some(new)
    }

    async fn start(&self) -> io::Result<Supervisor> {
        let id = format!("{}{}", self.prefix, self.started.fetch_add(1, Ordering::Relaxed));
        let (own_end, other_end) = UnixStream::pair()?;
        let mut channel = Channel::new(own_end)?;
        let restores_huge_pages = platform::has_huge_pages();
        let session = spawn(other_end, restores_huge_pages)?;
        let cgroup = self.cgroup.as_deref().map(|parent| cgroup::path(parent, &id));
        let traces = Traces {
            id: id.clone(),
            boot_id: self.boot_id.clone(),
            session,
            first: None,
            cgroup: cgroup.clone(),
        };
        let (settings, client) = (self.settings.clone(), ClientSettings::of(&self.client));
        channel.send(&Setup { settings, client, id, cgroup, restores_huge_pages }).await?;
        Ok(Supervisor { channel, traces })
    }

    fn idle(&self) -> MutexGuard<'_, Vec<Supervisor>> {
        self.idle.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Drop for Place<'_> {
    fn drop(&mut self) {
        self.0.busy.fetch_sub(1, Ordering::Relaxed);
        self.0.changed.notify_one();
    }
}

/// Starts the process of a supervisor, and returns its id. The worker collects all its children in one place.
fn spawn(socket: UnixStream, without_huge_pages: bool) -> io::Result<i32> {
    let mut command = Command::new(platform::own_program());
    command.arg0("campanile").arg(SUPERVISE).stdin(OwnedFd::from(socket));
    if without_huge_pages {
        command.env(ALLOW_HUGE_PAGES, "0");
    }
    Ok(command.spawn()?.id().cast_signed())
}
