//! Creates firings: one for a scheduled time, or one for each worker.

use std::sync::Arc;

use super::dropped::NotAdmitted;
use super::overlap::{self, Admission};
use super::workers::{self, Recipients};
use super::{ApplyContext, finish, maintenance, restore};
use crate::model::definition::{Definition, Overlap};
use crate::model::event::Event;
use crate::model::firing::{Firing, FiringId, FiringKind, Lock, Phase, RunsFor, UpstreamResult};
use crate::model::trace::TraceContext;
use crate::primitives::format::{Gate, Needs, ReplayGate, Since};
use crate::primitives::id::{AttemptNumber, Revision};
use crate::primitives::time::{Span, Timestamp};
use crate::state::recovery_window::WorkOrigin;

/// The data of a new firing.
#[derive(Clone)]
pub(super) struct NewFiring {
    pub(super) id: FiringId,
    pub(super) kind: FiringKind,
    pub(super) payload: Option<Box<str>>,
    pub(super) cause: Option<Arc<UpstreamResult>>,
    pub(super) overtaken_at: Option<Timestamp>,
    pub(super) delay: Span,
    /// The only worker that can lease it. `None` lets the target decide.
    pub(super) worker: Option<Arc<str>>,
    /// The key of its timer.
    pub(super) timer: Option<Box<str>>,
    pub(super) runs_for: RunsFor,
    pub(super) trace: Option<TraceContext>,
    /// The origin of a follow-up, which its kind does not tell.
    pub(super) origin: Option<WorkOrigin<'static>>,
    /// The overlap rule sets it.
    pub(super) lock: Lock,
}

impl NewFiring {
    /// Returns a firing that starts at once, with the payload of the definition.
    pub(super) fn new(id: FiringId, kind: FiringKind) -> Self {
        Self {
            id,
            kind,
            payload: None,
            cause: None,
            overtaken_at: None,
            delay: Span::ZERO,
            worker: None,
            timer: None,
            runs_for: RunsFor::default(),
            trace: None,
            origin: None,
            lock: Lock::Ignored,
        }
    }
}

/// Creates a firing if the overlap rule allows it. With `deliver: every_worker`, creates one for each worker, with
/// consecutive run numbers. Returns the reason if there is none.
pub(super) fn admit_and_start(
    cx: &mut ApplyContext<'_>,
    mut new: NewFiring,
    mode: Overlap,
) -> Result<(), NotAdmitted> {
    let uid = new.id.uid;
    // A backfill has its own limit, and cannot return to a skipped time.
    if !matches!(new.kind, FiringKind::Backfill(_))
        && cx.state.schedule(uid).is_some_and(|schedule| cx.state.is_at_firing_limit(schedule, cx.commit.at))
    {
        return Err(NotAdmitted::NamespaceLimit);
    }
    let is_for_all =
        cx.state.schedule(uid).is_some_and(|schedule| schedule.definition.target.is_for_every_worker());
    if !is_for_all || new.timer.is_some() {
        let admission = overlap::admit(cx, &mut new, mode);
        if admission == Admission::Skip {
            return Err(NotAdmitted::Overlap);
        }
        start(cx, new, admission);
        return Ok(());
    }
    let Recipients { present, away } = workers::recipients(cx, uid, new.worker.as_ref(), mode)?;
    let mut id = new.id;
    let mut start_for = |worker| {
        // An earlier trigger for this time can have used some of the numbers.
        while cx.state.firing(id).is_some() {
            id.run.0 += 1;
        }
        start(cx, NewFiring { id, worker: Some(worker), ..new.clone() }, Admission::Start);
        cx.state.firing(id).cloned()
    };
    for worker in present {
        start_for(worker);
    }
    for firing in away.into_iter().filter_map(start_for).collect::<Vec<_>>() {
        finish::end_for_absence(cx, &firing);
    }
    Ok(())
}

/// Creates a firing with the current definition of its schedule.
pub(super) fn start(cx: &mut ApplyContext<'_>, new: NewFiring, admission: Admission) {
    let Some(schedule) = cx.state.schedule(new.id.uid) else { return };
    let (revision, definition) = (schedule.revision, schedule.definition.clone());
    start_as(cx, new, admission, revision, definition);
}

/// Creates a firing with the given definition.
pub(super) fn start_as(
    cx: &mut ApplyContext<'_>,
    new: NewFiring,
    admission: Admission,
    revision: Revision,
    definition: Arc<Definition>,
) {
    let may_have_run = Since(restore::classify_new(cx, new.id, new.kind, new.origin));
    let NewFiring {
        id, kind, payload, cause, overtaken_at, delay, worker, timer, runs_for, trace, lock, ..
    } = new;
    let followers = Since(cx.state.followers_of(&definition));
    let runs_for = Some(runs_for).filter(|it| *it != RunsFor::default() && cx.has(ReplayGate::LogicalTimes));
    let now = cx.commit.at;
    assert!(id.scheduled_at <= now, "a firing was created before its scheduled time");
    let phase = match admission {
        Admission::Hold | Admission::Skip => Phase::Blocked,
        Admission::Start if id.scheduled_at + delay > now && definition.target.ping().is_none() => {
            Phase::Waiting { until: id.scheduled_at + delay }
        }
        Admission::Start => Phase::Ready,
    };
    let recorded = Since(payload.clone().filter(|_| cx.has(ReplayGate::PayloadsInLedger)));
    let is_queued_webhook = definition.target.queued_webhook().is_some() && cx.has(ReplayGate::SharedQueues)
        || definition.target.host().is_some() && cx.has(Gate::OneGrace);
    let mut firing = Firing {
        id,
        kind,
        revision,
        definition,
        decided: cx.commit,
        payload,
        cause,
        next_scheduled_at: overtaken_at,
        attempt: AttemptNumber(0),
        last_end: None,
        cancel_requested_at: None,
        begin_by: Timestamp::NEVER,
        worker: worker.clone().map(Box::new),
        is_on_hold: Since(false),
        timer: Since(timer.clone()),
        is_slow: Since(false),
        has_own_wait: Since(cx.has(ReplayGate::OwnWaits) && matches!(phase, Phase::Waiting { .. })),
        runs_for: Since(runs_for.map(Box::new)),
        may_have_run,
        followers,
        trace: Since(trace.map(Box::new)),
        checkpoint: Since(None),
        checkpoint_sequence: Since::default(),
        placement: Since(None),
        queued_since: Since(None),
        is_queued_webhook: Since(is_queued_webhook),
        lock: Since(lock),
        dead_letter: Since(None),
        last_success: Since(None),
        phase,
    };
    let mut from = now.max(id.scheduled_at + delay);
    if let Some(until) =
        maintenance::held_until(cx, &firing).filter(|until| *until > from && firing.phase != Phase::Blocked)
    {
        (from, firing.phase, firing.has_own_wait) = (until, Phase::Waiting { until }, Since(false));
    }
    let grace = cx.state.queue_grace();
    firing.begin_by = match firing.phase {
        Phase::Blocked if lock == Lock::Ignored => firing.deadline(),
        Phase::Blocked => firing.start_limit(now, grace),
        Phase::Ready | Phase::Waiting { .. } | Phase::Running(_) => firing.begin_by_from(from, grace),
    };
    cx.state.add_firing(firing);
    cx.emit(Event::Fired { firing: id, revision, kind, payload: recorded, timer: Since(timer) });
    if let Some(worker) = worker {
        cx.emit(Event::WorkerAssigned { firing: id, worker });
    }
    if let Some(period) = runs_for.and_then(|it| it.period) {
        cx.emit(Event::PeriodAssigned { firing: id, period, needs: Needs });
    }
}
