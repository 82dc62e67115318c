//! The process that supervises one command. It holds the lease, keeps the result in the spool, and reports it.
//!
//! It never waits for the worker, a reader of its output or the disk of the spool while the command runs.

use std::io::{self, BufRead, BufReader, Write};
use std::os::unix::net::UnixStream;
use std::path::PathBuf;
use std::process::ExitCode;
use std::sync::Arc;
use std::time::Duration;

use campanile_client::Client;
use campanile_client::worker::Outcome;
use campanile_client::worker::parts::{Attempt, Holder, JobResult};
use campanile_process::signals::Signals;
use parking_lot::Mutex;
use rustix::process::{getpid, setsid};
use tokio::signal::unix::{SignalKind, signal};
use tokio::sync::watch;
use tokio::time::{sleep, timeout};
use tokio_util::sync::CancellationToken;

use super::archive::OutputArchive;
use super::cgroup::Cgroup;
use super::fork_server::{self, Role};
use super::messages::{
    Assignment, Channel, Ending, Event, Order, SUPERVISE, Settings, Setup, line, socket_to_worker,
};
use super::printer::Printer;
use super::process::Runner;
use super::procfs::ProcessId;
use super::shutdown::StopOrders;
use super::spool::{FORMAT, OwnFile, Progress, Record};
use super::tree::CommandProcesses;
use super::{os_limits, platform};

/// Maximum delay of the report by a slow spool.
const SPOOL_LIMIT: Duration = Duration::from_secs(1);
/// Time until a failed write to the spool is tried again.
const SPOOL_RETRY: Duration = Duration::from_secs(5);
/// How long a supervisor that has got a signal tries to report. A later worker finds the result in the spool.
const LAST_REPORT: Duration = Duration::from_secs(10);
/// How long a supervisor without a worker tries to report a result that is in the spool.
const MAX_REPORT_TIME: Duration = Duration::from_secs(24 * 3600);
/// How long a thread for files waits for more work.
const IDLE_THREAD: Duration = Duration::from_millis(100);

/// Runs a fork server or a supervisor if a worker has started this process as one.
pub(super) fn supervise_if_asked() -> Option<ExitCode> {
    std::env::args_os().nth(1).filter(|first| first == SUPERVISE)?;
    Some(supervise().map_or_else(
        |error| {
            let _ = writeln!(io::stderr(), "error: {error}; only `campanile worker` starts supervisors");
            ExitCode::FAILURE
        },
        |()| ExitCode::SUCCESS,
    ))
}

fn supervise() -> io::Result<()> {
    let Some(prepared) = prepare()? else { return Ok(()) };
    if platform::IS_LINUX && fork_server::serve()? == Role::ForkServer {
        return Ok(());
    }
    let socket = socket_to_worker()?;
    // Signals of the terminal and of the process group of the worker do not reach another session.
    setsid()?;
    platform::adopt_orphans()?;
    platform::set_process_name(c"supervisor");
    let mut builder = tokio::runtime::Builder::new_current_thread();
    let runtime = builder.enable_all().thread_keep_alive(IDLE_THREAD).build()?;
    let done = runtime.block_on(Box::pin(serve(socket, prepared)));
    runtime.shutdown_background();
    done
}

/// What is the same for all commands of a worker. The fork server creates it once, and its supervisors share the memory.
struct Prepared {
    settings: Settings,
    restores_huge_pages: bool,
    client: Arc<Client>,
    archive: Option<OutputArchive>,
    log: Printer,
}

/// Reads the [`Setup`] and responds to it. Returns `None` if it cannot be used, or if the worker is gone.
///
/// This runs before the fork, so it must not start a thread or open a connection.
fn prepare() -> io::Result<Option<Prepared>> {
    let (events, mut text) = (Events(socket_to_worker()?), String::new());
    // The buffer cannot swallow the next message, because the worker waits for the response.
    if BufReader::new(&events.0).read_line(&mut text)? == 0 {
        return Ok(None);
    }
    let Setup { settings, client, restores_huge_pages } = serde_json::from_str::<Setup>(&text)?;
    let client = match client.connect() {
        Ok(client) => Arc::new(client),
        Err(error) => {
            events.send(&Event::Unusable(error.to_string()));
            return Ok(None);
        }
    };
    // After an error, each supervisor tries again and logs the reason.
    let archive = settings.archive.as_deref().and_then(|target| OutputArchive::open(target).ok());
    // The first line of the log starts its thread, so nothing may log between here and the fork.
    let log = Printer::start_log(&settings.log);
    events.send(&Event::Ready);
    Ok(Some(Prepared { settings, restores_huge_pages, client, archive, log }))
}

/// Receives a lease and runs its command.
async fn serve(socket: UnixStream, prepared: Prepared) -> io::Result<()> {
    let (mut channel, events) = (Channel::new(socket.try_clone()?)?, Events(socket));
    let Some(assignment) = channel.receive::<Assignment>().await else { return Ok(()) };
    let (signals, _ignored) = (Signals::listen()?, signal(SignalKind::hangup())?);
    events.send(&Event::Accepted(getpid().as_raw_pid()));
    let log = prepared.log.clone();
    let supervisor = Supervisor::new(prepared, &assignment, &events);
    let holder = Holder::new(supervisor.client.clone(), &assignment.into(), supervisor.runner.settings.grace);
    tokio::select! {
        biased;
        // First, so that a signal counts before the end of a command that has got it too.
        () = supervisor.follow_orders(channel, signals) => {}
        () = supervisor.run(&holder) => {}
        never = holder.track_overdue(|is_overdue| supervisor.set_overdue(is_overdue)) => match never {},
    }
    supervisor.runner.cgroup.iter().for_each(Cgroup::remove);
    let lines = supervisor.runner.stdout.flush();
    if lines > 0 {
        tracing::warn!(lines, "lines not printed: the reader of standard output is too slow");
    }
    log.flush();
    Ok(())
}

/// Sends events to the worker.
struct Events(UnixStream);

impl Events {
    /// Never waits, and ignores errors: the worker can be frozen or gone.
    fn send(&self, event: &Event) {
        let _ = (&self.0).write_all(&line(event));
    }
}

struct Supervisor<'a> {
    runner: Runner,
    client: Arc<Client>,
    archive: Option<OutputArchive>,
    events: &'a Events,
    /// What the spool should have. `None` removes the file.
    progress: watch::Sender<Option<Progress>>,
    /// Cancelled when the outcome is durable in the spool.
    is_stored: CancellationToken,
    got_signal: CancellationToken,
    worker_is_gone: CancellationToken,
}

impl<'a> Supervisor<'a> {
    fn new(prepared: Prepared, assignment: &Assignment, events: &'a Events) -> Self {
        let Prepared { settings, restores_huge_pages, client, archive, .. } = prepared;
        client.begin_with(assignment.node);
        let archive = archive.or_else(|| {
            OutputArchive::open(settings.archive.as_deref()?)
                .inspect_err(|error| tracing::warn!(?error, "the whole output is not archived"))
                .ok()
        });
        let cgroup = assignment.cgroup.clone().and_then(|path| {
            Cgroup::enter(path)
                .inspect_err(|error| tracing::debug!(%error, "the command gets no cgroup"))
                .ok()
        });
        let (stdout, orders) = (Printer::stdout(), StopOrders::default());
        Self {
            runner: Runner {
                settings,
                id: assignment.id.clone(),
                cluster: super::env::Cluster::of(&client),
                cgroup,
                restores_huge_pages,
                stdout,
                orders,
            },
            client,
            archive,
            events,
            progress: watch::Sender::new(Some(Progress::default())),
            is_stored: CancellationToken::new(),
            got_signal: CancellationToken::new(),
            worker_is_gone: CancellationToken::new(),
        }
    }

    /// Runs the command and reports its outcome.
    async fn run(&self, holder: &Holder) {
        let (leased, orders) = (holder.job().leased(), &self.runner.orders);
        let may_start = tokio::select! {
            biased;
            () = orders.requested() => None,
            may_start = holder.start() => Some(may_start),
        };
        let running = match may_start {
            Some(true) => holder.hold(self.runner.start(leased)).await,
            Some(false) => return self.events.send(&Event::Reported(JobResult::Lost)),
            None => Err(Outcome::retry("the worker was stopped before the command started").refused().into()),
        };
        let started_at = running.as_ref().ok().map(|running| running.started_at);
        let first = running.as_ref().ok().and_then(|running| running.first);
        self.events.send(&Event::Started(first));
        let spooling = self.runner.settings.spool.clone().map(|directory| {
            let record = self.record(holder, first);
            tokio::spawn(keep_in_spool(directory, record, self.progress.subscribe(), self.is_stored.clone()))
        });
        let archived = self.archive.as_ref().map(|archive| archive.start(leased, &orders.kill));
        let (ending, stopped_for) = match running {
            Ok(running) => {
                let chunks = archived.as_ref().map(|archived| archived.chunks());
                holder.hold(self.runner.finish(running, holder, chunks)).await
            }
            Err(ending) => (ending, None),
        };
        let conclude = || {
            holder
                .conclude(ending.outcome.clone(), stopped_for)
                .with_start(started_at)
                .with_duration(ending.duration)
        };
        holder.hold(self.store(Ending { outcome: conclude(), ..ending.clone() }, spooling.is_some())).await;
        if let Some(archived) = archived
            && let Some(line) = holder.hold(archived.finish()).await
        {
            holder.job().output().write(line.as_bytes());
        }
        let Some(result) = self.report(holder, &conclude()).await else { return };
        self.progress.send_replace(None);
        if let Some(spooling) = spooling {
            let _ = timeout(SPOOL_LIMIT, spooling).await;
        }
        self.events.send(&Event::Reported(result));
        if let Some(archive) = &self.archive {
            archive.finish().await;
        }
    }

    fn record(&self, holder: &Holder, first: Option<ProcessId>) -> Record {
        let (leased, Runner { settings, id, cgroup, .. }) = (holder.job().leased(), &self.runner);
        let (session, cgroup) = (getpid().as_raw_pid(), cgroup.as_ref().map(|cgroup| cgroup.0.clone()));
        Record {
            format: FORMAT.into(),
            endpoints: self.client.endpoints().iter().map(ToString::to_string).collect(),
            queue: leased.queue.clone(),
            worker: settings.worker.clone(),
            attempt: Attempt::from(leased),
            processes: CommandProcesses {
                id: id.clone(),
                boot_id: platform::boot_id(),
                session,
                first,
                cgroup,
            },
        }
    }

    /// Passes the outcome to the worker and the spool.
    async fn store(&self, ending: Ending, has_spool: bool) {
        let outcome = Some(ending.outcome.clone());
        self.events.send(&Event::Ended(ending));
        self.change(|progress| progress.outcome = outcome);
        if has_spool {
            let _ = timeout(SPOOL_LIMIT, self.is_stored.cancelled()).await;
        }
    }

    /// Reports the outcome. Returns `None` if that is left to a later worker.
    async fn report(&self, holder: &Holder, outcome: &Outcome) -> Option<JobResult> {
        let after_signal = async {
            self.got_signal.cancelled().await;
            sleep(LAST_REPORT).await;
        };
        let without_worker = async {
            self.worker_is_gone.cancelled().await;
            if !self.runner.settings.ends_with_worker {
                tokio::join!(self.is_stored.cancelled(), sleep(MAX_REPORT_TIME));
            }
        };
        tokio::select! {
            biased;
            result = holder.report(outcome) => return Some(result),
            () = after_signal => {}
            () = without_worker => {}
        }
        let (firing, is_in_spool) = (&holder.job().leased().firing, self.is_stored.is_cancelled());
        tracing::warn!(firing, outcome = ?outcome.request().outcome, is_in_spool, "outcome not reported");
        None
    }

    /// Follows the orders of the worker, and signals. Never returns.
    async fn follow_orders(&self, mut channel: Channel, mut signals: Signals) {
        let StopOrders { terminate, kill } = &self.runner.orders;
        loop {
            tokio::select! {
                order = channel.receive(), if !self.worker_is_gone.is_cancelled() => match order {
                    Some(Order::Terminate) => terminate.cancel(),
                    Some(Order::Kill) => kill.cancel(),
                    None => {
                        self.worker_is_gone.cancel();
                        if self.runner.settings.ends_with_worker {
                            terminate.cancel();
                        }
                    }
                },
                _ = signals.received() => {
                    if self.got_signal.is_cancelled() { kill } else { terminate }.cancel();
                    self.got_signal.cancel();
                }
            }
        }
    }

    fn set_overdue(&self, is_overdue: bool) {
        self.events.send(&Event::Overdue(is_overdue));
        // A file with an outcome is not written again: a crash could damage it.
        if self.progress.borrow().as_ref().is_some_and(|progress| progress.outcome.is_none()) {
            self.change(|progress| progress.is_overdue = is_overdue);
        }
    }

    fn change(&self, change: impl FnOnce(&mut Progress)) {
        self.progress.send_modify(|progress| progress.as_mut().map_or((), change));
    }
}

/// Writes each change to the spool, and removes the file at the end. Retries after errors, and logs the first.
async fn keep_in_spool(
    directory: PathBuf,
    record: Record,
    mut changes: watch::Receiver<Option<Progress>>,
    is_stored: CancellationToken,
) {
    let (firing, spool) = (record.attempt.firing.clone(), directory.display().to_string());
    let (file, mut has_warned) = (Arc::new(Mutex::new(OwnFile::new(directory, record))), false);
    loop {
        let Some(progress) = changes.borrow_and_update().clone() else { break };
        let has_outcome = progress.outcome.is_some();
        match with_file(&file, move |file| file.write(&progress)).await {
            Ok(()) if has_outcome => is_stored.cancel(),
            Ok(()) => {}
            Err(error) => {
                if !std::mem::replace(&mut has_warned, true) {
                    tracing::warn!(firing, spool, %error, "the spool cannot be written, keeping the result in memory");
                }
                let _ = timeout(SPOOL_RETRY, changes.changed()).await;
                continue;
            }
        }
        if changes.changed().await.is_err() {
            return;
        }
    }
    let _ = with_file(&file, |file| file.remove()).await;
}

/// Accesses the file in another thread, so that a slow disk does not delay the heartbeats.
async fn with_file(
    file: &Arc<Mutex<OwnFile>>,
    access: impl FnOnce(&mut OwnFile) -> io::Result<()> + Send + 'static,
) -> io::Result<()> {
    let file = Arc::clone(file);
    os_limits::in_thread(move || access(&mut file.lock())).await
}
