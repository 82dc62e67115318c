//! A bounded cache of parsed specs that evicts entries which have not been used recently.
//!
//! The cache size never changes a result.

use std::collections::BTreeMap;
use std::mem;

/// Caches parsed specs by their source, in two halves. Every use moves an entry to the newer half. When that is full,
/// the older half is dropped. So a hit is mostly a single search.
#[derive(Debug)]
pub(crate) struct LruCache<K, T> {
    /// The maximum number of entries in each half.
    half: usize,
    newer: BTreeMap<K, T>,
    older: BTreeMap<K, T>,
}

impl<K: Clone + Ord, T: Clone> LruCache<K, T> {
    /// Creates a cache for `capacity` specs, at least two.
    pub(crate) fn new(capacity: usize) -> Self {
        Self { half: (capacity / 2).max(1), newer: BTreeMap::new(), older: BTreeMap::new() }
    }

    /// Returns the cached parsed spec, or calls `parse` and caches the result. Errors are not cached.
    pub(crate) fn get<E>(&mut self, spec: &K, parse: impl FnOnce(&K) -> Result<T, E>) -> Result<T, E> {
        if let Some(parsed) = self.newer.get(spec) {
            return Ok(parsed.clone());
        }
        let (spec, parsed) = match self.older.remove_entry(spec) {
            Some(entry) => entry,
            None => (spec.clone(), parse(spec)?),
        };
        if self.newer.len() >= self.half {
            self.older = mem::take(&mut self.newer);
        }
        self.newer.insert(spec, parsed.clone());
        Ok(parsed)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Looks up a spec. Returns true if that called `parse`.
    fn is_parsed(cache: &mut LruCache<u8, u8>, spec: u8) -> bool {
        let mut parsed = false;
        let parse = |spec: &u8| {
            parsed = true;
            if *spec == 0 { Err(()) } else { Ok(*spec) }
        };
        assert_eq!(cache.get(&spec, parse), if spec == 0 { Err(()) } else { Ok(spec) });
        parsed
    }

    #[test]
    fn the_least_recently_used_entry_is_evicted_and_errors_are_not_cached() {
        let mut cache = LruCache::new(2);
        assert!(is_parsed(&mut cache, 1) && is_parsed(&mut cache, 2));
        assert!(is_parsed(&mut cache, 0) && is_parsed(&mut cache, 0));
        assert!(!is_parsed(&mut cache, 1));
        assert!(is_parsed(&mut cache, 3));
        assert!(!is_parsed(&mut cache, 1), "evicted the most recently used entry");
        assert!(is_parsed(&mut cache, 2));
    }
}
