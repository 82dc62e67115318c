//! The firings of one group of a queue, sorted by priority and then by when they can start.

use imbl::OrdSet;
use smol_str::SmolStr;

use super::{FIRST, LAST, MAX_SKIPPED, Served, SortKey};
use crate::model::firing::FiringId;
use crate::primitives::time::Timestamp;
use crate::state::due::round_robin::Line;

/// Firings in the order in which workers lease them: all of them, and those of each name.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct Order {
    all: OrdSet<SortKey>,
    by_name: OrdSet<(SmolStr, SortKey)>,
    /// Empty for workers, unless the order of the queue is `fair`.
    pub(super) line: Line,
}

impl Order {
    pub(super) fn len(&self) -> usize {
        self.all.len()
    }

    pub(super) fn insert<'a>(&mut self, sort_key: SortKey, names: impl Iterator<Item = &'a str>) {
        self.all.insert(sort_key);
        self.by_name.extend(names.map(|name| (SmolStr::from(name), sort_key)));
    }

    pub(super) fn remove<'a>(&mut self, sort_key: SortKey, names: impl Iterator<Item = &'a str>) {
        let removed = self.all.remove(&sort_key);
        debug_assert!(removed.is_some(), "{sort_key:?} is not in its order");
        names.for_each(|name| drop(self.by_name.remove(&(SmolStr::from(name), sort_key))));
    }

    /// Returns the first firing of each priority, the highest priority first.
    pub(super) fn priorities(&self) -> impl Iterator<Item = SortKey> {
        by_priority(|from| self.all.get_next(&from).copied())
    }

    /// Returns all served firings.
    pub(super) fn all(&self, served: Served<'_>) -> Vec<SortKey> {
        self.all.iter().copied().filter(|(_, _, id)| served.includes(*id)).collect()
    }

    /// Returns some served firings, among them the first of each priority. Unless `names` is empty, each served firing
    /// must have one of them, and no others are read.
    pub(super) fn firsts(&self, names: &[Box<str>], served: Served<'_>) -> Vec<SortKey> {
        if served.by_namespace && self.len() > MAX_SKIPPED && (names.is_empty() || self.len() <= names.len())
        {
            return self.namespaces().flat_map(|name| self.firsts_of(name.clone(), served)).collect();
        }
        if names.is_empty() || self.len() <= names.len() {
            return by_priority(|from| served.first(self.all.range(from..).copied())).collect();
        }
        names.iter().flat_map(|name| self.firsts_of(SmolStr::from(&**name), served)).collect()
    }

    /// Returns the first served firing of each priority that has a name.
    pub(super) fn firsts_of(&self, name: SmolStr, served: Served<'_>) -> impl Iterator<Item = SortKey> {
        by_priority(move |from| {
            let own = self.by_name.range((name.clone(), from)..).take_while(|(other, _)| *other == name);
            served.first(own.map(|(_, sort_key)| *sort_key))
        })
    }

    /// Returns the firings of any worker that are ready at `now`.
    pub(super) fn ready(&self, now: Timestamp) -> impl Iterator<Item = FiringId> {
        let ready = self.priorities().flat_map(move |first| {
            self.all.range(first..).take_while(move |(priority, at, _)| *priority == first.0 && *at <= now)
        });
        ready.map(|(_, _, id)| *id)
    }

    /// Returns the namespaces of its firings.
    fn namespaces(&self) -> impl Iterator<Item = &SmolStr> {
        let names = std::iter::successors(self.by_name.get_min(), |(name, _)| {
            // Skip the names of all schedules of a namespace: `0` follows `/`.
            let from = match name.split_once('/') {
                Some((namespace, _)) => (format!("{namespace}0").into(), FIRST),
                None => (name.clone(), LAST),
            };
            self.by_name.range(from..).next()
        });
        names.map(|(name, _)| name).filter(|name| !name.contains('/'))
    }

    /// Returns each name with its first firing.
    pub(super) fn names(&self) -> impl Iterator<Item = &(SmolStr, SortKey)> {
        std::iter::successors(self.by_name.get_min(), |(name, _)| {
            self.by_name.range((name.clone(), LAST)..).next()
        })
    }
}

/// Returns the first firing of each priority, the highest priority first.
fn by_priority(first_from: impl Fn(SortKey) -> Option<SortKey>) -> impl Iterator<Item = SortKey> {
    let mut next_class = Some(i8::MIN);
    std::iter::from_fn(move || {
        let sort_key = first_from((next_class?, FIRST.1, FIRST.2))?;
        next_class = sort_key.0.checked_add(1);
        Some(sort_key)
    })
}
