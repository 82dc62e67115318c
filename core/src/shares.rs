//! Who holds the entries of a bounded table, so that a full table takes from the one who has the most.

use std::sync::Arc;

use imbl::{OrdMap, OrdSet};

/// The entries of each holder. The lowest entry of a holder is the one that it loses first.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Shares<K: Ord + Clone> {
    by_holder: OrdMap<Arc<str>, OrdSet<K>>,
    by_size: OrdSet<(usize, Arc<str>)>,
    len: usize,
}

impl<K: Ord + Clone> Default for Shares<K> {
    fn default() -> Self {
        Self { by_holder: OrdMap::new(), by_size: OrdSet::new(), len: 0 }
    }
}

impl<K: Ord + Clone> Shares<K> {
    /// Returns the number of all entries.
    pub(crate) const fn len(&self) -> usize {
        self.len
    }

    /// Returns the lowest entry of the largest holder.
    pub(crate) fn next_to_evict(&self) -> Option<&K> {
        self.by_holder.get(&self.by_size.get_max()?.1)?.get_min()
    }

    /// Returns the lowest entry of all. Reads one of each holder.
    pub(crate) fn lowest(&self) -> Option<&K> {
        self.by_holder.values().filter_map(OrdSet::get_min).min()
    }

    pub(crate) fn insert(&mut self, holder: &str, entry: K) {
        self.change(holder, |entries| drop(entries.insert(entry)));
    }

    pub(crate) fn remove(&mut self, holder: &str, entry: &K) {
        self.change(holder, |entries| drop(entries.remove(entry)));
    }

    fn change(&mut self, holder: &str, change: impl FnOnce(&mut OrdSet<K>)) {
        let holder =
            self.by_holder.get_key_value(holder).map_or_else(|| holder.into(), |(known, _)| known.clone());
        let entries = self.by_holder.entry(holder.clone()).or_default();
        let before = entries.len();
        change(entries);
        let after = entries.len();
        self.len = self.len + after - before;
        self.by_size.remove(&(before, holder.clone()));
        match after {
            0 => drop(self.by_holder.remove(&holder)),
            _ => drop(self.by_size.insert((after, holder))),
        }
    }
}
