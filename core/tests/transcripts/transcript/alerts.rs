//! What people must hear of, and what must not bother them, from format version 7 on.
//!
//! The checks read rows and plain fields of the state. Of the code that decides, they call only `health`.

use std::collections::BTreeSet;

use campanile_core::machine::Machine;
use campanile_core::machine::command::Operation;
use campanile_core::model::definition::{CatchUpMode, NoticeKind, QueueTarget};
use campanile_core::model::event::{AfterAttempt, BY_EARLY_PING, DISMISS_FAILURE, Event, SkipReason};
use campanile_core::model::firing::{FiringId, FiringKind, Phase};
use campanile_core::model::maintenance::Selector;
use campanile_core::model::reply::Reply;
use campanile_core::primitives::format::Needs;
use campanile_core::primitives::id::ScheduleUid;
use campanile_core::primitives::time::{Span, Timestamp};
use campanile_core::query::health::{self, GRACE_PERIOD, HealthContext, LONG_GRACE_PERIOD, Reason};
use campanile_core::state::notice::Notice;

use super::audit::Entry;

/// What the entries so far have shown.
#[derive(Default, Clone)]
pub struct Alerts {
    /// The runs that began without a scheduled time, and have not counted for one.
    unexpected_runs: BTreeSet<(ScheduleUid, Timestamp)>,
    /// The timers, and the scheduled runs of jobs that need every period, that have failed and were not dismissed.
    undone: BTreeSet<FiringId>,
}

impl Alerts {
    pub fn check(&mut self, entry: &Entry<'_>) {
        self.an_early_run_excuses_one_time(entry);
        self.no_success_repairs_another_item(entry);
        output_is_delivered(entry);
        a_dismissal_ends_the_failure(entry);
        a_failure_hides_no_stop(entry);
        an_ephemeral_worker_leaves_no_work(entry);
        a_long_outage_is_reported(entry);
        alerts_name_their_problems(entry);
        no_time_is_too_late_after_a_freeze_that_runs_once(entry);
    }

    /// "For timers, and for jobs that need every period, the problem lasts until its dead letters are re-run or discarded."
    fn no_success_repairs_another_item(&mut self, entry: &Entry<'_>) {
        for row in entry.rows {
            match &row.event {
                Event::AttemptEnded { firing, outcome: AfterAttempt::End { .. }, .. } => {
                    let has_own_work = entry.before.firing(*firing).is_some_and(|it| {
                        let rule = it.definition.policy.catch_up;
                        let needs_all = rule.mode == CatchUpMode::All && rule.window.is_none();
                        let is_edited =
                            entry.rows.iter().any(|row| matches!(row.event, Event::Defined { .. }));
                        matches!(it.kind, FiringKind::Timer(_))
                            || needs_all && it.kind.is_scheduled() && !is_edited
                    });
                    self.undone.extend(has_own_work.then_some(*firing));
                }
                Event::ActionRecorded { action, target, .. } if &**action == DISMISS_FAILURE => {
                    self.undone.retain(|id| {
                        entry.before.schedule(id.uid).is_some_and(|it| it.name.as_str() != &**target)
                    });
                }
                _ => {}
            }
        }
        let state = entry.after;
        self.undone.retain(|id| state.dead_letters().get(*id).is_some() && state.format_level().0 >= 12);
        let context = HealthContext { state, now: state.clock(), grace_period: GRACE_PERIOD };
        for schedule in self.undone.iter().filter_map(|id| state.schedule(id.uid)) {
            let condition = health::evaluate(context, schedule);
            let is_over = |problem| health::is_resolved(state, problem, schedule, condition.as_ref());
            assert!(
                condition.is_some() && !state.problems().of(schedule.uid).is_some_and(is_over),
                "a schedule has recovered while its work is undone"
            );
        }
    }

    fn an_early_run_excuses_one_time(&mut self, entry: &Entry<'_>) {
        for row in entry.rows {
            match &row.event {
                Event::Fired { firing, kind: FiringKind::Manual, .. }
                    if matches!(entry.command.body, Operation::RecordPing(_)) =>
                {
                    self.unexpected_runs.insert((firing.uid, firing.scheduled_at));
                }
                Event::Cancelled { firing, by } if &**by == BY_EARLY_PING => {
                    let (uid, at) = (firing.uid, firing.scheduled_at);
                    let early = self.unexpected_runs.range((uid, at - Span::from_secs(30))..(uid, at));
                    let run = early.last().copied().expect("a missed ping was excused without a run");
                    self.unexpected_runs.remove(&run);
                }
                _ => {}
            }
        }
    }
}

fn output_is_delivered(entry: &Entry<'_>) {
    let kind = NoticeKind::Output(Needs);
    for row in entry.rows {
        let Event::AttemptEnded { firing, report: Some(report), outcome: AfterAttempt::End { .. }, .. } =
            &row.event
        else {
            continue;
        };
        let settings = entry.before.schedule(firing.uid).and_then(|it| it.definition.policy.notify.as_ref());
        let is_wanted = settings.is_some_and(|settings| settings.on.contains(&kind))
            && entry.before.firing(*firing).is_some_and(|it| !it.is_notification())
            && !report.output.is_empty();
        let notice = entry.after.notices().get(firing.uid, kind);
        let is_listed = notice.is_some_and(|notice| notice.about.0.outputs.0.contains(firing));
        let is_dropped = entry.after.notices().dropped() > entry.before.notices().dropped();
        assert!(!is_wanted || is_listed || is_dropped, "the output of a run is not delivered");
    }
}

fn a_dismissal_ends_the_failure(entry: &Entry<'_>) {
    let Operation::DismissFailure(dismiss) = &entry.command.body else { return };
    let is_repeated = dismiss.request.key.is_some() && entry.rows.is_empty();
    if matches!(entry.reply, Reply::Rejected(_)) || is_repeated {
        return;
    }
    let [before, after] = [entry.before, entry.after].map(|state| {
        let context = HealthContext { state, now: entry.after.clock(), grace_period: GRACE_PERIOD };
        let reason = health::evaluate(context, state.named(&dismiss.name)?)?.reason;
        matches!(reason, Reason::Failed | Reason::TooLate | Reason::Dropped).then_some(reason)
    });
    assert_eq!(after, None, "a dismissed schedule is still unhealthy");
    let is_recorded = entry.rows.iter().any(|row| matches!(row.event, Event::ActionRecorded { .. }));
    assert!(before.is_none() || is_recorded, "a dismissal is not in the audit log");
}

/// If nobody takes a firing, that becomes the reason, which no filter on failures mutes.
fn a_failure_hides_no_stop(entry: &Entry<'_>) {
    let state = entry.after;
    let context = HealthContext {
        state,
        now: state.clock() + LONG_GRACE_PERIOD + GRACE_PERIOD,
        grace_period: GRACE_PERIOD,
    };
    let waiting = state.live_firings().filter(|firing| {
        firing.phase == Phase::Ready && !firing.is_notification() && firing.definition.target.ping().is_none()
    });
    for schedule in waiting.filter_map(|firing| state.schedule(firing.id.uid)) {
        let reason = health::evaluate(context, schedule).map(|condition| condition.reason);
        assert_ne!(reason, Some(Reason::Failed), "a failure hides that work has stopped");
    }
}

fn an_ephemeral_worker_leaves_no_work(entry: &Entry<'_>) {
    let Operation::UpdateWorkers(update) = &entry.command.body else { return };
    let group = (update.queue.clone(), update.selection.clone());
    let has_left = |name| {
        update.removed.contains(name)
            && entry.before.live_workers(&group).is_some_and(|names| names.contains(name))
            && entry.after.live_workers(&group).is_some_and(|names| !names.contains(name))
            && !entry.after.roster().workers().contains_key(&(update.queue.clone(), name.clone()))
    };
    for firing in entry.after.live_firings().filter(|it| it.lease().is_none() && !it.is_notification()) {
        let is_of_group = |target: Option<&QueueTarget>| {
            target
                .is_some_and(|it| it.queue == update.queue && it.workers.as_ref() == Some(&update.selection))
        };
        let schedule = entry.after.schedule(firing.id.uid);
        let is_current = schedule.is_some_and(|it| is_of_group(it.definition.target.queue_target()));
        let is_orphan = is_of_group(firing.definition.target.queue_target())
            && firing.worker.as_deref().is_some_and(has_left);
        assert!(!is_current || !is_orphan, "a firing waits for a worker that has left");
    }
    let failures = |state: &Machine| {
        state.notices().iter().filter(|it| it.kind == NoticeKind::Failed).map(|it| it.count).sum::<u64>()
    };
    assert_eq!(failures(entry.before), failures(entry.after), "a worker that has left is a failure");
}

fn a_long_outage_is_reported(entry: &Entry<'_>) {
    let is_long =
        |event: &Event| matches!(event, Event::Outage { from, to } if to.since(*from) > Span::from_secs(90));
    // A leader that is there to record a stop reports it while it lasts.
    let had_leader = matches!(entry.command.body, Operation::UpdateProblems(_));
    if entry.rows.iter().any(|row| is_long(&row.event)) && !had_leader {
        let notice = entry.after.notices().get(Notice::CLUSTER, NoticeKind::ClusterProblem(Needs));
        assert_eq!(notice.map(|it| it.last_at), Some(entry.after.clock()), "an outage is not reported");
    }
}

fn no_time_is_too_late_after_a_freeze_that_runs_once(entry: &Entry<'_>) {
    for row in entry.rows {
        let Event::Skipped { uid, reason: SkipReason::TooLate, to, .. } = row.event else { continue };
        let mode = entry.before.schedule(uid).map(|it| it.definition.policy.catch_up.mode);
        let is_monitor = entry.before.schedule(uid).is_some_and(|it| it.definition.target.ping().is_some());
        let was_held = !is_monitor
            && entry.before.windows().iter().any(|freeze| {
                freeze.run_once.0
                    && freeze.selector == Selector::default()
                    && (freeze.from..freeze.until).contains(&to)
            });
        assert!(!was_held || mode == Some(CatchUpMode::None), "a freeze that runs once has dropped a time");
    }
}

/// An alert about the cluster says which problem has begun or ended, and keeps nothing about texts that it has dropped.
fn alerts_name_their_problems(entry: &Entry<'_>) {
    let (before, after) = (entry.before.problems().of_cluster(), entry.after.problems().of_cluster());
    let changes = [
        (NoticeKind::ClusterProblem(Needs), after, before),
        (NoticeKind::ClusterRecovered(Needs), before, after),
    ];
    for (kind, these, those) in changes {
        let about =
            entry.after.notices().get(Notice::CLUSTER, kind).map(|it| it.about.0.clone()).unwrap_or_default();
        for changed in these.iter().filter(|it| those.iter().all(|other| other.key != it.key)) {
            assert!(about.problems.0.contains(changed), "an alert lacks its problem");
        }
        let is_listed = about.problems.0.iter().all(|it| about.texts.contains(&it.text));
        assert!(is_listed && about.problems.0.len() <= about.texts.len(), "a notice grows without a limit");
    }
}
