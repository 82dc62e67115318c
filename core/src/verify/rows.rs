//! Dispatches each ledger row to the tracker of its schedule, backfill or firing.

use super::attempts::{PartialViolation, UnknownFiring};
use super::decide::DecisionRange;
use super::on_demand::OnDemandFiring;
use super::report::{RowPosition, ViolationKind};
use super::schedule::{ScheduleTracker, TrackedState, Version};
use super::{ScheduleRef, Verifier, schedule_violation};
use crate::model::attempt::AttemptResult;
use crate::model::event::{AfterAttempt, Event, EventRow};
use crate::model::firing::{FiringId, FiringKind};
use crate::primitives::id::{Revision, ScheduleUid};
use crate::primitives::time::Timestamp;

impl Verifier {
    pub(super) fn handle_row(&mut self, position: RowPosition, row: &EventRow) {
        match &row.event {
            Event::Fired { firing, revision, kind, .. } => {
                self.fired(position, row.at, *firing, *revision, *kind);
                if matches!(kind, FiringKind::Scheduled | FiringKind::CatchUp) {
                    self.delay_decided(firing.uid, None);
                }
                if kind.starts_delay() {
                    self.schedules.entry(firing.uid).and_modify(|it| _ = it.delay.unfinished.insert(*firing));
                }
            }
            Event::Skipped { uid, revision, reason, from, to, count, .. } => {
                let skipped = Some(*reason);
                let (from, to) = (*from, *to);
                let part = DecisionRange {
                    position,
                    at: row.at,
                    revision: *revision,
                    from,
                    to,
                    count: *count,
                    skipped,
                };
                self.decided(*uid, part);
                self.delay_decided(*uid, Some(row.at));
            }
            Event::AttemptStarted { firing, lease } => {
                let unknown = self.why_unknown(*firing);
                let violation = self.checker.attempts.attempt_started(*firing, lease, row.at, unknown);
                self.report(position, *firing, violation);
            }
            Event::AttemptEnded { firing, attempt, report, outcome } => {
                if let (AfterAttempt::End { .. }, Some(tracker)) =
                    (outcome, self.schedules.get_mut(&firing.uid))
                    && tracker.delay.unfinished.remove(firing)
                {
                    let ended_at = report.as_ref().and_then(|report| report.ended_at.0).unwrap_or(row.at);
                    let start = |delay| ended_at.clamp((row.at - delay).next_millis(), row.at);
                    tracker.delay.last_end = tracker.definition.fixed_delay().map(start);
                }
                let unknown = self.why_unknown(*firing);
                let violation = self.checker.attempts.attempt_ended(
                    *firing,
                    *attempt,
                    report.as_ref(),
                    *outcome,
                    unknown,
                );
                self.report(position, *firing, violation);
            }
            Event::ReportedLate { firing, report, .. } if report.result == AttemptResult::Succeeded => {
                self.checker.attempts.succeeded_late(*firing);
            }
            Event::Defined { .. } | Event::ScheduleCheckpoint { .. } => self.defined(position, row),
            Event::Deleted { uid, .. } => self.deleted(position, row.at, *uid),
            Event::Paused { uid, .. }
            | Event::Resumed { uid, .. }
            | Event::Errored { uid, .. }
            | Event::Finished { uid }
            | Event::WatermarkSet { uid, .. } => self.state_changed(position, row, *uid),
            Event::BackfillCreated { id, uid, plan, .. } => self.backfills.begin(*id, *uid, *plan),
            Event::BackfillEnded { .. } => self.backfill_ended(position, row),
            Event::Restored { .. } => self.checker.attempts.may_be_restored = true,
            Event::CheckpointCompleted { from } => self.is_midway &= *from < self.first_index,
            Event::CalendarPut { name, calendar, .. } => self.checker.calendars.put(name, calendar, row.at),
            Event::CalendarDeleted { name, .. } => self.checker.calendars.remove(name),
            Event::CalendarCheckpoint { name, calendar, before } => {
                self.checker.calendars.set_from_checkpoint(name, calendar, before);
            }
            Event::TzdbVersionSet { version: zones } => self.checker.calendars.compare(zones),
            Event::CheckpointStarted { zones, level, .. } => {
                self.checker.calendars.compare(zones);
                self.checker.format = level.0.or(self.checker.format);
            }
            Event::FormatVersionSet { level, .. } => self.checker.format = Some(*level),
            Event::Held { uid, until, .. } => {
                self.check_ranges_of(*uid);
                if let Some(tracker) = self.schedules.get_mut(uid) {
                    tracker.held_until = tracker.held_until.max(Some(*until));
                }
            }
            Event::TimersChanged { .. } | Event::Joined { .. } | Event::PeriodAssigned { .. } => {}
            // These events are not checked.
            Event::LeaderEpoch { .. }
            | Event::NodeJoined { .. }
            | Event::CancelRequested { .. }
            | Event::Cancelled { .. }
            | Event::NextChanged { .. }
            | Event::QueuePut { .. }
            | Event::QueueDeleted { .. }
            | Event::QueuePaused { .. }
            | Event::QueueResumed { .. }
            | Event::SecretPut { .. }
            | Event::SecretDeleted { .. }
            | Event::FollowUpDropped { .. }
            | Event::DeadLetterDiscarded { .. }
            | Event::Outage { .. }
            | Event::LedgerCompared { .. }
            | Event::MembersChanged { .. }
            | Event::LedgerTruncated { .. }
            | Event::ReportedLate { .. }
            | Event::WorkerAssigned { .. }
            | Event::TokenCreated { .. }
            | Event::TokenRotated { .. }
            | Event::TokenDeleted { .. }
            | Event::ActionRecorded { .. }
            | Event::MaintenancePut { .. }
            | Event::MaintenanceDeleted { .. }
            | Event::LastSuccessSet { .. }
            | Event::LimitsSet { .. }
            | Event::RecipientsSet { .. }
            | Event::RestoreReleased { .. }
            | Event::UserRequest { .. } => {}
        }
    }

    /// Ends a log entry: checks its decisions, and whether it decided everything that it had to.
    pub(super) fn close_entry(&mut self) {
        self.check_ranges();
        let (at, position) = (self.checker.order.at, self.checker.order.position);
        for uid in self.must_decide.drain(..) {
            if let Some(tracker) = self.schedules.get_mut(&uid) {
                tracker.settle_due(&mut self.checker.context(at, position));
            }
        }
        self.checker.attempts.next_entry();
    }

    fn fired(
        &mut self,
        position: RowPosition,
        at: Timestamp,
        firing: FiringId,
        revision: Revision,
        kind: FiringKind,
    ) {
        let tracker = self.schedules.get_mut(&firing.uid);
        let is_in_scope = tracker
            .as_ref()
            .is_some_and(|tracker| tracker.is_in_scope && self.checker.scope.covers(firing.scheduled_at));
        let was_live = self.checker.attempts.fired(firing, is_in_scope);
        if matches!(kind, FiringKind::Scheduled | FiringKind::CatchUp) {
            if firing.run.0 > 0 {
                return self.fired_on_next_worker(position, firing, was_live);
            }
            let (from, to) = (firing.scheduled_at, firing.scheduled_at);
            let part = DecisionRange { position, at, revision, from, to, count: 1, skipped: None };
            return self.decided(firing.uid, part);
        }
        let Some(tracker) = tracker else {
            return self.report_unknown(position, firing.uid, Some(firing.scheduled_at));
        };
        let on_demand = OnDemandFiring { firing, revision, kind, was_live };
        let mut cx = self.checker.context(at, Some(position));
        tracker.check_requested(on_demand, &mut self.backfills, self.first_row_at.is_some(), &mut cx);
    }

    /// Checks a firing for another worker (`deliver: every_worker`). The first one of its scheduled time must be in
    /// the same log entry.
    fn fired_on_next_worker(&mut self, position: RowPosition, firing: FiringId, was_live: bool) {
        let is_covered = self.checker.scope.covers(firing.scheduled_at);
        let is_in_scope = self.schedules.get(&firing.uid).is_some_and(|tracker| tracker.is_in_scope);
        let violation = if was_live {
            (ViolationKind::Doubled, "fired while it was unfinished".into())
        } else if !self.pending.has_fired(firing.uid, firing.scheduled_at) {
            let what = format!("fired as run {}, but its first run was not decided with it", firing.run);
            (ViolationKind::Phantom, what)
        } else {
            return;
        };
        self.report(position, firing, Some(violation).filter(|_| is_in_scope && is_covered));
    }

    /// Adds a decision. Decisions of one schedule are adjacent. They are checked when those of another
    /// schedule follow, or when the schedule changes.
    fn decided(&mut self, uid: ScheduleUid, part: DecisionRange) {
        if self.pending.uid != uid {
            self.check_ranges();
        }
        self.pending.push(uid, part);
    }

    /// Checks the decision of a fixed delay at once, because it changes the scheduled times. A skip starts the next delay.
    fn delay_decided(&mut self, uid: ScheduleUid, skipped_at: Option<Timestamp>) {
        if self.schedules.get(&uid).is_some_and(|tracker| tracker.definition.fixed_delay().is_some()) {
            self.check_ranges();
            self.schedules
                .entry(uid)
                .and_modify(|it| (it.delay.is_unknown, it.delay.last_end) = (false, skipped_at));
        }
    }

    fn check_ranges(&mut self) {
        if self.pending.is_empty() {
            return;
        }
        let uid = self.pending.uid;
        let parts = self.pending.take();
        if let Some(tracker) = self.schedules.get_mut(&uid) {
            for part in &parts {
                tracker.check(part, &mut self.checker.context(part.at, Some(part.position)));
            }
        } else {
            parts.iter().for_each(|part| self.report_unknown(part.position, uid, Some(part.from)));
        }
        self.pending.reuse(parts);
    }

    /// Checks the pending decisions of a schedule before its state changes.
    fn check_ranges_of(&mut self, uid: ScheduleUid) {
        if self.pending.uid == uid {
            self.check_ranges();
        }
    }

    fn defined(&mut self, position: RowPosition, row: &EventRow) {
        let (Event::Defined { uid, name, revision, definition, mark, .. }
        | Event::ScheduleCheckpoint { uid, name, revision, definition, watermark: mark, .. }) = &row.event
        else {
            return;
        };
        if let Some(tracker) = self.schedules.get_mut(uid) {
            tracker.is_edited = matches!(row.event, Event::Defined { .. });
        }
        self.check_ranges_of(*uid);
        let version = Version { revision: *revision, definition, mark: *mark };
        let mut cx = self.checker.context(row.at, Some(position));
        let checkpoint = match &row.event {
            Event::ScheduleCheckpoint { state, fired, .. } => Some((TrackedState::from_state(state), *fired)),
            _ => None,
        };
        match (self.schedules.get_mut(uid), checkpoint) {
            (Some(tracker), None) => tracker.redefine(name, &version, &mut cx),
            (Some(tracker), Some((state, fired))) => {
                tracker.compare_with_checkpoint(&version, state, fired, &mut cx)
            }
            (None, _) => {
                // After deleted rows, a checkpoint defines the schedule from here on. Otherwise, a checkpoint
                // of an unknown schedule is checked like a first definition.
                let is_midway = self.is_midway || checkpoint.is_some() && self.first_row_at.is_some();
                let mut tracker = ScheduleTracker::begin(*uid, name, &version, is_midway, &mut cx);
                if let Some((state, fired)) = checkpoint {
                    (tracker.state, tracker.fired) = (state, fired);
                }
                cx.findings.counts.schedules += u64::from(tracker.is_in_scope);
                self.schedules.insert(*uid, tracker);
            }
        }
    }

    fn deleted(&mut self, position: RowPosition, at: Timestamp, uid: ScheduleUid) {
        self.check_ranges_of(uid);
        match self.schedules.remove(&uid) {
            Some(mut tracker) => tracker.end(&mut self.checker.context(at, Some(position))),
            None => self.report_unknown(position, uid, None),
        }
    }

    fn state_changed(&mut self, position: RowPosition, row: &EventRow, uid: ScheduleUid) {
        self.check_ranges_of(uid);
        let Some(tracker) = self.schedules.get_mut(&uid) else {
            return self.report_unknown(position, uid, None);
        };
        if tracker.apply_state_change(&row.event, &mut self.checker.context(row.at, Some(position))) {
            self.must_decide.push(uid);
        }
    }

    fn backfill_ended(&mut self, position: RowPosition, row: &EventRow) {
        let Some((uid, detail)) = self.backfills.end(&row.event) else { return };
        let name =
            self.schedules.get(&uid).filter(|tracker| tracker.is_in_scope).map(|tracker| &tracker.name);
        if let Some(name) = name {
            let schedule = ScheduleRef { uid, name: Some(name) };
            let mut cx = self.checker.context(row.at, Some(position));
            cx.report(ViolationKind::OutOfOrder, 1, schedule, None, || detail);
        }
    }

    /// Returns the reason for which a firing is unknown. Not relevant if it is unfinished.
    fn why_unknown(&mut self, firing: FiringId) -> UnknownFiring {
        if self.checker.attempts.contains(firing) {
            return UnknownFiring::NotRecorded;
        }
        let is_older = self.first_row_at.is_some_and(|first_row_at| firing.scheduled_at <= first_row_at);
        match self.schedules.get(&firing.uid) {
            Some(tracker) if !tracker.is_in_scope || !self.checker.scope.covers(firing.scheduled_at) => {
                UnknownFiring::OutOfScope
            }
            _ if is_older => {
                self.checker.findings.counts.unverified += 1;
                UnknownFiring::Older
            }
            _ => UnknownFiring::NotRecorded,
        }
    }

    /// Handles a row of a schedule that is not defined, or was deleted.
    pub(super) fn report_unknown(
        &mut self,
        position: RowPosition,
        uid: ScheduleUid,
        scheduled_at: Option<Timestamp>,
    ) {
        if self.is_midway {
            self.checker.findings.counts.unverified += 1;
            return;
        }
        if scheduled_at.is_some_and(|scheduled_at| !self.checker.scope.covers(scheduled_at)) {
            return;
        }
        let what = "has a row, but no row defines the schedule, or it had been deleted";
        let schedule = ScheduleRef { uid, name: None };
        self.checker.findings.report(ViolationKind::Phantom, 1, || {
            schedule_violation(ViolationKind::Phantom, Some(position), schedule, scheduled_at, what)
        });
    }

    pub(super) fn report(
        &mut self,
        position: RowPosition,
        firing: FiringId,
        violation: Option<PartialViolation>,
    ) {
        let Some((fault, what)) = violation else { return };
        let schedule = ScheduleRef {
            uid: firing.uid,
            name: self.schedules.get(&firing.uid).map(|tracker| &tracker.name),
        };
        let scheduled_at = Some(firing.scheduled_at);
        self.checker
            .findings
            .report(fault, 1, || schedule_violation(fault, Some(position), schedule, scheduled_at, &what));
    }
}
