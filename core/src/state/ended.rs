//! Numbers of ended firings by namespace and result, for metrics. They are part of the replicated state, so
//! that they continue after a restart and with the next leader.

use std::sync::Arc;

use imbl::OrdMap;
use serde::{Deserialize, Serialize};

use super::MachineState;
use crate::firing::FiringResult;
use crate::id::ScheduleUid;

/// The name under which the firings of all other namespaces are added up.
const OTHER_NAMESPACES: &str = "other";

/// All results, in the order of [`FiringResult`].
const RESULTS: [FiringResult; 5] = [
    FiringResult::Succeeded,
    FiringResult::Failed,
    FiringResult::TimedOut,
    FiringResult::Cancelled,
    FiringResult::Unknown,
];

/// The number of ended firings by namespace and result. Notifications do not count.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct EndedFirings(OrdMap<Arc<str>, [u64; RESULTS.len()]>);

impl EndedFirings {
    /// Returns all numbers, also those that are 0. Up to 200 namespaces have their own numbers. All others
    /// are added up as `other`.
    pub fn iter(&self) -> impl Iterator<Item = (&str, FiringResult, u64)> {
        self.0.iter().flat_map(|(namespace, counts)| {
            RESULTS.into_iter().zip(counts).map(move |(result, count)| (&**namespace, result, *count))
        })
    }

    /// Adds a namespace when its first schedule is created. So its numbers start at 0, and a rate includes
    /// the first firing.
    pub(crate) fn add_namespace(&mut self, namespace: &str, most: usize) {
        // Above the limit, `other` exists already.
        if self.0.len() > most || self.0.contains_key(namespace) {
            return;
        }
        let name = if self.0.len() < most { namespace } else { OTHER_NAMESPACES };
        if !self.0.contains_key(name) {
            self.0.insert(name.into(), [0; RESULTS.len()]);
        }
    }

    /// Returns the number of namespaces with their own numbers.
    pub(super) fn own_namespaces(&self) -> usize {
        self.0.len() - usize::from(self.0.contains_key(OTHER_NAMESPACES))
    }

    fn count(&mut self, namespace: &str, result: FiringResult) {
        let name = if self.0.contains_key(namespace) { namespace } else { OTHER_NAMESPACES };
        if let Some(counts) = self.0.get_mut(name) {
            counts[result as usize] += 1;
        }
    }
}

impl MachineState {
    /// Returns the number of ended firings by namespace and result.
    pub fn ended_firings(&self) -> &EndedFirings {
        &self.ended
    }

    /// Counts a firing of an existing schedule that has ended.
    pub(crate) fn count_end(&mut self, uid: ScheduleUid, result: FiringResult) {
        if let Some(schedule) = self.schedules.get(&uid) {
            self.ended.count(schedule.name.namespace(), result);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MOST: usize = 200;

    #[test]
    fn firings_are_counted_by_namespace_and_the_last_namespaces_together() {
        let mut ended = EndedFirings::default();
        for n in 0..MOST + 2 {
            ended.add_namespace(&format!("n{n:03}"), MOST);
        }
        for namespace in ["n000", "n000", "n200", "n201"] {
            ended.count(namespace, FiringResult::TimedOut);
        }
        let counted: Vec<_> = ended.iter().filter(|(.., count)| *count > 0).collect();
        assert_eq!(counted, [("n000", FiringResult::TimedOut, 2), ("other", FiringResult::TimedOut, 2)]);
        assert_eq!(ended.iter().count(), (MOST + 1) * RESULTS.len());
    }
}
