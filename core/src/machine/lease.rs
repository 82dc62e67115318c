//! Leases: the right to work on an attempt.
//!
//! A node or worker must not start before its lease is committed. The lease names the holder and the end, and
//! has a fencing token that receivers compare. A leader that has been replaced cannot commit a lease, so it cannot start
//! anything.
//!
//! Lease operations are batched into one log entry ([`LeaseOps`]). Changes of timers are just as frequent and small, so
//! they share these entries.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::phase::{self, Wait, grant};
use super::settle::{self, SettleAttempt};
use super::timers::{self, ChangeTimers};
use super::{ApplyContext, exclusion, late_report, maintenance, release, restore, revision, workers};
use crate::model::attempt::{Holder, Lease, UNRENEWED_TIMEOUT};
use crate::model::definition::WorkerLabels;
use crate::model::event::MIN_OUTAGE;
use crate::model::firing::{Firing, FiringId, Phase};
use crate::model::idempotency::RequestMeta;
use crate::model::queue::{LEASE_TTL, MAX_LEASES, Namespaces, Queue};
use crate::model::reply::{LeaseError, LeaseExtension, LeaseOpsResult, LeasedFiring, Rejection, Reply};
use crate::primitives::format::{Gate, ReplayGate, Since};
use crate::primitives::id::{AttemptNumber, Revision, SessionId};
use crate::primitives::time::{Span, Timestamp};
use crate::query::worker::Job;
use crate::query::{self, QueueLimit, Taker};
use crate::recurrence::period::Period;
use crate::state::due::WorkerRef;

/// How long a [suspect](Firing::is_suspect) waits after a worker that runs another one has asked for it.
const SUSPECT_WAITS: Span = Span::from_millis(250);

/// The time that workers get at least after a long outage, to find the new leader.
pub(super) const AFTER_OUTAGE: Span = Span::from_secs(10);

/// Requests leases on attempts for one holder.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct BeginAttempts {
    pub holder: Holder,
    pub items: Vec<BeginAttempt>,
}

/// Requests a lease on one attempt.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct BeginAttempt {
    pub firing: FiringId,
    /// The attempt: one more than the last.
    pub attempt: AttemptNumber,
    /// The duration of the lease.
    pub ttl: Span,
    /// The revision whose request the node is about to send. Rejected if an edit has replaced it.
    pub revision: Since<12, Option<Revision>>,
}

/// Leases the next firings of a queue for a worker.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct LeaseFromQueue {
    pub queue: Arc<str>,
    pub worker: Arc<str>,
    /// The labels of the worker. It gets only firings whose required labels it has.
    pub labels: WorkerLabels,
    /// The namespaces that the worker serves. It gets no firings of others.
    pub namespaces: Since<5, Namespaces>,
    /// The functions of the worker, see [`WorkerRef::handlers`].
    pub handlers: Since<5, Vec<Box<str>>>,
    /// The namespaces of the worker's application. It gets only firings that [belong](query::owner) to them.
    pub owners: Since<8, Namespaces>,
    /// See [`WorkerRef::is_alone`].
    pub is_alone: Since<9, bool>,
    /// See [`WorkerRef::exempt`].
    pub exempt: Since<10, Vec<FiringId>>,
    /// The session of the worker, which can then [list](crate::state::MachineState::leases_of) the leases.
    pub session: Since<10, Option<SessionId>>,
    /// True if an empty result is final for the key, so that another try of the request that is still under way gets no
    /// leases. It protects a worker without a session, which would never learn of them.
    pub is_final: Since<10, bool>,
    /// How many firings to lease, at most [`crate::model::queue::MAX_LEASES`].
    pub most: u32,
    /// The duration of each lease.
    pub ttl: Span,
    /// The request. Its idempotency key lets a worker that lost the reply retry and get the same firings.
    pub request: RequestMeta,
}

impl LeaseFromQueue {
    /// Returns what decides which firings the worker can lease.
    pub fn taker(&self) -> Taker<'_> {
        (
            WorkerRef {
                name: &self.worker,
                labels: &self.labels,
                handlers: &self.handlers.0,
                owners: &self.owners.0.0,
                is_alone: self.is_alone.0,
                exempt: &self.exempt.0,
            },
            &self.namespaces.0,
        )
    }
}

/// Extends a lease.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ExtendLease {
    pub firing: FiringId,
    /// The attempt. Rejected unless it is the running one.
    pub attempt: AttemptNumber,
    /// The new duration, counted from now. A lease never gets shorter.
    pub ttl: Span,
    /// A JSON text that later attempts receive. `None` keeps the one that the firing has.
    pub checkpoint: Since<7, Option<Box<str>>>,
    /// The number of the checkpoint within its attempt, or 0 if the worker does not number its checkpoints.
    pub sequence: Since<8, u32>,
    /// True if the job has not started yet. It must not start after its lease has ended, because the firing may have been
    /// reported as failed.
    pub is_starting: Since<10, bool>,
}

/// A batch of lease operations. They are applied in the order of the fields, so that the batch can lease what
/// the reports release.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct LeaseOps {
    /// Reports on attempts, in the order of their arrival.
    pub settles: Vec<SettleAttempt>,
    /// Extensions of leases.
    pub extends: Vec<ExtendLease>,
    /// Requests of workers for firings of a queue. The firings are chosen when the entry is applied.
    pub takes: Vec<LeaseFromQueue>,
    /// Requests of nodes to start attempts on chosen firings. Together with the firings of `takes`, at most
    /// [`crate::primitives::id::MAX_LEASES_PER_ENTRY`].
    pub begins: Vec<BeginAttempts>,
    /// Requests of users that set and cancel timers.
    pub timers: Since<5, Vec<ChangeTimers>>,
}

impl LeaseOps {
    /// Creates a batch in which one holder starts these attempts.
    pub fn begin(holder: Holder, items: Vec<BeginAttempt>) -> Self {
        Self { begins: vec![BeginAttempts { holder, items }], ..Self::default() }
    }

    /// Creates a batch with these reports.
    pub fn settle(settles: Vec<SettleAttempt>) -> Self {
        Self { settles, ..Self::default() }
    }

    pub fn is_empty(&self) -> bool {
        self.settles.is_empty()
            && self.extends.is_empty()
            && self.takes.is_empty()
            && self.begins.is_empty()
            && self.timers.0.is_empty()
    }
}

/// Starts attempts on firings that a node has chosen to send.
pub(super) fn begin(cx: &mut ApplyContext<'_>, command: &BeginAttempts) -> Vec<Result<Lease, LeaseError>> {
    command.items.iter().map(|item| begin_one(cx, &command.holder, item)).collect()
}

fn begin_one(cx: &mut ApplyContext<'_>, holder: &Holder, item: &BeginAttempt) -> Result<Lease, LeaseError> {
    let firing = cx.state.firing(item.firing).ok_or(LeaseError::NotLive)?;
    if item.attempt != AttemptNumber(firing.attempt.0 + 1) {
        return Err(LeaseError::OtherAttempt);
    }
    // The batching node keeps within this limit. If it does not, only its own request is rejected.
    if !cx.can_grant() {
        return Err(LeaseError::NotYet(cx.commit.at));
    }
    match firing.phase {
        Phase::Running(_) => return Err(LeaseError::OtherAttempt),
        Phase::Blocked => return Err(LeaseError::Held),
        Phase::Ready | Phase::Waiting { .. } if firing.is_on_hold.0 => return Err(LeaseError::Held),
        Phase::Waiting { until } if until > cx.commit.at => return Err(LeaseError::NotYet(until)),
        Phase::Ready | Phase::Waiting { .. } => {}
    }
    if item.revision.0.is_some_and(|revision| revision != firing.revision) {
        return Err(LeaseError::Held);
    }
    if firing.definition.target.host().is_none() {
        return Err(LeaseError::InQueue);
    }
    let firing = firing.clone();
    if maintenance::hold(cx, &firing) {
        return Err(LeaseError::Held);
    }
    if settle::end_overdue(cx, firing.id) {
        return Err(LeaseError::NotLive);
    }
    if exclusion::hold(cx, &firing) || release::hold(cx, &firing) {
        return Err(LeaseError::Held);
    }
    if let Some(queue) = firing.definition.target.limiting_queue() {
        if query::free_slots(cx.state, queue) == 0 {
            return Err(LeaseError::Held);
        }
        if cx.has(ReplayGate::SharedQueues) {
            match query::own_limit(cx.state, Job::of_firing(cx.state, &firing), cx.commit.at) {
                Some(QueueLimit::Throttled(until)) => return Err(LeaseError::NotYet(until)),
                Some(_) => return Err(LeaseError::Held),
                None => {}
            }
        }
        take_token(cx, queue).map_err(LeaseError::NotYet)?;
    }
    Ok(grant(cx, &firing, holder.clone(), item.ttl))
}

/// Leases the next firings of a queue to a worker. A retry with the same key returns the same firings.
pub(super) fn take(
    cx: &mut ApplyContext<'_>,
    command: &LeaseFromQueue,
) -> Result<Vec<LeasedFiring>, Rejection> {
    if let Some(reply) = cx.state.earlier_reply(&command.request)? {
        let Reply::Leased(leased) = reply else { return Err(Rejection::KeyReused) };
        return Ok(leased);
    }
    let is_paused = query::worker::is_paused(cx.state, &command.queue, command.taker());
    let leased = if is_paused { Vec::new() } else { lease_next(cx, command) };
    // Otherwise an empty result is not cached, so that a retry can get new firings.
    if !leased.is_empty() || command.is_final.0 {
        cx.state.remember_reply(&command.request, &Reply::Leased(leased.clone()));
    }
    Ok(leased)
}

fn lease_next(cx: &mut ApplyContext<'_>, command: &LeaseFromQueue) -> Vec<LeasedFiring> {
    let ttl = command.ttl.clamp(LEASE_TTL.0, LEASE_TTL.1);
    let max = command.most.min(MAX_LEASES);
    let mut leased = Vec::new();
    // Each iteration leases a firing, makes one wait or ends an overdue one. The number of the last two is bounded.
    for _ in 0..max + MAX_LEASES {
        if leased.len() >= max as usize || !cx.can_grant() {
            break;
        }
        let Some(firing) = next_firing(cx, command) else { break };
        if maintenance::hold(cx, &firing)
            || settle::end_overdue(cx, firing.id)
            || exclusion::hold(cx, &firing)
            || release::hold(cx, &firing)
        {
            continue;
        }
        // A worker runs one suspect at a time. Otherwise a firing that crashes the worker would use up the attempts of
        // all firings that are retried with it.
        if cx.has(ReplayGate::SuspectsRunAlone)
            && firing.is_suspect()
            && cx.state.due().has_suspect(&command.worker)
        {
            phase::postpone(cx, firing.id, cx.commit.at + SUSPECT_WAITS, Wait::Own);
            release::step_aside(cx, &firing);
            continue;
        }
        if take_token(cx, &command.queue).is_err() {
            break;
        }
        let lease = grant(cx, &firing, Holder::Worker(command.worker.clone()), ttl);
        workers::track_attempt(cx, &firing, &command.worker, None);
        if let Some(session) = command.session.0 {
            cx.state.sessions.insert((firing.id, lease.attempt), session);
        }
        leased.push(LeasedFiring { firing: firing.id, lease });
    }
    leased
}

/// Returns the next firing for a worker, unless the queue is paused or at its limit.
fn next_firing(cx: &ApplyContext<'_>, command: &LeaseFromQueue) -> Option<Arc<Firing>> {
    let flood = query::timer_flood(cx.state, &command.queue, cx.commit.at, cx.leases_given);
    let id = query::next_in_queue(cx.state, &command.queue, command.taker(), cx.commit.at, flood)?;
    let next = cx.state.firing(id).filter(|_| query::free_slots(cx.state, &command.queue) > 0)?;
    let is_served = |other: &Firing| {
        query::worker::is_served(cx.state, &command.queue, command.taker(), other, cx.commit.at)
    };
    Some(query::blocking::first_in_line(cx.state, next, cx.commit.at, is_served).clone())
}

/// Takes one lease from the rate of a queue. Fails with the time of the next one if none is available.
fn take_token(cx: &mut ApplyContext<'_>, name: &Arc<str>) -> Result<(), Timestamp> {
    let Some(queue) = cx.state.queue(name).filter(|queue| queue.bucket.is_some()) else { return Ok(()) };
    let mut queue = Queue::clone(queue);
    queue.take_token(cx.commit.at)?;
    cx.state.queues.insert(name.clone(), Arc::new(queue));
    Ok(())
}

/// Extends a lease, and stores its checkpoint. This writes no ledger row, because it decides nothing.
pub(super) fn extend(cx: &mut ApplyContext<'_>, item: &ExtendLease) -> Result<LeaseExtension, LeaseError> {
    let extension = renew(cx, item)?;
    if let Some(checkpoint) = &item.checkpoint.0 {
        let sequence = (item.sequence.0 > 0).then_some((item.attempt, item.sequence.0));
        cx.state.set_checkpoint(item.firing, checkpoint, sequence);
    }
    Ok(extension)
}

/// An expired lease can still be renewed until a tick ends it. So a short time without a leader does not interrupt the
/// holders.
fn renew(cx: &mut ApplyContext<'_>, item: &ExtendLease) -> Result<LeaseExtension, LeaseError> {
    let now = cx.commit.at;
    let requested = now + item.ttl.clamp(LEASE_TTL.0, LEASE_TTL.1);
    if let Err(error) = settle::running(cx, item.firing, item.attempt) {
        if restore::heartbeat(cx, item.firing, item.attempt, requested) {
            return Ok(LeaseExtension { until: requested, stop: false });
        }
        if item.is_starting.0 {
            return Err(error);
        }
        let until = late_report::heartbeat(cx, item.firing, item.attempt, requested).ok_or(error)?;
        return Ok(LeaseExtension { until, stop: false });
    }
    let firing = cx.state.firing(item.firing).cloned().ok_or(LeaseError::NotLive)?;
    let Some(lease) = firing.lease().filter(|_| !firing.awaits_timeout()) else {
        return Err(LeaseError::OtherAttempt);
    };
    let until = requested.min(firing.deadline()).max(lease.until);
    // The deadline is over. The next tick ends the lease, and reports of the holder no longer count.
    if until <= now {
        return Err(LeaseError::OtherAttempt);
    }
    if until != lease.until {
        phase::extend_lease(cx, item.firing, until);
    }
    Ok(LeaseExtension { until, stop: firing.cancel_requested_at.is_some() })
}

/// Extends leases by a time without a leader, in which their holders could not do so themselves.
pub(super) fn extend_all_by(cx: &mut ApplyContext<'_>, gap: Span) {
    // The backoff of workers grows with the outage. After an election, a longer time would only delay the jobs of a
    // worker that has died together with the leader.
    let grace = match gap > MIN_OUTAGE {
        true if cx.has(ReplayGate::ProportionalOutageGrace) => {
            Span::from_millis(2 * gap.min(AFTER_OUTAGE).as_millis())
        }
        true => AFTER_OUTAGE,
        false => Span::ZERO,
    };
    let at_least = cx.commit.at + grace.min(AFTER_OUTAGE);
    if gap > MIN_OUTAGE && cx.has(Gate::MissedRunsAreSkipped) {
        cx.state.current_leader.last_outage =
            Since(Some(Period { from: cx.commit.at - gap, until: cx.commit.at }));
    }
    let has_renewals = cx.has(ReplayGate::RenewalsAfterOutage);
    if has_renewals {
        cx.state.current_leader.workers_back_by =
            Since(at_least.max(cx.state.current_leader.workers_back_by.0));
    }
    let extended = |(until, id): (Timestamp, FiringId)| {
        let target = &cx.state.firing(id)?.definition.target;
        match target.host() {
            // Nodes find a leader at once, and their attempts are retried when a lease ends. So they get only the grace.
            Some((_, timeout)) => (has_renewals && timeout > UNRENEWED_TIMEOUT).then_some((id, at_least)),
            None => target.queue().map(|_| (id, (until + gap).max(at_least))),
        }
    };
    for (id, until) in cx.state.due().leases().filter_map(extended).collect::<Vec<_>>() {
        phase::extend_lease(cx, id, until);
    }
}

pub(super) fn apply_batch(cx: &mut ApplyContext<'_>, command: &LeaseOps) -> Reply {
    let settle = |item: &SettleAttempt| {
        let result = settle::settle(cx, item);
        revision::after_attempt(cx, item.firing);
        result
    };
    let settled = command.settles.iter().map(settle).collect();
    let extended = command.extends.iter().map(|item| extend(cx, item)).collect();
    let taken = command.takes.iter().map(|item| take(cx, item)).collect();
    let begun = command.begins.iter().map(|item| begin(cx, item)).collect();
    let timers = Since(command.timers.0.iter().map(|item| timers::change(cx, item)).collect());
    Reply::LeaseOpsResult(LeaseOpsResult { settled, extended, taken, started: begun, timers })
}
