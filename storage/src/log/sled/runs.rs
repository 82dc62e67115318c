//! Runs of entries. sled needs about as much time for a small value as for a large one, so entries that are written
//! together share one value.
//!
//! ```text
//!   key     r, index of the last entry of the run
//!   value   for each entry: length u32, encrypted entry ([`keys`](super::keys))
//! ```

use std::{collections::VecDeque, sync::Arc};

use parking_lot::{Mutex, MutexGuard};

/// The size of the length before each entry.
pub(super) const LENGTH_BYTES: usize = 4;

/// The last index of each stored run, in order. The writer and its readers share it. A scan of sled could skip a run
/// while pages are split or merged.
#[derive(Clone, Default)]
pub(super) struct Runs(Arc<Mutex<VecDeque<u64>>>);

impl Runs {
    pub(super) fn lock(&self) -> MutexGuard<'_, VecDeque<u64>> {
        self.0.lock()
    }

    /// Returns the last index of the run that contains `index`, if that is stored.
    pub(super) fn containing(&self, index: u64) -> Option<u64> {
        let runs = self.lock();
        runs.get(runs.partition_point(|last| *last < index)).copied()
    }

    /// Forgets the runs that end at or before `index`.
    pub(super) fn purge(&self, index: u64) {
        let mut runs = self.lock();
        let purged = runs.partition_point(|last| *last <= index);
        runs.drain(..purged);
    }
}

/// Puts encrypted entries into runs of up to `run_bytes`, or of one entry. Returns each run with its last index.
pub(super) fn pack(entries: impl Iterator<Item = (u64, Vec<u8>)>, run_bytes: usize) -> Vec<(u64, Vec<u8>)> {
    let mut runs: Vec<(u64, Vec<u8>)> = Vec::new();
    for (index, entry) in entries {
        if runs.last().is_none_or(|(_, run)| run.len() + entry.len() > run_bytes) {
            runs.push((index, Vec::new()));
        }
        let (last, run) = runs.last_mut().expect("one was added if there was none");
        *last = index;
        let length = u32::try_from(entry.len()).expect("an entry is shorter than 4 GiB");
        run.extend_from_slice(&length.to_le_bytes());
        run.extend_from_slice(&entry);
    }
    runs
}

/// Returns the entries of a run whose last index is `last`, each with its index. Returns `None` if it is damaged.
pub(super) fn unpack(last: u64, mut run: &[u8]) -> Option<Vec<(u64, &[u8])>> {
    let mut entries = Vec::new();
    while let Some((length, rest)) = run.split_first_chunk::<LENGTH_BYTES>() {
        let (entry, rest) = rest.split_at_checked(u32::from_le_bytes(*length) as usize)?;
        entries.push(entry);
        run = rest;
    }
    let first = (last + 1).checked_sub(entries.len() as u64)?;
    (run.is_empty() && !entries.is_empty()).then(|| (first..).zip(entries).collect())
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    const RUN_BYTES: usize = 32 << 10;

    #[test]
    fn packed_entries_are_unpacked_with_their_indexes() {
        let entries: Vec<_> = (5..45).map(|index| (index, vec![7; index as usize * 60])).collect();
        let runs = pack(entries.iter().cloned(), RUN_BYTES);
        assert!((2..8).contains(&runs.len()), "{}", runs.len());
        assert!(runs.iter().all(|(_, run)| run.len() < RUN_BYTES + 8));
        let unpacked = runs.iter().flat_map(|(last, run)| unpack(*last, run).unwrap());
        assert!(unpacked.eq(entries.iter().map(|(index, entry)| (*index, &**entry))));
    }

    #[test]
    fn a_large_entry_has_its_own_run() {
        let sizes = [10, 4 * RUN_BYTES, 10, 10];
        let runs = pack((1..).zip(sizes.map(|size| vec![0; size])), RUN_BYTES);
        assert_eq!(runs.iter().map(|(last, _)| *last).collect::<Vec<_>>(), [1, 2, 4]);
    }

    #[test]
    fn a_damaged_run_is_not_unpacked() {
        let (last, run) = pack([(8, vec![1; 9]), (9, vec![2; 9])].into_iter(), RUN_BYTES).remove(0);
        assert_eq!(unpack(last, &run).unwrap()[0], (8, &[1; 9][..]));
        for damaged in [&run[..run.len() - 1], &run[..15], &run[1..], &[]] {
            assert_eq!(unpack(last, damaged), None);
        }
        assert_eq!(unpack(0, &run), None, "an entry before the first index");
    }

    #[test]
    fn the_run_of_an_entry_is_found_until_it_is_purged() {
        let runs = Runs::default();
        runs.lock().extend([3, 7, 8]);
        assert_eq!(
            [1, 3, 4, 8, 9].map(|index| runs.containing(index)),
            [Some(3), Some(3), Some(7), Some(8), None]
        );
        runs.purge(7);
        assert_eq!(runs.containing(4), Some(8), "the caller sees that the run begins later");
        runs.purge(20);
        assert_eq!(runs.containing(8), None);
    }
}
