//! In a freeze, scheduled times are skipped as `frozen` and no attempt starts. No other time is skipped for that reason.
//!
//! A schedule with an unlimited catch-up fires and waits. Notifications are sent, and a job that runs elsewhere cannot be
//! held.

use campanile_core::definition::CatchUp;
use campanile_core::event::{Event, SkipReason};
use campanile_core::id::ScheduleUid;
use campanile_core::maintenance::MaintenanceKind;
use campanile_core::time::Timestamp;

use super::{Findings, Invariant, by_plan, expects_ping};
use crate::sim::history::CommittedEntry;

/// Has no state: an entry that changes a freeze decides and starts nothing.
#[derive(Debug)]
pub(super) struct FreezesHold;

impl Invariant for FreezesHold {
    fn name(&self) -> &'static str {
        "freezes hold"
    }

    fn step(&mut self, step: &CommittedEntry<'_>, found: &mut Findings) {
        for row in step.rows {
            let wrong = match (by_plan(row), &row.event) {
                (Some((firing, ..)), _)
                    if is_frozen(step, firing.uid, firing.scheduled_at) && !waits(step, firing.uid) =>
                {
                    format!("fired {firing:?} in a freeze")
                }
                (_, Event::Skipped { uid, reason: SkipReason::Frozen(_), from, to, .. })
                    if !is_frozen(step, *uid, *from) || !is_frozen(step, *uid, *to) =>
                {
                    format!("skipped {from:?} to {to:?} of {uid} without a freeze")
                }
                // An attempt that ends in its own entry only records why the firing cannot run.
                (_, Event::AttemptStarted { firing, .. })
                    if is_frozen(step, firing.uid, row.at)
                        && step.after.firing(*firing).is_some_and(|firing| !firing.is_notification())
                        && !expects_ping(step, *firing) =>
                {
                    format!("started {firing:?} in a freeze")
                }
                _ => continue,
            };
            found.add(self.name(), || format!("entry {} {wrong}", step.index));
        }
    }
}

/// Restates which freezes select a schedule.
fn is_frozen(step: &CommittedEntry<'_>, uid: ScheduleUid, at: Timestamp) -> bool {
    let Some(schedule) = step.before.schedule(uid) else { return false };
    let labels = &schedule.definition.about.labels;
    step.before.windows().iter().any(|window| {
        window.kind == MaintenanceKind::Freeze
            && (window.from <= at && at < window.until)
            && window.selector.namespace.as_deref().is_none_or(|own| own == schedule.name.namespace())
            && window.selector.labels.iter().all(|(key, value)| labels.get(key) == Some(value))
    })
}

fn waits(step: &CommittedEntry<'_>, uid: ScheduleUid) -> bool {
    step.before.schedule(uid).is_some_and(|schedule| {
        schedule.definition.policy.catch_up == CatchUp::UNLIMITED
            && schedule.definition.target.ping().is_none()
    })
}
