//! Passes a lease to a supervisor and follows it until it has reported. If the supervisor dies first, reports for it.
//!
//! A worker can shut down in three ways: it drains (`stop`: no new leases), it leaves the running commands to their
//! supervisors (`detach`), or it orders the supervisors to end them (`orders`).

use std::sync::Arc;
use std::time::Duration;

use campanile_client::worker::Outcome;
use campanile_client::worker::parts::{Attempt, Entry, Grant, Holder, JobResult, deliver};
use tokio::time::sleep;

use super::adopt::Adopter;
use super::messages::{Channel, Event, Order};
use super::shutdown::ShutdownSignals;
use super::spawner::{Spawner, Supervisor};
use super::{os_limits, spool};

/// How long a worker that has stopped its commands waits for their reports. One that drains waits for a whole lease.
const LAST_REPORT: Duration = Duration::from_secs(10);
/// Maximum time that a worker with `--detach` waits for the start of a command, so that it can still report a supervisor
/// that fails to start.
const LAST_START: Duration = Duration::from_secs(2);
/// How much later than the cluster the worker can learn that a command has ended. Its supervisor reports by itself.
const NEWS_DELAY: Duration = Duration::from_secs(1);
/// How often a lease is passed to a new supervisor. A fork server that is killed loses the requests that wait for it, and
/// the second try can reach it before its socket has closed.
const START_TRIES: usize = 3;

/// Runs the firings of one queue.
pub(super) struct Dispatcher {
    pub(super) spawner: Arc<Spawner>,
    pub(super) adopter: Arc<Adopter>,
    pub(super) shutdown: ShutdownSignals,
}

/// How a supervisor has left its attempt.
enum SupervisorExit {
    /// The attempt has ended, or the worker no longer waits for it.
    Done(JobResult),
    /// The supervisor has ended without a report.
    Unreported(Outcome),
}

impl Dispatcher {
    /// Runs the command of a lease. `entry` is the attempt in the worker's list of running attempts, which lets a retry
    /// of the same firing wait for it.
    pub(super) async fn run(self: Arc<Self>, grant: Grant, mut entry: Entry) -> JobResult {
        entry.recheck_rival(NEWS_DELAY).await;
        let (client, attempt) = (&self.spawner.client, Attempt::from(&*grant.leased));
        if attempt.attempt > 1 || entry.has_rival() {
            // Another worker process on this machine may have started the earlier attempt, which may still run. Find
            // it and wait for it. If it succeeds, the command does not run again.
            self.adopter.scan().await;
            let holder = Holder::new(client.clone(), &grant, self.spawner.settings.grace);
            tokio::select! {
                biased;
                result = holder.after_earlier(&entry) => if let Some(result) = result { return result },
                () = self.give_up(grant.ttl) => return JobResult::Lost,
            }
        }
        let (handover, id) = self.supervise(&entry, &grant).await;
        let result = match handover {
            SupervisorExit::Done(result) => result,
            SupervisorExit::Unreported(outcome) => {
                entry.set_outcome(&outcome);
                let result = tokio::select! {
                    biased;
                    result = deliver(client, &attempt, &outcome) => result,
                    () = self.give_up(grant.ttl) => return JobResult::Lost,
                };
                // The spool file lets a later worker find the attempt. A supervisor removes it after its own report.
                if let Some((directory, id)) = self.spawner.settings.spool.as_deref().zip(id) {
                    let _ = tokio::fs::remove_file(spool::path(directory, &id)).await;
                }
                result
            }
        };
        if result == JobResult::Settled {
            // The cluster has the result, so no retry will come that needs the worker to remember it.
            entry.set_accepted();
        }
        result
    }

    /// Starts a supervisor and follows it. Also returns its id.
    async fn supervise(&self, entry: &Entry, grant: &Grant) -> (SupervisorExit, Option<String>) {
        let failed = |why: &str| (SupervisorExit::Unreported(unusable(why)), None);
        for _ in 0..START_TRIES {
            let supervisor = match self.spawner.assign(grant).await {
                Ok(supervisor) => supervisor,
                Err(error) => return failed(&os_limits::explain(&error)),
            };
            let id = supervisor.processes.id.clone();
            if let Some(exit) = self.follow(supervisor, entry, grant).await {
                return (exit, Some(id));
            }
        }
        failed("its process ended before it had the lease")
    }

    /// Returns `None` if the supervisor or the fork server has ended before the command could start.
    async fn follow(&self, supervisor: Supervisor, entry: &Entry, grant: &Grant) -> Option<SupervisorExit> {
        let Supervisor { mut channel, mut processes } = supervisor;
        let shutdown = &self.shutdown;
        // A shutdown waits until this guard is dropped.
        let mut running_guard = Some(shutdown.running.token());
        let (mut outcome, mut is_accepted, mut is_started) = (None, false, false);
        let (mut sent_terminate, mut sent_kill) = (false, false);
        let (give_up, last_start) = (self.give_up(grant.ttl), after(shutdown.detach.cancelled(), LAST_START));
        tokio::pin!(give_up, last_start);
        loop {
            tokio::select! {
                biased;
                event = channel.receive() => match event {
                    None if is_accepted => break,
                    None => return None,
                    Some(Event::Ready) => {}
                    Some(Event::Accepted(pid)) => (processes.session, is_accepted) = (pid, true),
                    Some(Event::Unusable(why)) => return Some(SupervisorExit::Unreported(unusable(&why))),
                    Some(Event::Started(root_process)) => (processes.first, is_started) = (root_process, true),
                    // The lease may have expired, and no heartbeat has got through since. Until one does, the worker asks
                    // for no leases, because it could be given the retry of its own running command.
                    Some(Event::Overdue(is_overdue)) => entry.set_overdue(is_overdue),
                    Some(Event::Ended(ending)) => {
                        entry.set_outcome(&ending.outcome);
                        shutdown.record_ending(ending.is_interrupted, ending.spawn_error);
                        outcome = Some(ending.outcome);
                        drop(running_guard.take());
                    }
                    Some(Event::Reported(result)) => {
                        shutdown.finishing.spawn(wait_for_exit(channel, shutdown.clone()));
                        return Some(SupervisorExit::Done(result));
                    }
                },
                () = shutdown.orders.kill.cancelled(), if !sent_kill => {
                    sent_kill = true;
                    let _ = channel.send(&Order::Kill).await;
                }
                () = shutdown.orders.terminate.cancelled(), if !sent_terminate => {
                    sent_terminate = true;
                    let _ = channel.send(&Order::Terminate).await;
                }
                () = shutdown.detach.cancelled(), if is_started => return Some(leave_to_supervisor(grant)),
                () = &mut last_start => return Some(leave_to_supervisor(grant)),
                () = &mut give_up, if outcome.is_some() => return Some(leave_to_supervisor(grant)),
            }
        }
        if let Some(outcome) = outcome {
            return Some(SupervisorExit::Unreported(outcome));
        }
        tracing::error!(firing = grant.leased.firing, "the supervisor has ended, stopping its command");
        Some(SupervisorExit::Unreported(processes.stop().await))
    }

    /// Waits until the worker shuts down and has waited long enough for the cluster.
    async fn give_up(&self, ttl: Duration) {
        tokio::select! {
            () = self.shutdown.detach.cancelled() => {}
            () = after(self.shutdown.orders.requested(), LAST_REPORT) => {}
            () = after(self.shutdown.stop.cancelled(), ttl.max(LAST_REPORT)) => {}
        }
    }
}

fn unusable(why: &str) -> Outcome {
    Outcome::retry(format!("the supervisor of the command cannot be started: {why}")).refused()
}

/// The supervisor keeps the lease and reports by itself. For this worker, that is the same as a lost lease.
fn leave_to_supervisor(grant: &Grant) -> SupervisorExit {
    tracing::info!(firing = grant.leased.firing, "leaving the attempt to its supervisor");
    SupervisorExit::Done(JobResult::Lost)
}

async fn after(event: impl Future<Output = ()>, time: Duration) {
    event.await;
    sleep(time).await;
}

/// Waits until a supervisor has stored and printed its output, or until the order to kill.
async fn wait_for_exit(mut channel: Channel, shutdown: ShutdownSignals) {
    tokio::select! {
        () = async { while channel.receive::<Event>().await.is_some() {} } => {}
        () = shutdown.orders.kill.cancelled() => drop(channel.send(&Order::Kill).await),
    }
}
