//! Sends webhooks: acquires leases for runs that are ready, sends the requests, and reports the results.
//!
//! ```text
//!   ready runs ─> ScheduleAffinity ─> DispatchLimiter ─> BeginAttempts ─> request ─> SettleAttempt
//!       ▲         (is it our task?)   (is there a permit?)
//!       └── checked again after a log entry, a released permit, or a timeout
//! ```
//! **Lease before request**: an attempt starts only after its lease is committed. The holder counts the lease on the
//! monotonic clock, from before the lease was proposed. So a paused or disconnected node never sends after its lease
//! has ended for the others.
//!
//! Every voter that is [fit](crate::fitness) sends webhooks, not only the leader. Leases name their holder, and
//! [`crate::lease_commands`] forwards commands to the leader. If a node dies, `orphans` ends its attempts or their
//! leases expire, and any node can make the next attempt.
//!
//! `renewal` extends the lease of a long request, so that its timeout does not delay the retry after the death of a node.
//! `cancellation` aborts the requests of runs that were cancelled or have ended. For a backup target, `backup` writes a
//! backup instead of sending a request.

mod affinity;
mod attempt;
mod backup;
pub mod breaker;
mod cancellation;
pub mod firing_request;
pub mod hosts;
mod lease_recovery;
mod limiter;
mod orphans;
mod permits;
mod renewal;
pub mod response_verdict;
pub mod transport;
pub mod webhook;
pub(crate) mod webhook_auth;

use campanile_raft::runtime;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

use campanile_core::machine::Machine;
use campanile_core::machine::command::{BeginAttempt, BeginAttempts};
use campanile_core::model::attempt::Holder;
use campanile_core::model::definition::{Target, Webhook};
use campanile_core::model::firing::Firing;
use campanile_core::model::reply::LeaseError;
use campanile_core::primitives::format::{Gate, Since};
use campanile_core::primitives::id::AttemptNumber;
use campanile_core::primitives::time::{Span, Timestamp};
use campanile_core::query;
use tokio::sync::futures::OwnedNotified;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

pub use limiter::{DispatchLimiter, DispatchLimits};

use crate::clock::Clock;
use crate::cluster::handle::{ClusterHandle, NotCommitted};
use crate::disk::backup::BackupService;
use crate::lease_commands::LeaseCommands;
use crate::metrics::Metrics;
use crate::progress::rounded;
use affinity::ScheduleAffinity;
use attempt::Attempt;
use campanile_core::model::attempt::{NODE_LEASE, UNRENEWED_TIMEOUT};
use cancellation::CancellationWatcher;
use limiter::{ReadyFiring, Selection};

/// Time between the end of a request and the end of its lease. The result must be committed in it, even with a
/// failover.
const REPORT_MARGIN: Span = Span::from_millis(NODE_LEASE.as_millis() - UNRENEWED_TIMEOUT.as_millis());
/// Time of the lease that is reserved for the report after the request. At most a quarter of the lease.
const REPORT_RESERVE: Duration = Duration::from_secs(2);
/// Maximum number of leases in one command. Each takes 32 bytes, so the entry fits into one or two network packets.
const MAX_BATCH: usize = 256;
/// Maximum time between two checks, so that a change of the wall clock is noticed.
const MAX_SLEEP: Duration = Duration::from_millis(250);
/// Time between two checks while no permit is free.
const SATURATED_POLL: Duration = Duration::from_millis(10);
/// Pause after a command that could not be committed.
const PAUSE: Duration = Duration::from_millis(20);
/// Timeout for acquiring leases. Most of a lease must be left when the reply arrives.
const BEGIN_TIMEOUT: Duration = Duration::from_secs(2);
/// Time between two checks while there is only work that other nodes prefer, or while this node is not ready.
const FOREIGN_WORK_POLL: Duration = Duration::from_millis(50);
/// Maximum age of the member list that is used to share the work.
const MEMBERSHIP_MAX_AGE: Duration = Duration::from_millis(250);

/// The dependencies of the dispatcher.
#[derive(Clone)]
pub struct DispatchContext {
    /// Sends requests.
    pub sender: webhook::WebhookSender,
    /// Takes the backups that schedules write. `None` if the node has no disk.
    pub backups: Option<BackupService>,
    /// Limits the requests in progress.
    pub limiter: Arc<DispatchLimiter>,
    /// Tracks the running requests, and the results that are being committed.
    pub attempts: TaskTracker,
    pub clock: Clock,
    /// Counts attempts.
    pub metrics: Arc<Metrics>,
    /// The cluster, with the runs to send.
    pub cluster: Arc<dyn ClusterHandle>,
    /// Sends lease commands to the leader.
    pub lease_commands: LeaseCommands,
}

/// Runs the dispatcher until `stop`. After `drain` no new attempts start, but running ones continue.
pub async fn run(context: DispatchContext, drain: CancellationToken, stop: CancellationToken) {
    let watcher = CancellationWatcher::new(Arc::clone(&context.cluster), Arc::clone(&context.limiter));
    let affinity = ScheduleAffinity::new(&*context.cluster);
    let dispatcher = Dispatcher {
        context: context.clone(),
        affinity,
        refreshed_at: Instant::now(),
        clock_ahead_by: Span::ZERO,
        failing: false,
    };
    let orphans = stop.run_until_cancelled(orphans::watch_nodes(&context));
    tokio::join!(dispatcher.run(drain, stop.clone()), watcher.run(stop.clone()), orphans);
}

/// Acquires leases and starts attempts.
struct Dispatcher {
    context: DispatchContext,
    affinity: ScheduleAffinity,
    /// When the member list was last read.
    refreshed_at: Instant,
    /// How far this node's clock is ahead of the log's time. Set when a lease was requested too early; usually zero.
    clock_ahead_by: Span,
    /// True if the last command failed, so that a long outage is logged only once.
    failing: bool,
}

impl Dispatcher {
    /// Runs until either token is cancelled. If a command is in progress at `stop`, its leases expire unused.
    async fn run(mut self, drain: CancellationToken, stop: CancellationToken) {
        tokio::select! {
            biased;
            () = stop.cancelled() => return,
            () = drain.cancelled() => return,
            () = self.catch_up() => {}
        }
        loop {
            let batch = tokio::select! {
                biased;
                () = stop.cancelled() => return,
                () = drain.cancelled() => return,
                batch = self.next() => batch,
            };
            // Do not cancel this on `drain`: committed leases would stay unused until they expire.
            tokio::select! {
                biased;
                () = stop.cancelled() => return,
                () = self.begin(batch) => {}
            }
        }
    }

    /// Waits until this node has applied everything that is committed now. An earlier process of this node may have
    /// sent attempts that are not in the state on disk.
    async fn catch_up(&self) {
        while let Err(why) = self.context.cluster.read_barrier().await {
            tracing::debug!(%why, "waiting for this node to catch up before it sends webhooks");
            self.context.cluster.wait_leader_change(PAUSE).await;
        }
        orphans::end_own(&self.context).await;
    }

    /// Waits for runs that can start. Cancel safe.
    async fn next(&mut self) -> Vec<ReadyFiring> {
        loop {
            if !self.context.cluster.fitness().takes_attempts() {
                tokio::time::sleep(FOREIGN_WORK_POLL).await;
                continue;
            }
            let view = self.context.cluster.state();
            self.refresh_membership();
            let now = (self.context.clock.now() - self.clock_ahead_by).max(view.clock());
            // Subscribe before the check, so that a permit that is released in between is not missed.
            let freed = self.context.limiter.released();
            let sends = |key, waited| self.affinity.should_send(key, waited);
            match self.context.limiter.select_ready(&view, now, MAX_BATCH, sends) {
                Selection::Found(batch) => return batch,
                Selection::Idle => self.wait(&view, now).await,
                Selection::Saturated => self.wait_for_permit(freed).await,
            }
        }
    }

    /// Refreshes the member list, which decides how the work is shared.
    fn refresh_membership(&mut self) {
        if self.refreshed_at.elapsed() >= runtime::poll_interval(MEMBERSHIP_MAX_AGE) {
            self.affinity = ScheduleAffinity::new(&*self.context.cluster);
            let (view, has_others) = (self.context.cluster.state(), self.affinity.has_others());
            self.context.limiter.retain_unanswered(|firing| has_others && view.firing(firing).is_some());
            self.refreshed_at = Instant::now();
            self.clock_ahead_by = Span::ZERO;
        }
    }

    /// Requests leases for these runs, and starts those that get one.
    async fn begin(&mut self, batch: Vec<ReadyFiring>) {
        // Count the lease from before the request, so that it ends here no later than on any other node.
        let requested_at = Instant::now();
        let allowance = self.context.cluster.allowance();
        let follows_edits = self.context.cluster.state().format_level().has(Gate::PresentDefinition);
        let item = |ready: &ReadyFiring| BeginAttempt {
            revision: Since(follows_edits.then_some(ready.firing.revision)),
            firing: ready.firing.id,
            attempt: next_attempt(&ready.firing),
            ttl: lease_duration(&ready.firing, allowance),
        };
        let holder = Holder::Node(self.context.cluster.node());
        let begin = BeginAttempts { holder, items: batch.iter().map(item).collect() };
        let in_flight = self.context.metrics.begin_in_flight(batch.len());
        let result = self.context.lease_commands.begin(begin, requested_at + BEGIN_TIMEOUT + allowance).await;
        drop(in_flight);
        match result {
            Ok(leases) => {
                self.context.metrics.delays.record(requested_at.elapsed());
                self.recovered();
                for (ready, lease) in batch.into_iter().zip(leases) {
                    match lease {
                        Ok(lease) => self.start(Attempt { ready, lease, requested_at }),
                        // Another node has the lease, or this node got it in a request whose reply was lost.
                        Err(LeaseError::OtherAttempt | LeaseError::NotLive) => {
                            self.recover_lease(ready, requested_at)
                        }
                        Err(refused) => self.skip(&ready, refused),
                    }
                }
            }
            Err(error) => {
                if let NotCommitted::Unknown(_) = error {
                    batch.into_iter().for_each(|ready| self.recover_lease(ready, requested_at));
                }
                self.failed(&error.to_string()).await;
            }
        }
    }

    /// Handles a rejected lease. If it was requested too early, this node's clock is ahead of the leader's. The
    /// dispatcher then uses the log's time for a moment, so that it does not repeat the request.
    fn skip(&mut self, ready: &ReadyFiring, refused: LeaseError) {
        tracing::debug!(firing = %ready.firing.id, ?refused, "lease rejected");
        // A time in the future means that another node has used up the rate of a queue, or was asked to wait.
        if matches!(refused, LeaseError::NotYet(at) if at <= self.context.clock.now()) {
            let log_time = self.context.cluster.state().clock();
            self.clock_ahead_by = self.clock_ahead_by.max(self.context.clock.now().since(log_time));
        }
    }

    fn start(&self, attempt: Attempt) {
        runtime::spawn_on(&self.context.attempts, attempt.run(self.context.clone()));
    }

    fn recover_lease(&self, ready: ReadyFiring, requested_at: Instant) {
        runtime::spawn_on(
            &self.context.attempts,
            lease_recovery::recover_lease(ready, requested_at, self.context.clone()),
        );
    }

    fn recovered(&mut self) {
        if std::mem::take(&mut self.failing) {
            tracing::info!("webhooks are sent again");
        }
    }

    async fn failed(&mut self, reason: &str) {
        if !std::mem::replace(&mut self.failing, true) {
            tracing::warn!(reason, "webhooks cannot be sent: no leases from the leader; trying again");
        }
        tokio::time::sleep(PAUSE).await;
    }

    /// Waits until runs may be ready, after a log entry or at the next due time.
    async fn wait(&self, view: &Machine, now: Timestamp) {
        let duration = sleep_duration(query::next_work(view), now, &self.context.clock, self.clock_ahead_by);
        tokio::select! {
            biased;
            () = self.context.cluster.wait_applied(view.applied()) => {}
            () = tokio::time::sleep(duration) => {}
        }
    }

    /// Waits for a released permit. It does not wake up for every log entry, because with a long backlog that would use
    /// all CPU time.
    async fn wait_for_permit(&self, freed: OwnedNotified) {
        tokio::select! {
            biased;
            () = freed => {}
            () = tokio::time::sleep(SATURATED_POLL) => {}
        }
    }
}

/// Returns how long to sleep after a check at `now` found nothing. `ahead` is how far the clock is ahead of the log's
/// time; ignoring it would make the result zero, and the dispatcher spin.
fn sleep_duration(next: Option<Timestamp>, now: Timestamp, clock: &Clock, ahead: Span) -> Duration {
    match next {
        Some(at) if at <= now => FOREIGN_WORK_POLL,
        Some(at) => clock.duration_until(at + ahead).min(runtime::poll_interval(MAX_SLEEP)),
        None => runtime::poll_interval(MAX_SLEEP),
    }
}

fn next_attempt(firing: &Firing) -> AttemptNumber {
    AttemptNumber(firing.attempt.0 + 1)
}

/// Returns the duration of a lease: the timeout of the target or the time until a renewal, and 10 seconds to report the
/// result. With slow disks, the commit of the lease needs the `allowance` too.
fn lease_duration(firing: &Firing, allowance: Duration) -> Span {
    let timeout =
        firing.definition.target.host().map_or(Span::ZERO, |(_, timeout)| timeout.min(UNRENEWED_TIMEOUT));
    Span::from_millis(timeout.as_millis() + REPORT_MARGIN.as_millis() + rounded(allowance).as_millis())
}

/// Returns the webhook of a run. `None` for other targets.
fn webhook_of(firing: &Firing) -> Option<&Webhook> {
    match &firing.definition.target {
        Target::Webhook(webhook) => Some(webhook),
        Target::Queue(_) | Target::Command(_) | Target::Ping(..) | Target::Backup(..) => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Uses hours, so that a slow machine makes no difference.
    #[test]
    fn the_sleep_until_the_next_run_accounts_for_a_clock_that_is_ahead() {
        let (clock, ahead) = (Clock::system(), Span::from_secs(2 * 3_600));
        let now = clock.now() - ahead;
        assert_eq!(sleep_duration(Some(now + Span::from_secs(3_600)), now, &clock, ahead), MAX_SLEEP);
        assert_eq!(sleep_duration(Some(now), now, &clock, ahead), FOREIGN_WORK_POLL);
        assert_eq!(sleep_duration(None, now, &clock, ahead), MAX_SLEEP);
    }
}
