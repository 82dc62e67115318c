//! Pings: a job that runs elsewhere reports its start and its end. Both become an attempt of a firing.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::start::NewFiring;
use super::{ApplyContext, manual, phase, settle};
use crate::model::attempt::{AttemptReport, Holder};
use crate::model::firing::{Firing, FiringId, FiringKind, Phase};
use crate::model::idempotency::RequestMeta;
use crate::model::maintenance::MaintenanceKind;
use crate::model::placement::Alternative;
use crate::model::reply::{LeasedFiring, Rejection, Reply};
use crate::primitives::format::{Needs, ReplayGate, Since};
use crate::primitives::id::{RerunNumber, ScheduleUid};
use crate::state::ping::{self, Owner, Request};

/// Records the start or the end of a job.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RecordPing {
    pub uid: ScheduleUid,
    /// The result. `None` is the start.
    pub report: Option<AttemptReport>,
    /// A hash of the id that the job has given its run.
    pub run: Since<6, Option<u64>>,
    pub request: RequestMeta,
    pub needs: Needs<5>,
}

/// Replies with the attempt, or with none if the ping is ignored.
pub(super) fn record(cx: &mut ApplyContext<'_>, command: &RecordPing) -> Result<Reply, Rejection> {
    let request = Request { is_result: command.report.is_some(), run: command.run.0, at: cx.commit.at };
    let (firing, is_expected) = match ping::owner(cx.state, command.uid, request) {
        Owner::Firing(firing) => (Some(firing.clone()), true),
        Owner::Ended => (None, true),
        Owner::Unexpected => (unexpected(cx, command.uid)?, false),
    };
    let Some((firing, ping)) =
        firing.and_then(|firing| Some(firing.clone()).zip(firing.definition.target.ping()))
    else {
        return Ok(Reply::Leased(Vec::new()));
    };
    if cx.has(ReplayGate::PingRuns) && cx.state.schedule(command.uid).is_some() {
        let log = cx.state.pings.entry(command.uid).or_default();
        log.record(request, &firing);
        log.unexpected_at = if is_expected { log.unexpected_at } else { Some(request.at) };
    }
    let lease = match &firing.phase {
        // Another start of the same run has the whole grace period again.
        Phase::Running(lease) if !request.is_result && firing.deadline() >= lease.until => {
            phase::extend_lease(cx, firing.id, request.at + ping.grace);
            lease.clone()
        }
        Phase::Running(lease) => lease.clone(),
        Phase::Ready | Phase::Waiting { .. } | Phase::Blocked => {
            phase::grant(cx, &firing, Holder::Node(cx.state.current_leader.node), ping.grace)
        }
    };
    if let Some(report) = &command.report {
        settle::end_attempt(
            cx,
            firing.id,
            Some(&AttemptReport { sent_at: lease.started_at, ..report.clone() }),
            Alternative::None,
        );
    }
    Ok(Reply::Leased(vec![LeasedFiring { firing: firing.id, lease }]))
}

/// Creates a firing for a ping that none waits for: the job is very late, or someone has run it by hand.
fn unexpected(cx: &mut ApplyContext<'_>, uid: ScheduleUid) -> Result<Option<Arc<Firing>>, Rejection> {
    let now = cx.commit.at;
    let schedule = cx.state.schedule(uid).filter(|schedule| schedule.definition.target.ping().is_some());
    let schedule = schedule.ok_or(Rejection::NotFound)?;
    if !schedule.is_active() || cx.state.windows.of(MaintenanceKind::Freeze, schedule, now).is_some() {
        return Ok(None);
    }
    let id = FiringId { uid, scheduled_at: now, run: RerunNumber(0) };
    if schedule.next_at.is_some_and(|next_at| next_at <= now)
        || now <= schedule.manual_time_after(now)
        || cx.state.firing(id).is_some()
    {
        return Err(Rejection::StalePlan);
    }
    manual::fire_by_request(cx, &NewFiring::new(id, FiringKind::Manual), None)?;
    cx.state.update_unindexed(uid, |schedule| schedule.last_manual_time = now);
    Ok(cx.state.firing(id).cloned())
}
