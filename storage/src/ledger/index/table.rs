//! A sorted table of indexed rows, in memory or in a file. It has blocks of rows, and a directory that finds
//! the right block.
//!
//! The directory stays in memory. It answers most searches for an absent schedule without reading a block.
//!
//! In a block, each row is stored as its difference from the previous row, in varints.
//!
//! ```text
//!   row = uid, scheduled time, run, log index, number in the entry, offset of the record
//! ```
//! Keys are sorted, so most differences are small: a row takes 8 to 12 bytes instead of 48. Each block starts
//! at zero, so it can be decoded alone.

use std::{
    fs::File,
    io::{self, Write},
    ops::Range,
    os::unix::fs::FileExt,
};

use serde::{Deserialize, Serialize};

use super::{Item, Order, Query};
use crate::{
    ledger::{
        key::{Bounds, Key, SPACES, space},
        position::Position,
    },
    platform, varint,
};

/// A block ends with the row that reaches this size: about 400 rows.
const BLOCK_BYTES: usize = 4 << 10;
/// The number of blocks that are read ahead. Most schedules have fewer in a segment.
const PREFETCHED: usize = 2;

/// The bits per uid in a [`Filter`]. About 3% of the absent uids are not recognized.
const FILTER_BITS: usize = 10;
/// The number of bits that are set for each uid, all in one word.
const FILTER_PROBES: u32 = 4;

/// Makes [`decode_block`] return every row.
const WHOLE: (u64, i64) = (u64::MAX, i64::MAX);

/// The metadata of a table, which is read without its blocks.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Directory {
    blocks: Vec<Block>,
    /// The size of all blocks together, in bytes.
    bytes: u32,
    /// The bounds of each space.
    bounds: [Bounds; SPACES],
    uids: Filter,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Block {
    /// The uid of the first row.
    uid: u64,
    /// The scheduled time of the first row.
    scheduled_at: i64,
    start: u32,
    crc: u32,
}

#[derive(Debug)]
pub(crate) struct Table {
    directory: Directory,
    blocks: Blocks,
}

#[derive(Debug)]
enum Blocks {
    Memory(Vec<u8>),
    File(File),
}

impl Directory {
    /// Returns the size of all blocks together, in bytes.
    pub(crate) fn bytes(&self) -> u32 {
        self.bytes
    }

    /// Returns the blocks that can contain a match.
    fn candidates(&self, query: &Query) -> Range<usize> {
        let (low, high) = (query.lowest(), query.highest());
        let bounds = &self.bounds[space(low.0)];
        if low.0 == high.0
            && (bounds.lowest > high.1 || bounds.highest < low.1 || !self.uids.may_contain(low.0))
        {
            return 0..0;
        }
        let from =
            self.blocks.partition_point(|block| (block.uid, block.scheduled_at) < low).saturating_sub(1);
        let to = self.blocks.partition_point(|block| (block.uid, block.scheduled_at) <= high);
        from..to
    }

    fn range_of(&self, block: usize) -> Range<u32> {
        self.blocks[block].start..self.blocks.get(block + 1).map_or(self.bytes, |next| next.start)
    }
}

impl Table {
    /// Returns a table in memory with these sorted rows.
    pub(crate) fn in_memory(items: &[Item]) -> Self {
        let mut builder = TableBuilder::new(Vec::new());
        let written = items.iter().try_for_each(|item| builder.push(item)).and_then(|()| builder.finish());
        let (mut blocks, directory) = written.expect("writing to a vector cannot fail");
        blocks.shrink_to_fit();
        Self { directory, blocks: Blocks::Memory(blocks) }
    }

    /// Returns a table whose blocks are at the start of `file`.
    pub(crate) fn in_file(file: File, directory: Directory) -> Self {
        Self { directory, blocks: Blocks::File(file) }
    }

    /// Lets the system read the first blocks of a search from the disk, without waiting for them.
    pub(crate) fn prefetch(&self, query: &Query) {
        let Blocks::File(file) = &self.blocks else { return };
        let blocks = self.directory.candidates(query).map(|block| self.directory.range_of(block));
        let prefetch = |block: Range<u32>| platform::prefetch(file, block.start, block.len());
        match query.order {
            Order::Ascending => blocks.take(PREFETCHED).for_each(prefetch),
            Order::Descending => blocks.rev().take(PREFETCHED).for_each(prefetch),
        }
    }

    /// Adds up to `limit` matches to `found`, in the order of the search. Fails if a block cannot be read or is
    /// damaged. `found` may then contain a part of the matches.
    pub(crate) fn search(&self, query: &Query, found: &mut Vec<Item>) -> io::Result<()> {
        let candidates = self.directory.candidates(query);
        let enough = found.len().saturating_add(query.limit);
        let mut items = Vec::new();
        let mut search_block = |block| {
            if found.len() < enough {
                items.clear();
                self.read(block, query.highest(), &mut items)?;
                query.select(&items, found);
                found.truncate(enough);
            }
            Ok(())
        };
        match query.order {
            Order::Ascending => candidates.into_iter().try_for_each(&mut search_block),
            Order::Descending => candidates.into_iter().rev().try_for_each(&mut search_block),
        }
    }

    /// Returns every row of a table in memory.
    pub(crate) fn items(&self) -> impl Iterator<Item = Item> + '_ {
        (0..self.directory.blocks.len()).flat_map(|block| {
            let mut items = Vec::new();
            self.read(block, WHOLE, &mut items).expect("a block in memory is intact");
            items
        })
    }

    /// Adds the rows of a block up to this uid and scheduled time, and at most one more.
    fn read(&self, block: usize, highest: (u64, i64), items: &mut Vec<Item>) -> io::Result<()> {
        let range = self.directory.range_of(block);
        let decoded = match &self.blocks {
            Blocks::Memory(bytes) => {
                decode_block(&bytes[range.start as usize..range.end as usize], highest, items)
            }
            Blocks::File(file) => {
                let mut bytes = vec![0; range.len()];
                file.read_exact_at(&mut bytes, range.start.into())?;
                let is_whole = crc32c::crc32c(&bytes) == self.directory.blocks[block].crc;
                is_whole.then(|| decode_block(&bytes, highest, items)).flatten()
            }
        };
        decoded.ok_or_else(|| io::Error::new(io::ErrorKind::InvalidData, format!("block {block} is damaged")))
    }
}

/// Writes the blocks of a table and collects its directory.
pub(crate) struct TableBuilder<W> {
    out: W,
    block: Vec<u8>,
    last: Item,
    blocks: Vec<Block>,
    bytes: u32,
    bounds: [Bounds; SPACES],
    uids: Vec<u64>,
}

impl<W: Write> TableBuilder<W> {
    pub(crate) fn new(out: W) -> Self {
        Self {
            out,
            block: Vec::with_capacity(BLOCK_BYTES + 64),
            last: Item::default(),
            blocks: Vec::new(),
            bytes: 0,
            bounds: [Bounds::EMPTY; SPACES],
            uids: Vec::new(),
        }
    }

    /// Adds a row, which must not sort before the last one.
    pub(crate) fn push(&mut self, item: &Item) -> io::Result<()> {
        let key = &item.key;
        if self.block.len() >= BLOCK_BYTES {
            self.end_block()?;
        }
        if self.block.is_empty() {
            self.blocks.push(Block {
                uid: key.uid,
                scheduled_at: key.scheduled_at,
                start: self.bytes,
                crc: 0,
            });
            self.last = Item::default();
        }
        if self.uids.last() != Some(&key.uid) {
            self.uids.push(key.uid);
        }
        self.bounds[space(key.uid)].include(key.scheduled_at);
        put_item(&mut self.block, &self.last, item);
        self.last = *item;
        Ok(())
    }

    /// Writes the last block.
    pub(crate) fn finish(mut self) -> io::Result<(W, Directory)> {
        self.end_block()?;
        let Self { out, blocks, bytes, bounds, uids, .. } = self;
        Ok((out, Directory { blocks, bytes, bounds, uids: Filter::from_uids(&uids) }))
    }

    fn end_block(&mut self) -> io::Result<()> {
        if let Some(block) = self.blocks.last_mut().filter(|_| !self.block.is_empty()) {
            block.crc = crc32c::crc32c(&self.block);
            self.out.write_all(&self.block)?;
            self.bytes += u32::try_from(self.block.len()).expect("a block has some kilobytes");
            self.block.clear();
        }
        Ok(())
    }
}

/// A Bloom filter for the uids of a table. A search for a schedule skips most tables without rows of it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Filter(Vec<u64>);

impl Filter {
    /// Returns a filter that contains these uids.
    fn from_uids(uids: &[u64]) -> Self {
        let mut words = vec![0; (uids.len() * FILTER_BITS).div_ceil(64)];
        for uid in uids {
            let (word, mask) = word_and_mask(*uid, words.len());
            words[word] |= mask;
        }
        Self(words)
    }

    /// Returns false only if the filter does not contain the uid.
    fn may_contain(&self, uid: u64) -> bool {
        if self.0.is_empty() {
            return false;
        }
        let (word, mask) = word_and_mask(uid, self.0.len());
        self.0[word] & mask == mask
    }
}

/// Returns the word of a uid, and its bits in that word.
fn word_and_mask(uid: u64, words: usize) -> (usize, u64) {
    // The finalizer of SplitMix64: every bit of the uid changes half of the hash.
    let mut hash = uid.wrapping_add(0x9e37_79b9_7f4a_7c15);
    hash = (hash ^ hash >> 30).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    hash = (hash ^ hash >> 27).wrapping_mul(0x94d0_49bb_1331_11eb);
    hash ^= hash >> 31;
    let mask = (0..FILTER_PROBES).fold(0, |mask, probe| mask | 1 << (hash >> (6 * probe) & 63));
    ((hash >> 32) as usize % words, mask)
}

/// Appends `item`. `before` is the previous item and must not be greater.
fn put_item(out: &mut Vec<u8>, before: &Item, item: &Item) {
    let (old, new) = (&before.key, &item.key);
    varint::put(out, new.uid - old.uid);
    varint::put(out, zigzag(new.scheduled_at.wrapping_sub(old.scheduled_at)));
    varint::put(out, new.run.into());
    varint::put(out, zigzag(new.position.index.wrapping_sub(old.position.index).cast_signed()));
    varint::put(out, new.position.n.into());
    varint::put(out, zigzag(i64::from(item.offset) - i64::from(before.offset)));
}

/// Decodes the rows of a block up to this uid and scheduled time, and the first row after them. Returns `None` if the
/// bytes are invalid.
fn decode_block(mut bytes: &[u8], highest: (u64, i64), items: &mut Vec<Item>) -> Option<()> {
    let mut last = Item::default();
    while !bytes.is_empty() {
        last = take_item(&mut bytes, &last)?;
        items.push(last);
        if (last.key.uid, last.key.scheduled_at) > highest {
            break;
        }
    }
    Some(())
}

fn take_item(bytes: &mut &[u8], before: &Item) -> Option<Item> {
    let old = &before.key;
    let uid = old.uid.checked_add(varint::take(bytes)?)?;
    let scheduled_at = old.scheduled_at.wrapping_add(unzigzag(varint::take(bytes)?));
    let run = varint::take(bytes)?.try_into().ok()?;
    let index = old.position.index.wrapping_add(unzigzag(varint::take(bytes)?).cast_unsigned());
    let n = varint::take(bytes)?.try_into().ok()?;
    let offset = u32::try_from(i64::from(before.offset).checked_add(unzigzag(varint::take(bytes)?))?).ok()?;
    Some(Item { key: Key { uid, scheduled_at, run, position: Position::new(index, n) }, offset })
}

/// Maps small numbers of either sign to small unsigned numbers.
fn zigzag(number: i64) -> u64 {
    (number << 1 ^ number >> 63).cast_unsigned()
}

fn unzigzag(number: u64) -> i64 {
    (number >> 1).cast_signed() ^ -(number & 1).cast_signed()
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn the_filter_contains_every_uid_and_few_absent_ones() {
        let uids: Vec<u64> = (0..10_000).map(|n| n * 64).collect();
        let filter = Filter::from_uids(&uids);
        assert!(uids.iter().all(|uid| filter.may_contain(*uid)));
        let wrong = uids.iter().filter(|uid| filter.may_contain(**uid + 1)).count();
        assert!(wrong < 500, "{wrong} of 10,000 absent uids");
        assert!(!Filter::from_uids(&[]).may_contain(0));
    }

    fn item() -> impl Strategy<Value = Item> {
        let scheduled_at = prop_oneof![any::<i64>(), -2..3_i64];
        (any::<u64>(), scheduled_at, any::<u32>(), any::<u64>(), any::<u32>(), any::<u32>()).prop_map(
            |(uid, scheduled_at, run, index, n, offset)| Item {
                key: Key { uid, scheduled_at, run, position: Position::new(index, n) },
                offset,
            },
        )
    }

    proptest! {
        #[test]
        fn sorted_rows_read_back(mut items in proptest::collection::vec(item(), 0..50)) {
            items.sort_unstable();
            let (mut bytes, mut last) = (Vec::new(), Item::default());
            for item in &items {
                put_item(&mut bytes, &last, item);
                last = *item;
            }
            let mut read = Vec::new();
            prop_assert_eq!(decode_block(&bytes, WHOLE, &mut read), Some(()));
            prop_assert_eq!(&read, &items);
            for highest in items.iter().map(|item| (item.key.uid, item.key.scheduled_at)) {
                read.clear();
                prop_assert_eq!(decode_block(&bytes, highest, &mut read), Some(()));
                prop_assert!(items.starts_with(&read));
                let rest = &items[read.len()..];
                prop_assert!(rest.iter().all(|item| (item.key.uid, item.key.scheduled_at) > highest));
            }
        }

        #[test]
        fn any_bytes_are_decoded_or_refused_without_a_panic(bytes: Vec<u8>) {
            let _decoded = decode_block(&bytes, WHOLE, &mut Vec::new());
        }
    }
}
