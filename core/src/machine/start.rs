//! Creates firings: one for a scheduled time, or one for each worker.

use std::sync::Arc;

use super::dropped::{self, Canceller};
use super::workers::{self, Recipients};
use super::{ApplyContext, exclusion, finish, lifecycle, release, replay_admission, restore, waiting};
use crate::model::definition::{Definition, Overlap};
use crate::model::event::{Event, SkipReason};
use crate::model::firing::{Firing, FiringId, FiringKind, Lock, Phase, RunsFor, UpstreamResult, Work};
use crate::model::trace::TraceContext;
use crate::primitives::format::{Gate, Needs, ReplayGate, Since};
use crate::primitives::id::{AttemptNumber, Revision, ScheduleUid};
use crate::primitives::mutant::{self, Mutant};
use crate::primitives::time::{Span, Timestamp};
use crate::query::admission::{self, Admission, NotAdmitted};
use crate::query::hold;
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
    /// The work of the firing that it follows or repeats.
    pub(super) inherited_work: Work,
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
            inherited_work: Work::Live,
        }
    }
}

/// Creates a firing if it is [admitted](admission), and ends those that it replaces. With `deliver: every_worker`, creates
/// one for each worker. Returns the reason if there is none, and then changes nothing.
pub(super) fn admit_and_start(
    cx: &mut ApplyContext<'_>,
    new: &NewFiring,
    mode: Overlap,
) -> Result<(), NotAdmitted> {
    if !cx.has(Gate::ExclusiveRuns) || mutant::is_on(Mutant::MergeBeforeAdmission) && mode == Overlap::Skip {
        return replay_admission::admit_and_start(cx, new, mode);
    }
    let schedule = cx.state.schedule(new.id.uid).expect("a firing is asked for an existing schedule");
    let mut firing = draft_as(cx, new, schedule.revision, schedule.definition.clone());
    if firing.is_for_every_worker() {
        return admit_on_each(cx, new, &firing, mode);
    }
    let admission = admission::admit(cx.state, schedule, &mut firing, mode)?;
    carry_out(cx, firing, &admission, new.delay);
    Ok(())
}

/// Admits a copy of a draft for each worker, with consecutive run numbers. The overlap rule can leave out some of them.
fn admit_on_each(
    cx: &mut ApplyContext<'_>,
    new: &NewFiring,
    draft: &Firing,
    mode: Overlap,
) -> Result<(), NotAdmitted> {
    let schedule = cx.state.schedule(new.id.uid).expect("the draft has its definition");
    let Recipients { present, away } = workers::listed(cx, schedule, new.worker.as_ref());
    // Such a rule wants no old runs, but could not end those that wait.
    let rule = schedule.definition.policy.catch_up;
    let can_wait = rule.in_queue.0 || rule.window.is_none();
    if present.is_empty() && !can_wait {
        return Err(NotAdmitted::NoWorker);
    }
    let (mut admitted, mut refusal, mut id) = (Vec::new(), NotAdmitted::NoWorker, new.id);
    for (index, worker) in present.iter().chain(&away).enumerate() {
        id = free_id(cx, id);
        let mut firing = Firing { id, worker: Some(Box::new(worker.clone())), ..draft.clone() };
        match admission::admit(cx.state, schedule, &mut firing, mode) {
            Ok(admission) => {
                admitted.push((firing, admission, index >= present.len() && !can_wait));
                id.run.0 += 1;
            }
            Err(NotAdmitted::NamespaceLimit) => return Err(NotAdmitted::NamespaceLimit),
            Err(why) => refusal = why,
        }
    }
    if admitted.is_empty() {
        return Err(refusal);
    }
    for (firing, admission, is_missed) in admitted {
        let id = firing.id;
        carry_out(cx, firing, &admission, new.delay);
        if let Some(firing) = cx.state.firing(id).filter(|_| is_missed).cloned() {
            finish::end_for_absence(cx, &firing);
            release::after(cx, &firing);
        }
    }
    Ok(())
}

/// Returns the first run from `id` on that is not in use. An earlier trigger for its time can have some of the numbers.
pub(super) fn free_id(cx: &ApplyContext<'_>, mut id: FiringId) -> FiringId {
    while cx.state.firing(id).is_some() {
        id.run.0 += 1;
    }
    id
}

/// Creates an admitted firing. Nothing has changed up to here, and nothing can refuse it from here on.
fn carry_out(cx: &mut ApplyContext<'_>, firing: Firing, admission: &Admission, delay: Span) {
    let id = firing.id;
    let has_replaced = replace(cx, id.uid, admission);
    insert(cx, Firing { claim: Since(admission.claim), ..firing }, delay, admission.is_blocked);
    if !has_replaced && admission.queued_since.is_none() {
        return;
    }
    let firing = cx.state.firing(id).cloned().expect("an entry that replaces a firing also creates one");
    let is_in_line = firing.phase == Phase::Ready || firing.waits_for_its_job();
    if let Some(since) = admission.queued_since.filter(|_| is_in_line && firing.obeys_catch_up()) {
        let since = since.min(cx.commit.at);
        cx.state.change_firing(id, |firing| firing.queued_since = Since(Some(Box::new(since))));
    }
    // What it was to wait for may be gone.
    release::after(cx, &firing);
}

/// Ends or stops the firings that an admitted one of the schedule `uid` replaces. Returns true if it ends any.
fn replace(cx: &mut ApplyContext<'_>, uid: ScheduleUid, admission: &Admission) -> bool {
    // The end of one firing can release the next, so each is read again.
    let read = |cx: &ApplyContext<'_>, id| {
        cx.state.firing(id).cloned().expect("a cancellation ends no other firing")
    };
    // The end of one run changes what the others seem to wait for.
    let why = |run| hold::skip_reason(cx.state, run, SkipReason::Coalesced, cx.commit.at);
    let reasons: Vec<_> = admission.merges.iter().map(|run| why(run)).collect();
    for (merged, reason) in admission.merges.iter().zip(reasons) {
        assert!(merged.is_idle() && merged.work() == Work::Live, "{:?} cannot be merged", merged.id);
        waiting::end_missed(cx, &read(cx, merged.id), reason);
    }
    for id in &admission.cancels {
        cancel_for(cx, uid, &read(cx, *id));
    }
    for id in &admission.stops {
        dropped::request_stop(cx, &read(cx, *id));
    }
    !admission.merges.is_empty() || !admission.cancels.is_empty()
}

/// Cancels a firing so that one of `uid` can replace it. That schedule is never deleted, because it is about to get one.
pub(super) fn cancel_for(cx: &mut ApplyContext<'_>, uid: ScheduleUid, firing: &Firing) {
    finish::cancel(cx, firing, Canceller::Overlap);
    if firing.id.uid != uid {
        lifecycle::remove_if_done(cx, firing.id.uid);
    }
}

/// Creates a firing that no overlap rule applies to.
pub(super) fn start(cx: &mut ApplyContext<'_>, new: &NewFiring) {
    if let Some(firing) = draft(cx, new) {
        insert(cx, firing, new.delay, false);
    }
}

/// Returns a firing with the current definition of its schedule, which is not in the state yet.
pub(super) fn draft(cx: &ApplyContext<'_>, new: &NewFiring) -> Option<Firing> {
    let schedule = cx.state.schedule(new.id.uid)?;
    Some(draft_as(cx, new, schedule.revision, schedule.definition.clone()))
}

/// Like [`draft`], with the given definition.
pub(super) fn draft_as(
    cx: &ApplyContext<'_>,
    new: &NewFiring,
    revision: Revision,
    definition: Arc<Definition>,
) -> Firing {
    let runs_for =
        Some(new.runs_for).filter(|it| *it != RunsFor::default() && cx.has(ReplayGate::LogicalTimes));
    let is_queued_webhook = definition.target.queued_webhook().is_some() && cx.has(ReplayGate::SharedQueues)
        || definition.target.host().is_some() && cx.has(ReplayGate::OneGrace);
    Firing {
        id: new.id,
        kind: new.kind,
        revision,
        decided: cx.commit,
        payload: new.payload.clone(),
        cause: new.cause.clone(),
        next_scheduled_at: new.overtaken_at,
        attempt: AttemptNumber(0),
        last_end: None,
        cancel_requested_at: None,
        begin_by: Timestamp::NEVER,
        worker: new.worker.clone().map(Box::new),
        is_on_hold: Since(false),
        timer: Since(new.timer.clone()),
        is_slow: Since(false),
        has_own_wait: Since(false),
        runs_for: Since(runs_for.map(Box::new)),
        may_have_run: Since(restore::classify_new(cx, new.id, new.kind, new.origin)),
        followers: Since(cx.state.followers_of(&definition)),
        trace: Since(new.trace.map(Box::new)),
        checkpoint: Since(None),
        checkpoint_sequence: Since::default(),
        placement: Since(None),
        queued_since: Since(None),
        is_queued_webhook: Since(is_queued_webhook),
        lock: Since(Lock::Ignored),
        dead_letter: Since(None),
        last_success: Since(None),
        inherited_work: Since(if cx.has(Gate::ExclusiveRuns) { new.inherited_work } else { Work::Live }),
        claim: Since(None),
        pending_report: Since(None),
        excused: Since(Span::ZERO),
        open_period: Since(None),
        phase: Phase::Ready,
        definition,
    }
}

/// Gives a draft its first phase, and adds it to the state. `delay` is its jitter.
pub(super) fn insert(cx: &mut ApplyContext<'_>, mut firing: Firing, delay: Span, is_blocked: bool) {
    let (id, now, rules) = (firing.id, cx.commit.at, cx.state.start_rules());
    assert!(id.scheduled_at <= now, "a firing was created before its scheduled time");
    let (from, freeze) = (now.max(id.scheduled_at + delay), cx.state.freeze_of(&firing, now));
    if is_blocked {
        firing.phase = Phase::Blocked;
    } else if let Some(until) = freeze.map(|freeze| freeze.until).filter(|until| *until > from) {
        firing.phase = Phase::Waiting { until };
    } else if from > now && firing.definition.target.ping().is_none() {
        (firing.phase, firing.has_own_wait) =
            (Phase::Waiting { until: from }, Since(cx.has(ReplayGate::OwnWaits)));
    }
    if cx.has(Gate::LateStartLimits) && firing.kind.is_scheduled() {
        let jitter = if firing.kind == FiringKind::Scheduled { delay } else { from.since(now) };
        let frozen =
            freeze.filter(|freeze| freeze.run_once.0).map_or(Span::ZERO, |freeze| freeze.until.since(now));
        firing.excused = Since(jitter.max(frozen));
        firing.open_period = Since(exclusion::first_period(cx, &firing, jitter));
    }
    if let Some(claim) = firing.claim.0.as_mut().filter(|_| firing.phase != Phase::Ready) {
        claim.reserved_until = None;
    }
    firing.begin_by = firing.begin_by_at(if is_blocked { now } else { from }, rules);
    cx.emit(Event::Fired {
        firing: id,
        revision: firing.revision,
        kind: firing.kind,
        payload: Since(firing.payload.clone().filter(|_| cx.has(ReplayGate::PayloadsInLedger))),
        timer: firing.timer.clone(),
        follows_item: Since(firing.inherited_work.0 == Work::Item),
    });
    if let Some(worker) = firing.worker.as_deref() {
        cx.emit(Event::WorkerAssigned { firing: id, worker: worker.clone() });
    }
    if let Some(period) = firing.period() {
        cx.emit(Event::PeriodAssigned { firing: id, period, needs: Needs });
    }
    cx.state.add_firing(firing);
}
