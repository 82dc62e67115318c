//! Schedules that run after others.

use serde::{Deserialize, Serialize};

use super::{Definition, ScheduleName};
use crate::cron::CronSpec;
use crate::format::Since;
use crate::spec::Spec;

/// The most schedules that one schedule runs after.
pub const MAX_UPSTREAM: usize = 16;
/// The most schedules that run after one schedule.
pub const MAX_DEPENDENTS: usize = 1_000;

/// Starts a schedule once in each period in which all of its upstream schedules have succeeded.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct After {
    /// The upstream schedules, each once.
    pub schedules: Box<[ScheduleName]>,
    /// The times at which a period begins. `None` is midnight in the time zone of the first upstream schedule.
    pub period: Option<Spec>,
    /// Whether an upstream schedule counts only after its last time in the period. Otherwise its first success does.
    pub waits_for_last: Since<6, bool>,
}

impl After {
    /// Returns the times at which the periods of a schedule begin. `chain` is its definition, that of its first upstream
    /// schedule, and so on.
    pub fn period_spec<'a>(mut chain: impl Iterator<Item = &'a Definition>) -> Option<Spec> {
        if let Some(own) = &chain.next()?.policy.after.0.as_ref()?.period {
            return Some(own.clone());
        }
        let first = chain
            .find_map(|next| next.specs.first().or_else(|| next.policy.after.0.as_ref()?.period.as_ref()));
        Some(Spec::Cron(Box::new(CronSpec::new("0 0 * * *", first.map_or("UTC", Spec::time_zone)))))
    }
}
