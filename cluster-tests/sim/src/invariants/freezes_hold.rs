//! In a freeze, scheduled times are skipped as `frozen` and no attempt starts. No other time is skipped for that
//! reason.
//!
//! There are exceptions. A freeze with catch-up skips nothing, because no tick decides a time during it. In any other
//! freeze, a schedule with unlimited catch-up still fires, and its firings wait. Notifications are sent, and a job that
//! runs elsewhere and only sends pings cannot be held.

use std::sync::Arc;

use campanile_core::machine::Machine;
use campanile_core::machine::command::Operation;
use campanile_core::model::definition::CatchUp;
use campanile_core::model::event::{Event, SkipReason};
use campanile_core::model::maintenance::{Maintenance, MaintenanceKind};
use campanile_core::model::schedule::Schedule;
use campanile_core::primitives::id::ScheduleUid;
use campanile_core::primitives::time::Timestamp;

use super::{Findings, Invariant, expects_ping, resumes, scheduled_firing};
use crate::history::CommittedEntry;

/// Reads the freezes from the state before each entry. That is enough, because an entry that changes a freeze decides
/// and starts nothing.
#[derive(Debug, Default)]
pub(super) struct FreezesHold {
    /// The elapsed parts of the freezes that were removed or replaced. They still skip times.
    removed: Vec<Maintenance>,
}

impl FreezesHold {
    fn was_frozen(&self, step: &CommittedEntry<'_>, uid: ScheduleUid, at: Timestamp) -> bool {
        let selected =
            |it: &&Maintenance| step.before.schedule(uid).is_some_and(|schedule| selects(it, schedule));
        skips(step, uid, at) || self.removed.iter().filter(selected).any(|it| it.from <= at && at < it.until)
    }
}

impl Invariant for FreezesHold {
    fn name(&self) -> &'static str {
        "freezes hold"
    }

    fn step(&mut self, step: &CommittedEntry<'_>, found: &mut Findings) {
        for row in step.rows {
            let violation = match (scheduled_firing(row), &row.event) {
                (Some((firing, ..)), _)
                    if skips(step, firing.uid, firing.scheduled_at) && !waits(step, firing.uid) =>
                {
                    format!("fired {firing:?} in a freeze")
                }
                (Some((firing, ..)), _)
                    if matches!(step.command.body, Operation::Tick(_))
                        && !resumes(step, firing.uid)
                        && covering(step, firing.uid, row.at).any(|it| it.catch_up.0)
                        && !expects_ping(step, firing) =>
                {
                    format!("fired {firing:?} in a freeze with catch-up")
                }
                (_, Event::Skipped { uid, reason: SkipReason::Frozen(_), from, to, .. })
                    if !self.was_frozen(step, *uid, *from) || !self.was_frozen(step, *uid, *to) =>
                {
                    format!("skipped {from:?} to {to:?} of {uid} without a freeze")
                }
                (_, Event::MaintenancePut { window, .. } | Event::MaintenanceDeleted { window, .. }) => {
                    let old = step.before.windows().get(window.kind, &window.name);
                    self.removed.extend(
                        old.map(|old| Maintenance { until: old.until.min(row.at), ..(**old).clone() }),
                    );
                    continue;
                }
                // An attempt that ends in its own entry only records why the firing cannot run.
                (_, Event::AttemptStarted { firing, .. })
                    if covering(step, firing.uid, row.at).next().is_some()
                        && step.after.firing(*firing).is_some_and(|firing| !firing.is_notification())
                        && !expects_ping(step, *firing) =>
                {
                    format!("started {firing:?} in a freeze")
                }
                _ => continue,
            };
            found.add(self.name(), || format!("entry {} {violation}", step.index));
        }
    }
}

/// Returns the freezes that select a schedule, without using the product's own matching.
pub(super) fn freezes_of<'a>(
    machine: &'a Machine,
    schedule: &'a Schedule,
) -> impl Iterator<Item = &'a Arc<Maintenance>> {
    machine.windows().iter().filter(|window| selects(window, schedule))
}

fn selects(window: &Maintenance, schedule: &Schedule) -> bool {
    let labels = &schedule.definition.about.labels;
    window.kind == MaintenanceKind::Freeze
        && window.selector.namespace.as_deref().is_none_or(|own| own == schedule.name.namespace())
        && window.selector.labels.iter().all(|(key, value)| labels.get(key) == Some(value))
}

fn covering<'a>(
    step: &CommittedEntry<'a>,
    uid: ScheduleUid,
    at: Timestamp,
) -> impl Iterator<Item = &'a Arc<Maintenance>> {
    let machine = step.before;
    let all = machine.schedule(uid).into_iter().flat_map(move |schedule| freezes_of(machine, schedule));
    all.filter(move |window| window.from <= at && at < window.until)
}

fn skips(step: &CommittedEntry<'_>, uid: ScheduleUid, at: Timestamp) -> bool {
    let is_watched = step.before.schedule(uid).is_some_and(|it| it.definition.target.ping().is_some());
    covering(step, uid, at).any(|window| is_watched || !window.catch_up.0)
}

fn waits(step: &CommittedEntry<'_>, uid: ScheduleUid) -> bool {
    step.before.schedule(uid).is_some_and(|schedule| {
        schedule.definition.catch_up() == CatchUp::UNLIMITED && schedule.definition.target.ping().is_none()
    })
}
