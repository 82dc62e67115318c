//! One bad worker fails no job while a healthy one is present: a refusal ends no firing, and the bad worker gets no second
//! attempt within a minute. Once it is listed as failing, it gets at most one new job in 30 seconds. And a worker that has been
//! silent for a second gets no lease.
//!
//! The healthy worker counts as present only where the calls leave no doubt. It has asked for work without a break, either
//! the node that got the report, or any node once all faults have ended.

use std::collections::BTreeMap;

use campanile_core::model::attempt::Holder;
use campanile_core::model::event::{AfterAttempt, Event};
use campanile_core::model::firing::{FiringId, FiringResult, MayHaveRun};
use campanile_core::primitives::time::{Span, Timestamp};

use super::{Findings, Invariant};
use crate::history::{Call, CallResult, CommittedEntry, FinalState, History, SimMillis};
use crate::workload::pool::{BAD, HEALTHY, QUEUE, REFUSAL};

/// How long a retry waits for another worker, according to the manual.
const BOUNDED_WAIT: Span = Span::from_secs(60);
/// How long a failing worker gets no further trial at least, according to the manual.
const FIRST_BACKOFF: Span = Span::from_secs(30);
/// For this long before a report, the healthy worker must have asked for work.
const KNOWN_FOR: SimMillis = 2_500;
/// After the last fault, the nodes reach each other again within this time.
const RECOVERY: SimMillis = 20_000;

#[derive(Debug, Default)]
pub(super) struct BadWorker {
    /// When the cluster reached format version 9.
    upgraded: Option<SimMillis>,
    attempts: BTreeMap<(FiringId, u32), Attempt>,
    /// The attempts that it has got while it was marked as an outlier, and that could have waited.
    trials: Vec<(FiringId, SimMillis, Timestamp)>,
}

/// An attempt of the bad worker.
#[derive(Debug)]
struct Attempt {
    started: (SimMillis, Timestamp),
    /// When its report was committed.
    reported: Option<(SimMillis, Timestamp)>,
    is_refusal_that_failed: bool,
}

impl Invariant for BadWorker {
    fn name(&self) -> &'static str {
        "a bad worker fails no job"
    }

    fn step(&mut self, step: &CommittedEntry<'_>, _: &mut Findings) {
        if step.after.format_level().0 >= 9 {
            self.upgraded.get_or_insert(step.seen);
        }
        for row in step.rows {
            match &row.event {
                Event::AttemptStarted { firing, lease } if lease.holder == Holder::Worker(BAD.into()) => {
                    let attempt = Attempt {
                        started: (step.seen, row.at),
                        reported: None,
                        is_refusal_that_failed: false,
                    };
                    self.attempts.insert((*firing, lease.attempt.0), attempt);
                    let is_marked = step.before.roster().outliers().iter().any(|it| &*it.key.host == BAD);
                    if is_marked && row.at.since(firing.scheduled_at) < BOUNDED_WAIT {
                        self.trials.push((*firing, step.seen, row.at));
                    }
                }
                Event::AttemptEnded { firing, attempt, report: Some(report), outcome } => {
                    let was_running = step.before.firing(*firing).filter(|it| it.lease().is_some());
                    // Work that a lost cluster may have run is not handed on.
                    if was_running.is_some_and(|it| it.may_have_run.0 == MayHaveRun::No)
                        && let Some(attempt) = self.attempts.get_mut(&(*firing, attempt.0))
                    {
                        attempt.reported = Some((step.seen, row.at));
                        attempt.is_refusal_that_failed = &*report.error == REFUSAL
                            && matches!(outcome, AfterAttempt::End { state: FiringResult::Failed, .. });
                    }
                }
                _ => {}
            }
        }
    }

    fn end(&mut self, end: &FinalState<'_>, found: &mut Findings) {
        let history = end.history;
        let (healthy, bad) = (lease_calls(history, HEALTHY), lease_calls(history, BAD));
        for (earlier, &(firing, granted, at)) in self.trials.iter().zip(self.trials.iter().skip(1)) {
            let mut requests = bad
                .iter()
                .filter(|call| call.sent_at <= granted && granted < call.sent_at + 20_000)
                .peekable();
            let is_known = |call: &&Call| {
                asks_throughout(&healthy, Some(call.node), call.sent_at.saturating_sub(KNOWN_FOR), granted)
            };
            if at.since(earlier.2) < FIRST_BACKOFF && requests.peek().is_some() && requests.all(is_known) {
                found.add(self.name(), || {
                    format!("{firing:?} went to the failing worker soon after {:?}", earlier.0)
                });
            }
        }
        for ((firing, number), attempt) in &self.attempts {
            let last_call = bad.iter().rev().find(|call| call.sent_at <= attempt.started.0);
            if let Some(call) = last_call.filter(|call| call.sent_at > history.healed + RECOVERY)
                && attempt.started.0 > call.sent_at + 1_000
            {
                found.add(self.name(), || {
                    format!("{firing:?} went to a worker that was silent since {}", call.sent_at)
                });
            }
            let Some((seen, ended_at)) = attempt.reported else { continue };
            let path = format!("/v1/leases/lse_{}_{number}/settle", &firing.to_string()["frg_".len()..]);
            let reports: Vec<&Call> = history.calls.iter().filter(|call| call.path == path).collect();
            let has_alternative = |report: &&Call| {
                let from = report.sent_at.saturating_sub(KNOWN_FOR);
                let node = (from < history.healed + RECOVERY).then_some(report.node);
                self.upgraded.is_some_and(|at| at + RECOVERY < from)
                    && asks_throughout(&healthy, node, from, seen)
            };
            if reports.is_empty() || !reports.iter().all(has_alternative) {
                continue;
            }
            if attempt.is_refusal_that_failed {
                found.add(self.name(), || format!("{firing:?} has failed because one worker refused it"));
            }
            let next = self.attempts.get(&(*firing, number + 1));
            let is_early = |next: &Attempt| {
                let (granted, at) = next.started;
                let mut requests = bad.iter().filter(|call| call.sent_at <= granted);
                let is_known = |call: &&Call| {
                    let node = (seen < history.healed + RECOVERY).then_some(call.node);
                    asks_throughout(&healthy, node, seen.saturating_sub(KNOWN_FOR), granted)
                };
                at.since(ended_at) < BOUNDED_WAIT && requests.next_back().is_some_and(is_known)
            };
            if next.is_some_and(is_early) {
                found.add(self.name(), || {
                    let granted = next.map_or(seen, |next| next.started.0);
                    let is_near = |call: &&Call| {
                        call.sent_at <= granted && call.ended.as_ref().is_none_or(|(ended, _)| ended + 1_000 > seen)
                    };
                    let is_of_healthy = |call: &&Call| {
                        call.path.ends_with(HEALTHY) || call.body.as_ref().is_some_and(|body| body["worker"] == HEALTHY)
                    };
                    let calls = history.calls.iter().filter(is_near).filter(is_of_healthy);
                    let calls: Vec<_> =
                        calls.map(|it| (it.node, it.path.rsplit('/').next(), it.sent_at, it.ended.as_ref().map(|it| it.0))).collect();
                    format!("{firing:?} went to the bad worker again after attempt {number}, at {granted}; the healthy one: {calls:?}")
                });
            }
        }
    }
}

fn lease_calls<'a>(history: &'a History, worker: &str) -> Vec<&'a Call> {
    let path = format!("/v1/queues/{QUEUE}/lease");
    let is_own = |call: &&Call| call.body.as_ref().is_some_and(|body| body["worker"] == worker);
    history.calls.iter().filter(|call| call.path == path).filter(is_own).collect()
}

/// Returns true if successful calls, to this node if one is given, cover a period with breaks of less than a second.
fn asks_throughout(calls: &[&Call], node: Option<usize>, from: SimMillis, to: SimMillis) -> bool {
    let mut covered = None;
    for call in calls.iter().filter(|call| node.is_none_or(|node| node == call.node)) {
        let Some((ended, CallResult::Ok(..))) = &call.ended else { continue };
        if *ended <= from || covered.is_some_and(|covered| call.sent_at < covered + 1_000) {
            covered = Some(*ended);
        }
    }
    covered.is_some_and(|covered| covered >= to)
}
