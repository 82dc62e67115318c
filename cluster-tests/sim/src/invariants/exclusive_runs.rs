//! "A job does not run beside itself", for the leases in the log and for what workers and receivers have really done.

use std::collections::{BTreeMap, BTreeSet};

use campanile_core::model::attempt::AttemptResult;
use campanile_core::model::event::Event;
use campanile_core::model::firing::FiringId;
use campanile_core::primitives::id::ScheduleUid;
use campanile_testkit::exclusion::{Exclusion, Violation};

use super::defaults::{plain_job, plain_runs};
use super::{Findings, Invariant};
use crate::history::{CommittedEntry, FinalState, SimMillis};

#[derive(Debug, Default)]
pub(super) struct ExclusiveRuns {
    oracle: Exclusion,
    /// The attempts whose holder has seen the end of the work, and reported it within the lease.
    completed: BTreeSet<(FiringId, u32)>,
}

impl Invariant for ExclusiveRuns {
    fn name(&self) -> &'static str {
        "a job does not run beside itself"
    }

    fn step(&mut self, step: &CommittedEntry<'_>, found: &mut Findings) {
        match self.oracle.check(step.as_step()) {
            Ok(()) => {}
            Err(Violation::Overlap(what)) => found.add(self.name(), || what),
            Err(Violation::Wait(what)) => found.add("a run that could start does", || what),
            Err(Violation::Merge(what)) => found.add("a merge creates a run", || what),
            Err(Violation::Success(what)) => found.add("a late success counts", || what),
        }
        for row in step.rows {
            let Event::AttemptEnded { firing, attempt, report: Some(report), .. } = &row.event else {
                continue;
            };
            let was_running = step.before.firing(*firing).is_some_and(|it| it.lease().is_some());
            let has_ended = matches!(
                report.result,
                AttemptResult::Succeeded | AttemptResult::Failed | AttemptResult::Retry { .. }
            );
            if was_running && has_ended {
                self.completed.insert((*firing, attempt.0));
            }
        }
    }

    /// Two runs overlap only after the lease of one has ended without its holder, or after a cancellation.
    fn end(&mut self, end: &FinalState<'_>, found: &mut Findings) {
        let counts = |work: &Work| {
            self.oracle.is_exclusive(work.firing) && self.completed.contains(&(work.firing, work.attempt))
        };
        let mut running: BTreeMap<ScheduleUid, Vec<Work>> = BTreeMap::new();
        let mut all: Vec<Work> = Work::all(end).filter(counts).collect();
        all.sort_by_key(|work| work.from);
        for work in all {
            let others = running.entry(work.firing.uid).or_default();
            others.retain(|other| other.until > work.from);
            if let Some(other) = others.first() {
                found.add(self.name(), || format!("{work:?} has started beside {other:?}"));
            }
            others.push(work);
        }
    }
}

/// What a worker or a receiver has done for an attempt.
#[derive(Debug)]
struct Work {
    firing: FiringId,
    attempt: u32,
    from: SimMillis,
    until: SimMillis,
}

impl Work {
    /// Returns the work of the jobs without policies.
    fn all<'a>(end: &'a FinalState<'_>) -> impl Iterator<Item = Self> + 'a {
        let of_workers = plain_runs(end).map(|(_, run)| Self {
            firing: run.firing,
            attempt: run.attempt,
            from: run.started,
            until: run.ended.map_or(end.moment, |(until, _)| until),
        });
        let sends = end.history.sends.iter().filter(|send| plain_job(end.machine, send.firing.uid).is_some());
        let of_receivers = sends.filter_map(|send| {
            Some(Self {
                firing: send.firing,
                attempt: send.attempt,
                from: send.arrived?,
                until: send.answered_at?,
            })
        });
        of_workers.chain(of_receivers)
    }
}
