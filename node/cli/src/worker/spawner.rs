//! Starts a supervisor for each lease: through the fork server on Linux, and by executing the binary elsewhere.

use std::io;
use std::os::fd::OwnedFd;
use std::os::unix::net::UnixStream;
use std::os::unix::process::CommandExt;
use std::path::PathBuf;
use std::process::Command;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use campanile_api::ledger::hex;
use campanile_client::Client;
use campanile_client::worker::parts::{ClientSettings, Grant};
use tokio::sync::Mutex;

use super::messages::{ALLOW_HUGE_PAGES, Assignment, Channel, Event, SUPERVISE, Settings, Setup};
use super::tree::CommandProcesses;
use super::{cgroup, fork_server, platform};

/// A supervisor that this worker has asked for.
#[derive(Debug)]
pub(super) struct Supervisor {
    pub(super) channel: Channel,
    /// Its session is known only after [`Event::Accepted`].
    pub(super) processes: CommandProcesses,
}

/// Starts the supervisors of a worker. The fork server ends when this is dropped.
pub(super) struct Spawner {
    pub(super) client: Arc<Client>,
    pub(super) settings: Settings,
    /// The start of the id of each supervisor.
    pub(super) prefix: String,
    cgroup: Option<PathBuf>,
    boot_id: String,
    restores_huge_pages: bool,
    started: AtomicU64,
    fork_server: Mutex<Option<ReadyProcess>>,
}

/// A process that has accepted its [`Setup`]. It is the fork server on Linux, and a supervisor elsewhere.
struct ReadyProcess {
    channel: Channel,
    client: ClientSettings,
}

impl Spawner {
    pub(super) fn new(client: &Client, settings: Settings) -> io::Result<Self> {
        let mut random = [0; 8];
        getrandom::fill(&mut random).map_err(|error| io::Error::other(error.to_string()))?;
        let restores_huge_pages = platform::has_huge_pages();
        if restores_huge_pages {
            // With huge pages, the worker would keep more memory after a burst.
            platform::allow_huge_pages(false);
        }
        Ok(Self {
            client: client.with_timeout(client.timeout()).into(),
            settings,
            prefix: format!("{}-", hex(&random)),
            cgroup: platform::IS_LINUX.then(cgroup::delegated).flatten(),
            boot_id: platform::boot_id(),
            restores_huge_pages,
            started: AtomicU64::new(0),
            fork_server: Mutex::new(None),
        })
    }

    /// Returns true if commands get cgroups.
    pub(super) fn has_cgroups(&self) -> bool {
        self.cgroup.is_some()
    }

    /// Starts the fork server, so that the first command does not wait for it. That command would report an error.
    pub(super) async fn prepare(&self) {
        if platform::IS_LINUX {
            let server = self.execute().await.ok();
            *self.fork_server.lock().await = server;
        }
    }

    /// Passes a lease to a new supervisor.
    pub(super) async fn assign(&self, grant: &Grant) -> io::Result<Supervisor> {
        let mut channel = if platform::IS_LINUX { self.fork().await? } else { self.execute().await?.channel };
        let id = format!("{}{}", self.prefix, self.started.fetch_add(1, Ordering::Relaxed));
        let cgroup = self.cgroup.as_deref().map(|parent| cgroup::path(parent, &id));
        // If the supervisor has ended, its messages say why.
        let _ = channel
            .send(&Assignment::new(grant, self.client.preferred_node(), id.clone(), cgroup.clone()))
            .await;
        let processes =
            CommandProcesses { id, boot_id: self.boot_id.clone(), session: 0, first: None, cgroup };
        Ok(Supervisor { channel, processes })
    }

    /// Asks the fork server for a supervisor, without waiting for it. Replaces a fork server that has ended, or whose
    /// token is outdated.
    async fn fork(&self) -> io::Result<Channel> {
        let mut current = self.fork_server.lock().await;
        let (own_end, other_end) = UnixStream::pair()?;
        let is_requested = match current.as_ref().filter(|server| server.client.is_current(&self.client)) {
            Some(server) => fork_server::request(&server.channel, &other_end).await.is_ok(),
            None => false,
        };
        if !is_requested {
            let server = self.execute().await?;
            fork_server::request(&server.channel, &other_end).await?;
            *current = Some(server);
        }
        Channel::new(own_end)
    }

    /// Executes the binary, and waits until the new process is ready.
    async fn execute(&self) -> io::Result<ReadyProcess> {
        let (own_end, other_end) = UnixStream::pair()?;
        let mut channel = Channel::new(own_end)?;
        spawn(other_end, self.restores_huge_pages)?;
        let (settings, client) = (self.settings.clone(), ClientSettings::of(&self.client));
        let setup = Setup { settings, client, restores_huge_pages: self.restores_huge_pages };
        channel.send(&setup).await?;
        let event = channel.receive::<Event>().await;
        match event {
            Some(Event::Ready) => Ok(ReadyProcess { channel, client: setup.client }),
            Some(Event::Unusable(why)) => Err(io::Error::other(why)),
            _ => Err(io::Error::other("its process ended before it was ready")),
        }
    }
}

/// Starts the process without waiting for its end, because the worker reaps all its children in one place.
fn spawn(socket: UnixStream, without_huge_pages: bool) -> io::Result<()> {
    let mut command = Command::new(platform::own_program());
    command.arg0("campanile").arg(SUPERVISE).stdin(OwnedFd::from(socket));
    if without_huge_pages {
        command.env(ALLOW_HUGE_PAGES, "0");
    }
    command.spawn().map(drop)
}
