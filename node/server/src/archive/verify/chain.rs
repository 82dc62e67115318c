//! Checks the hash chain of a ledger: where it ends, where it breaks, and whether the digests in its rows are correct.
//!
//! A forger can change rows and compute a new chain that is valid. But leaders regularly commit the digest of the
//! ledger with a majority, so the forger would have to change those rows, too. See `docs/guarantees.md`.

use std::collections::VecDeque;

use campanile_core::event::{Event, LedgerDigest};
use campanile_storage::ledger::{Hash, Position};

use super::trusted_heads::{MissingHead, TrustedHead, TrustedHeads};
use campanile_api::ledger::hex;

/// The number of newest rows whose hashes are remembered. A leader records the digest from the moment when it proposes,
/// so that digest is a few entries old.
const REMEMBERED: usize = 1 << 16;
/// The maximum number of breaks that are listed. All are counted.
const NAMED: usize = 100;

/// The result for the hash chain.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct ChainCheck {
    /// The last row and its running hash.
    pub head: Option<(Position, Hash)>,
    /// The number of rows that were checked.
    pub rows: u64,
    /// The number of digests in rows that were compared with the row that they name.
    pub compared: u64,
    /// The number of trusted heads that were found.
    pub matched_heads: u64,
    /// The first 100 breaks.
    pub breaks: Vec<BrokenChain>,
    /// The total number of breaks.
    pub broken: u64,
    recent: VecDeque<(Position, Hash)>,
    heads: TrustedHeads,
}

/// A break in the chain.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct BrokenChain {
    /// The row, or the last good row if a file ends early or is damaged.
    pub position: Option<Position>,
    /// A description of the problem.
    pub why: String,
}

impl ChainCheck {
    /// Returns true if the chain has no break.
    pub fn is_whole(&self) -> bool {
        self.broken == 0
    }

    /// Returns a check that must find these heads, in the rows after `base`.
    pub(super) fn expecting(heads: Vec<TrustedHead>, base: Option<(Position, Hash)>) -> Self {
        let mut chain = Self { heads: TrustedHeads::new(heads), ..Self::default() };
        if let Some((position, hash)) = base {
            chain.meet(position, hash);
        }
        chain
    }

    /// Checks the next row.
    pub(super) fn add_row(&mut self, position: Position, hash: Hash, flaw: Option<&str>) {
        if let Some(flaw) = flaw {
            self.add(Some(position), flaw.to_owned());
        }
        self.rows += 1;
        self.head = Some((position, hash));
        if self.recent.len() == REMEMBERED {
            self.recent.pop_front();
        }
        self.recent.push_back((position, hash));
        self.meet(position, hash);
    }

    fn meet(&mut self, position: Position, hash: Hash) {
        let (met, unmet) = self.heads.check_row(position, hash);
        self.matched_heads += met;
        self.add_each(unmet);
    }

    /// Ends the check after the last row.
    pub(super) fn end(&mut self) {
        let unmet = self.heads.end(self.head.map(|(position, _)| position));
        self.add_each(unmet);
    }

    fn add_each(&mut self, unmet: Vec<MissingHead>) {
        unmet.into_iter().for_each(|(position, why)| self.add(position, why));
    }

    /// Compares the digest in a row, if it has one.
    pub(super) fn check_event(&mut self, position: Position, event: &Event) {
        match event {
            Event::LeaderEpoch { ledger: Some(end), .. } | Event::LedgerCompared { end } => {
                self.compare(position, end);
            }
            _ => {}
        }
    }

    /// Adds a problem with a row that can be read.
    pub(super) fn add_problem(&mut self, position: Position, why: String) {
        self.add(Some(position), why);
    }

    pub(super) fn unreadable(&mut self, position: Position, why: &str) {
        self.add(Some(position), format!("the row cannot be read: {why}"));
    }

    /// Records why nothing after the last row can be read.
    pub(super) fn cut(&mut self, why: String) {
        let last = self.head.map(|(position, _)| position);
        self.add(last, why);
    }

    fn compare(&mut self, row: Position, end: &LedgerDigest) {
        let target = Position::new(end.index.0, end.n);
        let Some((oldest, _)) = self.recent.front().copied() else { return };
        if target < oldest {
            return;
        }
        self.compared += 1;
        // Rows out of order are a break of their own. The search may or may not find the row then; both cases are
        // reported.
        let found = self.recent.binary_search_by_key(&target, |(position, _)| *position);
        match found.ok().map(|place| self.recent[place].1) {
            Some(hash) if hash == end.hash => {}
            Some(hash) => self.add(
                Some(target),
                format!(
                    "row {row} states that the hash here was {}, but it is {}: a row up to here was changed",
                    hex(&end.hash),
                    hex(&hash)
                ),
            ),
            None => self.add(Some(row), format!("it refers to row {target}, which does not exist")),
        }
    }

    fn add(&mut self, position: Option<Position>, why: String) {
        self.broken += 1;
        if self.breaks.len() < NAMED {
            self.breaks.push(BrokenChain { position, why });
        }
    }
}
