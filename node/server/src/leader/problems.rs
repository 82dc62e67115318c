//! Compares the health of all schedules with the problems that were reported, and commits the differences.
//!
//! The state machine turns each difference into one notice. So a problem is reported once, also across a failover.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use campanile_core::command::{OpenProblem, Operation, UpdateProblems, UpdateRoster};
use campanile_core::definition::NoticeKind;
use campanile_core::format::Needs;
use campanile_core::health::{self, HealthContext, Reason, Trouble};
use campanile_core::id::ScheduleUid;
use campanile_core::machine::Machine;
use campanile_core::maintenance::MaintenanceKind;
use campanile_core::problem::Problem;
use campanile_core::schedule::Schedule;
use campanile_core::time::{Span, Timestamp};
use campanile_raft::runtime::run_blocking_if;
use tokio::time::sleep;

use super::LeaderTask;
use super::flapping::{Flapping, Verdict};
use super::handle::LeaderHandle;
use super::workers::LIVE_FOR;
use crate::clock::Clock;
use crate::notify::{Notifier, audience};
use crate::reports::health::detail;

/// The number of checks per grace period.
pub(super) const CHECKS: u64 = 12;
/// Maximum number of problems that one log entry opens. It is low because each has a text.
const MAX_OPENED_PER_ENTRY: usize = 200;
/// Maximum number of problems that one log entry closes or mutes.
const MAX_CLOSED_PER_ENTRY: usize = 1_000;
/// Number of schedules that are read directly on an async worker. More take milliseconds.
const INLINE: usize = 5_000;

/// Opens and closes problems while this node leads.
#[derive(Debug)]
pub(super) struct ProblemTask<O> {
    leader_handle: O,
    clock: Clock,
    notifier: Arc<Notifier>,
    flapping: Flapping,
    /// The schedules that the last check found unhealthy and that are not reported yet. A problem opens only if two
    /// checks in a row find it, because a single one can fall between two steps of normal work, such as a report and
    /// the next lease.
    suspects: BTreeSet<ScheduleUid>,
}

impl<O: LeaderHandle> LeaderTask for ProblemTask<O> {
    async fn step(&mut self) {
        sleep(Duration::from_millis(self.notifier.pace.grace_period.as_millis() / CHECKS)).await;
        let (state, now) = (self.leader_handle.state(), self.clock.now());
        // With a clock that is ahead, all work would look overdue. The cluster reports that clock instead.
        if !self.leader_handle.clock_is_trusted(now) {
            return self.suspects.clear();
        }
        let update = run_blocking_if(state.schedule_count() > INLINE, || self.plan(&state, now));
        for body in commands(&state, update) {
            if let Err(why) = self.leader_handle.propose(self.clock.now(), move |_, _| Some(body)).await {
                return tracing::debug!(%why, "cannot record changes of health; retrying");
            }
        }
    }
}

impl<O: LeaderHandle> ProblemTask<O> {
    /// Creates the task for one term as leader.
    pub(super) const fn new(
        leader_handle: O,
        clock: Clock,
        notifier: Arc<Notifier>,
        flapping: Flapping,
    ) -> Self {
        Self { leader_handle, clock, notifier, flapping, suspects: BTreeSet::new() }
    }

    fn plan(&mut self, state: &Machine, now: Timestamp) -> UpdateProblems {
        let context = HealthContext {
            state,
            now: now.max(state.clock()),
            grace_period: self.notifier.pace.grace_period,
        };
        // A new leader waits for one grace period, because workers and catch-up need time after an outage.
        let has_settled = context.now.since(state.current_leader().since) >= context.grace_period;
        let (mut update, earlier) = (UpdateProblems::default(), std::mem::take(&mut self.suspects));
        self.flapping.advance(state, context.now);
        for schedule in state.schedules_after(None) {
            let (uid, condition) = (schedule.uid, health::evaluate(context, schedule));
            let problem = state.problems().of(uid);
            let verdict = problem.map(|problem| {
                let has_ended = health::is_resolved(problem, schedule, condition.as_ref());
                self.flapping.evaluate((schedule, problem), condition.as_ref(), has_ended, context.now)
            });
            let is_silenced =
                || state.windows().of(MaintenanceKind::Silence, schedule, context.now).is_some();
            match condition {
                _ if verdict == Some(Verdict::Close) => {
                    update.closed.extend(problem.map(|it| (uid, it.confirmed)))
                }
                None => {}
                Some(_) if is_silenced() => {
                    update.muted.extend(problem.filter(|it| !it.is_muted).map(|_| uid))
                }
                Some(condition) if condition.reason.is_intended() => {}
                // Muting a problem makes a later check report it again.
                Some(condition) if self.is_reported(state, schedule, &condition) => {
                    update.muted.extend((verdict == Some(Verdict::ReportAgain)).then_some(uid));
                }
                Some(condition) => {
                    self.suspects.insert(uid);
                    if earlier.contains(&uid) && is_due(context, &condition, has_settled) {
                        let (Trouble { reason, since, firing, .. }, text) =
                            (&condition, detail(state, context, schedule, &condition));
                        update.opened.push(OpenProblem {
                            uid,
                            reason: *reason,
                            since: *since,
                            firing: *firing,
                            text: text.into(),
                        });
                    }
                }
            }
        }
        update
    }

    fn is_reported(&self, state: &Machine, schedule: &Schedule, condition: &Trouble) -> bool {
        // The absence of a machine was reported only to the schedules that needed it at that time.
        let knows_of_absence =
            || state.roster().away_since(schedule).is_some_and(|since| since >= schedule.updated_at);
        // The alert about a failed firing already covers an `after` schedule that waits, and retries that continue to
        // fail. But it counts as known only if the filters of all recipients have let that alert pass.
        let knows_of_failure = |problem: &Problem| {
            let own = schedule.definition.policy.notify.as_deref();
            let settings = self.notifier.settings(state, Some(schedule.name.namespace()), own);
            problem.events.contains(&NoticeKind::Failed)
                && settings
                    .iter()
                    .flat_map(|(_, all)| all)
                    .all(|it| audience::reports_failures(it, problem.in_a_row))
        };
        match state.problems().of(schedule.uid) {
            _ if condition.reason == Reason::WorkerAway && knows_of_absence() => true,
            Some(problem) if problem.is_muted => false,
            Some(problem) => {
                problem.events.contains(&condition.reason.event())
                    || matches!(condition.reason, Reason::Upstream | Reason::Retrying)
                        && knows_of_failure(problem)
            }
            None => state.roster().is_reported(schedule.uid),
        }
    }
}

/// Returns true if a condition has lasted long enough for an alert. Some reasons need no grace period; they are still
/// unreported only if they arose in a silence or while a table was full.
fn is_due(context: HealthContext<'_>, condition: &Trouble, has_settled: bool) -> bool {
    let is_certain = matches!(
        condition.reason,
        Reason::Failed
            | Reason::PausedByRule
            | Reason::Slow
            | Reason::NoSuccess
            | Reason::TooLate
            | Reason::Dropped
    );
    // Allow extra time for an ephemeral worker, because its firings end by themselves once it is known to have left.
    let is_for_ephemeral_worker =
        condition.firing.and_then(|id| context.state.firing(id)).is_some_and(|firing| {
            let key = firing.definition.target.queue().cloned().zip(firing.worker.as_deref().cloned());
            key.is_some_and(|key| !context.state.roster().workers().contains_key(&key))
        });
    let extra = if is_for_ephemeral_worker { Span::from_secs(LIVE_FOR.as_secs()) } else { Span::ZERO };
    is_certain || has_settled && context.now.since(condition.since + extra) >= context.grace_period
}

/// Splits an update into log entries. Format version 5 can report only the wait for a worker, and version 4 nothing.
fn commands(state: &Machine, update: UpdateProblems) -> Vec<Operation> {
    let UpdateProblems { opened, closed, muted, .. } = update;
    let opened = opened.chunks(MAX_OPENED_PER_ENTRY);
    match state.format_level().0 {
        ..5 => Vec::new(),
        5 => {
            let waits = |problem: &&OpenProblem| problem.reason.event() == NoticeKind::Waiting(Needs);
            let waiting =
                opened.map(|part| part.iter().filter(waits).map(|problem| problem.uid).collect::<Vec<_>>());
            let updates = waiting
                .filter(|part| !part.is_empty())
                .map(|waiting| UpdateRoster { waiting, ..UpdateRoster::default() });
            updates.map(Operation::UpdateRoster).collect()
        }
        6.. => {
            let none = UpdateProblems::default;
            let opened = opened.map(|part| UpdateProblems { opened: part.to_vec(), ..none() });
            let closed = closed
                .chunks(MAX_CLOSED_PER_ENTRY)
                .map(|part| UpdateProblems { closed: part.to_vec(), ..none() });
            let muted = muted
                .chunks(MAX_CLOSED_PER_ENTRY)
                .map(|part| UpdateProblems { muted: part.to_vec(), ..none() });
            closed.chain(opened).chain(muted).map(Operation::UpdateProblems).collect()
        }
    }
}
