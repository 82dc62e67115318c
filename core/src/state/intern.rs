//! Shares equal parts of schedules in memory. A hundred thousand schedules often have only some thousand different
//! times and labels, and a handful of policies.
//!
//! Sharing does not affect any rule or the replicated state.

use std::fmt;
use std::hash::{BuildHasher, Hash};
use std::sync::Arc;

use foldhash::fast::FixedState;
use imbl::OrdMap;
use serde::Deserializer;
use serde::de::{SeqAccess, Visitor};

use crate::model::definition::{Metadata, Policy, QueueTarget, Target, WorkerSelection};
use crate::model::schedule::Schedule;
use crate::recurrence::spec::{Spec, Window};

/// The maximum number of shared values of each kind. Above it, the set starts again, so that it follows the schedules
/// that exist now.
const MAX_INTERNED: usize = 16_384;

/// Shared values by their hash. A search by value would follow several pointers for each comparison.
type ByHash<T> = OrdMap<u64, Arc<T>>;

/// The shared values.
#[derive(Debug, Clone, Default)]
pub struct Interner {
    specs: ByHash<[Spec]>,
    metadata: ByHash<Metadata>,
    policies: ByHash<Policy>,
    windows: ByHash<Window>,
    queue_targets: ByHash<QueueTarget>,
    selections: ByHash<WorkerSelection>,
    /// The names of users and queues.
    names: ByHash<str>,
}

/// All interners are equal: sharing is not part of the replicated state.
impl PartialEq for Interner {
    fn eq(&self, _: &Self) -> bool {
        true
    }
}

impl Eq for Interner {}

impl Interner {
    /// Replaces parts of the schedule with shared copies of the same value.
    pub(crate) fn intern(&mut self, schedule: &mut Schedule) {
        // Does not copy a definition that only this schedule holds. A node that starts loads a hundred thousand.
        let definition = Arc::make_mut(&mut schedule.definition);
        definition.specs = once(&mut self.specs, &definition.specs);
        definition.about = once(&mut self.metadata, &definition.about);
        definition.policy = once(&mut self.policies, &definition.policy);
        definition.window = once(&mut self.windows, &definition.window);
        if let Some(target) = definition.target.queue_target_mut() {
            target.queue = once(&mut self.names, &target.queue);
            target.workers = target.workers.as_ref().map(|selection| once(&mut self.selections, selection));
        }
        if let Target::Queue(target) = &mut definition.target {
            *target = once(&mut self.queue_targets, target);
        }
        schedule.updated_by = once(&mut self.names, &schedule.updated_by);
    }
}

/// Reads schedules and shares their equal parts at once. Copies that are freed only after everything was read would
/// leave gaps in memory, which cost as much as the copies.
pub(crate) fn read_schedules<'de, D: Deserializer<'de>>(input: D) -> Result<Vec<Arc<Schedule>>, D::Error> {
    struct Schedules;

    impl<'de> Visitor<'de> for Schedules {
        type Value = Vec<Arc<Schedule>>;

        fn expecting(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
            out.write_str("schedules")
        }

        fn visit_seq<A: SeqAccess<'de>>(self, mut input: A) -> Result<Self::Value, A::Error> {
            let (mut shared, mut schedules) = (Interner::default(), Vec::new());
            while let Some(mut schedule) = input.next_element()? {
                shared.intern(&mut schedule);
                schedules.push(Arc::new(schedule));
            }
            Ok(schedules)
        }
    }

    input.deserialize_seq(Schedules)
}

/// Returns the shared copy of `part`. A different value with the same hash is replaced.
fn once<T: Hash + Eq + ?Sized>(kept: &mut ByHash<T>, part: &Arc<T>) -> Arc<T> {
    let hash = FixedState::default().hash_one(part);
    if let Some(known) = kept.get(&hash).filter(|known| *known == part) {
        return known.clone();
    }
    if kept.len() >= MAX_INTERNED {
        kept.clear();
    }
    kept.insert(hash, part.clone());
    part.clone()
}

#[cfg(test)]
mod tests {
    use std::hash::Hasher;

    use super::*;

    /// All values have the same hash.
    #[derive(Debug, PartialEq, Eq)]
    struct Colliding(u8);

    impl Hash for Colliding {
        fn hash<H: Hasher>(&self, _: &mut H) {}
    }

    #[test]
    fn only_equal_values_are_shared() {
        let (mut kept, first) = (ByHash::new(), Arc::new(Colliding(1)));
        once(&mut kept, &first);
        assert!(Arc::ptr_eq(&once(&mut kept, &Arc::new(Colliding(1))), &first));
        assert_eq!(*once(&mut kept, &Arc::new(Colliding(2))), Colliding(2));
    }
}
