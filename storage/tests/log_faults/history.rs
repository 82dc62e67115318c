//! A history of writes that depends only on a seed, and the check of the state after a crash.
//!
//! The writing process and the test know the same history: operation `n` follows from the seed, `n` and the log indexes
//! at that time. The recovered state must be the state after some prefix of the history. This prefix must contain every
//! acknowledged operation, and the one that the stored commit position names.

use std::collections::VecDeque;

use bytes::Bytes;
use campanile_storage::log::{Bounds, Log, OnDurable};
use campanile_testkit::seed::mix;

/// One write.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Op {
    /// Append this number of entries. They fit one batch, which a crash keeps whole or not at all.
    Append(u64),
    /// Save a vote.
    Vote,
    /// Truncate the log from this index on.
    Truncate(u64),
    /// Purge up to this index.
    Purge(u64),
}

/// Number of entries that remain after a purge.
const KEPT: u64 = 700;

/// Returns operation `n` of the history, on a log with these bounds.
pub(crate) fn op(seed: u64, n: u64, bounds: &Bounds) -> Op {
    let (dice, size) = (mix(&[seed, n, 1]), mix(&[seed, n, 2]));
    let held = bounds.last.zip(bounds.first).map_or(0, |(last, first)| last - first + 1);
    match (dice % 100, bounds.last) {
        (0..10, _) => Op::Vote,
        (10..14, Some(last)) if held > 40 => Op::Truncate(last - size % 30),
        (14..17, Some(last)) if held > 2 * KEPT => Op::Purge(last - KEPT - size % KEPT),
        (17..20, _) => Op::Append(1 + size % 400),
        _ => Op::Append(1 + size % 20),
    }
}

/// Returns the bytes of entry `index` as operation `n` appends it: mostly small, rarely large.
pub(crate) fn content(seed: u64, n: u64, index: u64) -> Bytes {
    let dice = mix(&[seed, n, index]);
    let extra = match dice % 200 {
        0 => (dice >> 8) % 60_000,
        1..20 => (dice >> 8) % 4_000,
        _ => (dice >> 8) % 300,
    };
    let mut bytes = Vec::with_capacity(16 + extra as usize);
    bytes.extend_from_slice(&n.to_le_bytes());
    bytes.extend_from_slice(&index.to_le_bytes());
    bytes.extend((0..extra).map(|at| (dice >> (at % 57)) as u8));
    bytes.into()
}

/// Returns the metadata (vote, purge or commit position) that operation `n` writes.
pub(crate) fn mark(n: u64) -> Bytes {
    Bytes::copy_from_slice(&n.to_le_bytes())
}

/// Reads what [`mark`] has written.
pub(crate) fn number(bytes: &[u8]) -> Result<u64, &'static str> {
    bytes.try_into().map(u64::from_le_bytes).map_err(|_| "torn metadata")
}

/// The expected state of the log: for each part, the operation that wrote it.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub(crate) struct Model {
    purged: Option<(u64, u64)>,
    first: u64,
    entries: VecDeque<u64>,
    vote: Option<u64>,
}

impl Model {
    /// Returns the bounds of a log in this state.
    pub(crate) fn bounds(&self) -> Bounds {
        let held = self.entries.len() as u64;
        Bounds {
            purged: self.purged.map(|(index, _)| index),
            first: (held > 0).then_some(self.first),
            last: (held > 0).then(|| self.first + held - 1),
        }
    }

    /// Applies operation `n` of the history.
    pub(crate) fn step(&mut self, seed: u64, n: u64) {
        match op(seed, n, &self.bounds()) {
            Op::Append(count) => self.entries.extend((0..count).map(|_| n)),
            Op::Vote => self.vote = Some(n),
            Op::Truncate(index) => self.entries.truncate((index - self.first) as usize),
            Op::Purge(index) => {
                drop(self.entries.drain(..(index + 1 - self.first) as usize));
                self.first = index + 1;
                self.purged = Some((index, n));
            }
        }
    }

    /// Reads the state of a log, and checks every byte of every entry. Fails if something cannot be read, or differs
    /// from the history.
    pub(crate) fn read(seed: u64, log: &Log) -> Result<Self, String> {
        let bounds = log.bounds();
        let purged =
            log.purged().map(|(index, meta)| Ok::<_, String>((index, number(&meta)?))).transpose()?;
        let vote = log.vote().map(|vote| number(&vote)).transpose()?;
        let mut entries = VecDeque::new();
        let mut next = bounds.first.unwrap_or(0);
        while bounds.contains(next) {
            for (index, bytes) in
                log.read_range(next..u64::MAX, 1 << 20).map_err(|error| error.to_string())?
            {
                let n = bytes.first_chunk().copied().map(u64::from_le_bytes).ok_or("a torn entry")?;
                if index != next || bytes != content(seed, n, index) {
                    return Err(format!("entry {index} is not what operation {n} wrote"));
                }
                entries.push_back(n);
                next += 1;
            }
        }
        let first = bounds.first.or(bounds.purged.map(|index| index + 1)).unwrap_or(0);
        Ok(Self { purged, first, entries, vote })
    }
}

/// The history so far: `model` contains the first `steps` operations.
#[derive(Debug, Clone, Default)]
pub(crate) struct History {
    pub(crate) seed: u64,
    /// Number of operations in the model.
    pub(crate) steps: u64,
    /// The state after them.
    pub(crate) model: Model,
}

impl History {
    /// Returns a history without operations.
    pub(crate) fn new(seed: u64) -> Self {
        Self { seed, ..Self::default() }
    }

    /// Continues from the state after a crash. At least `acknowledged` and at most `issued` operations must be in it.
    /// Fails if the state matches none of these prefixes.
    pub(crate) fn settle(&mut self, acknowledged: u64, issued: u64, log: &Log) -> Result<(), String> {
        let found = Model::read(self.seed, log)?;
        let committed = log.committed().map(|bytes| number(&bytes)).transpose()?;
        let acknowledged = acknowledged.max(committed.map_or(0, |n| n + 1));
        while self.steps < acknowledged {
            self.advance();
        }
        let promised = self.model.clone();
        while self.model != found {
            if self.steps >= issued {
                return Err(difference(&promised, &found, acknowledged));
            }
            self.advance();
        }
        Ok(())
    }

    fn advance(&mut self) {
        self.model.step(self.seed, self.steps);
        self.steps += 1;
    }
}

fn difference(promised: &Model, found: &Model, acknowledged: u64) -> String {
    format!(
        "{acknowledged} operations were acknowledged or committed: {:?}, vote of {:?}; found {:?}, vote of {:?}",
        promised.bounds(),
        promised.vote,
        found.bounds(),
        found.vote
    )
}

/// Starts operation `n` on a log, and makes it the commit position.
pub(crate) fn issue(log: &Log, seed: u64, n: u64, done: OnDurable) {
    match op(seed, n, &log.bounds()) {
        Op::Append(count) => {
            let first = log.bounds().next().unwrap_or(0);
            let entries = (first..first + count).map(|index| (index, content(seed, n, index))).collect();
            log.append(entries, done).expect("the few unfinished operations fit the queue");
        }
        Op::Vote => log.save_vote(mark(n), done),
        Op::Truncate(index) => log.truncate_from(index, done),
        Op::Purge(index) => log.purge_to(index, mark(n), done),
    }
    log.save_committed(mark(n));
}
