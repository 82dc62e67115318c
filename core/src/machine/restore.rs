//! Records a restore, and resolves the work that is in doubt after it.
//!
//! [`Gap::classify`] marks each firing of the backup, and each firing that is created later. One that is in doubt
//! passes [`resolve`]:
//!
//! | the firing | becomes |
//! |---|---|
//! | its worker has called, with a heartbeat or a result | that attempt |
//! | an operator has skipped the in-doubt work, it waits for a ping, or it writes a backup | `cancelled` |
//! | `at_most_once` | `unknown`; its worker can still report |
//! | any other | runs |
//!
//! No later run makes up for a timer or a one-off run, so each one that does not start leaves a dead letter. While those are full,
//! its schedule is paused instead, and the firing is resolved again at the resume.
//!
//! A restore with a hold adds a freeze with `catch_up` for all schedules, so the hold needs no rules of its own.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::alerts::notice;
use super::dropped::Canceller;
use super::in_doubt::{
    Resolution, has_room, is_backup, is_held_back, needs_dead_letter, resolution, version_6,
};
use super::waiting::{self, WaitingFirings};
use super::{ApplyContext, finish, late_report, lifecycle, maintenance, phase, settle};
use crate::collections::fair_share::Recent;
use crate::model::attempt::{AttemptReport, AttemptResult, Holder};
use crate::model::event::{BY_RESTORE, Event};
use crate::model::firing::{Firing, FiringId, FiringKind, FiringResult, MayHaveRun};
use crate::model::idempotency::RequestMeta;
use crate::model::maintenance::{MAX_LENGTH, Maintenance, MaintenanceKind, Selector};
use crate::model::placement::Alternative;
use crate::model::queue::LEASE_TTL;
use crate::model::reply::{Rejection, Reply, SettleResult};
use crate::model::schedule::{PAUSED_BY_RESTORE, ScheduleState};
use crate::primitives::format::{Needs, Since};
use crate::primitives::id::{AttemptNumber, ScheduleUid};
use crate::primitives::time::{Span, Timestamp};
use crate::state::late_reports::LostFiring;
use crate::state::recovery_window::{BackupAnalysis, FREEZE, Gap, OrphanedAttempt, WorkOrigin};
use crate::state::sessions::Sessions;

/// The holder of an attempt that the lost cluster has started. A heartbeat does not name its worker.
const SURVIVING_WORKER: &str = "(from before the restore)";

/// Records that this cluster was restored from a backup just now.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RecordRestore {
    /// The log's time in the backup.
    pub from: Timestamp,
    /// Whether nothing starts until a [`ReleaseRestore`].
    pub hold: bool,
    /// What the planner has found in the backup. Without it, the rules of format version 6 apply.
    pub analysis: Since<7, Option<Arc<BackupAnalysis>>>,
    pub needs: Needs<6>,
}

/// Ends the hold of a restored cluster.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReleaseRestore {
    /// Whether the times, timers and firings of the recovery window are skipped.
    pub skip: bool,
    pub request: RequestMeta,
    pub needs: Needs<6>,
}

pub(super) fn record(cx: &mut ApplyContext<'_>, command: &RecordRestore) -> Reply {
    let now = cx.commit.at;
    let gap =
        Gap { analysis: command.analysis.clone(), ..Gap::new(cx.state, cx.commit.index, command.from, now) };
    let from = gap.from;
    if gap.analysis.0.is_some() {
        classify_backup(cx, &gap);
    }
    cx.state.gap = Some(gap);
    // Workers have forgotten the leases that they have reported since the backup, and would requeue them.
    cx.state.sessions = Sessions::default();
    cx.emit(Event::Restored { from, is_held: command.hold, needs: Needs });
    if command.hold {
        let freeze = Maintenance {
            kind: MaintenanceKind::Freeze,
            name: FREEZE.into(),
            selector: Selector::default(),
            note: "the cluster is held after a restore; see `campanile cluster release`".into(),
            from,
            until: now + MAX_LENGTH,
            catch_up: Since(true),
            run_once: Since(false),
            updated_index: cx.commit.index,
            updated_by: BY_RESTORE.into(),
        };
        maintenance::store(cx, freeze);
    }
    for id in unfinished(cx, |firing| firing.lease().is_none() || is_backup(firing)) {
        resolve(cx, id);
    }
    Reply::Changed(true)
}

/// Marks the firings of the backup.
fn classify_backup(cx: &mut ApplyContext<'_>, gap: &Gap) {
    for firing in cx.state.firings.clone().values() {
        let Some(schedule) = cx.state.schedule(firing.id.uid) else { continue };
        let may_have_run = Since(gap.classify(cx.state, schedule, WorkOrigin::Unfinished(firing)));
        cx.state.change_firing(firing.id, |firing| firing.may_have_run = may_have_run);
    }
    // The late report of a firing that has ended can reach both clusters, and start its follow-ups in each.
    let may_have_run = Since(MayHaveRun::Unlikely);
    let lost = cx.state.lost.iter().map(|(lost, holder)| {
        let (start_by, is_cancel_requested) = Default::default();
        (LostFiring { may_have_run, start_by, is_cancel_requested, ..lost.clone() }, holder.clone())
    });
    cx.state.lost = Recent::restore(lost.collect::<Vec<_>>(), cx.state.lost.dropped);
}

/// Returns the mark of a firing that is about to be created. A follow-up needs its `origin`.
pub(super) fn classify_new(
    cx: &ApplyContext<'_>,
    id: FiringId,
    kind: FiringKind,
    origin: Option<WorkOrigin<'_>>,
) -> MayHaveRun {
    let gap = cx.state.gap.as_ref().filter(|gap| gap.analysis.0.is_some());
    let Some((gap, schedule)) = gap.and_then(|gap| Some((gap, cx.state.schedule(id.uid)?))) else {
        return MayHaveRun::No;
    };
    let origin = match kind {
        FiringKind::Scheduled | FiringKind::CatchUp => WorkOrigin::ScheduledTime(id.scheduled_at),
        FiringKind::Timer(_) => WorkOrigin::Timer(id.scheduled_at),
        FiringKind::Backfill(id) => {
            WorkOrigin::Backfill(id, cx.state.backfill(id).map_or(0, |it| it.fired + it.skipped))
        }
        FiringKind::Manual | FiringKind::Rerun | FiringKind::Restart(_) => WorkOrigin::Request,
        FiringKind::FollowUp(_) | FiringKind::Notification(_) => origin.expect("a follow-up has its origin"),
    };
    gap.classify(cx.state, schedule, origin)
}

pub(super) fn release(cx: &mut ApplyContext<'_>, command: &ReleaseRestore) -> Result<Reply, Rejection> {
    let gap = cx.state.held_gap().cloned().ok_or(Rejection::NotFound)?;
    let by = &command.request.by;
    cx.emit(Event::RestoreReleased { is_skipped: command.skip, by: by.clone(), needs: Needs });
    if command.skip {
        cx.state.gap = Some(Gap { skipped_by: Some(by.clone()), ..gap.clone() });
        let is_skipped = |firing: &Firing| match gap.analysis.0 {
            Some(_) => firing.may_have_run.0 == MayHaveRun::Likely,
            None => version_6::is_skipped_at_release(&gap, firing),
        };
        for id in unfinished(cx, |firing| firing.lease().is_none() && is_skipped(firing)) {
            match cx.state.firing(id).is_some_and(|firing| needs_dead_letter(cx, firing)) {
                true => resolve(cx, id),
                false => cancel(cx, id, Canceller::User(by)),
            }
        }
    }
    maintenance::remove(cx, MaintenanceKind::Freeze, FREEZE, by);
    Ok(Reply::Changed(true))
}

/// Applies [`resolve`] to the firings that this log entry has created, and to those of the schedules that it has resumed.
pub(super) fn resolve_new_firings(cx: &mut ApplyContext<'_>) {
    let Some(gap) = &cx.state.gap else { return };
    let of_gap = |event: &Event| {
        let Event::Fired { firing, kind, .. } = event else { return None };
        let is_near = firing.scheduled_at <= gap.until || kind.cause().is_some();
        let firing = is_near.then(|| cx.state.firing(*firing))??;
        let may_have_run = match gap.analysis.0 {
            Some(_) => firing.may_have_run.0 != MayHaveRun::No,
            None => version_6::may_have_run(gap, firing) || version_6::may_have_followed(gap, firing),
        };
        (firing.lease().is_none() && may_have_run).then_some(firing.id)
    };
    let mut ids = Vec::new();
    for event in &cx.events {
        if let Event::Resumed { uid, .. } = event {
            ids.extend(cx.state.live_firings_of(*uid).filter(|it| is_held_back(cx, it)).map(|it| it.id));
        }
        ids.extend(of_gap(event));
    }
    for id in ids {
        resolve(cx, id);
    }
}

/// Pauses a schedule, so that its firings wait and its timers stay pending. The pause also alerts the operator.
fn hold_back(cx: &mut ApplyContext<'_>, uid: ScheduleUid) {
    if cx.state.schedule(uid).is_some_and(|schedule| !schedule.is_paused()) {
        lifecycle::stop(
            cx,
            uid,
            ScheduleState::Paused { note: PAUSED_BY_RESTORE.into(), until: None },
            "campanile",
        );
        notice::paused_by_rule(cx, uid);
        waiting::pause(cx, uid, WaitingFirings::AUTO, "campanile");
    }
}

/// Accepts the heartbeat of an orphaned attempt, which only the lost cluster knew. Returns false for any other attempt.
pub(super) fn heartbeat(
    cx: &mut ApplyContext<'_>,
    id: FiringId,
    attempt: AttemptNumber,
    until: Timestamp,
) -> bool {
    record_orphan(cx, id, OrphanedAttempt { attempt, until, report: None, is_adopted: false })
}

/// Accepts the report of an orphaned attempt.
pub(super) fn report(cx: &mut ApplyContext<'_>, item: &settle::SettleAttempt) -> Option<SettleResult> {
    let report = Some(finish::shortened(&item.report));
    let orphan = OrphanedAttempt { attempt: item.attempt, until: cx.commit.at, report, is_adopted: false };
    record_orphan(cx, item.firing, orphan).then(|| {
        match cx.state.firing(item.firing).and_then(|it| it.ready_at()) {
            Some(at) => SettleResult::Retry(at),
            None if item.report.result == AttemptResult::Succeeded => {
                SettleResult::End(FiringResult::Succeeded)
            }
            None => SettleResult::End(FiringResult::Failed),
        }
    })
}

fn record_orphan(cx: &mut ApplyContext<'_>, id: FiringId, orphan: OrphanedAttempt) -> bool {
    let is_known = cx.state.may_be_orphaned(id, orphan.attempt);
    let Some(gap) = cx.state.gap.as_mut().filter(|_| is_known) else { return false };
    if gap.orphans.get(&id).is_none_or(|known| known.report.is_none()) {
        gap.orphans.insert(id, orphan);
    }
    resolve(cx, id);
    true
}

/// Decides about an unfinished firing that the lost cluster may have run.
pub(super) fn resolve(cx: &mut ApplyContext<'_>, id: FiringId) {
    let (Some(firing), Some(gap)) = (cx.state.firing(id).cloned(), cx.state.gap.as_mut()) else { return };
    if let Some(orphan) = gap.orphans.get_mut(&id).filter(|orphan| !orphan.is_adopted) {
        orphan.is_adopted = true;
        let (attempt, report) = ((orphan.attempt, orphan.until), orphan.report.take());
        // Its worker has contacted us, so it has run, whatever the backup suggested.
        let may_have_run = Since(if gap.analysis.0.is_some() { MayHaveRun::Likely } else { MayHaveRun::No });
        cx.state.change_firing(id, |firing| firing.may_have_run = may_have_run);
        return adopt(cx, &Firing { may_have_run, ..Firing::clone(&firing) }, attempt, report.as_ref());
    }
    let operator = gap.skipped_by.clone().unwrap_or_default();
    let resolution = resolution(gap, &firing);
    if needs_dead_letter(cx, &firing) && !has_room(cx) && cx.state.schedule(id.uid).is_some() {
        hold_back(cx, id.uid);
        return waiting::hold(cx, id);
    }
    match resolution {
        Resolution::Run => {}
        Resolution::Skip => cancel(cx, id, Canceller::User(&operator)),
        Resolution::Cancel => cancel(cx, id, Canceller::Restore),
        Resolution::Unknown => end_as_unknown(cx, &firing, AttemptNumber(firing.attempt.0 + 1)),
    }
}

/// Continues a firing with the attempt of the lost cluster. The ledger numbers attempts without gaps, so any other than
/// the first one counts as lost, and its report as a late one.
fn adopt(
    cx: &mut ApplyContext<'_>,
    firing: &Firing,
    (attempt, until): (AttemptNumber, Timestamp),
    report: Option<&AttemptReport>,
) {
    let now = cx.commit.at;
    let can_start = firing.ready_at().is_some() && firing.deadline() > now && cx.can_grant();
    if can_start && (firing.attempt.0, attempt.0) == (0, 1) {
        let ttl = until.since(now).clamp(Span::from_secs(10), LEASE_TTL.1);
        phase::grant(cx, firing, Holder::Worker(Arc::from(SURVIVING_WORKER)), ttl);
        if report.is_some() {
            settle::end_attempt(cx, firing.id, report, Alternative::None);
        }
    } else {
        end_as_unknown(cx, firing, attempt);
        if let Some(report) = report {
            late_report::report(cx, firing.id, attempt, report);
        }
    }
}

/// Ends a firing without an attempt. A worker that runs `attempt` can continue, and correct the result.
fn end_as_unknown(cx: &mut ApplyContext<'_>, firing: &Firing, attempt: AttemptNumber) {
    finish::end_firing(cx, firing, None, FiringResult::Unknown);
    if firing.definition.target.queue().is_some() {
        let lost = LostFiring::new(firing, FiringResult::Unknown, cx.state.format_level());
        let lost = LostFiring { attempt, continues_until: Some(Timestamp::NEVER), ..lost };
        cx.state.lost.remove((firing.id, firing.attempt));
        cx.state.add_lost(lost);
    }
}

fn cancel(cx: &mut ApplyContext<'_>, id: FiringId, canceller: Canceller<'_>) {
    if let Some(firing) = cx.state.firing(id).cloned() {
        finish::cancel(cx, &firing, canceller);
        lifecycle::remove_if_done(cx, id.uid);
    }
}

fn unfinished(cx: &ApplyContext<'_>, selects: impl Fn(&Firing) -> bool) -> Vec<FiringId> {
    cx.state.live_firings().filter(|firing| selects(firing)).map(|firing| firing.id).collect()
}
