//! Reads the rows of a node's own ledger, up to its end at the start of the pass.

use campanile_storage::ledger::{Hash, Head, LedgerReader, Position, Row, chain_hash};

use super::{Batch, Progress, Source};

/// The maximum number of rows in a batch, and the maximum bytes of their bodies.
const BATCH: (usize, usize) = (4_096, 4 << 20);

/// A ledger that is read while its node writes to it.
#[derive(Debug)]
pub struct LedgerSource {
    ledger: LedgerReader,
    /// Where the pass ends. Later rows are left for the next pass.
    end: Head,
    /// The hash before the next row; `None` if the row before it was dropped.
    before: Option<Hash>,
    after: Option<Position>,
    done: u64,
    total: u64,
    over: bool,
    /// Changes when rows are cut off or replaced.
    generation: u64,
}

impl LedgerSource {
    /// Starts a pass over the current ledger.
    pub fn now(ledger: LedgerReader) -> Self {
        let (generation, end) = (ledger.generation(), ledger.head());
        // If the ledger cannot be read, the first batch reports that.
        let whole = ledger.has_rows_since(None).unwrap_or(false);
        let total = end.rows.saturating_sub(if whole { 0 } else { ledger.base().rows });
        let before = whole.then_some(Hash::default());
        Self { ledger, end, before, after: None, done: 0, total, over: false, generation }
    }

    /// Returns true if rows after this one were dropped or replaced legitimately. Rows that were read in their place
    /// are meaningless then.
    fn was_overtaken(&self, after: Option<Position>) -> bool {
        let dropped = after.is_some() && !self.ledger.has_rows_since(after).unwrap_or(true);
        dropped || self.ledger.generation() != self.generation
    }

    fn check(&mut self, row: Row) -> (Row, Option<String>) {
        let expected = self.before.map(|before| chain_hash(&before, row.position, &row.body));
        let flaw = expected.filter(|expected| *expected != row.hash);
        self.before = Some(row.hash);
        self.after = Some(row.position);
        let problem = flaw.map(|_| "its hash does not follow from the row before it and its body".to_owned());
        (row, problem)
    }
}

impl Source for LedgerSource {
    fn is_truncated(&self) -> bool {
        self.before.is_none()
    }

    fn next(&mut self) -> Option<Batch> {
        if self.over || self.after >= self.end.position {
            return None;
        }
        let mut batch = Batch::default();
        let start = self.after;
        match self.ledger.read(self.after, BATCH.0, BATCH.1) {
            Err(error) => batch.cut = Some(format!("the ledger cannot be read further: {error}")),
            Ok(rows) if rows.is_empty() => batch.cut = Some("rows at its end are missing".to_owned()),
            Ok(rows) => {
                let until = self.end.position;
                let inside = rows.into_iter().take_while(|row| Some(row.position) <= until);
                batch.rows = inside.map(|row| self.check(row)).collect();
                if batch.rows.is_empty() {
                    batch.cut = Some("its last row is missing".to_owned());
                }
            }
        }
        batch.overtaken = self.was_overtaken(start);
        self.over = batch.cut.is_some() || batch.overtaken;
        self.done += batch.rows.len() as u64;
        batch.progress = Progress { done: self.done.min(self.total), total: self.total };
        Some(batch)
    }
}
