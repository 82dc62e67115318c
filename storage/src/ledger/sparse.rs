//! A sparse index of a segment: the position of about one record in every 32 KiB.
//!
//! A full segment has about 2,000 positions, which take 48 KiB of memory. A search reads at most 32 KiB more than it
//! needs.

use serde::{Deserialize, Serialize};

use super::position::Position;

/// The minimum distance between two indexed records, in bytes.
const STRIDE: u32 = 32 << 10;

/// Positions with their offsets, in order.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct SparseIndex {
    steps: Vec<(Position, u32)>,
}

impl SparseIndex {
    /// Adds the record at `offset` if it is far enough after the last indexed one.
    pub(crate) fn note(&mut self, position: Position, offset: u32) {
        let due = self.steps.last().is_none_or(|(_, last)| offset - last >= STRIDE);
        if due {
            self.steps.push((position, offset));
        }
    }

    /// Returns an offset at or before the first row after `after`. Returns `None` if the index is empty.
    pub(crate) fn start_for(&self, after: Option<Position>) -> Option<u32> {
        let later = self.steps.partition_point(|(position, _)| Some(*position) <= after);
        self.steps.get(later.saturating_sub(1)).map(|(_, offset)| *offset)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_search_starts_at_or_before_the_row() {
        let mut sparse = SparseIndex::default();
        assert_eq!(sparse.start_for(None), None);
        for index in 0..1000_u32 {
            sparse.note(Position::new(u64::from(index), 0), 64 + index * 100);
        }
        assert!(sparse.steps.len() < 5);
        for index in 0..1000_u32 {
            let start = sparse.start_for(Some(Position::new(u64::from(index), 0)));
            let wanted = 64 + (index + 1) * 100;
            assert!(
                start.is_some_and(|start| start <= wanted && wanted - start <= STRIDE + 200),
                "index {index}"
            );
        }
        assert_eq!(sparse.start_for(None), Some(64));
    }
}
