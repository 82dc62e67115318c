//! Checks firings without a regular scheduled time: triggers, timers, re-runs, backfills, follow-up jobs and
//! notifications.
//!
//! The verifier does not keep past firings. So it does not check whether run numbers are consecutive, or
//! whether the time of a re-run had fired. A backfill must process its range in order, which is checked.

use std::collections::BTreeMap;

use super::CheckContext;
use super::report::ViolationKind;
use super::schedule::{ScheduleTracker, TrackedState};
use crate::model::backfill::BackfillPlan;
use crate::model::event::Event;
use crate::model::firing::{FiringId, FiringKind};
use crate::primitives::id::{BackfillId, Revision, ScheduleUid};
use crate::primitives::time::Timestamp;
use crate::recurrence::cron::timestamp_text;

/// The running backfills.
#[derive(Debug, Default)]
pub(super) struct Backfills(BTreeMap<BackfillId, BackfillProgress>);

#[derive(Debug)]
struct BackfillProgress {
    uid: ScheduleUid,
    plan: BackfillPlan,
    /// The last scheduled time that it has fired.
    last: Timestamp,
    fired: u64,
}

impl Backfills {
    pub(super) fn begin(&mut self, id: BackfillId, uid: ScheduleUid, plan: BackfillPlan) {
        self.0.insert(id, BackfillProgress { uid, plan, last: plan.after, fired: 0 });
    }

    /// Removes a backfill. Returns a violation if the number of its firings differs from the rows.
    pub(super) fn end(&mut self, event: &Event) -> Option<(ScheduleUid, String)> {
        let Event::BackfillEnded { id, fired, .. } = event else { return None };
        let run = self.0.remove(id)?;
        (run.fired != *fired).then(|| {
            let recorded = run.fired;
            (run.uid, format!("ended backfill {id} with {fired} firings, but the rows contain {recorded}"))
        })
    }

    /// Checks a firing of a backfill. Returns `Err` if no row has recorded the start of the backfill.
    fn check(&mut self, id: BackfillId, firing: FiringId) -> Result<Option<(ViolationKind, String)>, ()> {
        let run = self.0.get_mut(&id).ok_or(())?;
        run.fired += 1;
        let (scheduled_at, plan) = (firing.scheduled_at, run.plan);
        if run.uid != firing.uid || scheduled_at <= plan.after || scheduled_at > plan.until {
            return Ok(Some((
                ViolationKind::Phantom,
                format!("fired for backfill {id}, which does not include it"),
            )));
        }
        if scheduled_at <= run.last {
            let last = timestamp_text(run.last);
            let detail =
                format!("fired for backfill {id}, which had already processed everything up to {last}");
            return Ok(Some((ViolationKind::Doubled, detail)));
        }
        run.last = scheduled_at;
        Ok(None)
    }
}

/// A firing without a regular scheduled time.
#[derive(Debug, Clone, Copy)]
pub(super) struct OnDemandFiring {
    pub(super) firing: FiringId,
    pub(super) revision: Revision,
    pub(super) kind: FiringKind,
    /// True if it was already unfinished.
    pub(super) was_live: bool,
}

impl ScheduleTracker {
    /// Checks a firing without a regular scheduled time. `is_midway` means that the start of backfills may be
    /// in deleted rows.
    pub(super) fn check_requested(
        &mut self,
        on_demand: OnDemandFiring,
        backfills: &mut Backfills,
        is_midway: bool,
        cx: &mut CheckContext<'_>,
    ) {
        let OnDemandFiring { firing, kind, .. } = on_demand;
        let of_backfill = match kind {
            FiringKind::Backfill(id) => backfills.check(id, firing),
            _ => Ok(None),
        };
        let scheduled_at = firing.scheduled_at;
        if !self.is_in_scope || !cx.scope.covers(scheduled_at) {
            return;
        }
        cx.findings.counts.on_demand += 1;
        let at = cx.at;
        if at < scheduled_at {
            cx.report(ViolationKind::Early, 1, self.schedule_ref(), Some(scheduled_at), || {
                format!("fired ({}) at {}, before its scheduled time", kind.as_str(), timestamp_text(at))
            });
        }
        let violation = match of_backfill {
            Ok(violation) => violation.or_else(|| self.violation_of(on_demand, cx)),
            Err(()) if is_midway => {
                cx.findings.counts.unverified += 1;
                None
            }
            Err(()) => Some((ViolationKind::Phantom, "fired for a backfill without a row".into())),
        };
        if let Some((fault, detail)) = violation {
            cx.report(fault, 1, self.schedule_ref(), Some(scheduled_at), || detail);
        }
    }

    fn violation_of(
        &mut self,
        on_demand: OnDemandFiring,
        cx: &mut CheckContext<'_>,
    ) -> Option<(ViolationKind, String)> {
        let OnDemandFiring { firing, revision, kind, was_live } = on_demand;
        if was_live {
            return Some((
                ViolationKind::Doubled,
                format!("fired ({}) while it was unfinished", kind.as_str()),
            ));
        }
        match kind {
            FiringKind::Rerun | FiringKind::Restart(_) if firing.run.shown() == 0 => {
                Some((ViolationKind::Phantom, "fired as a re-run, but is a first run".into()))
            }
            FiringKind::FollowUp(cause)
                if matches!(self.state, TrackedState::Paused | TrackedState::Errored) =>
            {
                Some((
                    ViolationKind::Phantom,
                    format!("fired as a follow-up of {cause}, although the schedule was not active"),
                ))
            }
            FiringKind::Backfill(_) if self.state != TrackedState::Unknown => {
                let current = self.revision;
                let series = self.series(cx)?;
                if !series.contains(firing.scheduled_at) {
                    return Some((
                        ViolationKind::Phantom,
                        "fired for a backfill, but is not a scheduled time".into(),
                    ));
                }
                (revision != current).then(|| {
                    let detail =
                        format!("fired by revision {revision}, but the current revision was {current}");
                    (ViolationKind::Phantom, detail)
                })
            }
            _ => None,
        }
    }
}
