//! Fair sharing of a bounded table, so that a namespace which fills it does not crowd out the others.
//!
//! Each entry belongs to a *tenant*: its namespace, or the prefix of its name (see [`tenant_of`]).
//!
//! | a full table | rule |
//! |---|---|
//! | of history evicts an entry | the oldest one of the largest tenant |
//! | of settings or of work rejects one | from a tenant that has as many entries as are free: see [`TableQuota`] |
//!
//! Format versions 4 and 5 have no fair sharing. They evict the oldest entry of all, and reject every tenant alike.

use std::ops::Deref;
use std::sync::Arc;

use imbl::{OrdMap, OrdSet};
use smol_str::SmolStr;

use crate::primitives::format::Since;

/// The tenant of names that have no namespace as their prefix. Only users of all namespaces can create them.
pub const ADMIN: &str = "";

/// Returns the tenant of a name: `shop` for `shop.db`. The namespaces `shop` and `shop.eu` are one tenant, because
/// `shop` can create the names of both.
pub fn tenant_of(name: &str) -> &str {
    name.split_once('.').map_or(ADMIN, |(prefix, _)| prefix)
}

/// The quota rule of a table that namespaces share.
///
/// With fair sharing, a table can hold twice its nominal size, and a tenant can add an entry while it has fewer than
/// are free. So a single tenant gets the whole size, and always leaves as much to the others as it uses. This is the
/// dynamic threshold of Choudhury and Hahne (1998). The admin can always have a tenth of the size.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct TableQuota {
    /// The maximum number of entries of one tenant, or of all tenants without fair sharing.
    pub size: usize,
    /// Whether fair sharing applies. It does not in format versions 4 and 5.
    pub has_shares: bool,
}

impl TableQuota {
    /// Rejects and evicts nothing.
    pub(crate) const UNLIMITED: Self = Self { size: usize::MAX, has_shares: false };

    /// Returns true if a tenant with `held` of `len` entries can add one.
    pub(crate) fn admits(self, tenant: &str, held: usize, len: usize) -> bool {
        match self.has_shares {
            true => held + len < 2 * self.size || tenant == ADMIN && held < self.reserved_for_admin(),
            false => len < self.size,
        }
    }

    /// Returns the most entries that all tenants can add together.
    pub const fn most(self) -> usize {
        if self.has_shares { 2 * self.size + self.reserved_for_admin() } else { self.size }
    }

    const fn reserved_for_admin(self) -> usize {
        self.size.div_ceil(10)
    }

    /// Returns the message for a rejected tenant that has `held` entries. `what` names the entries, in the plural.
    pub(crate) fn refusal(self, tenant: &str, held: usize, what: &str) -> Box<str> {
        match tenant {
            _ if !self.has_shares => format!("more than {} {what}", self.size),
            _ if held == 0 => format!("other namespaces have filled the table of {what}; ask an admin"),
            ADMIN => format!("{held} {what} have no prefix of a namespace, which is their share; remove one"),
            _ => format!("{held} {what} belong to {tenant}, which is its share; remove one"),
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
    /// Checks that the tenant of a new name is within its quota.
    pub(crate) fn check_capacity(&self, name: &str, quota: TableQuota, what: &str) -> Result<(), Box<str>> {
        let tenant = tenant_of(name);
        match self.shares.admits(tenant, quota) {
            true => Ok(()),
            false => Err(quota.refusal(tenant, self.shares.held_by(tenant), what)),
        }
    }

    pub(crate) const fn shares(&self) -> &Shares<Arc<str>> {
        &self.shares
    }

    pub(crate) fn insert(&mut self, name: Arc<str>, value: Arc<T>) {
        if !self.entries.contains_key(&name) {
            self.shares.insert(tenant_of(&name), name.clone());
        }
        self.entries.insert(name, value);
    }

    pub(crate) fn remove(&mut self, name: &str) -> Option<Arc<T>> {
        let (name, value) = self.entries.remove_with_key(name)?;
        self.shares.remove(tenant_of(&name), &name);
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

/// The usage of a table: the entries of each tenant. A tenant's lowest entry is evicted first.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Shares<K: Ord + Clone> {
    by_tenant: OrdMap<Arc<str>, OrdSet<K>>,
    by_size: OrdSet<(usize, Arc<str>)>,
    len: usize,
}

impl<K: Ord + Clone> Default for Shares<K> {
    fn default() -> Self {
        Self { by_tenant: OrdMap::new(), by_size: OrdSet::new(), len: 0 }
    }
}

impl<K: Ord + Clone> Shares<K> {
    /// Returns the number of all entries.
    pub(crate) const fn len(&self) -> usize {
        self.len
    }

    pub(crate) fn held_by(&self, tenant: &str) -> usize {
        self.by_tenant.get(tenant).map_or(0, OrdSet::len)
    }

    /// Returns true if a tenant can add an entry.
    pub(crate) fn admits(&self, tenant: &str, quota: TableQuota) -> bool {
        quota.admits(tenant, self.held_by(tenant), self.len)
    }

    /// Returns the tenant with the most entries, and their number.
    pub(crate) fn largest(&self) -> Option<(Arc<str>, usize)> {
        self.by_size.get_max().map(|(held, tenant)| (tenant.clone(), *held))
    }

    /// Returns the lowest entry of the largest tenant.
    pub(crate) fn next_to_evict(&self) -> Option<&K> {
        self.by_tenant.get(&self.by_size.get_max()?.1)?.get_min()
    }

    /// Returns the lowest entry of all. Reads one entry of each tenant.
    pub(crate) fn lowest(&self) -> Option<&K> {
        self.by_tenant.values().filter_map(OrdSet::get_min).min()
    }

    pub(crate) fn insert(&mut self, tenant: &str, entry: K) {
        self.change(tenant, |entries| drop(entries.insert(entry)));
    }

    pub(crate) fn remove(&mut self, tenant: &str, entry: &K) {
        self.change(tenant, |entries| drop(entries.remove(entry)));
    }

    fn change(&mut self, tenant: &str, change: impl FnOnce(&mut OrdSet<K>)) {
        let tenant =
            self.by_tenant.get_key_value(tenant).map_or_else(|| tenant.into(), |(known, _)| known.clone());
        let entries = self.by_tenant.entry(tenant.clone()).or_default();
        let before = entries.len();
        change(entries);
        let after = entries.len();
        self.len = self.len + after - before;
        self.by_size.remove(&(before, tenant.clone()));
        match after {
            0 => drop(self.by_tenant.remove(&tenant)),
            _ => drop(self.by_size.insert((after, tenant))),
        }
    }
}

/// The tenant of an entry, as a snapshot stores it. Before format version 6, all entries have the same one.
pub(crate) type StoredTenant = Since<6, SmolStr>;

/// An entry that can be found by a key.
pub(crate) trait Keyed {
    type Key: Ord + Copy + std::fmt::Debug;

    fn key(&self) -> Self::Key;
}

/// A bounded history, in insertion order. When it is full, the oldest entry of the largest tenant is evicted.
#[derive(Debug, Clone)]
pub(crate) struct Recent<T: Keyed> {
    /// The numbers only give the order. They differ after a restart.
    entries: OrdMap<u64, (T, StoredTenant)>,
    by_key: OrdSet<(T::Key, u64)>,
    pub(crate) shares: Shares<u64>,
    /// How many entries were evicted, from format version 6 on.
    pub(crate) dropped: u64,
}

impl<T: Keyed + Clone> Recent<T> {
    /// Restores what [`Recent::iter`] has returned.
    pub(crate) fn restore(entries: impl IntoIterator<Item = (T, StoredTenant)>, dropped: u64) -> Self {
        let mut table = Self { dropped, ..Self::default() };
        entries.into_iter().for_each(|(entry, tenant)| table.push(entry, tenant));
        table
    }

    pub(crate) fn len(&self) -> usize {
        self.entries.len()
    }

    /// Returns the entries, the oldest first.
    pub(crate) fn iter(&self) -> impl Iterator<Item = &(T, StoredTenant)> {
        self.entries.values()
    }

    pub(crate) fn get(&self, key: T::Key) -> Option<&T> {
        Some(&self.entries[&self.number_of(key)?].0)
    }

    /// The caller must not change the key.
    pub(crate) fn get_mut(&mut self, key: T::Key) -> Option<&mut T> {
        let number = self.number_of(key)?;
        Some(&mut self.entries.get_mut(&number)?.0)
    }

    /// Returns the entry with this key or the next higher one.
    pub(crate) fn first_from(&self, key: T::Key) -> Option<&T> {
        Some(&self.entries[&self.by_key.get_next(&(key, 0))?.1].0)
    }

    /// Adds an entry, and returns the one that was evicted for it.
    pub(crate) fn insert(&mut self, entry: T, tenant: &str, quota: TableQuota) -> Option<T> {
        let mut evicted = None;
        if let Some(oldest) = self.shares.next_to_evict().copied().filter(|_| self.len() >= quota.size) {
            evicted = self.take(oldest);
            self.dropped += u64::from(quota.has_shares);
        }
        self.push(entry, Since(if quota.has_shares { tenant.into() } else { SmolStr::default() }));
        evicted
    }

    pub(crate) fn remove(&mut self, key: T::Key) -> Option<T> {
        self.take(self.number_of(key)?)
    }

    fn number_of(&self, key: T::Key) -> Option<u64> {
        self.by_key.get_next(&(key, 0)).filter(|(other, _)| *other == key).map(|(_, number)| *number)
    }

    fn push(&mut self, entry: T, tenant: StoredTenant) {
        let number = self.entries.get_max().map_or(0, |(last, _)| last + 1);
        self.by_key.insert((entry.key(), number));
        self.shares.insert(&tenant.0, number);
        self.entries.insert(number, (entry, tenant));
    }

    fn take(&mut self, number: u64) -> Option<T> {
        let (entry, tenant) = self.entries.remove(&number)?;
        self.by_key.remove(&(entry.key(), number));
        self.shares.remove(&tenant.0, &number);
        Some(entry)
    }
}

impl<T: Keyed> Default for Recent<T> {
    fn default() -> Self {
        Self { entries: OrdMap::new(), by_key: OrdSet::new(), shares: Shares::default(), dropped: 0 }
    }
}

impl<T: Keyed + Clone + PartialEq> PartialEq for Recent<T> {
    fn eq(&self, other: &Self) -> bool {
        self.dropped == other.dropped && self.iter().eq(other.iter())
    }
}

impl<T: Keyed + Clone + Eq> Eq for Recent<T> {}

#[cfg(test)]
mod tests {
    use super::*;

    /// Lets each tenant fill its quota, one after the other.
    fn greedy(holders: &[&str], quota: TableQuota) -> Vec<usize> {
        let mut shares = Shares::default();
        for tenant in holders {
            while shares.admits(tenant, quota) {
                shares.insert(tenant, shares.len());
            }
        }
        assert!(shares.len() <= quota.most());
        holders.iter().map(|tenant| shares.held_by(tenant)).collect()
    }

    #[test]
    fn a_holder_alone_gets_the_whole_size_and_leaves_room_to_others() {
        let quota = TableQuota { size: 100, has_shares: true };
        assert_eq!(greedy(&[ADMIN], quota), [100]);
        assert_eq!(greedy(&["a", "b", "c"], quota), [100, 50, 25]);
        assert_eq!(greedy(&["a", "b", ADMIN], TableQuota { has_shares: false, ..quota }), [100, 0, 0]);
    }

    #[test]
    fn the_admin_has_room_after_any_number_of_holders() {
        let holders = ["a", "b", "c", "d", "e", "f", "g", ADMIN];
        assert_eq!(greedy(&holders, TableQuota { size: 20, has_shares: true }), [20, 10, 5, 3, 1, 1, 0, 2]);
    }

    impl Keyed for &'static str {
        type Key = Self;

        fn key(&self) -> Self {
            self
        }
    }

    fn after_a_flood(has_shares: bool) -> Recent<&'static str> {
        let mut table = Recent::default();
        for entry in ["a1", "b1", "b2", "b3", "b4"] {
            table.insert(entry, &entry[..1], TableQuota { size: 3, has_shares });
        }
        table
    }

    fn entries(table: &Recent<&'static str>) -> Vec<&'static str> {
        table.iter().map(|(entry, _)| *entry).collect()
    }

    #[test]
    fn a_flood_of_one_holder_drops_only_its_own_entries() {
        let mut table = after_a_flood(true);
        assert_eq!((entries(&table), table.dropped), (vec!["a1", "b3", "b4"], 2));
        assert_eq!((table.remove("b3"), table.get("b3"), table.get("a1")), (Some("b3"), None, Some(&"a1")));
        assert!(Recent::restore(table.iter().cloned(), table.dropped) == table);
    }

    #[test]
    fn without_shares_the_oldest_of_all_is_dropped() {
        assert_eq!(entries(&after_a_flood(false)), ["b2", "b3", "b4"]);
    }
}
