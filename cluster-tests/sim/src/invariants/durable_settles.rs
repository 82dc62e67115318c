//! If a worker's result was accepted, the ledger contains it, for that attempt and not later than the response. A
//! result that gets 409 changes nothing.
//!
//! If a result was accepted, no later response reports the lease as lost: a retry gets the same response.

use std::collections::BTreeMap;

use campanile_core::model::attempt::AttemptResult;
use campanile_core::model::event::Event;
use campanile_core::model::firing::FiringId;
use campanile_core::primitives::format::Since;

use super::settle_fencing::overtaken_successes;
use super::{Bounds, Findings, Invariant};
use crate::history::{CallResult, CommittedEntry, FinalState, SimMillis};

/// When the first node had applied the result of each attempt, and the result.
#[derive(Debug)]
pub(super) struct DurableSettles {
    bounds: Bounds,
    observed: BTreeMap<(FiringId, u32), (SimMillis, &'static str)>,
}

impl DurableSettles {
    pub(super) const fn new(bounds: Bounds) -> Self {
        Self { bounds, observed: BTreeMap::new() }
    }
}

impl Invariant for DurableSettles {
    fn name(&self) -> &'static str {
        "acknowledged settles are durable"
    }

    fn step(&mut self, step: &CommittedEntry<'_>, _: &mut Findings) {
        for (firing, attempt) in overtaken_successes(step) {
            self.observed.insert((firing, attempt.0), (step.seen, word(AttemptResult::Succeeded)));
        }
        for row in step.rows {
            if let Event::AttemptEnded { firing, attempt, report: Some(report), .. }
            | Event::ReportedLate { firing, attempt, report, correction: Since(Some(_)), .. } = &row.event
            {
                self.observed.insert((*firing, attempt.0), (step.seen, word(report.result)));
            }
        }
    }

    fn end(&mut self, end: &FinalState<'_>, found: &mut Findings) {
        for call in &end.history.calls {
            let (Some((ended, outcome)), Some(attempt)) = (&call.ended, settled(&call.path)) else {
                continue;
            };
            let observed = self.observed.get(&attempt).copied();
            let (firing, number) = attempt;
            match outcome {
                CallResult::Ok(..) => {
                    let by = *ended + self.bounds.watch.as_millis();
                    let moment = observed.map(|(moment, _)| moment);
                    if moment.is_none_or(|moment| moment > by) {
                        found.add(self.name(), || {
                            format!("{firing:?} attempt {number} was acknowledged at {ended}, and reported at {moment:?}")
                        });
                    }
                }
                CallResult::Fail(_, code) if code == "lease_lost" => {
                    let reported = call.body.as_ref().and_then(|body| body["outcome"].as_str());
                    let taken = observed.filter(|(moment, word)| moment <= ended && reported == Some(*word));
                    if let Some((moment, word)) = taken {
                        found.add(self.name(), || {
                            format!("{firing:?} attempt {number}: {word} was taken at {moment}, and called lost at {ended}")
                        });
                    }
                }
                _ => {}
            }
        }
    }
}

/// Returns the `outcome` that a worker sends for this result; empty if only nodes report it.
const fn word(verdict: AttemptResult) -> &'static str {
    match verdict {
        AttemptResult::Succeeded => "succeeded",
        AttemptResult::Failed => "failed",
        AttemptResult::Stopped => "cancelled",
        AttemptResult::Retry { .. } => "retry",
        AttemptResult::TimedOut => "timed_out",
        AttemptResult::Gone | AttemptResult::NotSent | AttemptResult::Broken => "",
    }
}

/// Returns the attempt of a call to `/v1/leases/lse_<firing>_<attempt>/settle`.
fn settled(path: &str) -> Option<(FiringId, u32)> {
    let lease = path.strip_prefix("/v1/leases/lse_")?.strip_suffix("/settle")?;
    let (firing, attempt) = lease.split_once('_')?;
    Some((format!("frg_{firing}").parse().ok()?, attempt.parse().ok()?))
}
