//! Compares the health of all schedules with the problems that were reported, and commits the differences,
//! together with the incidents and the pages that follow from them.
//!
//! The state machine turns each difference into one notice. So a problem is reported once, also across a failover.

use std::collections::BTreeSet;

use campanile_core::machine::command::{IncidentChange, OpenProblem, Operation, UpdateProblems};
use campanile_core::model::definition::NoticeKind;
use campanile_core::model::schedule::Schedule;
use campanile_core::primitives::id::ScheduleUid;
use campanile_core::primitives::time::Span;
use campanile_core::query::health::{Condition, HealthContext, Reason};
use campanile_core::state::incident::{Member, MemberStatus, Subject};
use campanile_core::state::problem::ScheduleProblem;
use campanile_raft::runtime::run_blocking;
use tokio::time::sleep;

use super::observation::{ImpactCache, Observation, Observer};
use super::{Sender, audience, digest, id_text, incidents, paging, refusals};
use crate::clock::Clock;
use crate::cluster::leadership::{LeaderHandle, LeaderTask};
use crate::cluster::presence::LIVE_FOR;
use crate::reports::health::detail;

/// Maximum number of problems that one log entry opens. It is low because each has a text.
const MAX_OPENED_PER_ENTRY: usize = 200;
/// Maximum number of problems that one log entry closes or mutes.
const MAX_CLOSED_PER_ENTRY: usize = 1_000;

/// Opens and closes problems while this node leads.
pub(crate) struct ProblemTask<O> {
    leader_handle: O,
    clock: Clock,
    sender: Sender,
    /// The schedules that the last check found unhealthy and that are not reported yet. A problem opens only if two
    /// checks in a row find it, because a single one can fall between two steps of normal work, such as a report and
    /// the next lease.
    suspects: BTreeSet<ScheduleUid>,
}

impl<O: LeaderHandle> LeaderTask for ProblemTask<O> {
    async fn step(&mut self) {
        sleep(self.sender.notifier.pace.check_interval()).await;
        // With a clock that is ahead, all work would look overdue. The cluster reports that clock instead.
        if !self.leader_handle.clock_is_trusted(self.clock.now()) {
            return self.suspects.clear();
        }
        self.commit(Self::plan).await;
        // Pages follow the incidents as they were committed, because a dismissal can have come first.
        self.commit(|task, observer| {
            let mut changes = paging::plan(observer, &task.sender.notifier);
            changes.extend(refusals::unset(&task.sender.notifier, observer.machine));
            changes.extend(digest::expired(observer.machine, observer.now));
            super::commands(&changes)
        })
        .await;
    }
}

impl<O: LeaderHandle> ProblemTask<O> {
    /// Creates the task for one term as leader.
    pub(crate) const fn new(leader_handle: O, clock: Clock, sender: Sender) -> Self {
        Self { leader_handle, clock, sender, suspects: BTreeSet::new() }
    }

    async fn commit(&mut self, plan: fn(&mut Self, Observer<'_>) -> Vec<Operation>) {
        let Sender { notifier, records, .. } = self.sender.clone();
        let machine = self.leader_handle.state();
        let now = self.clock.now().max(machine.clock());
        let impact = &ImpactCache::new();
        let observer =
            Observer { machine: &machine, records: &records, notifier: Some(&notifier), now, impact };
        for body in run_blocking(|| plan(self, observer)) {
            if let Err(why) = self.leader_handle.propose(self.clock.now(), move |_, _| Some(body)).await {
                return tracing::debug!(%why, "cannot record changes of health; retrying");
            }
        }
    }

    fn plan(&mut self, observer: Observer<'_>) -> Vec<Operation> {
        let earlier = std::mem::take(&mut self.suspects);
        let mut update = UpdateProblems::default();
        let mut changes = Vec::new();
        let open = observer.stored().members.values().filter(|member| member.status.is_open());
        let mut known: BTreeSet<_> = open.map(|member| member.incident).collect();
        for (seen, member) in incidents::group(observer) {
            if member.status.is_open() {
                let is_new = known.insert(member.incident);
                if is_new {
                    log_incident(&seen, &member);
                }
            }
            self.plan_problem(observer, &seen, &member, &earlier, &mut update);
            let is_needed = member.status != MemberStatus::Resolved || observer.now < member.stable_at;
            let to = is_needed.then_some(member);
            if to.as_ref() != observer.stored().members.get(&seen.subject) {
                let from = observer.stored().status_of(&seen.subject);
                changes.push(IncidentChange::Member { subject: seen.subject, from, to });
            }
        }
        [commands(update), super::commands(&changes)].concat()
    }

    fn plan_problem(
        &mut self,
        observer: Observer<'_>,
        seen: &Observation<'_>,
        member: &Member,
        earlier: &BTreeSet<ScheduleUid>,
        update: &mut UpdateProblems,
    ) {
        let (&Subject::Schedule(uid), [schedule]) = (&seen.subject, &*seen.schedules) else { return };
        let is_news = observer.stored().members.get(&seen.subject).is_some_and(|before| {
            before.status.is_alerted()
                && !member.is_flapping
                && (before.is_flapping || before.incident != member.incident)
        });
        match &seen.condition {
            _ if seen.is_over && member.is_flapping => {}
            _ if seen.is_over => update.closed.extend(seen.problem.map(|it| (uid, it.confirmed))),
            _ if observer.is_silenced(schedule) => {
                update.muted.extend(seen.problem.filter(|it| !it.is_muted).map(|_| uid))
            }
            None => {}
            Some(_) if member.status == MemberStatus::Dismissed => {}
            Some(condition) if self.is_reported(observer, schedule, condition) => {
                // Muting a problem makes a later check report it again.
                let has_notice = observer
                    .machine
                    .notices()
                    .get(uid, condition.reason.event())
                    .is_some_and(|it| it.about.0.reason.is_some());
                update.muted.extend((is_news && !has_notice).then_some(uid));
            }
            Some(condition @ Condition { reason, since, firing, .. }) => {
                self.suspects.insert(uid);
                if earlier.contains(&uid) && is_due(observer.health(), condition) {
                    let text =
                        detail(observer.records, observer.machine, observer.health(), schedule, condition)
                            .into();
                    update.opened.push(OpenProblem {
                        uid,
                        reason: *reason,
                        since: *since,
                        firing: *firing,
                        text,
                    });
                }
            }
        }
    }

    fn is_reported(&self, observer: Observer<'_>, schedule: &Schedule, condition: &Condition) -> bool {
        let state = observer.machine;
        // The absence of a machine was reported only to the schedules that needed it at that time.
        let knows_of_absence = || {
            state
                .roster()
                .away_since(schedule)
                .is_some_and(|since| observer.had_same_absences(schedule, since))
        };
        // The alert about a failed firing already covers an `after` schedule that waits, and retries that continue to
        // fail. But it counts as known only if the filters of all recipients have let that alert pass.
        let knows_of_failure = |problem: &ScheduleProblem| {
            let settings = self.sender.notifier.settings_of(state, schedule);
            problem.events.contains(&NoticeKind::Failed)
                && settings.iter().all(|it| audience::reports(it, NoticeKind::Failed, problem.in_a_row))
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

/// Leaves a trace for a cluster without a channel that works. The error of a job stays out of the log, which has other readers.
fn log_incident(seen: &Observation<'_>, member: &Member) {
    let worker = seen.subject.worker().map(|name| &**name);
    let schedule = seen.schedules.first().filter(|_| worker.is_none()).map(|it| it.name.as_str());
    let reason = seen.main_reason().map(Reason::as_str);
    tracing::warn!(
        incident = id_text(member.incident),
        schedule,
        worker,
        reason,
        "a new incident; see `campanile status`"
    );
}

/// Returns true if a condition has lasted long enough for an alert. Some reasons need no grace period; they are still
/// unreported only if they arose in a silence or while a table was full.
fn is_due(context: HealthContext<'_>, condition: &Condition) -> bool {
    // A new leader waits for one grace period, because workers and catch-up need time after an outage.
    let has_settled = context.now.since(context.state.current_leader().since) >= context.grace_period;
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

/// Splits an update into log entries.
fn commands(update: UpdateProblems) -> Vec<Operation> {
    let UpdateProblems { opened, closed, muted, .. } = update;
    let none = UpdateProblems::default;
    let opened =
        opened.chunks(MAX_OPENED_PER_ENTRY).map(|part| UpdateProblems { opened: part.to_vec(), ..none() });
    let closed =
        closed.chunks(MAX_CLOSED_PER_ENTRY).map(|part| UpdateProblems { closed: part.to_vec(), ..none() });
    let muted =
        muted.chunks(MAX_CLOSED_PER_ENTRY).map(|part| UpdateProblems { muted: part.to_vec(), ..none() });
    closed.chain(opened).chain(muted).map(Operation::UpdateProblems).collect()
}
