//! How namespaces share a number of slots for work in progress, such as the webhook requests of a node.
//!
//! Work that has begun cannot give its slot back, and can hang for an hour. Two rules keep that from stopping the others:
//!
//! - A namespace can take a slot while it has fewer than eight times as many as are free. Alone, it gets 89 % of them.
//! - A namespace without a slot can always take one, even above the total, because a few namespaces that hang can use up
//!   any share of what is free. So the total is exceeded by at most one slot for each namespace.
//!
//! The namespace with the fewest slots gets the next one that becomes free.

use std::collections::BTreeMap;
use std::sync::Arc;

/// How many places a namespace can have for each free one.
pub(crate) const FOR_EACH_FREE: usize = 8;

/// A number of places, and who has them.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Places {
    size: usize,
    taken: usize,
    held: BTreeMap<Arc<str>, usize>,
}

impl Places {
    /// Creates this number of free places.
    pub const fn new(size: usize) -> Self {
        Self { size, taken: 0, held: BTreeMap::new() }
    }

    /// Creates as many places as give `most` to a namespace that is alone.
    pub const fn for_one(most: usize) -> Self {
        Self::new(Self::size_for_one(most))
    }

    /// Returns the number of places of [`Places::for_one`].
    pub const fn size_for_one(most: usize) -> usize {
        most + most / FOR_EACH_FREE
    }

    /// Returns the number of places that all namespaces have.
    pub const fn taken(&self) -> usize {
        self.taken
    }

    /// Returns how many more places a namespace can take now.
    pub fn room_for(&self, namespace: &str) -> usize {
        self.share_of(namespace).max(usize::from(self.held_by(namespace) == 0))
    }

    /// Like [`Places::room_for`], without the slot above the total. It is for holders whose number has no limit.
    pub fn share_of(&self, namespace: &str) -> usize {
        let limit = self.size.saturating_sub(self.taken).saturating_mul(FOR_EACH_FREE);
        limit.saturating_sub(self.held_by(namespace)).div_ceil(FOR_EACH_FREE + 1)
    }

    /// Gives a place to a namespace.
    ///
    /// # Panics
    /// Panics if it has no room.
    pub fn take(&mut self, namespace: &Arc<str>) {
        assert!(self.room_for(namespace) > 0, "a namespace takes more than its share");
        self.taken += 1;
        *self.held.entry(namespace.clone()).or_default() += 1;
    }

    /// Frees a place of a namespace.
    pub fn give_back(&mut self, namespace: &str) {
        let Some(held) = self.held.get_mut(namespace) else { return };
        (*held, self.taken) = (*held - 1, self.taken - 1);
        if *held == 0 {
            self.held.remove(namespace);
        }
    }

    /// Orders work so that the namespaces take turns, and the one with the fewest places begins. Apart from that, the
    /// order stays.
    pub fn in_turn<N: AsRef<str> + Ord + Clone, T>(
        &self,
        work: impl IntoIterator<Item = (N, T)>,
    ) -> Vec<(N, T)> {
        let mut turns = BTreeMap::new();
        let with_turn = |(namespace, item): (N, T)| {
            let turn = turns.entry(namespace.clone()).or_insert_with(|| self.held_by(namespace.as_ref()));
            *turn += 1;
            (*turn, (namespace, item))
        };
        let mut work: Vec<_> = work.into_iter().map(with_turn).collect();
        work.sort_by_key(|(turn, _)| *turn);
        work.into_iter().map(|(_, item)| item).collect()
    }

    fn held_by(&self, namespace: &str) -> usize {
        self.held.get(namespace).copied().unwrap_or(0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn take_all(places: &mut Places, namespace: &str) -> usize {
        let room = places.room_for(namespace);
        (0..room).for_each(|_| places.take(&namespace.into()));
        assert_eq!(places.room_for(namespace), 0);
        room
    }

    #[test]
    fn a_namespace_gets_nearly_all_places_but_not_the_last_ones() {
        let mut places = Places::new(256);
        assert_eq!(["a", "b", "c"].map(|namespace| take_all(&mut places, namespace)), [228, 25, 3]);
        places.give_back("a");
        assert_eq!(["a", "b", "c", "d"].map(|namespace| places.room_for(namespace)), [0, 0, 1, 1]);
        assert_eq!(take_all(&mut Places::new(1), "a"), 1);
    }

    #[test]
    fn a_namespace_without_a_slot_gets_one_after_any_number_of_others() {
        let mut places = Places::new(64);
        let taken: Vec<usize> = (0..50).map(|team| take_all(&mut places, &team.to_string())).collect();
        assert_eq!((&taken[..4], taken[49], places.taken()), (&[57, 7, 1, 1][..], 1, 64 + 48));
        assert_eq!((places.room_for("new"), places.share_of("new")), (1, 0));
    }

    #[test]
    fn namespaces_take_turns_and_the_one_with_the_fewest_places_begins() {
        let mut places = Places::new(9);
        places.take(&"a".into());
        let work = [("a", 1), ("a", 2), ("b", 3), ("b", 4), ("b", 5), ("c", 6)];
        let order: Vec<i32> = places.in_turn(work).into_iter().map(|(_, number)| number).collect();
        assert_eq!(order, [3, 6, 1, 4, 2, 5]);
    }
}
