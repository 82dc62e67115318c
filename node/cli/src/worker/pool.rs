//! Starts supervisors, some of them in advance, so that a command does not wait for the start of a second program.

use std::convert::Infallible;
use std::io;
use std::os::fd::OwnedFd;
use std::os::unix::net::UnixStream;
use std::os::unix::process::CommandExt;
use std::path::PathBuf;
use std::process::Command;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::thread::available_parallelism;
use std::time::Duration;

use campanile_api::ledger::hex;
use campanile_client::Client;
use campanile_client::worker::parts::{ClientSettings, Grant};
use tokio::sync::{Notify, OwnedSemaphorePermit, Semaphore};
use tokio::time::{sleep, timeout};

use super::messages::{ALLOW_HUGE_PAGES, Assignment, Channel, Event, SUPERVISE, Settings, Setup};
use super::tree::CommandProcesses;
use super::{cgroup, platform};

/// Number of idle supervisors of a worker that has had little to do. Each takes a few megabytes.
const MIN_IDLE: usize = 2;
const MAX_IDLE: usize = 200;
/// The supervisors of a burst are kept for one to two of these, so that jobs that run every few minutes find them.
const DEMAND_WINDOW: Duration = Duration::from_mins(6);
/// Time without a new command before idle supervisors are started. They would compete with commands that start.
const QUIET: Duration = Duration::from_millis(300);
/// More than one for each core, because a supervisor that starts also waits for the kernel to move it to its cgroup.
const STARTS_PER_CORE: usize = 4;
/// How long a command may wait for a permit of the [`SpawnSemaphore`].
const MAX_START_WAIT: Duration = Duration::from_secs(1);

/// A supervisor that this worker has started. An idle one ends when this is dropped.
#[derive(Debug)]
pub(super) struct Supervisor {
    pub(super) channel: Channel,
    pub(super) processes: CommandProcesses,
    /// The permit of the [`SpawnSemaphore`]. The caller must drop it when the supervisor is ready.
    pub(super) spawn_permit: Option<OwnedSemaphorePermit>,
}

/// Starts the supervisors of a worker.
#[derive(Debug)]
pub(super) struct Pool {
    pub(super) client: Arc<Client>,
    pub(super) settings: Settings,
    /// The start of the id of each supervisor.
    pub(super) prefix: String,
    cgroup: Option<PathBuf>,
    boot_id: String,
    started: AtomicU64,
    demand: Mutex<Demand>,
    idle: Mutex<Vec<Supervisor>>,
    changed: Notify,
    spawn_semaphore: SpawnSemaphore,
}

/// Limits how many supervisors start at the same time.
///
/// If all supervisors of a burst shared the CPU, even the first would be ready only near the end. With the limit, most
/// commands start earlier, and only the last ones a little later.
#[derive(Debug)]
struct SpawnSemaphore(Arc<Semaphore>);

/// Counts a command as running until this is dropped.
#[derive(Debug)]
pub(super) struct Slot<'a>(&'a Pool);

/// How many commands run, and how many have recently run at the same time.
#[derive(Debug, Default)]
struct Demand {
    concurrency: usize,
    running: usize,
    peak: usize,
    previous_peak: usize,
}

impl Pool {
    /// Creates the pool of a worker that runs at most `concurrency` commands.
    pub(super) fn new(client: &Client, settings: Settings, concurrency: usize) -> io::Result<Self> {
        let mut random = [0; 8];
        getrandom::fill(&mut random).map_err(|error| io::Error::other(error.to_string()))?;
        Ok(Self {
            client: client.with_timeout(client.timeout()).into(),
            settings,
            prefix: format!("{}-", hex(&random)),
            cgroup: platform::IS_LINUX.then(cgroup::delegated).flatten(),
            boot_id: platform::boot_id(),
            started: AtomicU64::new(0),
            demand: Mutex::new(Demand { concurrency, ..Demand::default() }),
            idle: Mutex::default(),
            changed: Notify::new(),
            spawn_semaphore: SpawnSemaphore::new(available_parallelism().map_or(1, usize::from)),
        })
    }

    /// Returns true if commands get cgroups.
    pub(super) fn has_cgroups(&self) -> bool {
        self.cgroup.is_some()
    }

    pub(super) fn occupy(&self) -> Slot<'_> {
        self.demand().start();
        self.changed.notify_one();
        Slot(self)
    }

    /// Passes a lease to an idle supervisor, or to a new one.
    pub(super) async fn assign(&self, grant: &Grant) -> io::Result<Supervisor> {
        let assignment = Assignment::new(grant, self.client.preferred());
        loop {
            let Some(mut idle) = self.idle().pop() else { break };
            // This fails if somebody has ended it.
            if idle.channel.send(&assignment).await.is_ok() {
                return Ok(idle);
            }
        }
        let spawn_permit = self.spawn_semaphore.acquire(grant.ttl).await;
        let mut new = Supervisor { spawn_permit, ..self.start().await? };
        // If it has ended, its messages say why.
        let _ = new.channel.send(&assignment).await;
        Ok(new)
    }

    /// Keeps as many idle supervisors as the recent demand suggests.
    pub(super) async fn maintain(&self) -> Infallible {
        tokio::select! {
            never = self.fill() => never,
            never = self.shrink() => never,
        }
    }

    async fn shrink(&self) -> Infallible {
        loop {
            sleep(DEMAND_WINDOW).await;
            self.demand().start_window();
            let wanted = self.demand().wanted_idle();
            self.idle().truncate(wanted);
        }
    }

    async fn fill(&self) -> Infallible {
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

    /// Returns true if a command is running.
    pub(super) fn is_busy(&self) -> bool {
        self.demand().running > 0
    }

    /// Ends the idle supervisors.
    pub(super) fn close(&self) {
        self.idle().clear();
    }

    fn lacks_one(&self) -> bool {
        self.idle().len() < self.demand().wanted_idle()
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
        let processes = CommandProcesses {
            id: id.clone(),
            boot_id: self.boot_id.clone(),
            session,
            first: None,
            cgroup: cgroup.clone(),
        };
        let (settings, client) = (self.settings.clone(), ClientSettings::of(&self.client));
        channel.send(&Setup { settings, client, id, cgroup, restores_huge_pages }).await?;
        Ok(Supervisor { channel, processes, spawn_permit: None })
    }

    fn idle(&self) -> MutexGuard<'_, Vec<Supervisor>> {
        self.idle.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn demand(&self) -> MutexGuard<'_, Demand> {
        self.demand.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl SpawnSemaphore {
    fn new(cores: usize) -> Self {
        Self(Arc::new(Semaphore::new(cores * STARTS_PER_CORE)))
    }

    /// Waits for a permit, or returns `None` if the supervisor must start without one. The wait is short, because the
    /// lease of length `ttl` is not renewed meanwhile, and because busy commands can slow the earlier supervisors down.
    async fn acquire(&self, ttl: Duration) -> Option<OwnedSemaphorePermit> {
        timeout(MAX_START_WAIT.min(ttl / 10), Arc::clone(&self.0).acquire_owned()).await.ok()?.ok()
    }
}

impl Demand {
    fn start(&mut self) {
        self.running += 1;
        self.peak = self.peak.max(self.running);
    }

    fn start_window(&mut self) {
        self.previous_peak = std::mem::replace(&mut self.peak, self.running);
    }

    fn wanted_idle(&self) -> usize {
        let for_next_burst = self.peak.max(self.previous_peak) - self.running;
        for_next_burst.clamp(MIN_IDLE, MAX_IDLE).min(self.concurrency.saturating_sub(self.running))
    }
}

impl Drop for Slot<'_> {
    fn drop(&mut self) {
        self.0.demand().running -= 1;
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

#[cfg(test)]
mod tests {
    use tokio::time::Instant;

    use super::*;

    const MINUTE: Duration = Duration::from_mins(1);

    /// Returns the semaphore of one core, and all its permits.
    async fn exhausted_semaphore() -> (SpawnSemaphore, Vec<OwnedSemaphorePermit>) {
        let (semaphore, mut permits) = (SpawnSemaphore::new(1), Vec::new());
        for _ in 0..STARTS_PER_CORE {
            permits.push(semaphore.acquire(MINUTE).await.expect("a free permit"));
        }
        (semaphore, permits)
    }

    #[tokio::test(start_paused = true)]
    async fn a_supervisor_above_the_limit_starts_when_an_earlier_one_is_ready() {
        let ((semaphore, mut permits), began) = (exhausted_semaphore().await, Instant::now());
        let next = async { (semaphore.acquire(MINUTE).await.is_some(), began.elapsed()) };
        let earlier = async {
            sleep(Duration::from_millis(30)).await;
            permits.pop();
        };
        assert_eq!(tokio::join!(next, earlier).0, (true, Duration::from_millis(30)));
    }

    #[tokio::test(start_paused = true)]
    async fn supervisors_that_hang_delay_a_command_by_at_most_a_second_or_a_tenth_of_its_lease() {
        let (semaphore, _hanging) = exhausted_semaphore().await;
        for (ttl, millis) in [(MINUTE, 1_000), (Duration::from_secs(2), 200)] {
            let began = Instant::now();
            assert!(semaphore.acquire(ttl).await.is_none());
            assert_eq!(began.elapsed(), Duration::from_millis(millis));
        }
    }

    #[test]
    fn the_supervisors_of_a_burst_are_kept_until_a_whole_window_has_passed_without_one() {
        let mut demand = Demand { concurrency: 94, ..Demand::default() };
        assert_eq!(demand.wanted_idle(), 2);
        (0..93).for_each(|_| demand.start());
        assert_eq!(demand.wanted_idle(), 1, "only one more command can run");
        demand.running = 0;
        let next_window = |_| {
            demand.start_window();
            demand.wanted_idle()
        };
        assert_eq!([(); 3].map(next_window), [93, 2, 2]);
    }
}
