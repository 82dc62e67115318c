//! A Bloom filter for the uids of a table. A search for a schedule skips most tables without rows of it.

use serde::{Deserialize, Serialize};

/// The number of bits per uid. About 3% of the absent uids are not recognized.
const BITS: usize = 10;
/// The number of bits that are set for each uid, all in one word.
const PROBES: u32 = 4;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Filter(Vec<u64>);

impl Filter {
    /// Returns a filter that contains these uids.
    pub(crate) fn from_uids(uids: &[u64]) -> Self {
        let mut words = vec![0; (uids.len() * BITS).div_ceil(64)];
        for uid in uids {
            let (word, mask) = word_and_mask(*uid, words.len());
            words[word] |= mask;
        }
        Self(words)
    }

    /// Returns false only if the filter does not contain the uid.
    pub(crate) fn may_contain(&self, uid: u64) -> bool {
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
    let mask = (0..PROBES).fold(0, |mask, probe| mask | 1 << (hash >> (6 * probe) & 63));
    ((hash >> 32) as usize % words, mask)
}

#[cfg(test)]
mod tests {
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
}
