//! Builds a firing from its rows and, while it has not ended, from the machine.

use std::sync::Arc;

use campanile_core::machine::Machine;
use campanile_core::model::attempt::{AttemptReport, Lease, lost_contact};
use campanile_core::model::definition::Target;
use campanile_core::model::event::{AfterAttempt, BY_CATCH_UP, BY_EARLY_PING, Event, EventRow, SkipReason};
use campanile_core::model::firing::{Firing as Live, FiringId, FiringKind, FiringResult, Phase};
use campanile_core::model::reply::DecidedFiring;
use campanile_core::primitives::format::Since;
use campanile_core::primitives::id::{LogIndex, Revision};
use campanile_core::primitives::time::Timestamp;
use campanile_core::query::hold::Hold;
use campanile_core::query::worker::Job;
use campanile_core::recurrence::period::Period;
use campanile_core::state::recovery_window::MAY_HAVE_RUN;
use campanile_storage::ledger::Position;

use super::error_line;
use super::pending::{self, Detail, Waits};
use campanile_api::backfill::backfill_id;
use campanile_api::firing::{
    Attempt, DecisionInfo, Discarded, Firing, FollowUpSkipped, LeaseHolder, SkippedRange,
};
use campanile_api::payload::Payload;
use campanile_api::schedule::end_state_name;
use campanile_api::time::Rfc3339;
use campanile_core::model::definition::Overlap;

/// The user name that is recorded when Campanile itself cancels a firing.
pub(super) const SYSTEM_USER: &str = "campanile";

/// What the rows have provided so far.
#[derive(Debug, Default)]
pub(super) struct FiringBuilder {
    decided: Option<DecisionRow>,
    attempts: Vec<Attempt>,
    end: Option<&'static str>,
    skipped: Option<(SkipReason, SkippedRange)>,
    worker: Option<Arc<str>>,
    payload: Option<Box<str>>,
    timer: Option<Box<str>>,
    period: Option<Period>,
    /// It ended as `unknown` while no attempt was running, because it was in doubt after a restore.
    was_in_doubt: bool,
    cancel_requested_at: Option<Timestamp>,
    cancelled_by: Option<Box<str>>,
    /// It ended at its deadline while no attempt was running.
    overdue: bool,
    /// The log entry in which it, or its last attempt, ended.
    ended_in: Option<LogIndex>,
    not_followed: Option<FollowUpSkipped>,
    discarded: Option<Discarded>,
}

#[derive(Debug, Clone, Copy)]
struct DecisionRow {
    at: Timestamp,
    index: u64,
    revision: Revision,
    kind: FiringKind,
}

impl FiringBuilder {
    /// Creates a builder that has applied one row.
    pub(super) fn from_row(position: Position, row: &EventRow) -> Self {
        let mut builder = Self::default();
        builder.apply_event(position, row);
        builder
    }

    /// Adds the next row of the firing, in log order.
    pub(super) fn apply_event(&mut self, position: Position, row: &EventRow) {
        let decision = |revision, kind| DecisionRow { at: row.at, index: position.index, revision, kind };
        match &row.event {
            Event::Fired { revision, kind, payload, timer, .. } => {
                self.decided = Some(decision(*revision, *kind));
                self.payload.clone_from(&payload.0);
                self.timer.clone_from(&timer.0);
            }
            Event::Skipped { revision, reason, from, count, .. } => {
                self.decided = Some(decision(*revision, FiringKind::Scheduled));
                self.skipped = Some((*reason, SkippedRange { from: Rfc3339(*from), count: *count }));
            }
            Event::WorkerAssigned { worker, .. } => self.worker = Some(worker.clone()),
            Event::PeriodAssigned { period, .. } => self.period = Some(*period),
            Event::AttemptStarted { lease, .. } => self.attempts.push(Attempt::started(lease)),
            Event::CancelRequested { .. } => self.cancel_requested_at = Some(row.at),
            Event::Cancelled { by, .. } => self.cancelled_by = Some(by.clone()),
            Event::AttemptEnded { firing, attempt, report, outcome } => {
                self.ended_in = Some(LogIndex(position.index));
                let ran = self.end_attempt(attempt.0, |running, was_cancelled| match report {
                    None if was_cancelled => running.cancelled(row.at),
                    report => running.ended(row.at, report.as_ref()),
                });
                if let Some(report) = report.as_ref().filter(|_| !ran) {
                    self.count_late_report(attempt.0, row.at, report);
                }
                if let Some(reason) = outcome.skip_reason() {
                    self.skipped =
                        Some((reason, SkippedRange { from: Rfc3339(firing.scheduled_at), count: 1 }));
                }
                if let AfterAttempt::End { state, .. } = outcome {
                    self.end = Some(end_state_name(*state));
                    self.overdue = !ran && report.is_none() && *state == FiringResult::TimedOut;
                    self.was_in_doubt = !ran && *state == FiringResult::Unknown;
                }
            }
            Event::ReportedLate { attempt, report, correction: Since(Some(correction)), .. } => {
                self.count_late_report(attempt.0, row.at, report);
                (self.end, self.overdue) = (Some(end_state_name(correction.to)), false);
            }
            Event::ReportedLate { attempt, report, is_decisive: Since(true), .. } => {
                self.count_late_report(attempt.0, row.at, report);
            }
            Event::ReportedLate { attempt, report, .. } => {
                let is_it = |known: &&mut Attempt| known.number == attempt.0 && known.settled_at.is_some();
                if let Some(ended) = self.attempts.iter_mut().find(is_it) {
                    ended.add_late_report(report);
                }
            }
            Event::FollowUpDropped { to, reason, .. } => {
                let schedule = to.as_ref().map(|name| name.to_string());
                self.not_followed = Some(FollowUpSkipped { schedule, reason: reason.as_str().into() });
            }
            Event::DeadLetterDiscarded { by, .. } => {
                self.discarded = Some(Discarded { at: Rfc3339(row.at), by: by.to_string() });
            }
            _ => {}
        }
    }

    /// Ends a running attempt. Returns `false` if no attempt with this number is running. This happens if retention has
    /// dropped the row of its start, or if a waiting firing is cancelled: that row repeats the number of an attempt
    /// that has ended.
    fn end_attempt(&mut self, number: u32, end: impl FnOnce(Attempt, bool) -> Attempt) -> bool {
        let runs = |attempt: &Attempt| attempt.number == number && attempt.settled_at.is_none();
        let Some(index) = self.attempts.iter().position(runs) else { return false };
        let running = self.attempts.remove(index);
        self.attempts.insert(index, end(running, self.cancelled_by.is_some()));
        true
    }

    /// Replaces the end of an attempt whose lease had ended.
    fn count_late_report(&mut self, number: u32, at: Timestamp, report: &AttemptReport) {
        if let Some(lost) = self.attempts.iter_mut().find(|attempt| attempt.number == number) {
            // The node does not know when the work of a late report began.
            let ended = lost.clone().ended(at, Some(report));
            *lost = Attempt { sent_at: ended.sent_at.and(Some(lost.started_at)), ..ended };
        }
    }

    /// Returns the firing as it is now; `None` if neither a row nor the machine contains it.
    pub(super) fn build(self, id: FiringId, waits: Waits<'_>) -> Option<Firing> {
        // A range of skips is independent of other firings at its last time.
        let live = waits.machine.firing(id).filter(|_| self.skipped.is_none()).map(|live| &**live);
        let decided = self.decided.or_else(|| live.map(|live| decision_of(&live.into())))?;
        Some(self.build_firing(id, decided, live, waits))
    }

    fn build_firing(
        mut self,
        id: FiringId,
        decided: DecisionRow,
        live: Option<&Live>,
        waits: Waits<'_>,
    ) -> Firing {
        let now = waits.now;
        let (state, waits_until) = match (self.skipped.is_some(), self.end, live) {
            (true, ..) => ("skipped", None),
            (false, Some(end), _) => (end, None),
            (false, None, Some(live)) => phase_of(live),
            // The row of its end is not indexed yet. It is only known whether an attempt has started.
            (false, None, None) if self.attempts.is_empty() => ("queued", None),
            (false, None, None) => ("running", None),
        };
        let cancel_requested_at =
            self.cancel_requested_at.or_else(|| live.and_then(|live| live.cancel_requested_at));
        if let Some(lease) = live.and_then(Live::lease) {
            self.extend_to(lease);
        }
        let reason = self.reason(id, state, cancel_requested_at, live, waits);
        let error = match (state, self.attempts.iter().rfind(|attempt| attempt.settled_at.is_some())) {
            ("failed" | "timed_out" | "unknown", last) => error_line::pick(reason.as_deref(), last),
            ("queued" | "waiting" | "running", last) => error_line::pick(None, last),
            _ => None,
        };
        let due_at = if decided.kind.has_own_time() { id.scheduled_at } else { decided.at };
        let requeued = self.attempts.iter().take_while(|attempt| attempt.requeued).count();
        let first = self.attempts.get(requeued).filter(|first| first.number as usize == requeued + 1);
        let is_unstarted = live.is_some_and(|live| live.attempt.0 as usize == requeued) && self.end.is_none();
        let started_at = first.map(|first| first.started_at.0).or(is_unstarted.then_some(now));
        let revision = live.map(|live| live.revision.0).or_else(|| self.attempts.last()?.revision);
        Firing {
            worker_was_away: self.worker_was_away(waits.machine)
                || live.is_some_and(|it| waits_for_its_worker(it, waits.machine)),
            id: id.to_string(),
            schedule: None,
            uid: id.uid.to_string(),
            revision: revision.unwrap_or(decided.revision.0),
            scheduled_at: Rfc3339(id.scheduled_at),
            run: id.run.shown(),
            kind: decided.kind.as_str().into(),
            backfill: match decided.kind {
                FiringKind::Backfill(backfill) => Some(backfill_id(backfill)),
                _ => None,
            },
            cause: decided.kind.cause().map(|cause| cause.to_string()),
            worker: self
                .worker
                .as_ref()
                .or(live.and_then(|live| live.worker.as_deref()))
                .map(|name| name.to_string()),
            timer: self.timer.or_else(|| live?.timer.0.clone()).map(Into::into),
            period: self.period.or_else(|| live?.period()).map(Into::into),
            payload: self.payload.or_else(|| live?.payload.clone()).map(Payload),
            state: state.into(),
            reason,
            error,
            skipped: self.skipped.map(|(_, run)| run),
            decided: DecisionInfo { at: Rfc3339(decided.at), index: decided.index, term: None, node: None },
            lateness_ms: decided.at.since(id.scheduled_at).as_millis(),
            start_delay_ms: started_at.map(|at| at.since(due_at).as_millis()),
            waits_until,
            queue: live.and_then(|live| live.definition.target.limiting_queue()).map(ToString::to_string),
            cancel_requested_at: cancel_requested_at.map(Rfc3339),
            not_followed: self.not_followed,
            discarded: self.discarded,
            attempts: self.attempts,
        }
    }

    /// Updates the end of a lease. The ledger does not contain extensions.
    fn extend_to(&mut self, lease: &Lease) {
        let runs = |attempt: &&mut Attempt| attempt.number == lease.attempt.0 && attempt.settled_at.is_none();
        if let Some(attempt) = self.attempts.iter_mut().find(runs) {
            attempt.until = Some(Rfc3339(lease.until));
        }
    }

    /// Returns true if the reason may name a worker. Firings that ended under format version 4 keep the text that that
    /// release showed.
    fn names_workers(&self, machine: &Machine) -> bool {
        self.ended_in.is_some_and(|index| !machine.is_of_version_4(index))
    }

    fn worker_was_away(&self, machine: &Machine) -> bool {
        let ended_at_once = self.ended_in == self.decided.map(|decided| LogIndex(decided.index));
        self.overdue && ended_at_once && self.worker.is_some() && self.names_workers(machine)
    }

    fn deadline_reason(&self, machine: &Machine) -> String {
        match self.worker.as_ref().filter(|_| self.names_workers(machine)) {
            _ if !self.attempts.is_empty() => "no further attempt started in time".to_owned(),
            Some(worker) if self.worker_was_away(machine) => format!("worker {worker} was away"),
            Some(worker) => format!("worker {worker} did not take it in time"),
            None => "no attempt started in time".to_owned(),
        }
    }

    /// Describes a last attempt whose worker has not reported.
    fn lost_worker(&self) -> Option<String> {
        let last = self.attempts.last().filter(|last| last.outcome.as_deref() == Some("lease_ended"))?;
        match &last.holder {
            LeaseHolder::Worker(worker) if last.error.is_none() => Some(lost_contact(worker)),
            _ => None,
        }
    }

    /// Explains the state, if that is necessary.
    fn reason(
        &self,
        id: FiringId,
        state: &str,
        cancel_requested_at: Option<Timestamp>,
        live: Option<&Live>,
        waits: Waits<'_>,
    ) -> Option<String> {
        let Waits { machine, now, .. } = waits;
        if let Some((reason, _)) = &self.skipped {
            return Some(reason.as_str().to_owned());
        }
        if let Some(live) = live.filter(|_| self.end.is_none())
            && let Some(hold) = pending::lasting_hold(machine, live, now)
        {
            // Clients compare these texts, so they must not change: only that of a freeze starts with "it".
            let it = if matches!(hold, Hold::Freeze(_)) { "it " } else { "" };
            return Some(pending::describe_hold_of(it, machine, &live.definition, hold));
        }
        if let Some(wait) = live.filter(|_| self.end.is_none()).and_then(|live| pending::exclusion(live, now))
        {
            return Some(wait.to_owned());
        }
        if self.overdue {
            return Some(self.deadline_reason(machine));
        }
        let text = match (state, &self.cancelled_by) {
            ("cancelled", Some(by)) if &**by == SYSTEM_USER => Some("replaced by a newer firing".to_owned()),
            ("cancelled", Some(by)) if &**by == BY_CATCH_UP => {
                let definition = machine.schedule(id.uid).map(|schedule| &schedule.definition);
                let why = match definition {
                    // The ledger does not say whether it waited for the previous run.
                    Some(it) if it.policy.overlap == Overlap::AUTO => {
                        "it was not taken, or the previous run did not end,"
                    }
                    Some(it) if it.target.queued_webhook().is_some() => "its queue did not start it",
                    Some(it) if it.target.host().is_some() => "no node sent it",
                    _ => "no worker took it",
                };
                Some(format!("{why} in time (catch_up)"))
            }
            ("cancelled", Some(by)) if &**by == BY_EARLY_PING => Some(
                "its ping came just before the scheduled time, and is recorded as a manual run".to_owned(),
            ),
            ("cancelled", Some(by)) if machine.dead_letters().get(id).is_some_and(|it| &*it.error == MAY_HAVE_RUN) => {
                Some(format!("skipped by {by}: {MAY_HAVE_RUN}"))
            }
            ("cancelled", Some(by)) => Some(format!("cancelled by {by}")),
            ("cancelled", None) if cancel_requested_at.is_some() => {
                Some("cancelled, so that a newer firing could start".to_owned())
            }
            ("running", _) if cancel_requested_at.is_some() => {
                Some("it is being cancelled, so that a newer firing can start".to_owned())
            }
            ("running", _) if live.is_some_and(Live::has_succeeded) => {
                Some("an earlier attempt has reported a success, so no further one starts".to_owned())
            }
            ("running", _) if live.is_some_and(Live::awaits_timeout) => Some(
                "a gateway has timed out, and the receiver may still be working; the run holds its job until its own timeout".to_owned(),
            ),
            ("unknown", _) if self.was_in_doubt => Some(MAY_HAVE_RUN.to_owned()),
            ("queued", _) => live.map(|live| match &live.definition.target {
                Target::Webhook(webhook) => {
                    pending::limit_reached(machine, Job::of_firing(machine, live), now)
                        .unwrap_or_else(|| format!("waits to be sent to {}", webhook.host()))
                }
                Target::Queue(_) | Target::Command(_) | Target::Ping(..) | Target::Backup(..) => {
                    waits.of_firing(live, &[], Detail::Summary).text
                }
            }),
            ("succeeded", _) => return None,
            // A deadline also ends the lease, which must not be shown as a lost worker.
            ("timed_out", _) => None,
            _ => self.lost_worker().filter(|_| self.names_workers(machine)),
        };
        text.or_else(|| self.attempts.iter().rev().find_map(|attempt| attempt.error.clone()))
    }
}

/// Returns a firing that a write has decided, only from the reply and the state. So a committed write gets a response
/// even if the ledger cannot be read. Attempts that have ended are missing.
pub(crate) fn decided(firing: &DecidedFiring, machine: &Machine) -> Firing {
    let mut builder = FiringBuilder::default();
    match machine.firing(firing.id) {
        Some(live) => builder.attempts.extend(live.lease().map(Attempt::started)),
        None => builder.end = Some(end_of(firing.id, machine)),
    }
    build_from_state(builder, firing, machine)
}

/// Returns a firing that a user has cancelled, in the same way. `before` is its state before the cancellation.
pub(crate) fn cancelled(
    firing: &DecidedFiring,
    before: Option<&Live>,
    by: &str,
    machine: &Machine,
) -> Firing {
    let attempt =
        before.and_then(Live::lease).map(|lease| Attempt::started(lease).cancelled(machine.clock()));
    let builder = FiringBuilder {
        attempts: attempt.into_iter().collect(),
        end: Some(end_state_name(FiringResult::Cancelled)),
        cancelled_by: Some(by.into()),
        ..FiringBuilder::default()
    };
    build_from_state(builder, firing, machine)
}

fn build_from_state(builder: FiringBuilder, firing: &DecidedFiring, machine: &Machine) -> Firing {
    let live = machine.firing(firing.id).map(|live| &**live);
    let mut shown = builder.build_firing(firing.id, decision_of(firing), live, Waits::new(machine));
    shown.schedule = machine.schedule(firing.id.uid).map(|schedule| schedule.name.to_string());
    let leader = machine.current_leader();
    if leader.epoch == firing.decided.epoch {
        (shown.decided.node, shown.decided.term) = (Some(leader.node.0), Some(leader.term.0));
    }
    shown
}

/// Returns true if a firing is only for a permanent worker that is away.
fn waits_for_its_worker(live: &Live, machine: &Machine) -> bool {
    let only = live.worker.as_deref().filter(|_| live.lease().is_none()).zip(machine.schedule(live.id.uid));
    only.is_some_and(|(worker, schedule)| machine.roster().is_away_for(schedule, worker))
}

/// Returns how a firing ended, if its schedule still remembers it.
fn end_of(id: FiringId, machine: &Machine) -> &'static str {
    let outcomes = machine.schedule(id.uid).into_iter().flat_map(|schedule| schedule.newest_outcomes());
    let mut own = outcomes.filter(|past| (past.scheduled_at, past.run) == (id.scheduled_at, id.run));
    end_state_name(own.next().map_or(FiringResult::Unknown, |past| past.state))
}

fn decision_of(firing: &DecidedFiring) -> DecisionRow {
    let DecidedFiring { kind, revision, decided, .. } = *firing;
    DecisionRow { at: decided.at, index: decided.index.0, revision, kind }
}

/// Returns the state of an unfinished firing, and the earliest start if it waits for a time.
pub(crate) fn phase_of(live: &Live) -> (&'static str, Option<Rfc3339>) {
    match live.phase {
        Phase::Running(_) => ("running", None),
        _ if live.is_on_hold.0 => ("waiting", None),
        Phase::Ready => ("queued", None),
        Phase::Waiting { until } => ("waiting", Some(Rfc3339(until))),
        Phase::Blocked => ("waiting", None),
    }
}
