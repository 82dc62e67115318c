//! Groups problems into incidents, and moves each through the states of [`MemberStatus`].
//!
//! [`group`] is the only function that does so. The leader commits its result, and reads call it too, so that they show a
//! problem before the leader's next check.

use std::collections::BTreeMap;
use std::sync::Arc;

use campanile_core::model::definition::NoticeKind;
use campanile_core::primitives::time::{Span, Timestamp};
use campanile_core::query::health::Reason;
use campanile_core::state::incident::MemberStatus::{
    self, Alerting, Dismissed, Pending, Recovering, Relapsed, Resolved,
};
use campanile_core::state::incident::{Cause, IncidentId, Member, Subject};
use campanile_core::state::outliers::host;

use super::observation::{Observation, Observer};
use super::{audience, cause, flapping, pagerduty, short_hash};

/// Maximum number of problems of a namespace that one call adds to incidents, because each needs a read of the ledger.
const MAX_NEW: usize = 500;
/// Maximum number of members that are checked for whether they still have their cause.
const MAX_WITNESSES: usize = 100;
/// An older failure does not show that its cause lasts. That of a monthly job would otherwise hide the next outage.
const RECENT: Span = Span::from_secs(2 * 3_600);
/// After this many failures without a success, the job is broken as a whole, and not just some of its items.
const FAILURE_SERIES: u32 = 5;
/// Maximum number of errors of failed items that are alerted in one problem. An error can name its item.
const MAX_ERRORS: usize = 10;

/// Returns everything that has or lately had a problem, each with its place in an incident.
pub(super) fn group(observer: Observer<'_>) -> Vec<(Observation<'_>, Member)> {
    let mut grouping = Grouping {
        observer,
        open: BTreeMap::new(),
        by_cause: BTreeMap::new(),
        recoveries: BTreeMap::new(),
        departures: BTreeMap::new(),
    };
    let mut stored: BTreeMap<&Subject, Member> = observer
        .stored()
        .members
        .iter()
        .map(|(subject, member)| (subject, cause::upgraded(observer, subject, member)))
        .collect();
    for (subject, member) in &stored {
        grouping.record(subject, member);
    }
    let mut new = BTreeMap::<Option<&str>, usize>::new();
    let mut all = Vec::new();
    for seen in observer.observe_all() {
        let mut member = stored.remove(&seen.subject).unwrap_or_default();
        let count = new.entry(seen.schedules.first().map(|schedule| schedule.name.namespace())).or_default();
        let was_open = member.status != Resolved;
        if was_open || *count < MAX_NEW {
            grouping.begin(&seen, &mut member);
            *count += usize::from(!was_open && member.status != Resolved);
            grouping.end(&seen, &mut member);
            grouping.record(&seen.subject, &member);
        }
        all.push((seen, member));
    }
    all
}

/// Returns the id of an incident that a subject opens.
pub(super) fn new_id(subject: &Subject, cause: Option<&Cause>, since: Timestamp) -> IncidentId {
    IncidentId(short_hash(&serde_json::json!([subject, cause, since]).to_string()))
}

struct Grouping<'a> {
    observer: Observer<'a>,
    /// The members that others can join.
    open: BTreeMap<Subject, (IncidentId, MemberStatus)>,
    by_cause: BTreeMap<Cause, Vec<Subject>>,
    /// For each incident, when one of its members has recovered.
    recoveries: BTreeMap<IncidentId, Timestamp>,
    /// The workers among the open members, by a queue and the time when they left it.
    departures: BTreeMap<(Arc<str>, Timestamp), Vec<Subject>>,
}

impl<'a> Grouping<'a> {
    fn record(&mut self, subject: &Subject, member: &Member) {
        if member.status == Resolved && self.observer.now < member.stable_at {
            self.recoveries.entry(member.incident).or_insert(member.since);
        }
        if !member.status.is_open() {
            self.open.remove(subject);
            return;
        }
        let was_open = self.open.insert(subject.clone(), (member.incident, member.status)).is_some();
        if !was_open {
            for departure in self.departures_of(subject) {
                self.departures.entry(departure.clone()).or_default().push(subject.clone());
            }
        }
        if let Some(cause) = &member.cause {
            self.by_cause.entry(cause.clone()).or_default().push(subject.clone());
        }
    }

    /// Handles a problem that is new, is back, or has become worse.
    fn begin(&self, seen: &Observation<'_>, member: &mut Member) {
        let observer = self.observer;
        let new_reason =
            seen.reason().and(seen.main_reason()).filter(|reason| !member.reasons.contains(reason));
        let is_news = new_reason.is_some_and(|reason| seen.events.contains(&reason.event()));
        let since = seen.since().unwrap_or(observer.now);
        let has_worsened = self.note_failed_items(seen, member);
        match member.status {
            Alerting | Relapsed if has_worsened => {
                member.is_flapping = false;
                self.join(seen, member, Alerting, observer.now);
            }
            Dismissed if new_reason.is_none() && seen.problem.is_none() => {}
            Resolved | Pending | Dismissed if self.starts_alert(seen) => {
                let has_returned = seen.main_reason().is_none_or(|reason| member.reasons.contains(&reason));
                member.is_flapping = has_returned && observer.now < member.stable_at;
                self.join(seen, member, Alerting, since);
            }
            Resolved | Dismissed if seen.condition.is_some() => self.join(seen, member, Pending, since),
            Pending if seen.condition.is_some() && seen.main_reason() != member.reasons.last().copied() => {
                self.join(seen, member, Pending, since)
            }
            Recovering if self.is_active(seen) => {
                // Without this, many such jobs would each be paged on their own in the next outage.
                if !self.is_paged(member) && cause::find(observer, seen) != member.cause {
                    self.join(seen, member, Relapsed, since);
                }
                self.enter(seen, member, Relapsed);
            }
            Recovering if self.has_failed_unseen(seen, member) => self.enter(seen, member, Recovering),
            Alerting | Relapsed if member.is_flapping => {
                if self.is_active(seen) && (is_news || flapping::is_steady(observer, seen, member)) {
                    member.is_flapping = false;
                    // An incident that was opened for this very streak is not opened again.
                    if member.status == Relapsed {
                        self.join(seen, member, Alerting, observer.now);
                    }
                }
            }
            Alerting if is_news && self.is_active(seen) => {
                // Failures and waits for a worker have separate pages. A mere warning must not replace either.
                let class = |reason: Reason| pagerduty::key_suffix(reason.event().as_str());
                let is_known =
                    member.reasons.iter().any(|reason| Some(class(*reason)) == new_reason.map(class));
                if is_known || matches!(new_reason, Some(Reason::Slow | Reason::TooLate)) {
                    member.reasons.extend(new_reason);
                } else {
                    self.join(seen, member, Alerting, observer.now);
                }
            }
            Alerting if self.has_outlasted_cause(seen, member) => {
                self.join(seen, member, Alerting, observer.now)
            }
            Resolved | Pending | Alerting | Recovering | Relapsed | Dismissed => {}
        }
        // The root can get its problem later, move to a new incident, or be dismissed.
        let (Pending, Some(Cause::Subject(root))) = (member.status, &member.cause) else { return };
        if let Some((incident, _)) = self.open.get(root) {
            member.incident = *incident;
        } else if let Some(root @ Member { status: Dismissed, .. }) = observer.stored().members.get(root)
            && seen.reason() == Some(Reason::WorkerAway)
            && seen.problem.is_none()
            && seen.schedules.iter().all(|schedule| observer.had_same_absences(schedule, root.since))
        {
            member.incident = root.incident;
            member.status = Dismissed;
        }
    }

    /// Records the error of the latest failed item. Returns true if that is a new one, or if items no longer succeed. The
    /// problem lasts until each item is repaired, so it could otherwise hide a much greater one for weeks.
    fn note_failed_items(&self, seen: &Observation<'_>, member: &mut Member) -> bool {
        let (Subject::Schedule(uid), [schedule], Some(problem)) =
            (&seen.subject, &*seen.schedules, seen.problem)
        else {
            member.errors.0.clear();
            return false;
        };
        let Some(latest) = self.observer.machine.dead_letters().unrepaired(*uid).max_by_key(|it| it.ended_at)
        else {
            return false;
        };
        let is_first = member.errors.0.is_empty();
        if seen.failure() != Some(latest.firing) || !is_first && problem.confirmed == member.confirmed {
            return false;
        }
        if member.status == Alerting {
            member.confirmed = problem.confirmed;
        }
        let error = short_hash(&serde_json::json!(cause::find(self.observer, seen)).to_string());
        let is_new = member.errors.0.len() < MAX_ERRORS && !member.errors.0.contains(&error);
        member.errors.0.extend(is_new.then_some(error));
        // On every worker, the successes of other machines would make each further failure of one a new series.
        let is_series = schedule.consecutive_failures >= FAILURE_SERIES
            && !schedule.definition.target.is_for_every_worker()
            && schedule.last_success_at() > Some(member.since);
        !is_first && (is_new || is_series)
    }

    /// Handles a problem that is gone, for the moment or permanently.
    fn end(&self, seen: &Observation<'_>, member: &mut Member) {
        let now = self.observer.now;
        if member.is_flapping && member.status != Recovering && !self.is_active(seen) {
            member.longest = member.longest.max(now.since(member.since));
            self.enter(seen, member, Recovering);
        }
        let period = || flapping::stability_period(self.observer, seen);
        let can_return = seen.schedules.iter().any(|schedule| schedule.is_active());
        let has_ended = match member.status {
            Resolved => false,
            Pending => seen.condition.is_none() && !seen.is_failed_and_held,
            Recovering if can_return && now.since(member.since) < period() => false,
            // A dismissal clears the skipped runs, so the job looks healthy for a while although it still hangs.
            Dismissed if member.reasons == [Reason::Stuck] && self.has_run_from(seen, member.since) => false,
            Alerting | Recovering | Relapsed | Dismissed => seen.is_over,
        };
        if has_ended {
            if self.was_sent(seen, member) {
                member.stable_at = now + period();
            }
            member.is_flapping = false;
            self.enter(seen, member, Resolved);
        }
    }

    /// Moves a member to the incident of its present cause, or to a new one that began at `since`.
    fn join(&self, seen: &Observation<'_>, member: &mut Member, status: MemberStatus, since: Timestamp) {
        let cause = cause::find(self.observer, seen);
        let shared = cause.as_ref().and_then(|cause| self.incident_of(cause, &seen.subject, member));
        let shared = shared.or_else(|| self.incident_of_departure(&seen.subject, member));
        let shared = shared.or_else(|| self.incident_of_outlier(seen, member));
        // An unrelated earlier failure must not keep the incident of others open.
        member.is_flapping &= shared.is_none() || cause == member.cause;
        member.incident = shared.unwrap_or_else(|| new_id(&seen.subject, cause.as_ref(), since));
        member.cause = cause;
        let reason = seen.main_reason();
        // A job that alternates between two reasons must not make news with each of them again and again.
        let continues = member.status.is_alerted() || self.observer.now < member.stable_at;
        let was_known = reason.is_some_and(|reason| member.reasons.contains(&reason));
        member.reasons.retain(|earlier| continues && Some(*earlier) != reason);
        if status == Pending && !was_known {
            // This problem is not the one whose alert has ended.
            member.stable_at = Timestamp::EPOCH;
        }
        member.reasons.extend(reason);
        self.enter(seen, member, status);
    }

    fn enter(&self, seen: &Observation<'_>, member: &mut Member, status: MemberStatus) {
        member.status = status;
        member.since = self.observer.now;
        member.confirmed = seen.problem.map(|problem| problem.confirmed).unwrap_or_default();
    }

    /// Returns an open incident in which some member still has this cause. One that merely flaps takes no new problem,
    /// because nobody would be paged for that.
    fn incident_of(&self, cause: &Cause, subject: &Subject, member: &Member) -> Option<IncidentId> {
        if let Cause::Subject(root) = cause
            && root != subject
            && let Some((incident, Pending | Alerting | Relapsed)) = self.open.get(root)
        {
            return Some(*incident);
        }
        let candidates = self.by_cause.get(cause)?.iter().rev().filter_map(|other| {
            let (incident, status) = *self.open.get(other)?;
            let is_left = member.status.is_alerted() && incident == member.incident;
            let is_quiet = matches!(status, Recovering | Relapsed) && !member.is_flapping;
            (!is_left && !is_quiet).then_some((other, incident))
        });
        candidates.take(MAX_WITNESSES).find_map(|(other, incident)| {
            let seen = self.observer.observe(other.clone())?;
            let joined_at = self
                .observer
                .stored()
                .members
                .get(other)
                .filter(|it| it.incident == incident)
                .map_or(self.observer.now, |it| it.since);
            let is_recent = seen
                .failure()
                .is_none_or(|id| self.observer.now.since(id.scheduled_at.max(joined_at)) < RECENT);
            (is_recent && cause::find(self.observer, &seen)? == *cause).then_some(incident)
        })
    }

    /// Returns the incident of another worker that has left one of the same queues within a grace period of this one.
    fn incident_of_departure(&self, subject: &Subject, member: &Member) -> Option<IncidentId> {
        let within = self.observer.pace().grace_period;
        let together = self.departures_of(subject).iter().flat_map(|(queue, since)| {
            self.departures.range((Arc::clone(queue), *since - within)..=(Arc::clone(queue), *since + within))
        });
        together.flat_map(|(_, workers)| workers).filter(|other| *other != subject).find_map(|other| {
            let (incident, Pending | Alerting) = *self.open.get(other)? else { return None };
            let is_left = member.status.is_alerted() && incident == member.incident;
            (!is_left).then_some(incident)
        })
    }

    /// Returns an incident of other failures on the same machine, if that fails jobs which succeed elsewhere. A broken
    /// machine causes many different errors.
    fn incident_of_outlier(&self, seen: &Observation<'_>, member: &Member) -> Option<IncidentId> {
        let outlier = |seen: &Observation<'_>| {
            let failure = self.observer.worker_failure(seen).filter(|it| it.is_outlier)?;
            Some(host(&failure.worker).to_owned())
        };
        let own = outlier(seen)?;
        let alerting = self.open.iter().filter(|(other, (incident, status))| {
            *status == Alerting
                && **other != seen.subject
                && !(member.status.is_alerted() && *incident == member.incident)
        });
        alerting.take(MAX_WITNESSES).find_map(|(other, (incident, _))| {
            (outlier(&self.observer.observe(other.clone())?)? == own).then_some(*incident)
        })
    }

    fn departures_of(&self, subject: &Subject) -> &'a [(Arc<str>, Timestamp)] {
        subject
            .worker()
            .and_then(|name| self.observer.impact().of(name))
            .map_or(&[], |absence| &absence.queues)
    }

    /// Returns true if some channel gets an alert. A problem that is over has one too, until the leader closes it.
    fn starts_alert(&self, seen: &Observation<'_>) -> bool {
        let mut audible = seen.schedules.iter().filter(|schedule| !self.observer.is_silenced(schedule));
        (seen.problem.is_some() || !seen.is_over)
            && audible.any(|it| self.observer.channels(seen, it).next().is_some())
    }

    /// Returns true if what is wrong at the moment would be worth an alert by itself.
    fn is_active(&self, seen: &Observation<'_>) -> bool {
        let (Subject::Schedule(_), [schedule]) = (&seen.subject, &*seen.schedules) else {
            return !seen.is_over;
        };
        let event = seen.reason().map(Reason::event).filter(|event| seen.events.contains(event));
        // The alert about a failure also covers retries, and the wait for an upstream schedule.
        let is_covered = matches!(seen.reason(), Some(Reason::Retrying | Reason::Upstream))
            && seen.events.contains(&NoticeKind::Failed);
        // Other items can have succeeded since the one that has failed.
        let in_a_row = schedule.consecutive_failures.max(1);
        is_covered
            || event.is_some_and(|event| {
                self.observer.settings(schedule).any(|it| audience::reports(&it, event, in_a_row))
            })
    }

    /// Returns true if a failure and a success came between two checks, and a single failure is worth an alert.
    fn has_failed_unseen(&self, seen: &Observation<'_>, member: &Member) -> bool {
        let mut settings = seen.schedules.iter().flat_map(|schedule| self.observer.settings(schedule));
        seen.problem.is_some_and(|problem| problem.confirmed != member.confirmed)
            && settings.any(|it| audience::reports(&it, NoticeKind::Failed, 1))
    }

    /// Returns true if a job has failed with another error since others of its incident have recovered, and its
    /// machine is not to blame.
    fn has_outlasted_cause(&self, seen: &Observation<'_>, member: &Member) -> bool {
        let (Some(recovered_at), Some(failure)) = (self.recoveries.get(&member.incident), seen.failure())
        else {
            return false;
        };
        failure.scheduled_at >= *recovered_at
            && self.is_active(seen)
            && cause::find(self.observer, seen) != member.cause
            && self.observer.worker_failure(seen).is_none_or(|it| !it.is_outlier)
    }

    fn is_paged(&self, member: &Member) -> bool {
        self.observer.stored().pages_of(member.incident).next().is_some()
    }

    /// Returns true if a run that was due by a time has not ended.
    fn has_run_from(&self, seen: &Observation<'_>, at: Timestamp) -> bool {
        let mut oldest =
            seen.schedules.iter().filter_map(|it| self.observer.machine.live_firings_of(it.uid).next());
        oldest.any(|firing| firing.decided.at <= at)
    }

    /// Returns true if somebody was told. Only a pager gets no alert about a problem that ends within the group wait.
    fn was_sent(&self, seen: &Observation<'_>, member: &Member) -> bool {
        let mut channels = seen.schedules.iter().flat_map(|schedule| self.observer.channels(seen, schedule));
        member.status.is_alerted()
            && !matches!(seen.subject, Subject::LateRuns(_))
            && (self.is_paged(member) || channels.any(|settings| audience::has_messages(&settings)))
    }
}
