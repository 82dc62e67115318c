//! Searches a segment through its index, and keeps the index up to date with the rows.

use std::{
    cmp::Reverse,
    collections::{BinaryHeap, binary_heap::PeekMut},
    io,
    sync::Arc,
};

use parking_lot::MutexGuard;

use super::{HEADER, Segment};
use crate::{
    StorageError,
    ledger::{
        Options,
        cursor::Cursor,
        index::{
            Item, Query, Stage, State,
            file::{self, IndexedRows},
            table::Table,
        },
        position::Head,
    },
};

impl Segment {
    /// Adds up to `limit` matches to `found`. `end` is the head at the end of a closed segment. Fails if the rows of
    /// the segment cannot be read. A damaged index file is replaced.
    pub(crate) fn search(
        &self,
        end: Option<&Head>,
        options: &Options,
        query: &Query,
        found: &mut Vec<Item>,
    ) -> Result<(), StorageError> {
        let before = found.len();
        let mut result = self.try_search(end, options, query, found);
        if let Ok(Err(error)) = &result {
            tracing::warn!(segment = self.id, %error, "the history index of a segment is damaged, rebuilding it");
            // If the file cannot be removed, the next read finds the damage again.
            let _removed = std::fs::remove_file(self.index_path());
            *self.index.lock() = State::default();
            found.truncate(before);
            result = self.try_search(end, options, query, found);
        }
        result?.map_err(|source| StorageError::io("reading the history index", source))
    }

    /// Lets the system read what a search will need first, without waiting for it. Does nothing while the index is
    /// built.
    pub(crate) fn prefetch_index(&self, query: &Query) {
        if let Some(state) = self.index.try_lock() {
            state.tables.iter().for_each(|table| table.prefetch(query));
        }
    }

    /// Like `search`. The inner error is an error of the index.
    fn try_search(
        &self,
        end: Option<&Head>,
        options: &Options,
        query: &Query,
        found: &mut Vec<Item>,
    ) -> Result<io::Result<()>, StorageError> {
        let (tables, stage) = {
            let state = self.refreshed(end, options)?;
            query.select(&state.recent, found);
            (state.tables.clone(), state.stage)
        };
        if let Some(end) = end.filter(|_| stage == Stage::Missing) {
            // Too many indexes without a file would not fit into memory.
            self.write_index(end, options)?;
        }
        Ok(tables.iter().try_for_each(|table| table.search(query, found)))
    }

    /// Indexes the rows that the segment has now.
    pub(crate) fn refresh_index(&self, options: &Options) -> Result<(), StorageError> {
        self.refreshed(None, options).map(drop)
    }

    /// Writes the index file of a closed segment, unless it exists. If that fails, the index is built again
    /// when it is needed.
    pub(crate) fn write_index(&self, end: &Head, options: &Options) -> Result<(), StorageError> {
        let (tables, recent, positions) = {
            let mut state = self.refreshed(Some(end), options)?;
            if matches!(state.stage, Stage::Writing | Stage::Written) {
                return Ok(());
            }
            // Before the stage changes: a failure must not leave it at `Writing`.
            let positions = self.positions()?;
            state.stage = Stage::Writing;
            (state.tables.clone(), state.recent.clone(), positions)
        };
        let (path, origin) = (self.index_path(), self.origin(end, options));
        let written = file::write(&path, origin, positions, merge(&tables, &recent));
        *self.index.lock() = match written {
            Ok(table) => State::written(table, self.len()),
            Err(error) => {
                tracing::warn!(segment = self.id, %error, "cannot write the history index of a segment");
                State::default()
            }
        };
        Ok(())
    }

    fn refreshed(
        &self,
        end: Option<&Head>,
        options: &Options,
    ) -> Result<MutexGuard<'_, State>, StorageError> {
        let mut state = self.index.lock();
        if let Some(end) = end.filter(|_| state.through == 0) {
            match file::open(&self.index_path(), &self.origin(end, options)) {
                Ok((table, positions)) => {
                    self.adopt_positions(positions);
                    *state = State::written(table, self.len());
                }
                Err(error) => {
                    if error.kind() != io::ErrorKind::NotFound {
                        tracing::warn!(segment = self.id, %error, "cannot read the history index of a segment, rebuilding it");
                    }
                    state.stage = Stage::Missing;
                }
            }
        }
        state.catch_up(self, options)?;
        Ok(state)
    }

    fn origin(&self, end: &Head, options: &Options) -> IndexedRows {
        IndexedRows { keys: options.keys.version, before: self.before.hash, end: end.hash }
    }
}

impl State {
    fn catch_up(&mut self, segment: &Segment, options: &Options) -> Result<(), StorageError> {
        if self.through == segment.len() {
            return Ok(());
        }
        let read = self.read_new(segment, options);
        // Takes linear time, because the rows are mostly sorted.
        self.recent.sort();
        read
    }

    fn read_new(&mut self, segment: &Segment, options: &Options) -> Result<(), StorageError> {
        let mut cursor = Cursor::new(segment, self.through.max(HEADER));
        let mut found = Vec::new();
        loop {
            let offset = cursor.offset();
            let record = match cursor.peek()? {
                Ok(Some(record)) => record,
                Ok(None) => return Ok(()),
                Err(flaw) => return Err(segment.damaged(offset, &flaw)),
            };
            for (position, body) in record.bodies() {
                (options.keys.extract)(position, body, &mut found);
            }
            self.recent.extend(found.drain(..).map(|key| Item { key, offset }));
            let len = record.len;
            self.through = cursor.pass(len);
            if self.recent.len() >= options.limits.table_rows {
                self.recent.sort();
                self.tables.push(Arc::new(Table::in_memory(&self.recent)));
                self.recent.clear();
            }
        }
    }
}

/// Returns the rows of sorted tables and a sorted slice, in order.
fn merge<'a>(tables: &'a [Arc<Table>], recent: &'a [Item]) -> impl Iterator<Item = Item> + 'a {
    let mut sources: Vec<Box<dyn Iterator<Item = Item> + 'a>> = vec![Box::new(recent.iter().copied())];
    sources.extend(tables.iter().map(|table| Box::new(table.items()) as Box<dyn Iterator<Item = Item>>));
    let first = sources.iter_mut().enumerate().filter_map(|(at, source)| Some(Reverse((source.next()?, at))));
    let mut heads: BinaryHeap<_> = first.collect();
    std::iter::from_fn(move || {
        let mut head = heads.peek_mut()?;
        let Reverse((item, at)) = *head;
        match sources[at].next() {
            Some(next) => *head = Reverse((next, at)),
            None => drop(PeekMut::pop(head)),
        }
        Some(item)
    })
}
