//! Checks which worker gets an attempt, and how many attempts a firing gets.

use std::collections::BTreeMap;
use std::sync::Arc;

use campanile_core::machine::Machine;
use campanile_core::machine::command::{LeaseFromQueue, Operation};
use campanile_core::model::attempt::{AttemptResult, Holder};
use campanile_core::model::definition::{Deadline, Delivery, Overlap};
use campanile_core::model::event::{AfterAttempt, Event};
use campanile_core::model::firing::{FiringId, FiringResult, MayHaveRun};
use campanile_core::model::placement::Alternative;
use campanile_core::primitives::time::{Span, Timestamp};
use campanile_core::state::outliers::OutlierKey;

use super::audit::Entry;
use super::sessions::is_requeued;

/// How long a retry waits for another worker, according to the manual.
const BOUNDED_WAIT: Span = Span::from_secs(60);

/// How long an outlier gets no trial at least, according to the manual.
const FIRST_BACKOFF: Span = Span::from_secs(30);

#[derive(Default, Clone)]
pub struct Placements {
    /// The outliers without a success since they were marked, each with the time of that or of its last trial.
    outliers: BTreeMap<OutlierKey, Timestamp>,
    /// As `queue/name`, each with the only namespace whose workers it is for.
    paused: BTreeMap<Box<str>, Option<Box<str>>>,
    /// The worker that the next attempt of a firing must not go to, and until when.
    avoided: BTreeMap<FiringId, (Arc<str>, Timestamp)>,
    /// The attempts that have ended, without those that another worker has taken over after a refusal.
    counted: BTreeMap<FiringId, u32>,
}

impl Placements {
    pub fn check(&mut self, entry: &Entry<'_>) {
        self.check_outliers(entry);
        for row in entry.rows {
            match &row.event {
                Event::ActionRecorded { action, target, namespaces, .. } => match &**action {
                    "pause_worker" => _ = self.paused.insert(target.clone(), namespaces.0.0.first().cloned()),
                    "resume_worker" | "forget_worker" => _ = self.paused.remove(target),
                    _ => {}
                },
                Event::AttemptStarted { firing, lease } => {
                    let avoided = self.avoided.remove(firing);
                    let (Holder::Worker(worker), Some(live)) = (&lease.holder, entry.before.firing(*firing))
                    else {
                        continue;
                    };
                    let queue = live.definition.target.queue().map_or("", |queue| queue);
                    let name = format!("{queue}/{worker}");
                    // "In a queue that a team shares with others, its pause applies only to its own workers."
                    let is_of = |team: &str| takes_of(entry, worker).all(|take| teams(take) == [team.into()]);
                    let covers = |paused: &str, team: Option<&str>| {
                        paused.split_once('*').map_or(name == paused, |(host, _)| name.starts_with(host))
                            && team.is_none_or(is_of)
                    };
                    assert!(
                        !self.paused.iter().any(|(paused, team)| covers(paused, team.as_deref())),
                        "a paused worker has got a lease"
                    );
                    assert!(
                        avoided.is_none_or(|(name, until)| name != *worker
                            || row.at >= until
                            || is_alone(entry, worker, *firing)),
                        "a retry has gone to the same worker although another was present"
                    );
                }
                Event::AttemptEnded { firing, report, outcome, .. } => {
                    self.attempt_ended(entry, *firing, report.as_ref().map(|report| report.result), *outcome);
                }
                _ => {}
            }
        }
    }

    /// An outlier gets no firing that could wait for another worker, apart from one trial now and then.
    fn check_outliers(&mut self, entry: &Entry<'_>) {
        let now = entry.after.clock();
        if let Operation::UpdateRoster(update) = &entry.command.body {
            let is_in = |machine: &Machine, key: &OutlierKey| {
                machine.roster().outliers().iter().any(|it| it.key == *key)
            };
            let new =
                update.outliers.0.iter().filter(|key| !is_in(entry.before, key) && is_in(entry.after, key));
            self.outliers.extend(new.map(|key| (key.clone(), now)));
        }
        for row in entry.rows {
            let (Event::AttemptStarted { firing: id, .. } | Event::AttemptEnded { firing: id, .. }) =
                &row.event
            else {
                continue;
            };
            let (Some(firing), Some(schedule)) = (entry.before.firing(*id), entry.before.schedule(id.uid))
            else {
                continue;
            };
            let lease = if let Event::AttemptStarted { lease, .. } = &row.event {
                Some(lease)
            } else {
                firing.lease()
            };
            let (Some(Holder::Worker(worker)), Some(queue)) =
                (lease.map(|lease| &lease.holder), firing.definition.target.queue())
            else {
                continue;
            };
            let host = worker.split('/').next().unwrap_or_default().into();
            let key = OutlierKey { queue: queue.clone(), host, namespace: schedule.name.namespace().into() };
            let policy = &firing.definition.policy;
            let can_wait = policy.deadline == Deadline::Unset
                && policy.overlap == Overlap::Allow
                && !policy.catch_up.in_queue.0
                && !policy.retry.until_next
                && firing.worker.is_none()
                && firing.ready_at().is_some_and(|at| now < at + BOUNDED_WAIT);
            match (&row.event, self.outliers.get_mut(&key)) {
                (Event::AttemptStarted { .. }, Some(last)) if can_wait && !is_alone(entry, worker, *id) => {
                    assert!(now >= *last + FIRST_BACKOFF, "an outlier has got a firing that could wait");
                    *last = now;
                }
                (Event::AttemptEnded { report: Some(report), .. }, _)
                    if report.result == AttemptResult::Succeeded =>
                {
                    self.outliers.remove(&key);
                }
                _ => {}
            }
        }
    }

    fn attempt_ended(
        &mut self,
        entry: &Entry<'_>,
        id: FiringId,
        result: Option<AttemptResult>,
        outcome: AfterAttempt,
    ) {
        let Some(firing) = entry.before.firing(id) else { return };
        let Some(Holder::Worker(worker)) = firing.lease().map(|lease| &lease.holder) else { return };
        // "The attempt ends as `not_sent` and does not count, and any worker can lease the firing again."
        if is_requeued(entry, id, firing.attempt) {
            return;
        }
        let (policy, has_other) =
            (&firing.definition.policy, has_alternative(entry, id) && firing.worker.is_none());
        let is_refusal = has_other && result == Some(AttemptResult::NotSent);
        let counted = self.counted.entry(id).or_default();
        *counted += u32::from(!is_refusal);
        match outcome {
            AfterAttempt::Retry { at } => {
                assert!(is_refusal || *counted < policy.retry.max_attempts, "a firing has too many attempts");
                // "Exit code 75 still asks for a retry", unless the user has chosen `at_most_once`.
                let has_asked = policy.retry.is_auto.0
                    && matches!(result, Some(AttemptResult::Retry { not_before: Some(_) }));
                let may_repeat = policy.delivery == Delivery::AtLeastOnce
                    || result == Some(AttemptResult::NotSent)
                    || has_asked;
                assert!(may_repeat, "at most once work is retried");
                // With a time limit, the wait is shorter.
                let has_limit = matches!(policy.deadline, Deadline::After(_)) || policy.retry.until_next;
                if has_other && !has_limit {
                    self.avoided.insert(id, (worker.clone(), at + BOUNDED_WAIT));
                }
            }
            AfterAttempt::End { state, .. } => {
                let is_in_doubt = firing.may_have_run.0 != MayHaveRun::No;
                let is_late = firing.deadline() <= entry.command.at;
                assert!(
                    !is_refusal || state != FiringResult::Failed || is_in_doubt || is_late,
                    "a refusal has failed a firing"
                );
            }
        }
    }
}

/// Returns true if the proposer has found another worker for the running attempt of a firing.
fn has_alternative(entry: &Entry<'_>, id: FiringId) -> bool {
    let running = entry.before.firing(id).map(|firing| firing.attempt);
    let found = match &entry.command.body {
        Operation::LeaseOps(batch) => batch
            .settles
            .iter()
            .find(|it| it.firing == id && Some(it.attempt) == running)
            .map(|it| it.alternative.0),
        Operation::Tick(tick) => {
            let mut ended = tick.lease_ends.iter().zip(&tick.alternatives.0);
            ended.find(|(end, _)| end.0 == id && Some(end.1) == running).map(|(_, alternative)| *alternative)
        }
        _ => None,
    };
    found.is_some_and(|alternative| alternative != Alternative::None)
}

/// Returns true if the proposer has found that no other worker can run a firing.
fn is_alone(entry: &Entry<'_>, worker: &Arc<str>, id: FiringId) -> bool {
    takes_of(entry, worker).any(|take| take.is_alone.0 || take.exempt.0.contains(&id))
}

fn takes_of<'a>(entry: &Entry<'a>, worker: &'a Arc<str>) -> impl Iterator<Item = &'a LeaseFromQueue> {
    let takes = if let Operation::LeaseOps(batch) = &entry.command.body { &batch.takes[..] } else { &[] };
    takes.iter().filter(move |take| take.worker == *worker)
}

/// Returns the namespaces whose worker has sent a request.
fn teams(take: &LeaseFromQueue) -> &[Box<str>] {
    if take.owners.0.is_all() { &take.namespaces.0.0 } else { &take.owners.0.0 }
}
