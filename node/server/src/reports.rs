//! Answers questions about the past and the planned future: explanations, earlier states, timelines, statistics and
//! outages. It only reads, and does not depend on the cluster.

pub(crate) mod advisories;
pub mod as_of;
mod explain;
pub(crate) mod health;
mod missed;
pub mod outages;
pub mod period;
pub(crate) mod planners;
pub mod schedule_lookup;
mod stats;
pub mod timeline;
pub(crate) mod upcoming;

use campanile_core::primitives::time::Timestamp;

use crate::clock::Now;
use crate::history::HistoryStore;
use planners::Planners;
pub use upcoming::PlannedFreeze;

/// Builds reports. It holds their sources, apart from the state, which each call is given.
#[derive(Clone, Copy)]
pub struct Reports<'a> {
    pub(crate) history: &'a HistoryStore,
    pub(crate) planners: &'a Planners,
    pub(crate) clock: &'a Now,
}

impl Reports<'_> {
    fn now(&self) -> Timestamp {
        (self.clock)()
    }
}
