//! An ordered map of byte strings that is as small in memory as it is on disk.
//!
//! ```text
//!   lower bound of a page ──▶ page = record+          record = [key length u16][value length u32][key][value]
//! ```
//! Pages never change: a write replaces one. So a clone is shallow, like that of the other maps of the state. A
//! snapshot has the pages as they are, and loading it allocates once for each page.

use std::cmp::Ordering;
use std::fmt;
use std::ops::Bound::{Excluded, Included, Unbounded};
use std::sync::Arc;

use imbl::OrdMap;
use serde::de::{self, DeserializeSeed, SeqAccess, Visitor};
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
        pages.flat_map(move |(index, (_, page))| Records(&page[if index == 0 { skipped } else { 0 }..]))
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = (&[u8], &[u8])> {
        self.pages.values().flat_map(|page| Records(page))
    }

    /// Returns the bytes of all records, in parts. Equal maps have the same bytes, but can divide them differently.
    pub(crate) fn pages(&self) -> impl Iterator<Item = &[u8]> {
        self.pages.values().map(|page| &**page)
    }

    pub(crate) fn first(&self) -> Option<(&[u8], &[u8])> {
        Records(&self.pages.get_min()?.1).next()
    }

    /// Writes entries, and copies each page once for all of its keys.
    ///
    /// `new_value` gets the index of a key in `keys` and its current value. It is called in key order, and for equal
    /// keys in index order. `None` means no entry.
    pub(crate) fn update<V: AsRef<[u8]>>(
        &mut self,
        keys: &[impl AsRef<[u8]>],
        mut new_value: impl FnMut(usize, Option<&[u8]>) -> Option<V>,
    ) {
        let mut keys: Vec<(&[u8], usize)> = keys.iter().map(AsRef::as_ref).zip(0..).collect();
        keys.sort_unstable();
        let (mut keys, mut merged) = (keys.into_iter().peekable(), Vec::with_capacity(2 * PAGE));
        while let Some(&(first, _)) = keys.peek() {
            let (bound, page) = self.page_of(first).unwrap_or_default();
            let next_page = self.pages.range::<_, [u8]>((Excluded(first), Unbounded)).next();
            let (mut rest, mut last) = (&*page, None);
            // A key that occurs again needs the page with its first change.
            while let Some((key, index)) =
                keys.next_if(|(key, _)| last < Some(*key) && next_page.is_none_or(|(end, _)| *key < &**end))
            {
                let (before, old, after) = split_around(rest, key);
                merged.extend_from_slice(before);
                let value = new_value(index, Records(old).next().map(|(_, value)| value));
                self.len = self.len + usize::from(value.is_some()) - usize::from(!old.is_empty());
                value.into_iter().for_each(|value| push_record(&mut merged, key, value.as_ref()));
                (rest, last) = (after, Some(key));
            }
            merged.extend_from_slice(rest);
            self.bytes = self.bytes + merged.len() - page.len();
            self.store(bound, &merged);
            merged.clear();
        }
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

fn push_record(page: &mut Vec<u8>, key: &[u8], value: &[u8]) {
    page.extend(u16::try_from(key.len()).expect("a key of less than 64 KiB").to_le_bytes());
    page.extend(u32::try_from(value.len()).expect("a value of less than 4 GiB").to_le_bytes());
    page.extend_from_slice(key);
    page.extend_from_slice(value);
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
        deserializer.deserialize_seq(Pages { map: Self::default(), keeps: true })
    }
}

/// Decodes and checks a [`PackedMap`], with only one page in memory.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct SkimmedMap;

impl<'de> Deserialize<'de> for SkimmedMap {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_seq(Pages { map: PackedMap::default(), keeps: false }).map(|_| Self)
    }
}

/// Adds decoded pages to a map.
struct Pages {
    map: PackedMap,
    keeps: bool,
}

impl<'de> Visitor<'de> for Pages {
    type Value = PackedMap;

    fn expecting(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str("pages of ordered records")
    }

    fn visit_seq<A: SeqAccess<'de>>(mut self, mut pages: A) -> Result<PackedMap, A::Error> {
        while pages.next_element_seed(NextPage(&mut self.map))?.is_some() {
            // Only the last page is needed, to check that the next one is in order.
            if !self.keeps && self.map.pages.len() > 1 {
                self.map.pages = self.map.pages.skip(1);
            }
        }
        Ok(self.map)
    }
}

struct NextPage<'a>(&'a mut PackedMap);

impl<'de> DeserializeSeed<'de> for NextPage<'_> {
    type Value = ();

    fn deserialize<D: Deserializer<'de>>(self, deserializer: D) -> Result<(), D::Error> {
        deserializer.deserialize_bytes(self)
    }
}

impl Visitor<'_> for NextPage<'_> {
    type Value = ();

    fn expecting(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str("a page of ordered records")
    }

    fn visit_bytes<E: de::Error>(self, page: &[u8]) -> Result<(), E> {
        if self.0.push_page(page) {
            Ok(())
        } else {
            Err(E::invalid_value(de::Unexpected::Other("a damaged page"), &self))
        }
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

    fn value() -> impl Strategy<Value = Option<Vec<u8>>> {
        let length = prop_oneof![9 => 0..400_usize, 1 => 0..9_000_usize];
        prop::option::weighted(0.7, length.prop_map(|length| vec![length as u8; length]))
    }

    proptest! {
        #![proptest_config(ProptestConfig { cases: 64, rng_seed: prop::test_runner::RngSeed::Fixed(1), ..Default::default() })]

        #[test]
        fn it_behaves_like_a_btree_map_and_a_clone_stays_as_it_was(
            batches in prop::collection::vec(prop::collection::vec((key(), value()), 0..20), 0..40),
            from in key(),
        ) {
            let (mut map, mut model) = (PackedMap::default(), BTreeMap::new());
            for writes in batches {
                let (before, model_before) = (map.clone(), model.clone());
                let (keys, values): (Vec<_>, Vec<_>) = writes.iter().cloned().unzip();
                let mut replaced = vec![None; keys.len()];
                map.update(&keys, |index, old| {
                    replaced[index] = old.map(<[u8]>::to_vec);
                    values[index].as_ref()
                });
                for ((key, value), replaced) in writes.into_iter().zip(replaced) {
                    prop_assert_eq!(before.get(&key), model_before.get(&key).map(Vec::as_slice));
                    prop_assert_eq!(replaced, model.remove(&key));
                    model.extend(value.map(|value| (key, value)));
                }
                prop_assert!(keys.iter().all(|key| map.get(key) == model.get(key).map(Vec::as_slice)));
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
