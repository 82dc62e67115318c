//! A sorted table of indexed rows, in memory or in a file. It has blocks of rows, and a directory that finds
//! the right block.
//!
//! The directory stays in memory. It answers most searches for an absent schedule without reading a block.

use std::{
    fs::File,
    io::{self, Write},
    ops::Range,
    os::unix::fs::FileExt,
};

use serde::{Deserialize, Serialize};

use super::{
    block,
    filter::Filter,
    query::{Item, Order, Query},
};
use crate::{
    ledger::key::{Bounds, SPACES, space},
    platform,
};

/// A block ends with the row that reaches this size: about 400 rows.
const BLOCK_BYTES: usize = 4 << 10;
/// The number of blocks that are read ahead. Most schedules have fewer in a segment.
const PREFETCHED: usize = 2;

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
            self.read(block, block::WHOLE, &mut items).expect("a block in memory is intact");
            items
        })
    }

    /// Adds the rows of a block up to this uid and scheduled time, and at most one more.
    fn read(&self, block: usize, highest: (u64, i64), items: &mut Vec<Item>) -> io::Result<()> {
        let range = self.directory.range_of(block);
        let decoded = match &self.blocks {
            Blocks::Memory(bytes) => {
                block::decode(&bytes[range.start as usize..range.end as usize], highest, items)
            }
            Blocks::File(file) => {
                let mut bytes = vec![0; range.len()];
                file.read_exact_at(&mut bytes, range.start.into())?;
                let is_whole = crc32c::crc32c(&bytes) == self.directory.blocks[block].crc;
                is_whole.then(|| block::decode(&bytes, highest, items)).flatten()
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
        block::put(&mut self.block, &self.last, item);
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
