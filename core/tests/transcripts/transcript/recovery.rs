//! The promises of a restore, checked across the ledgers of the lost and the restored cluster:
//!
//! 1. No `at_most_once` work starts in both.
//! 2. After `release skip`, nothing starts again that the lost cluster started by itself.
//! 3. A restore ends nothing that the lost cluster cannot have run.
//! 4. A timer or a one-off time that the release skips becomes a dead letter.
//!
//! The two clusters give the same work different ids, so [`Recovery::name`] names it by what it descends from. The checks read
//! rows and plain fields of the state, and call none of the code that decides.

use std::collections::{BTreeMap, BTreeSet};

use campanile_core::machine::Machine;
use campanile_core::model::attempt::Holder;
use campanile_core::model::definition::{Delivery, Target};
use campanile_core::model::event::{AfterAttempt, BY_RESTORE, Event, SkipReason};
use campanile_core::model::firing::{FiringId, FiringKind, FiringResult};
use campanile_core::model::schedule::ScheduleState;
use campanile_core::primitives::id::{BackfillId, ScheduleUid};
use campanile_core::primitives::time::Timestamp;
use campanile_core::recurrence::period::Period;
use campanile_core::recurrence::spec::Spec;

use super::audit::Entry;

/// The user who releases the restores of random sequences, and who cancels nothing else.
const OPERATOR: &str = "operator";

/// What the ledger of one cluster has shown, including the rows of the backup that it came from.
#[derive(Default, Clone)]
pub struct Recovery {
    /// Counts the restores. The logs of two clusters have the same indexes, so ids alone would confuse their schedules.
    cluster: u32,
    schedules: BTreeMap<ScheduleUid, u32>,
    backfills: BTreeMap<BackfillId, u32>,
    /// The work of each firing.
    work: BTreeMap<FiringId, String>,
    /// When the next attempt of a firing is due, after a reported failure.
    retries: BTreeMap<FiringId, Timestamp>,
    history: Vec<Step>,
    pub lost: Lost,
    restored: Option<Restored>,
    /// Such a restore keeps its own rules.
    has_format_6_restore: bool,
}

#[derive(Clone)]
enum Step {
    Started(String, FiringId, u32),
    TimerFired(FiringId, Box<str>),
    /// A user has changed something.
    Request,
}

/// What lost clusters did after their backups.
#[derive(Default, Clone)]
pub struct Lost {
    /// The attempts of the last one. Their workers can call the restored cluster.
    pub attempts: Vec<(FiringId, u32)>,
    timers: BTreeMap<FiringId, Box<str>>,
    started: BTreeSet<String>,
    /// What the last one started before its first request.
    started_by_itself: BTreeSet<String>,
}

#[derive(Clone)]
struct Restored {
    at: Timestamp,
    is_skipped: bool,
    /// The schedules that the backup has paused without an end.
    paused: BTreeSet<ScheduleUid>,
    /// The firings that the lost cluster cannot have run.
    innocent: BTreeSet<FiringId>,
    /// The firings whose result a worker or a node has reported to this cluster.
    reported: BTreeSet<FiringId>,
    /// The work that follows such a result, which the lost cluster is unlikely to have seen.
    follows_report: BTreeSet<FiringId>,
}

impl Recovery {
    /// Continues the history of a backup in a new cluster, after `lost` has run on from it.
    pub fn restore(&mut self, backup: &Machine, lost: &Self) {
        let started = lost.lost.started.clone();
        (self.cluster, self.lost) = (lost.cluster + 1, Lost { started, ..Lost::default() });
        let mut has_request = false;
        for step in &lost.history[self.history.len()..] {
            match step {
                Step::Request => has_request = true,
                Step::TimerFired(firing, key) => _ = self.lost.timers.insert(*firing, key.clone()),
                Step::Started(work, firing, attempt) => {
                    let is_known = backup.schedule(firing.uid).is_some();
                    self.lost.attempts.extend(is_known.then_some((*firing, *attempt)));
                    self.lost.started_by_itself.extend((!has_request).then(|| work.clone()));
                    // A trigger of an upstream schedule can start any period, and a re-run moves a backfill on. The backup
                    // has no trace of either.
                    let needs_no_request = !work.contains("period") && !work.contains("backfill");
                    self.lost.started.extend((!has_request || needs_no_request).then(|| work.clone()));
                }
            }
        }
    }

    pub fn check(&mut self, entry: &Entry<'_>) {
        if entry.command.body.request().is_some() && !entry.rows.is_empty() {
            self.history.push(Step::Request);
        }
        for row in entry.rows {
            self.read(entry, &row.event, row.at);
            self.nothing_starts_twice(entry, &row.event);
            self.nothing_innocent_ends(entry, &row.event);
            if entry.before.format_level().0 >= 12 && !self.has_format_6_restore {
                self.skipped_work_is_kept(entry, &row.event);
            }
        }
    }

    fn read(&mut self, entry: &Entry<'_>, event: &Event, now: Timestamp) {
        match event {
            Event::Defined { uid, revision, .. } if revision.0 == 1 => {
                self.schedules.insert(*uid, self.cluster);
            }
            Event::BackfillCreated { id, .. } => _ = self.backfills.insert(*id, self.cluster),
            Event::TimersChanged { .. } => self.history.push(Step::Request),
            Event::Restored { .. } => {
                self.has_format_6_restore = entry.before.format_level().0 < 7;
                let is_paused =
                    |state: &ScheduleState| matches!(state, ScheduleState::Paused { until: None, .. });
                let paused = entry.before.schedules_after(None).filter(|it| is_paused(&it.state));
                let later = self.retries.iter().filter(|(_, at)| **at > now).map(|(firing, _)| *firing);
                // An edit can have given it a deadline before its retry, with follow-up jobs for that end.
                let later = later.filter(|id| entry.before.firing(*id).is_none_or(|it| it.deadline() > now));
                self.restored = Some(Restored {
                    at: now,
                    is_skipped: false,
                    paused: paused.map(|it| it.uid).collect(),
                    innocent: later.collect(),
                    reported: BTreeSet::new(),
                    follows_report: BTreeSet::new(),
                });
            }
            Event::RestoreReleased { is_skipped, .. } => {
                self.restored.iter_mut().for_each(|restored| restored.is_skipped = *is_skipped);
            }
            Event::Fired { firing, kind, timer, .. } => {
                let work = self.name(entry, *firing, *kind, timer.0.as_deref());
                self.work.insert(*firing, work);
                if let (FiringKind::Timer(_), Some(key)) = (kind, &timer.0) {
                    let lost = self.lost.timers.get(firing);
                    assert!(lost.is_none_or(|lost| lost == key), "a timer has the id of another");
                    self.history.push(Step::TimerFired(*firing, key.clone()));
                }
                let is_innocent = self.is_innocent(entry, *firing, *kind);
                if let Some(restored) = &mut self.restored {
                    restored.innocent.extend(is_innocent.then_some(*firing));
                    let follows = |cause| {
                        restored.reported.contains(&cause) || restored.follows_report.contains(&cause)
                    };
                    if kind.cause().is_some_and(follows) {
                        restored.follows_report.insert(*firing);
                    }
                }
            }
            Event::AttemptStarted { firing, lease } => {
                self.retries.remove(firing);
                self.history.push(Step::Started(self.work[firing].clone(), *firing, lease.attempt.0));
            }
            Event::AttemptEnded { firing, report: Some(_), outcome, .. } => {
                if let AfterAttempt::Retry { at } = outcome {
                    self.retries.insert(*firing, *at);
                }
                self.restored.iter_mut().for_each(|restored| _ = restored.reported.insert(*firing));
            }
            Event::ReportedLate { firing, .. } => {
                if let Some(restored) = &mut self.restored {
                    restored.reported.insert(*firing);
                    // The worker can have had its lease from either cluster.
                    restored.innocent.remove(firing);
                }
            }
            _ => {}
        }
    }

    /// Returns a text that is equal for the same work in both clusters.
    fn name(&self, entry: &Entry<'_>, firing: FiringId, kind: FiringKind, timer: Option<&str>) -> String {
        let (uid, at) = (firing.uid, firing.scheduled_at);
        let origin = match kind {
            FiringKind::Scheduled | FiringKind::CatchUp => format!("time {at:?}"),
            FiringKind::Timer(_) => format!("timer {timer:?} {at:?}"),
            FiringKind::Backfill(id) => format!("backfill {id}.{} {at:?}", self.backfills[&id]),
            FiringKind::Manual | FiringKind::Rerun | FiringKind::Restart(_) => {
                format!("request {}.{}", entry.after.applied(), self.cluster)
            }
            FiringKind::Notification(_) => "notification".to_owned(),
            FiringKind::FollowUp(cause) => match period_of(entry, firing) {
                Some((period, true)) => format!("period {:?}", period.from),
                Some((period, false)) => format!("report of period {:?}", period.from),
                None => format!("follow-up of ({})", self.work.get(&cause).map_or("", |work| work)),
            },
        };
        format!("{uid}.{} {origin}", self.schedules.get(&uid).unwrap_or(&0))
    }

    fn is_innocent(&self, entry: &Entry<'_>, firing: FiringId, kind: FiringKind) -> bool {
        let Some(restored) = &self.restored else { return false };
        let may_repeat = || {
            entry.before.schedule(firing.uid).zip(entry.after.schedule(firing.uid)).is_some_and(
                |(old, new)| {
                    [old, new].iter().all(|it| {
                        it.definition.policy.delivery == Delivery::AtLeastOnce
                            && !matches!(it.definition.target, Target::Ping(..) | Target::Backup(..))
                    })
                },
            )
        };
        self.schedules.get(&firing.uid) == Some(&self.cluster)
            || match kind {
                // Someone may have resumed a paused schedule, which matters only if its work must not repeat.
                FiringKind::Scheduled | FiringKind::CatchUp | FiringKind::Timer(_) => {
                    firing.scheduled_at > restored.at || restored.paused.contains(&firing.uid) && may_repeat()
                }
                FiringKind::Backfill(id) => self.backfills[&id] == self.cluster,
                FiringKind::Manual | FiringKind::Rerun | FiringKind::Restart(_) => true,
                FiringKind::Notification(_) => false,
                FiringKind::FollowUp(cause) => match period_of(entry, firing) {
                    Some((period, _)) => period.from > restored.at,
                    // The cause can be a retry of work that an earlier lost cluster has run.
                    None => {
                        restored.innocent.contains(&cause)
                            && cause.scheduled_at > restored.at
                            && !self.work[&cause].contains("follow-up")
                    }
                },
            }
    }

    fn nothing_starts_twice(&self, entry: &Entry<'_>, event: &Event) {
        let Event::AttemptStarted { firing, lease } = event else { return };
        let (Some(restored), Some(live)) = (&self.restored, entry.after.firing(*firing)) else { return };
        // A ping and the worker of the lost cluster only tell of a start. A notification is no work.
        if is_orphan(&lease.holder) || live.definition.target.ping().is_some() || live.is_notification() {
            return;
        }
        let work = &self.work[firing];
        assert!(
            live.definition.policy.delivery != Delivery::AtMostOnce || !self.lost.started.contains(work),
            "at most once work has started twice: {work}"
        );
        let is_skipped = restored.is_skipped
            && !restored.reported.contains(firing)
            && !restored.follows_report.contains(firing)
            && !work.contains("period");
        assert!(
            !is_skipped || !self.lost.started_by_itself.contains(work),
            "skipped work has started again: {work}"
        );
    }

    fn skipped_work_is_kept(&self, entry: &Entry<'_>, event: &Event) {
        let job = |uid| entry.before.schedule(uid).filter(|it| it.definition.target.ping().is_none());
        let is_one_off = |uid| {
            job(uid).is_some_and(|it| matches!(&*it.definition.specs, [Spec::At(_)]))
                && entry
                    .after
                    .schedule(uid)
                    .is_none_or(|it| Some(it.revision) == job(uid).map(|old| old.revision))
        };
        match event {
            Event::Cancelled { firing, by } if &**by == OPERATOR && job(firing.uid).is_some() => {
                let origin = self.work[firing].split(' ').nth(1);
                let is_single = origin == Some("timer") || origin == Some("time") && is_one_off(firing.uid);
                let is_job = entry
                    .before
                    .firing(*firing)
                    .is_none_or(|it| Some(it.revision) == job(firing.uid).map(|it| it.revision));
                // Another failure in the same entry can evict any dead letter.
                let has_evicted = entry.after.dead_letters().len() >= entry.after.capacities().dead_letters;
                assert!(
                    !is_single || !is_job || has_evicted || entry.after.dead_letters().get(*firing).is_some(),
                    "skipped work has vanished: {firing:?}"
                );
            }
            Event::Skipped { uid, reason: SkipReason::Frozen(_), freeze, .. } if freeze.0.is_none() => {
                assert!(!is_one_off(*uid), "skipped work has vanished: a time of {uid}");
            }
            _ => {}
        }
    }

    fn nothing_innocent_ends(&self, entry: &Entry<'_>, event: &Event) {
        let Some(restored) = &self.restored else { return };
        let firing = match event {
            Event::Cancelled { firing, by } if [BY_RESTORE, OPERATOR].contains(&&**by) => firing,
            Event::AttemptEnded {
                firing,
                report: None,
                outcome: AfterAttempt::End { state: FiringResult::Unknown, .. },
                ..
            } if entry.before.firing(*firing).is_none_or(|it| it.lease().is_none()) => firing,
            // Without the name of a freeze, the operator has skipped the times.
            Event::Skipped { uid, reason: SkipReason::Frozen(_), to, freeze, .. } if freeze.0.is_none() => {
                let is_new = self.schedules.get(uid) == Some(&self.cluster);
                return assert!(
                    !is_new && *to <= restored.at,
                    "a restore has ended work that cannot have run"
                );
            }
            _ => return,
        };
        // The worker of an attempt shows that it has run after all.
        let has_run = self.lost.attempts.iter().any(|(lost, _)| lost == firing);
        // A paused schedule may have been resumed, and an earlier lost cluster may have run it. That matters once an edit
        // says that its work must not repeat.
        let must_not_repeat = (restored.paused.contains(&firing.uid) || self.cluster > 1)
            && entry
                .before
                .firing(*firing)
                .is_some_and(|it| it.definition.policy.delivery == Delivery::AtLeastOnce)
            && firing.scheduled_at <= restored.at
            && entry
                .after
                .schedule(firing.uid)
                .is_some_and(|it| it.definition.policy.delivery == Delivery::AtMostOnce);
        assert!(
            has_run || must_not_repeat || !restored.innocent.contains(firing),
            "a restore has ended work that cannot have run: {}",
            self.work[firing]
        );
    }
}

/// Returns the period that a firing of this entry starts (`true`) or reports as missed.
fn period_of(entry: &Entry<'_>, id: FiringId) -> Option<(Period, bool)> {
    entry.rows.iter().find_map(|row| match &row.event {
        // With `every_worker`, the row names one firing of several.
        Event::Joined { period, missing, firing: Some(first), .. }
            if (first.uid, first.scheduled_at) == (id.uid, id.scheduled_at) && !id.run.has_place() =>
        {
            Some((*period, missing.is_empty()))
        }
        _ => None,
    })
}

/// Returns true for the holder of an attempt that a lost cluster has started.
pub fn is_orphan(holder: &Holder) -> bool {
    matches!(holder, Holder::Worker(name) if name.contains("restore"))
}
