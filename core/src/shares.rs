//! How namespaces share a bounded table, so that one that fills it costs the others nothing.
//!
//! | a full table | rule |
//! |---|---|
//! | of history drops an entry | the oldest one of the largest holder |
//! | of settings or of work refuses one | to a holder that has as many entries as are free: see [`Room`] |
//!
//! Format versions 4 and 5 have no shares. They drop the oldest entry of all, and refuse everybody.

mod recent;

use std::ops::Deref;
use std::sync::Arc;

use imbl::{OrdMap, OrdSet};

pub(crate) use recent::{Holder, Keyed, Recent};

/// The holder of the names without the prefix of a namespace. Only users of all namespaces can create them.
pub const ADMIN: &str = "";

/// Returns the holder of a name such as `shop.db`. `shop` and `shop.eu` are one, because `shop` can create names of both.
pub fn holder_of(name: &str) -> &str {
    name.split_once('.').map_or(ADMIN, |(prefix, _)| prefix)
}

/// The size of a table, and whether it has shares.
///
/// A table with shares has places for twice its size, and a holder can add an entry while it has fewer than are free. So
/// a holder alone gets the whole size, and each one leaves as much to the others as it has. This is the dynamic threshold
/// of Choudhury and Hahne (1998). The admin can always have a tenth of the size.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Room {
    /// The most entries of one holder, or of all if the table has no shares.
    pub size: usize,
    /// False in format versions 4 and 5.
    pub has_shares: bool,
}

impl Room {
    /// Refuses and drops nothing.
    pub(crate) const UNLIMITED: Self = Self { size: usize::MAX, has_shares: false };

    /// Returns true if a holder with `held` of `len` entries can add one.
    pub(crate) fn admits(self, holder: &str, held: usize, len: usize) -> bool {
        match self.has_shares {
            true => held + len < 2 * self.size || holder == ADMIN && held < self.of_admin(),
            false => len < self.size,
        }
    }

    /// Returns the most entries that all holders can add together.
    pub const fn most(self) -> usize {
        if self.has_shares { 2 * self.size + self.of_admin() } else { self.size }
    }

    const fn of_admin(self) -> usize {
        self.size.div_ceil(10)
    }

    /// Returns why a holder with `held` entries was refused. `what` is the plural of the entries.
    pub(crate) fn refusal(self, holder: &str, held: usize, what: &str) -> Box<str> {
        match holder {
            _ if !self.has_shares => format!("more than {} {what}", self.size),
            _ if held == 0 => format!("other namespaces have filled the table of {what}; ask an admin"),
            ADMIN => format!("{held} {what} have no prefix of a namespace, which is their share; remove one"),
            _ => format!("{held} {what} belong to {holder}, which is its share; remove one"),
        }
        .into()
    }
}

/// A table of settings by name, such as calendars. It reads like a map.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Named<T> {
    entries: OrdMap<Arc<str>, Arc<T>>,
    shares: Shares<Arc<str>>,
}

impl<T> Named<T> {
    /// Checks that a new name has room.
    pub(crate) fn check_room(&self, name: &str, room: Room, what: &str) -> Result<(), Box<str>> {
        let holder = holder_of(name);
        match self.shares.admits(holder, room) {
            true => Ok(()),
            false => Err(room.refusal(holder, self.shares.held_by(holder), what)),
        }
    }

    pub(crate) const fn shares(&self) -> &Shares<Arc<str>> {
        &self.shares
    }

    pub(crate) fn insert(&mut self, name: Arc<str>, value: Arc<T>) {
        if !self.entries.contains_key(&name) {
            self.shares.insert(holder_of(&name), name.clone());
        }
        self.entries.insert(name, value);
    }

    pub(crate) fn remove(&mut self, name: &str) -> Option<Arc<T>> {
        let (name, value) = self.entries.remove_with_key(name)?;
        self.shares.remove(holder_of(&name), &name);
        Some(value)
    }
}

// The derived forms would demand these traits of `T`.
impl<T> Clone for Named<T> {
    fn clone(&self) -> Self {
        Self { entries: self.entries.clone(), shares: self.shares.clone() }
    }
}

impl<T> Default for Named<T> {
    fn default() -> Self {
        Self { entries: OrdMap::new(), shares: Shares::default() }
    }
}

impl<T> Deref for Named<T> {
    type Target = OrdMap<Arc<str>, Arc<T>>;

    fn deref(&self) -> &Self::Target {
        &self.entries
    }
}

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

    pub(crate) fn held_by(&self, holder: &str) -> usize {
        self.by_holder.get(holder).map_or(0, OrdSet::len)
    }

    /// Returns true if a holder can add an entry.
    pub(crate) fn admits(&self, holder: &str, room: Room) -> bool {
        room.admits(holder, self.held_by(holder), self.len)
    }

    /// Returns the holder with the most entries, and their number.
    pub(crate) fn largest(&self) -> Option<(Arc<str>, usize)> {
        self.by_size.get_max().map(|(held, holder)| (holder.clone(), *held))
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

#[cfg(test)]
mod tests {
    use super::*;

    /// Lets each holder in turn take all that it can.
    fn greedy(holders: &[&str], room: Room) -> Vec<usize> {
        let mut shares = Shares::default();
        for holder in holders {
            while shares.admits(holder, room) {
                shares.insert(holder, shares.len());
            }
        }
        assert!(shares.len() <= room.most());
        holders.iter().map(|holder| shares.held_by(holder)).collect()
    }

    #[test]
    fn a_holder_alone_gets_the_whole_size_and_leaves_room_to_others() {
        let room = Room { size: 100, has_shares: true };
        assert_eq!(greedy(&[ADMIN], room), [100]);
        assert_eq!(greedy(&["a", "b", "c"], room), [100, 50, 25]);
        assert_eq!(greedy(&["a", "b", ADMIN], Room { has_shares: false, ..room }), [100, 0, 0]);
    }

    #[test]
    fn the_admin_has_room_after_any_number_of_holders() {
        let holders = ["a", "b", "c", "d", "e", "f", "g", ADMIN];
        assert_eq!(greedy(&holders, Room { size: 20, has_shares: true }), [20, 10, 5, 3, 1, 1, 0, 2]);
    }
}
