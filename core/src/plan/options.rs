//! Options of the planner.

use crate::cron::unknown_zone;
use crate::definition::Definition;
use crate::occurrences::{SpecError, SpecList};
use crate::schedule::Schedule;
use crate::state::MachineState;
use crate::time::Span;

/// Cluster settings that affect planning. Commands do not contain them, only the results.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct PlannerOptions {
    /// Scheduled times that are at most this late never count as missed. Separates a failover from an outage.
    pub failover_grace: Span,
    /// The maximum number of missed times of one schedule that fire at once. Older ones are skipped with the
    /// reason `limit`.
    pub max_catch_up: usize,
    /// The maximum number of scheduled times in one tick. Keeps the log entry small.
    pub instants_per_tick: usize,
    /// A time zone that this node treats as unknown. Tests use it for clusters whose nodes have different
    /// time zone data: an older leader cannot evaluate a schedule that a newer node has accepted.
    pub lacks_zone: Option<&'static str>,
}

impl Default for PlannerOptions {
    fn default() -> Self {
        Self {
            failover_grace: Span::from_secs(30),
            max_catch_up: 1_000,
            instants_per_tick: 3_000,
            lacks_zone: None,
        }
    }
}

impl PlannerOptions {
    /// Returns the options for a schedule. With `deliver: every_worker`, fewer scheduled times fire at once, so
    /// that the number of firings stays the same.
    pub(super) fn of(self, state: &MachineState, schedule: &Schedule) -> Self {
        match state.firings_per_time(schedule).unwrap_or(1) {
            1 => self,
            firings => Self {
                max_catch_up: (self.max_catch_up / firings).max(1),
                instants_per_tick: (self.instants_per_tick / firings).max(1),
                ..self
            },
        }
    }

    /// Checks that the time zones of all specs are known.
    pub(super) fn check_zones(&self, definition: &Definition) -> Result<(), SpecError> {
        let Some(unknown) = self.lacks_zone else { return Ok(()) };
        match definition.specs.iter().position(|spec| spec.time_zone() == unknown) {
            Some(place) => Err(SpecError { list: SpecList::Specs, place, error: unknown_zone(unknown) }),
            None => Ok(()),
        }
    }
}
