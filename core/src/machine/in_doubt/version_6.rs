//! The rules for a restore that was recorded at format version 6. They miss some work that is in doubt, and cancel some
//! that is not, but the logs of that version must replay as they were applied.

use super::{Resolution, is_backup};
use crate::model::definition::Delivery;
use crate::model::firing::{Firing, FiringKind, FiringResult, Phase};
use crate::state::recovery_window::Gap;

pub(in crate::machine) fn may_have_run(gap: &Gap, firing: &Firing) -> bool {
    firing.decided.index < gap.index || firing.kind.has_own_time() && firing.id.scheduled_at <= gap.until
}

pub(in crate::machine) fn may_have_followed(gap: &Gap, firing: &Firing) -> bool {
    let cause = firing.cause.as_ref().filter(|_| matches!(firing.kind, FiringKind::FollowUp(_)));
    cause.is_some_and(|cause| {
        gap.covers(cause.logical_time())
            && cause.state == FiringResult::Succeeded
            && (cause.firing.run.shown() == 0 || cause.worker.0.is_some())
            && !gap.orphans.contains_key(&cause.firing)
    })
}

pub(in crate::machine) fn is_skipped_at_release(gap: &Gap, firing: &Firing) -> bool {
    may_have_run(gap, firing)
        || matches!(firing.kind, FiringKind::FollowUp(_)) && firing.logical_time() <= gap.from
}

pub(super) fn resolution(gap: &Gap, firing: &Firing) -> Resolution {
    let could_not_start = firing.decided.index < gap.index
        && (firing.is_on_hold.0
            || matches!(firing.phase, Phase::Waiting { until } if until > gap.until && firing.has_own_wait.0));
    if gap.skipped_by.is_some() && may_have_run(gap, firing) {
        Resolution::Skip
    } else if is_backup(firing) || firing.definition.target.ping().is_some() {
        Resolution::Cancel
    } else if firing.definition.policy.delivery == Delivery::AtMostOnce
        && !could_not_start
        && !firing.is_notification()
    {
        Resolution::Unknown
    } else {
        Resolution::Run
    }
}
