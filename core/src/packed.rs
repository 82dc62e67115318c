//! An ordered map of byte strings that is as small in memory as it is on disk.
//!
//! ```text
//!   lower bound of a page ──▶ page = record+          record = [key length u16][value length u32][key][value]
//! ```
//! Pages never change: a write replaces one. So a clone is shallow, like that of the other maps of the state. A snapshot
//! has the pages as they are, and loading it allocates once for each page.

use std::cmp::Ordering;
use std::fmt;
use std::ops::Bound::{Included, Unbounded};
use std::sync::Arc;

use imbl::OrdMap;
use serde::de::{self, SeqAccess, Visitor};
use serde::ser::SerializeSeq;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

/// A page with more bytes is split, unless it has only one record.
const PAGE: usize = 4_096;
/// The bytes of a record before its key.
pub(crate) const RECORD_HEADER: usize = 6;

type Bytes = Arc<[u8]>;

/// An ordered map of byte strings. A key has less than 64 KiB.
#[derive(Clone, Default)]
pub(crate) struct PackedMap {
    /// No page is empty. Its keys are below the bound of the next one.
    pages: OrdMap<Bytes, Bytes>,
    len: usize,
    bytes: usize,
}

impl PackedMap {
    pub(crate) const fn len(&self) -> usize {
        self.len
    }

    /// Returns the size of all records.
    pub(crate) const fn bytes(&self) -> usize {
        self.bytes
    }

    pub(crate) fn get(&self, key: &[u8]) -> Option<&[u8]> {
        let (_, page) = self.pages.get_prev(key)?;
        Records(split_around(page, key).1).next().map(|(_, value)| value)
    }

    /// Returns the entries whose key is not below `from`.
    pub(crate) fn iter_from<'a>(
        &'a self,
        from: &[u8],
    ) -> impl Iterator<Item = (&'a [u8], &'a [u8])> + use<'a> {
        let (bound, skipped) = match self.pages.get_prev(from) {
            Some((bound, page)) => (Included(bound.clone()), split_around(page, from).0.len()),
            None => (Unbounded, 0),
        };
        let pages = self.pages.range::<_, Bytes>((bound, Unbounded)).enumerate();
        pages.flat_map(move |(place, (_, page))| Records(&page[if place == 0 { skipped } else { 0 }..]))
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = (&[u8], &[u8])> {
        self.pages.values().flat_map(|page| Records(page))
    }

    pub(crate) fn first(&self) -> Option<(&[u8], &[u8])> {
        Records(&self.pages.get_min()?.1).next()
    }

    /// Adds an entry, or replaces its value.
    pub(crate) fn insert(&mut self, key: &[u8], value: &[u8]) {
        let key_length = u16::try_from(key.len()).expect("a key of less than 64 KiB").to_le_bytes();
        let value_length = u32::try_from(value.len()).expect("a value of less than 4 GiB").to_le_bytes();
        let (bound, page) = self.page_of(key).unwrap_or_default();
        let (before, old, after) = split_around(&page, key);
        self.len += usize::from(old.is_empty());
        self.bytes = self.bytes + RECORD_HEADER + key.len() + value.len() - old.len();
        self.store(bound, &[before, &key_length, &value_length, key, value, after].concat());
    }

    /// Removes an entry. Returns `false` if there is none.
    pub(crate) fn remove(&mut self, key: &[u8]) -> bool {
        let Some((bound, page)) = self.page_of(key) else { return false };
        let (before, old, after) = split_around(&page, key);
        if old.is_empty() {
            return false;
        }
        self.len -= 1;
        self.bytes -= old.len();
        self.store(bound, &[before, after].concat());
        true
    }

    fn page_of(&self, key: &[u8]) -> Option<(Bytes, Bytes)> {
        self.pages.get_prev(key).map(|(bound, page)| (bound.clone(), page.clone()))
    }

    /// Replaces the page with this bound by as many pages as the records need.
    fn store(&mut self, bound: Bytes, records: &[u8]) {
        match middle_of(records).map(|middle| records.split_at(middle)) {
            Some((lower, upper)) => {
                self.store(bound, lower);
                self.store(first_key(upper).into(), upper);
            }
            None if records.is_empty() => drop(self.pages.remove(&bound)),
            None => drop(self.pages.insert(bound, records.into())),
        }
    }

    /// Appends a page of a snapshot. Returns `false` if it is not valid, or not in order.
    fn push_page(&mut self, page: &[u8]) -> bool {
        let last_page = self.pages.get_max().map(|(_, page)| page.clone());
        let mut last = last_page.as_deref().and_then(|page| Records(page).last()).map(|(key, _)| key);
        let mut records = Records(page);
        for (key, _) in records.by_ref() {
            if last.replace(key) >= Some(key) {
                return false;
            }
            self.len += 1;
        }
        self.bytes += page.len();
        self.pages.insert(first_key(page).into(), page.into());
        records.0.is_empty() && !page.is_empty()
    }
}

/// Reads the records of a page. Holds the bytes that are left.
struct Records<'a>(&'a [u8]);

impl<'a> Iterator for Records<'a> {
    type Item = (&'a [u8], &'a [u8]);

    fn next(&mut self) -> Option<Self::Item> {
        let (key_length, rest) = self.0.split_first_chunk()?;
        let (value_length, rest) = rest.split_first_chunk()?;
        let (key, rest) = rest.split_at_checked(u16::from_le_bytes(*key_length).into())?;
        let (value, rest) = rest.split_at_checked(u32::from_le_bytes(*value_length) as usize)?;
        self.0 = rest;
        Some((key, value))
    }
}

fn first_key(page: &[u8]) -> &[u8] {
    Records(page).next().map_or(&[], |(key, _)| key)
}

/// Returns the records before a key, its own record if it has one, and those after it.
fn split_around<'a>(page: &'a [u8], wanted: &[u8]) -> (&'a [u8], &'a [u8], &'a [u8]) {
    let mut records = Records(page);
    loop {
        let (before, rest) = page.split_at(page.len() - records.0.len());
        match records.next().map(|(key, _)| key.cmp(wanted)) {
            Some(Ordering::Less) => {}
            Some(Ordering::Equal) => return (before, &rest[..rest.len() - records.0.len()], records.0),
            Some(Ordering::Greater) | None => return (before, &[], rest),
        }
    }
}

/// Returns where to split a page that is too large: after the first record that reaches its middle, or before the last.
fn middle_of(page: &[u8]) -> Option<usize> {
    if page.len() <= PAGE {
        return None;
    }
    let (mut records, mut middle) = (Records(page), 0);
    while middle < page.len() / 2 && records.next().is_some() && !records.0.is_empty() {
        middle = page.len() - records.0.len();
    }
    (middle > 0).then_some(middle)
}

/// Compares the entries. Where pages end is not part of the value.
impl PartialEq for PackedMap {
    fn eq(&self, other: &Self) -> bool {
        self.len == other.len && self.iter().eq(other.iter())
    }
}

impl Eq for PackedMap {}

impl fmt::Debug for PackedMap {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.debug_map().entries(self.iter()).finish()
    }
}

impl Serialize for PackedMap {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        struct Page<'a>(&'a [u8]);

        impl Serialize for Page<'_> {
            fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
                serializer.serialize_bytes(self.0)
            }
        }

        let mut pages = serializer.serialize_seq(Some(self.pages.len()))?;
        self.pages.values().try_for_each(|page| pages.serialize_element(&Page(page)))?;
        pages.end()
    }
}

impl<'de> Deserialize<'de> for PackedMap {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_seq(Self::default())
    }
}

impl<'de> Visitor<'de> for PackedMap {
    type Value = Self;

    fn expecting(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str("pages of ordered records")
    }

    fn visit_seq<A: SeqAccess<'de>>(mut self, mut pages: A) -> Result<Self, A::Error> {
        while let Some(page) = pages.next_element::<&[u8]>()? {
            if !self.push_page(page) {
                return Err(de::Error::invalid_value(de::Unexpected::Other("a damaged page"), &self));
            }
        }
        Ok(self)
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use proptest::prelude::*;

    use super::*;

    fn key() -> impl Strategy<Value = Vec<u8>> {
        prop::collection::vec(0..6_u8, 0..4)
    }

    proptest! {
        #![proptest_config(ProptestConfig { cases: 64, rng_seed: prop::test_runner::RngSeed::Fixed(1), ..Default::default() })]

        #[test]
        fn it_behaves_like_a_btree_map_and_a_clone_stays_as_it_was(
            writes in prop::collection::vec((key(), prop::option::weighted(0.7, prop_oneof![9 => 0..400_usize, 1 => 0..9_000_usize])), 0..300),
            from in key(),
        ) {
            let (mut map, mut model) = (PackedMap::default(), BTreeMap::new());
            for (key, length) in writes {
                let (before, value_before) = (map.clone(), model.get(&key).cloned());
                match length.map(|length| vec![length as u8; length]) {
                    Some(value) => {
                        map.insert(&key, &value);
                        model.insert(key.clone(), value);
                    }
                    None => prop_assert_eq!(map.remove(&key), model.remove(&key).is_some()),
                }
                prop_assert_eq!(map.get(&key), model.get(&key).map(Vec::as_slice));
                prop_assert_eq!(before.get(&key), value_before.as_deref());
            }
            prop_assert!(map.iter_from(&from).eq(model.range(from.clone()..).map(|(key, value)| (&**key, &**value))));
            prop_assert_eq!(map.first(), model.first_key_value().map(|(key, value)| (&**key, &**value)));
            prop_assert!(map.pages.values().all(|page| page.len() <= PAGE || Records(page).count() == 1));

            let mut loaded = PackedMap::default();
            prop_assert!(map.pages.values().all(|page| loaded.push_page(page)));
            prop_assert_eq!((loaded.len(), loaded.bytes()), (model.len(), map.bytes()));
            prop_assert!(loaded == map);
        }
    }

    #[test]
    fn a_page_that_is_cut_empty_or_out_of_order_is_rejected() {
        let record = |key: u8| [1, 0, 0, 0, 0, 0, key];
        assert!(PackedMap::default().push_page(&[record(1), record(2)].concat()));
        for page in
            [&[][..], &record(1)[..6], &[record(2), record(1)].concat(), &[record(1), record(1)].concat()]
        {
            assert!(!PackedMap::default().push_page(page), "{page:?}");
        }
        let mut map = PackedMap::default();
        assert!(map.push_page(&record(2)) && !map.push_page(&record(1)));
    }
}
