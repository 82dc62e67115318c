//! Removes rows at the end after a restart, so that the ledger matches the snapshot.

use std::sync::Arc;

use super::{
    Ledger,
    position::{Head, Position},
    recover::{remove_if_exists, shorten},
    segment::Segment,
    shared::sync_dir,
    synced::Synced,
};
use crate::StorageError;

impl Ledger {
    /// Removes the rows after `head`, and checks that the ledger then ends in exactly that head. Must be called before
    /// there are readers. Fails with `Corrupt` if retention has already dropped rows after `head`, or if the remaining
    /// ledger has another end.
    pub(super) fn truncate_to_head(&mut self, head: &Head) -> Result<(), StorageError> {
        let left = self.truncate_after(head.position.map(|last| Position::end_of(last.index)))?;
        if left == *head {
            return Ok(());
        }
        let what = format!(
            "it ends at {} after {} rows, but the snapshot needs {} after {} rows, or the hash differs",
            shown(left.position),
            left.rows,
            shown(head.position),
            head.rows
        );
        Err(StorageError::corrupt(&self.shared.dir, what))
    }

    /// Removes every row after `limit`: deletes later segments, and shortens the segment that contains it.
    fn truncate_after(&mut self, limit: Option<Position>) -> Result<Head, StorageError> {
        if self.head.position <= limit {
            return Ok(self.head);
        }
        let view = self.shared.view();
        let at = view.segment_after(limit);
        let segment = &view.segments[at];
        if segment.before.position > limit {
            let what =
                format!("rows up to {} are needed, but were already dropped", shown(segment.before.position));
            return Err(StorageError::corrupt(&self.shared.dir, what));
        }
        let kept = Arc::new(self.truncate_segment(segment, limit)?);
        for surplus in view.segments[at + 1..].iter().rev() {
            remove_if_exists(&surplus.path)?;
        }
        shorten(&kept, kept.len())?;
        sync_dir(&self.shared.dir)?;
        let head = self.head;
        self.active = Arc::clone(&kept);
        self.shared.change(|view| {
            view.segments = view.segments[..at].iter().cloned().chain([kept]).collect();
            view.head = head;
        });
        Ok(head)
    }

    /// Returns the shortened segment. Moves the synced position back, but does not change the segment file
    /// yet.
    fn truncate_segment(&mut self, segment: &Segment, limit: Option<Position>) -> Result<Segment, StorageError> {
        let walk = match limit {
            Some(limit) => segment.walk(Some(limit))?,
            None => segment.walk_nothing(),
        };
        if let Some(flaw) = &walk.flaw {
            return Err(segment.damaged(walk.len, flaw));
        }
        self.shared.rewind_synced(Synced { segment: segment.id, offset: walk.len })?;
        let kept = Segment::open(&segment.path)?.map_err(|flaw| segment.damaged(0, &flaw))?;
        kept.adopt(&walk);
        self.head = walk.head;
        Ok(kept)
    }
}

fn shown(position: Option<Position>) -> String {
    position.map_or("the start".to_owned(), |position| position.to_string())
}
