//! A pool of planners.

use campanile_api::times::MAX_SEARCH_UNITS;
use campanile_core::model::definition::Definition;
use campanile_core::model::describe;
use campanile_core::plan::{self, Planner};
use campanile_core::recurrence::occurrences::SearchBudget;
use parking_lot::{Mutex, MutexGuard};

use crate::history::cancellation;

/// Returns the search budget of a report. It also counts as exhausted when the client disconnects.
pub(crate) const fn report_budget() -> SearchBudget {
    SearchBudget::up_to(MAX_SEARCH_UNITS).unless(cancellation::is_cancelled)
}

/// The idle planners, which are reused because they cache parsed cron expressions. The pool never has more planners
/// than tasks that run at once, which the permits of the service limit.
#[derive(Debug)]
pub(crate) struct Planners {
    pub(crate) options: plan::PlannerOptions,
    idle: Mutex<Vec<Planner>>,
}

impl Planners {
    pub(crate) fn new(options: plan::PlannerOptions) -> Self {
        Self { options, idle: Mutex::default() }
    }

    /// Runs `work` with a planner from the pool. Holds no lock meanwhile, so a long search delays nothing else.
    pub(crate) fn with<T>(&self, work: impl FnOnce(&mut Planner) -> T) -> T {
        let idle = self.idle().pop();
        let mut planner = idle.unwrap_or_else(|| Planner::new(self.options));
        let done = work(&mut planner);
        self.idle().push(planner);
        done
    }

    /// Describes in English when a definition runs.
    pub(crate) fn english(&self, definition: &Definition) -> String {
        self.with(|planner| describe::describe_definition(definition, planner.parse_cache()))
    }

    fn idle(&self) -> MutexGuard<'_, Vec<Planner>> {
        self.idle.lock()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_planner_in_use_does_not_block_others() {
        let planners = Planners::new(plan::PlannerOptions::default());
        planners.with(|_| planners.with(|_| assert_eq!(planners.idle().len(), 0)));
        assert_eq!(planners.idle().len(), 2);
    }
}
