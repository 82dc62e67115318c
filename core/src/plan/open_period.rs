//! Plans when runs that are late can start without entering an exclusion.

use std::collections::BTreeSet;

use super::{Planner, jitter};
use crate::machine::command::{OpenPeriod, Tick};
use crate::model::schedule::Schedule;
use crate::primitives::format::Gate;
use crate::primitives::id::ScheduleUid;
use crate::primitives::time::{Span, Timestamp};
use crate::recurrence::occurrences::Occurrences;
use crate::recurrence::period::Period;
use crate::state::MachineState;

/// How long a run waits if this node cannot evaluate its exclusions. The next leader may be able to.
const RETRY_AFTER: Span = Span::from_secs(60);

impl Planner {
    /// Adds the open periods of the schedules whose waiting runs need one, at most `max`.
    pub(super) fn renew_open_periods(
        &mut self,
        state: &MachineState,
        now: Timestamp,
        max: usize,
        tick: &mut Tick,
    ) {
        let over = state.due().open_periods().take_while(|(at, _)| *at <= now).take(max);
        let uids: BTreeSet<ScheduleUid> = over.map(|(_, id)| id.uid).collect();
        for schedule in uids.into_iter().filter_map(|uid| state.schedule(uid)) {
            // A run from before format version 12 can have exclusions that its schedule has lost.
            tick.open_periods.0.push(self.next_open_period(state, schedule, now));
        }
    }

    /// Adds the next open period of a schedule, if it has exclusions. Returns the number of items that this adds.
    pub(super) fn add_open_period(
        &mut self,
        state: &MachineState,
        schedule: &Schedule,
        now: Timestamp,
        tick: &mut Tick,
    ) -> usize {
        if schedule.definition.exclude.is_empty() || !state.has(Gate::LateStartLimits) {
            return 0;
        }
        tick.open_periods.0.push(self.next_open_period(state, schedule, now));
        1
    }

    fn next_open_period(&mut self, state: &MachineState, schedule: &Schedule, now: Timestamp) -> OpenPeriod {
        let planned = self.guarded(schedule, |planner, schedule| {
            let series = planner.series_of(state, schedule)?;
            Ok(open_period(schedule, &series, now, planner.options.failover_grace))
        });
        let period = planned.unwrap_or(Period { from: now + RETRY_AFTER, until: now + RETRY_AFTER });
        OpenPeriod { uid: schedule.uid, revision: schedule.revision, period }
    }
}

fn open_period(schedule: &Schedule, series: &Occurrences, now: Timestamp, grace: Span) -> Period {
    let period = series.open_period(now);
    if period.from == now {
        return period;
    }
    // A frequent job is due again when its exclusion ends. That run is to replace the late one, and not to follow it.
    let next = series.next(now).map(|next| next.at).filter(|at| *at <= period.from + grace);
    match next.filter(|_| schedule.definition.catch_up().replaces_waiting()) {
        Some(next) => series.open_period(next + grace),
        None => {
            let from = period.from + jitter::after_wait(schedule, series, period.from, period.from, grace);
            Period { from: from.min(period.until), ..period }
        }
    }
}
