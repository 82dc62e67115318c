//! The promises to a job that sets no policy, checked with the [jobs](plain) that no client changes.
//!
//! The checks compare what workers and receivers have seen with the faults that were injected. They read no policy.

use std::collections::{BTreeMap, BTreeSet};

use campanile_core::machine::Machine;
use campanile_core::model::attempt::{Holder, Lease, NODE_LEASE};
use campanile_core::model::event::{Event, SkipReason};
use campanile_core::model::firing::{FiringId, Phase};
use campanile_core::model::maintenance::MaintenanceKind;
use campanile_core::model::schedule::Schedule;
use campanile_core::primitives::id::ScheduleUid;
use campanile_core::primitives::time::Timestamp;
use campanile_testkit::step::missed_run;

use super::{Findings, Invariant};
use crate::fault::{Fault, FaultKind};
use crate::history::{CommittedEntry, FinalState, History, JobRun, SimMillis};
use crate::workload::plain;

/// How far back a fault can explain an effect: the failover grace, and the time to notice the fault.
const AFTERMATH: SimMillis = 35_000;

pub(super) fn plain_job(machine: &Machine, uid: ScheduleUid) -> Option<&Schedule> {
    machine.schedule(uid).filter(|schedule| schedule.name.namespace() == plain::NAMESPACE).map(|it| &**it)
}

pub(super) fn plain_runs<'a>(end: &'a FinalState<'_>) -> impl Iterator<Item = (&'a Schedule, &'a JobRun)> {
    end.history.job_runs.iter().filter_map(|run| Some((plain_job(end.machine, run.firing.uid)?, run)))
}

/// Returns the faults that have begun by a moment, and have not ended more than `within` before it.
fn faults_before(history: &History, moment: SimMillis, within: SimMillis) -> impl Iterator<Item = &Fault> {
    history
        .faults
        .iter()
        .filter(move |it| it.at <= moment && moment <= (it.at + it.lasts).saturating_add(within))
}

/// Returns true if, in the time before a moment, nothing worse has happened than the kill or the suspension of one node.
fn is_single_failure(history: &History, moment: SimMillis, within: SimMillis) -> bool {
    use FaultKind::{Kill, Pause, PowerCut, Restart, Snapshot, Transfer};
    let faults =
        faults_before(history, moment, within).filter(|fault| !matches!(fault.kind, Transfer | Snapshot));
    matches!(faults.map(|fault| fault.kind).collect::<Vec<_>>()[..], [] | [Kill | Pause | PowerCut | Restart])
}

#[derive(Debug)]
pub(super) struct CommandsStartOnce;

impl Invariant for CommandsStartOnce {
    fn name(&self) -> &'static str {
        "no command starts twice"
    }

    fn end(&mut self, end: &FinalState<'_>, found: &mut Findings) {
        let mut started = BTreeSet::new();
        for (job, run) in plain_runs(end) {
            if job.definition.target.command().is_some() && !started.insert(run.firing) {
                found.add(self.name(), || {
                    format!("{:?} of {} has started again at {}", run.firing, job.name, run.started)
                });
            }
        }
    }
}

/// The last time of a job that has ended has run, however long the nodes or its worker were away. No later one makes up for it.
#[derive(Debug)]
pub(super) struct LastTimeRuns;

impl Invariant for LastTimeRuns {
    fn name(&self) -> &'static str {
        "the last time of a job runs"
    }

    fn end(&mut self, end: &FinalState<'_>, found: &mut Findings) {
        // Another invariant checks that each time is decided.
        let mut last: BTreeMap<ScheduleUid, Option<Timestamp>> = BTreeMap::new();
        let (mut fired, mut started) = (Vec::new(), BTreeSet::new());
        for (_, row) in end.rows {
            match row.event {
                // The tables of some runs are so small that a namespace reaches its limit, and a freeze can ask to skip.
                Event::Skipped {
                    uid, reason: SkipReason::NamespaceLimit(_) | SkipReason::Frozen(_), ..
                } => _ = last.insert(uid, None),
                Event::Skipped { uid, to, .. } => _ = last.insert(uid, Some(to)),
                Event::Fired { firing, .. } => {
                    last.insert(firing.uid, Some(firing.scheduled_at));
                    fired.push(firing);
                }
                Event::AttemptStarted { firing, .. } => _ = started.insert((firing.uid, firing.scheduled_at)),
                // A client can cancel any firing that it has seen.
                Event::Cancelled { firing, ref by } if &**by == "anonymous" => {
                    started.insert((firing.uid, firing.scheduled_at));
                }
                _ => {}
            }
        }
        for (uid, at) in last {
            let Some((job, at)) = plain_job(end.machine, uid).zip(at) else { continue };
            // With tiny tables, reports are refused for many seconds, so a job can still be working through its runs.
            let live = || fired.iter().filter(|id| id.uid == uid).filter_map(|id| end.machine.firing(*id));
            let is_in_line =
                live().any(|it| it.id.scheduled_at == at) && live().any(|it| it.phase != Phase::Blocked);
            if job.next_at.is_none() && !is_in_line && !started.contains(&(uid, at)) {
                found.add(self.name(), || format!("{} has not run for {at:?}, its last time", job.name));
            }
        }
    }
}

/// The kill or the suspension of a node costs no run. A worker that is lost during a run is an outage of that job.
#[derive(Debug, Default)]
pub(super) struct FailuresSkipNothing {
    /// When a run was dropped, how long it had waited, and which it was.
    dropped: Vec<(SimMillis, SimMillis, String)>,
    /// When a freeze of the whole cluster last held the jobs. It ends with one run.
    frozen_at: Option<SimMillis>,
    /// When the table of idempotency keys was last full, so that the cluster refused every request for a lease.
    full_at: Option<SimMillis>,
    /// When the worker that is killed and cut off has last held each job for longer than any work takes.
    abandoned_at: BTreeMap<ScheduleUid, SimMillis>,
    /// When the lease of a node last ended without a report. Nothing was merged during it, so the backlog is from its faults.
    /// It lasts for as long as that firing is repeated.
    expired_at: BTreeMap<ScheduleUid, (SimMillis, FiringId)>,
}

impl FailuresSkipNothing {
    fn record_drop(&mut self, moment: SimMillis, waited: SimMillis, what: String) {
        if self.full_at.is_none_or(|full_at| full_at + waited < moment) {
            self.dropped.push((moment, waited, what));
        }
    }
}

/// Returns the time since a lease has expired, if a run that has waited this long can still be behind its firing.
fn backlog_age(ago: SimMillis, waited: SimMillis, is_unfinished: bool) -> Option<SimMillis> {
    (is_unfinished || ago <= waited + AFTERMATH).then_some(ago)
}

impl Invariant for FailuresSkipNothing {
    fn name(&self) -> &'static str {
        "a single failure skips no run"
    }

    fn step(&mut self, step: &CommittedEntry<'_>, _: &mut Findings) {
        let machine = step.after;
        let freeze =
            |job: &Schedule| machine.windows().of(MaintenanceKind::Freeze, job, machine.clock()).is_some();
        if machine.schedules_in(plain::QUEUE).any(|job| freeze(job)) {
            self.frozen_at = Some(step.seen);
        }
        if machine.requests().short_len() >= machine.capacities().short_replies {
            self.full_at = Some(step.seen);
        }
        for job in step.before.schedules_in(plain::QUEUE) {
            let mut leases = step.before.live_firings_of(job.uid).filter_map(|firing| firing.lease());
            let is_abandoned = |lease: &Lease| {
                matches!(&lease.holder, Holder::Worker(name) if &**name == plain::FAILING_WORKER)
                    && machine.clock().since(lease.started_at).as_millis() > plain::LONGEST_JOB
            };
            if leases.any(is_abandoned) {
                self.abandoned_at.insert(job.uid, step.seen);
            }
        }
        for row in step.rows {
            if let Event::AttemptEnded { firing, report: None, .. } = row.event
                && step
                    .before
                    .firing(firing)
                    .and_then(|it| it.lease())
                    .is_some_and(|it| matches!(it.holder, Holder::Node(_)))
            {
                self.expired_at.insert(firing.uid, (step.seen, firing));
            }
        }
        if self.frozen_at.is_some_and(|at| step.seen <= at + AFTERMATH) {
            return;
        }
        for row in step.rows {
            let (uid, at) = match &row.event {
                Event::Skipped { reason: SkipReason::NamespaceLimit(_) | SkipReason::Frozen(_), .. } => {
                    continue;
                }
                Event::Skipped { uid, to, .. } => (*uid, *to),
                event => match missed_run(event) {
                    Some(firing) => (firing.uid, firing.scheduled_at),
                    None => continue,
                },
            };
            let has_worker =
                |job: &&Schedule| job.definition.target.queue().is_none_or(|it| &**it == plain::QUEUE);
            let had_outage = self.abandoned_at.get(&uid).is_some_and(|at| step.seen <= at + AFTERMATH);
            // Users ask for more runs of the busy job than it has time for.
            let can_keep_up = |job: &&Schedule| job.name.name() != plain::BUSY && !had_outage;
            if let Some(job) = plain_job(step.after, uid).filter(has_worker).filter(can_keep_up) {
                let what = format!("entry {} has dropped {at:?} of {}", step.index, job.name);
                let waited = row.at.since(at).as_millis();
                let since_lease = self.expired_at.get(&uid).and_then(|(at, firing)| {
                    backlog_age(step.seen - at, waited, step.before.firing(*firing).is_some())
                });
                let behind = since_lease.map_or(0, |ago| ago + NODE_LEASE.as_millis());
                self.record_drop(step.seen, waited.max(behind), what);
            }
        }
    }

    fn end(&mut self, end: &FinalState<'_>, found: &mut Findings) {
        for (moment, waited, what) in &self.dropped {
            // Each fault while it has waited can have restarted the long run before it.
            if is_single_failure(end.history, *moment, AFTERMATH.max(*waited)) {
                found.add(self.name(), || what.clone());
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fault::Target;

    #[test]
    fn only_several_faults_during_its_wait_excuse_a_dropped_run() {
        let kill = |at| Fault { at, lasts: 1_000, kind: FaultKind::Kill, target: Target::Leader };
        let history = History { faults: vec![kill(10_000), kill(50_000)], ..History::default() };
        assert!(!is_single_failure(&history, 100_000, 90_000));
        assert!(is_single_failure(&history, 110_000, 90_000));
    }

    #[test]
    fn an_old_expired_lease_counts_only_while_its_firing_is_unfinished() {
        assert_eq!(
            [true, false].map(|is_unfinished| backlog_age(142_000, 90_000, is_unfinished)),
            [Some(142_000), None]
        );
    }

    #[test]
    fn a_full_table_of_keys_excuses_only_a_run_that_has_waited_meanwhile() {
        let mut oracle = FailuresSkipNothing { full_at: Some(50_000), ..FailuresSkipNothing::default() };
        oracle.record_drop(80_000, 31_000, "excused".into());
        oracle.record_drop(90_000, 31_000, "due after the table had room again".into());
        assert_eq!(oracle.dropped, [(90_000, 31_000, "due after the table had room again".to_owned())]);
    }
}
