//! Changes a ledger, and hides the change more or less well.

use std::collections::BTreeMap;

use campanile_core::model::event::{Event, LedgerDigest};
use campanile_core::primitives::id::LogIndex;
use campanile_storage::ledger::{Hash, Position, Row, chain_hash};

use super::sample_ledger::{read, with};

/// How well a change is hidden.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Forger {
    /// Only the rows are changed.
    Clumsy,
    /// The rows of an entry are numbered again, and the hash chain is rebuilt.
    Careful,
    /// The digests in the ledger are changed too. Only the scheduled times can reveal the change.
    Perfect,
}

impl Forger {
    pub(crate) const ALL: [Self; 3] = [Self::Clumsy, Self::Careful, Self::Perfect];

    /// Hides a change in these rows.
    pub(crate) fn hide(self, rows: Vec<Row>) -> Vec<Row> {
        match self {
            Self::Clumsy => rows,
            Self::Careful => rechained(rows, |row, _, _| row),
            Self::Perfect => rechained(rows, restated),
        }
    }
}

/// Rebuilds the hash chain. `before` can change each row with the positions and hashes of the earlier ones.
fn rechained(
    rows: Vec<Row>,
    before: impl Fn(Row, &BTreeMap<Position, Hash>, Option<Position>) -> Row,
) -> Vec<Row> {
    let (mut hash, mut last) = (Hash::default(), None::<Position>);
    let mut done = BTreeMap::new();
    let mut chained = Vec::with_capacity(rows.len());
    for row in rows {
        let index = row.position.index.max(last.map_or(0, |last| last.index));
        let n = last.filter(|last| last.index == index).map_or(0, |last| last.n + 1);
        let mut row = before(row, &done, last);
        row.position = Position::new(index, n);
        row.hash = chain_hash(&hash, row.position, &row.body);
        (hash, last) = (row.hash, Some(row.position));
        done.insert(row.position, row.hash);
        chained.push(row);
    }
    chained
}

/// Returns the row with digests that match the new chain.
fn restated(row: Row, done: &BTreeMap<Position, Hash>, last: Option<Position>) -> Row {
    let mut decoded = read(&row);
    let end = match &mut decoded.event {
        Event::LeaderEpoch { ledger: Some(end), .. } | Event::LedgerCompared { end } => end,
        _ => return row,
    };
    let stated = Position::new(end.index.0, end.n);
    let stated = if done.contains_key(&stated) { stated } else { last.unwrap() };
    *end = LedgerDigest { index: LogIndex(stated.index), n: stated.n, hash: done[&stated] };
    with(&row, &decoded)
}
