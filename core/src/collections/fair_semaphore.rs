//! A semaphore that namespaces share fairly, for work in progress such as the webhook requests of a node.
//!
//! A permit cannot be revoked, and the work that holds it can hang for an hour. Two rules keep that from starving the
//! other namespaces:
//!
//! - A namespace can acquire a permit while it holds fewer than eight times as many as are free, so one namespace can
//!   use at most 89 % of them.
//! - A namespace without a permit can always acquire one, even above the total, because a few namespaces that hang
//!   could otherwise use up all that is left. The total is thus exceeded by at most one permit for each namespace.
//!
//! The namespace with the fewest permits gets the next one that is released.

use std::collections::BTreeMap;
use std::sync::Arc;

/// How many permits a namespace can hold for each free one.
pub(crate) const FOR_EACH_FREE: usize = 8;

/// Counts the permits that each namespace holds. It never blocks: callers check [`FairSemaphore::available`] first.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct FairSemaphore {
    size: usize,
    taken: usize,
    held: BTreeMap<Arc<str>, usize>,
}

impl FairSemaphore {
    /// Creates a semaphore with `size` permits in total.
    pub const fn new(size: usize) -> Self {
        Self { size, taken: 0, held: BTreeMap::new() }
    }

    /// Creates a semaphore that is just large enough for a single namespace to acquire `max` permits.
    pub const fn with_namespace_limit(max: usize) -> Self {
        Self::new(Self::size_for_namespace_limit(max))
    }

    /// Returns the total number of permits of [`FairSemaphore::with_namespace_limit`].
    pub const fn size_for_namespace_limit(max: usize) -> usize {
        max + max / FOR_EACH_FREE
    }

    /// Returns the number of permits that all namespaces hold.
    pub const fn taken(&self) -> usize {
        self.taken
    }

    /// Returns how many more permits a namespace can acquire now.
    pub fn available(&self, namespace: &str) -> usize {
        self.available_within_total(namespace).max(usize::from(self.held_by(namespace) == 0))
    }

    /// Like [`FairSemaphore::available`], without the permit above the total. Use it where the number of tenants is
    /// unbounded.
    pub fn available_within_total(&self, namespace: &str) -> usize {
        let limit = self.size.saturating_sub(self.taken).saturating_mul(FOR_EACH_FREE);
        limit.saturating_sub(self.held_by(namespace)).div_ceil(FOR_EACH_FREE + 1)
    }

    /// Gives a permit to a namespace.
    ///
    /// # Panics
    /// If none is available to it.
    pub fn acquire(&mut self, namespace: &Arc<str>) {
        assert!(self.available(namespace) > 0, "a namespace takes more than its share");
        self.acquire_unchecked(namespace);
    }

    /// Gives a permit to a namespace, also if none is available to it.
    pub fn acquire_unchecked(&mut self, namespace: &Arc<str>) {
        self.taken += 1;
        *self.held.entry(namespace.clone()).or_default() += 1;
    }

    /// Releases one permit of a namespace.
    pub fn release(&mut self, namespace: &str) {
        let Some(held) = self.held.get_mut(namespace) else { return };
        (*held, self.taken) = (*held - 1, self.taken - 1);
        if *held == 0 {
            self.held.remove(namespace);
        }
    }

    /// Orders work round robin by namespace, starting with the one that holds the fewest permits. The sort is stable.
    pub fn round_robin<N: AsRef<str> + Ord + Clone, T>(
        &self,
        work: impl IntoIterator<Item = (N, T)>,
    ) -> Vec<(N, T)> {
        let mut rounds = BTreeMap::new();
        let with_round = |(namespace, item): (N, T)| {
            let round = rounds.entry(namespace.clone()).or_insert_with(|| self.held_by(namespace.as_ref()));
            *round += 1;
            (*round, (namespace, item))
        };
        let mut work: Vec<_> = work.into_iter().map(with_round).collect();
        work.sort_by_key(|(round, _)| *round);
        work.into_iter().map(|(_, item)| item).collect()
    }

    fn held_by(&self, namespace: &str) -> usize {
        self.held.get(namespace).copied().unwrap_or(0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn take_all(permits: &mut FairSemaphore, namespace: &str) -> usize {
        let available = permits.available(namespace);
        (0..available).for_each(|_| permits.acquire(&namespace.into()));
        assert_eq!(permits.available(namespace), 0);
        available
    }

    #[test]
    fn a_namespace_gets_nearly_all_places_but_not_the_last_ones() {
        let mut permits = FairSemaphore::new(256);
        assert_eq!(["a", "b", "c"].map(|namespace| take_all(&mut permits, namespace)), [228, 25, 3]);
        permits.release("a");
        assert_eq!(["a", "b", "c", "d"].map(|namespace| permits.available(namespace)), [0, 0, 1, 1]);
        assert_eq!(take_all(&mut FairSemaphore::new(1), "a"), 1);
    }

    #[test]
    fn a_namespace_without_a_slot_gets_one_after_any_number_of_others() {
        let mut permits = FairSemaphore::new(64);
        let taken: Vec<usize> = (0..50).map(|team| take_all(&mut permits, &team.to_string())).collect();
        assert_eq!((&taken[..4], taken[49], permits.taken()), (&[57, 7, 1, 1][..], 1, 64 + 48));
        assert_eq!((permits.available("new"), permits.available_within_total("new")), (1, 0));
    }

    #[test]
    fn namespaces_take_turns_and_the_one_with_the_fewest_places_begins() {
        let mut permits = FairSemaphore::new(9);
        permits.acquire(&"a".into());
        let work = [("a", 1), ("a", 2), ("b", 3), ("b", 4), ("b", 5), ("c", 6)];
        let order: Vec<i32> = permits.round_robin(work).into_iter().map(|(_, number)| number).collect();
        assert_eq!(order, [3, 6, 1, 4, 2, 5]);
    }
}
