//! Keeps scheduled runs that are late from starting inside an exclusion.
//!
//! Only the leader evaluates time zones. So a run starts only in an [open period](Firing::open_period), which at first is the
//! failover grace after its time. If that ends before the run has started, a tick brings the next one.

use serde::{Deserialize, Serialize};

use super::phase::{self, Wait};
use super::{ApplyContext, release};
use crate::model::firing::{Firing, FiringKind};
use crate::primitives::format::{Gate, Since};
use crate::primitives::id::{Revision, ScheduleUid};
use crate::primitives::mutant::{self, Mutant};
use crate::primitives::time::{Span, Timestamp};
use crate::recurrence::period::Period;

/// How long a run waits if it is asked for between the end of its open period and the tick that brings the next.
const UNTIL_TICK: Span = Span::from_millis(250);

/// The next period in which the late runs of a schedule can start.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct OpenPeriod {
    pub uid: ScheduleUid,
    /// The revision at planning. If it differs, this item has no effect.
    pub revision: Revision,
    pub period: Period,
}

/// Returns the open period of a new firing. The planner lets the `jitter` of a run that is on time end before any exclusion.
pub(super) fn first_period(cx: &ApplyContext<'_>, firing: &Firing, jitter: Span) -> Option<Box<Period>> {
    let definition = &firing.definition;
    let applies = !definition.exclude.is_empty()
        && firing.is_unstarted_run()
        && definition.target.ping().is_none()
        && cx.has(Gate::LateStartLimits)
        && !mutant::is_on(Mutant::LateRunIgnoresExclusion);
    let from = firing.id.scheduled_at;
    let jitter = if firing.kind == FiringKind::Scheduled { jitter } else { Span::ZERO };
    applies.then(|| Box::new(Period { from, until: from + jitter + cx.state.failover_grace() }))
}

/// Returns the open period of a firing whose exclusions may have changed, so that a tick evaluates them again.
pub(super) fn reviewed_period(cx: &ApplyContext<'_>, firing: &Firing) -> Option<Box<Period>> {
    let first = first_period(cx, firing, Span::ZERO)?;
    Some(firing.excluded_until().map_or(first, |from| Box::new(Period { from, until: cx.commit.at })))
}

/// Lets the next tick evaluate all exclusions again, because calendars or time zones have changed. Reads all firings.
pub(super) fn review(cx: &mut ApplyContext<'_>) {
    let affected = cx.state.live_firings().filter(|firing| !firing.definition.exclude.is_empty());
    for id in affected.map(|firing| firing.id).collect::<Vec<_>>() {
        let period = cx.state.firing(id).and_then(|firing| reviewed_period(cx, firing));
        cx.state.change_firing(id, |firing| firing.open_period = Since(period));
    }
}

/// Gives their next open period to the runs whose last one is over. Returns false if the item is stale.
pub(super) fn open(cx: &mut ApplyContext<'_>, &OpenPeriod { uid, revision, period }: &OpenPeriod) -> bool {
    if cx.state.schedule(uid).is_none_or(|schedule| schedule.revision != revision) {
        return false;
    }
    let now = cx.commit.at;
    let over = cx.state.live_firings_of(uid).filter(|it| it.open_period().is_some_and(|it| it.until <= now));
    for id in over.map(|firing| firing.id).collect::<Vec<_>>() {
        let firing = cx.state.firing(id).cloned().expect("a wait ends no firing");
        cx.state.change_firing(id, |firing| firing.open_period = Since(Some(Box::new(period))));
        let must_wait = period.from > now && firing.ready_at().is_some_and(|at| at < period.from);
        if must_wait || firing.excluded_until().is_some() {
            wait(cx, &firing, period.from);
        }
    }
    true
}

/// Makes a firing that is about to start wait for its open period. Returns true if it has to.
pub(super) fn hold(cx: &mut ApplyContext<'_>, firing: &Firing) -> bool {
    let now = cx.commit.at;
    let Some(period) = firing.open_period().filter(|period| !period.covers(now)) else { return false };
    wait(cx, firing, if period.from > now { period.from } else { now + UNTIL_TICK });
    true
}

fn wait(cx: &mut ApplyContext<'_>, firing: &Firing, until: Timestamp) {
    phase::postpone(cx, firing.id, until, Wait::Own);
    release::step_aside(cx, firing);
}
