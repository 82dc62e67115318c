//! Passes a lease to a supervisor, and follows it to its report. Reports in its place if it ends before that.

use std::sync::Arc;
use std::time::Duration;

use tokio::time::sleep;

use super::adopt::Adopter;
use super::messages::{Channel, Event, Order};
use super::pool::{Pool, Supervisor};
use super::shutdown::ShutdownSignals;
use super::spool;
use campanile_client::worker::Outcome;
use campanile_client::worker::parts::{Attempt, Entry, Grant, Holder, JobResult, deliver};

/// How long a worker that has stopped its commands waits for their reports. One that drains waits for a whole lease.
const LAST_REPORT: Duration = Duration::from_secs(10);
/// Maximum time that a worker with `--detach` waits for the start of a command.
const LAST_START: Duration = Duration::from_secs(2);

/// Runs the firings of one queue.
#[derive(Debug)]
pub(super) struct Dispatcher {
    pub(super) pool: Arc<Pool>,
    pub(super) adopter: Arc<Adopter>,
    pub(super) ends: ShutdownSignals,
}

/// How a supervisor has left its attempt.
enum Left {
    /// The attempt has ended, or the worker no longer waits for it.
    Done(JobResult),
    /// The supervisor has ended without a report.
    Unreported(Outcome),
}

impl Dispatcher {
    /// Runs the command of a lease.
    pub(super) async fn run(self: Arc<Self>, grant: Grant, entry: Entry) -> JobResult {
        let (client, attempt) = (&self.pool.client, Attempt::from(&*grant.leased));
        if attempt.attempt > 1 {
            // Another worker on this machine may have started the earlier attempt.
            self.adopter.look(false).await;
            let holder = Holder::new(client.clone(), &grant, self.pool.settings.grace);
            tokio::select! {
                biased;
                result = holder.after_earlier(&entry) => if let Some(result) = result { return result },
                () = self.gives_up(grant.ttl) => return JobResult::Lost,
            }
        }
        let _slot = self.pool.occupy();
        let (left, id) = match self.pool.assign(&grant).await {
            Ok(supervisor) => {
                let id = supervisor.traces.id.clone();
                (self.follow(supervisor, &entry, &grant).await, Some(id))
            }
            Err(error) => (Left::Unreported(unusable(&error.to_string())), None),
        };
        let result = match left {
            Left::Done(result) => result,
            Left::Unreported(outcome) => {
                let result = tokio::select! {
                    biased;
                    result = deliver(client, &attempt, &outcome) => result,
                    () = self.gives_up(grant.ttl) => return JobResult::Lost,
                };
                if let Some((directory, id)) = self.pool.settings.spool.as_deref().zip(id) {
                    let _ = tokio::fs::remove_file(spool::path(directory, &id)).await;
                }
                result
            }
        };
        if result == JobResult::Settled {
            entry.set_accepted();
        }
        result
    }

    async fn follow(&self, supervisor: Supervisor, entry: &Entry, grant: &Grant) -> Left {
        let (Supervisor { mut channel, mut traces }, ends) = (supervisor, &self.ends);
        let (mut running, mut outcome, mut is_started) = (Some(ends.running.token()), None, false);
        let (mut sent_terminate, mut sent_kill) = (false, false);
        let (gives_up, last_start) = (self.gives_up(grant.ttl), after(ends.detach.cancelled(), LAST_START));
        tokio::pin!(gives_up, last_start);
        loop {
            tokio::select! {
                biased;
                event = channel.receive() => match event {
                    None => break,
                    Some(Event::Ready) => {}
                    Some(Event::Unusable(why)) => return Left::Unreported(unusable(&why)),
                    Some(Event::Started(first)) => (traces.first, is_started) = (first, true),
                    Some(Event::Overdue(is_overdue)) => entry.set_overdue(is_overdue),
                    Some(Event::Ended(ending)) => {
                        entry.set_outcome(&ending.outcome);
                        ends.note(ending.is_interrupted, ending.spawn_error);
                        outcome = Some(ending.outcome);
                        drop(running.take());
                    }
                    Some(Event::Reported(result)) => {
                        ends.finishing.spawn(wait_for_exit(channel, ends.clone()));
                        return Left::Done(result);
                    }
                },
                () = ends.orders.kill.cancelled(), if !sent_kill => {
                    sent_kill = true;
                    let _ = channel.send(&Order::Kill).await;
                }
                () = ends.orders.terminate.cancelled(), if !sent_terminate => {
                    sent_terminate = true;
                    let _ = channel.send(&Order::Terminate).await;
                }
                () = ends.detach.cancelled(), if is_started => return leave(grant),
                () = &mut last_start => return leave(grant),
                () = &mut gives_up, if outcome.is_some() => return leave(grant),
            }
        }
        if let Some(outcome) = outcome {
            return Left::Unreported(outcome);
        }
        tracing::error!(firing = grant.leased.firing, "the supervisor has ended, stopping its command");
        Left::Unreported(traces.stop().await)
    }

    /// Waits until the worker shuts down and has waited long enough for the cluster.
    async fn gives_up(&self, ttl: Duration) {
        tokio::select! {
            () = self.ends.detach.cancelled() => {}
            () = after(self.ends.orders.requested(), LAST_REPORT) => {}
            () = after(self.ends.stop.cancelled(), ttl.max(LAST_REPORT)) => {}
        }
    }
}

fn unusable(why: &str) -> Outcome {
    Outcome::retry(format!("the supervisor of the command cannot be started: {why}"))
}

fn leave(grant: &Grant) -> Left {
    tracing::info!(firing = grant.leased.firing, "leaving the attempt to its supervisor");
    Left::Done(JobResult::Lost)
}

async fn after(event: impl Future<Output = ()>, time: Duration) {
    event.await;
    sleep(time).await;
}

/// Waits until a supervisor has stored and printed its output, or until the order to kill.
async fn wait_for_exit(mut channel: Channel, ends: ShutdownSignals) {
    tokio::select! {
        () = async { while channel.receive::<Event>().await.is_some() {} } => {}
        () = ends.orders.kill.cancelled() => drop(channel.send(&Order::Kill).await),
    }
}
