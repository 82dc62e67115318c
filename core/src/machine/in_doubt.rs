//! Says what becomes of a firing that is in doubt after a restore. The module `restore` has the table, and carries it out.

pub(super) mod version_6;

use super::ApplyContext;
use crate::model::definition::{Delivery, Target};
use crate::model::firing::{Firing, MayHaveRun};
use crate::primitives::format::Gate;
use crate::state::recovery_window::Gap;

/// What becomes of a firing whose worker has not called.
pub(super) enum Resolution {
    Run,
    /// The operator has chosen to skip the in-doubt work.
    Skip,
    /// A ping for a past time can no longer arrive. A new backup would contain the restored state, and could rotate out
    /// the file that it was restored from.
    Cancel,
    Unknown,
}

pub(super) fn resolution(gap: &Gap, firing: &Firing) -> Resolution {
    let (may_have_run, definition) = (firing.may_have_run.0, &firing.definition);
    if gap.analysis.0.is_none() {
        version_6::resolution(gap, firing)
    } else if !may_have_run.is_in_doubt(definition) {
        Resolution::Run
    } else if gap.skipped_by.is_some() && may_have_run == MayHaveRun::Likely {
        Resolution::Skip
    } else if is_backup(firing) || definition.target.ping().is_some() {
        Resolution::Cancel
    } else if definition.policy.delivery == Delivery::AtMostOnce {
        Resolution::Unknown
    } else {
        Resolution::Run
    }
}

/// Returns true if an operator has decided that a firing gets no further attempt.
pub(super) fn is_skipped(cx: &ApplyContext<'_>, firing: &Firing) -> bool {
    cx.state.gap.as_ref().is_some_and(|gap| matches!(resolution(gap, firing), Resolution::Skip))
}

/// Returns true if a firing waits only for room among the dead letters, and must never start.
pub(super) fn is_held_back(cx: &ApplyContext<'_>, firing: &Firing) -> bool {
    firing.is_on_hold.0 && firing.lease().is_none() && needs_dead_letter(cx, firing)
}

/// Returns true if a cancelled firing leaves a dead letter, because the operator has skipped it.
pub(super) fn leaves_dead_letter(cx: &ApplyContext<'_>, firing: &Firing) -> bool {
    needs_dead_letter(cx, firing) && is_skipped(cx, firing) && (firing.lease().is_some() || has_room(cx))
}

/// Returns true for a timer or a one-off run that the restore does not let start.
pub(super) fn needs_dead_letter(cx: &ApplyContext<'_>, firing: &Firing) -> bool {
    let Some(gap) = cx.state.gap.as_ref().filter(|gap| gap.analysis.0.is_some()) else { return false };
    cx.has(Gate::RestoreKeepsWork)
        && firing.happens_once()
        && matches!(resolution(gap, firing), Resolution::Skip | Resolution::Unknown)
}

pub(super) fn has_room(cx: &ApplyContext<'_>) -> bool {
    cx.state.dead_letters.len() < cx.quota(|sizes| sizes.dead_letters).size
}

pub(super) fn is_backup(firing: &Firing) -> bool {
    matches!(firing.definition.target, Target::Backup(..))
}
