//! Encrypts the entries of the log on disk, so that a purged entry cannot be read any more.
//!
//! sled does not overwrite removed data, so a purged entry stays in its file for a long time. So each entry
//! is encrypted with its own key, and purging destroys the keys.
//!
//! The keys are the leaves of a binary tree over all indexes. The key of a node gives the keys of its two
//! halves, but not the key of its parent. Only the nodes that cover the entries after the last purged one are
//! kept, at most 64.
//!
//! ```text
//!   0..=7 ─┬─ 0..=3 ─┬─ 0..=1           purged up to 2: 3..=3 and 4..=7 are kept,
//!          │         └─ 2..=3 ─ 3..=3   and the keys of 0, 1 and 2 cannot be derived from them
//!          └─ 4..=7
//! ```

use std::io;

use bytes::Bytes;
use ring::{
    aead::{Aad, CHACHA20_POLY1305, LessSafeKey, NONCE_LEN, Nonce, UnboundKey},
    digest::{SHA256, digest},
    rand::{SecureRandom, SystemRandom},
};
use serde::{Deserialize, Serialize};

/// Makes two values under the same key differ, because an index can be written again after a truncation.
pub(super) type Salt = [u8; NONCE_LEN];

/// A node of the tree. Its key gives the keys of the entries `first..=last`.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
struct Node {
    first: u64,
    last: u64,
    key: [u8; 32],
}

/// The keys of all entries from some index on.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Keys(
    /// In descending order, so that the next key is in the last node.
    Vec<Node>,
);

pub(super) struct Key([u8; 32]);

impl Keys {
    /// Returns new keys for all entries.
    pub(super) fn random() -> io::Result<Self> {
        random().map(Self::from_root)
    }

    /// Returns the keys that follow from the key of the root.
    pub(super) fn from_root(root: [u8; 32]) -> Self {
        Self(vec![Node { first: 0, last: u64::MAX, key: root }])
    }

    /// Returns the first entry that has a key.
    pub(super) fn first(&self) -> Option<u64> {
        self.0.last().map(|node| node.first)
    }

    /// Returns the key of an entry, or `None` if it was destroyed. Removes all keys up to this one from
    /// `self`.
    pub(super) fn take(&mut self, index: u64) -> Option<Key> {
        while self.first()? <= index {
            let node = self.0.pop()?;
            if node.first == node.last && node.first == index {
                return Some(Key(node.key));
            }
            if node.last >= index {
                self.0.extend(node.halves());
            }
        }
        None
    }
}

impl Node {
    /// Returns the second half, then the first.
    fn halves(&self) -> [Self; 2] {
        let middle = self.first + (self.last - self.first) / 2;
        let half = |first, last, side| {
            let mut input = [side; 33];
            input[..32].copy_from_slice(&self.key);
            let key = digest(&SHA256, &input).as_ref().try_into().expect("SHA-256 has 32 bytes");
            Self { first, last, key }
        };
        [half(middle + 1, self.last, 1), half(self.first, middle, 0)]
    }
}

impl Key {
    /// Returns the value to store for an entry: salt, encrypted bytes, tag.
    pub(super) fn seal(&self, salt: Salt, entry: &[u8]) -> Vec<u8> {
        let mut value = Vec::with_capacity(NONCE_LEN + entry.len() + CHACHA20_POLY1305.tag_len());
        value.extend_from_slice(&salt);
        value.extend_from_slice(entry);
        let nonce = Nonce::assume_unique_for_key(salt);
        let tag = self.cipher().seal_in_place_separate_tag(nonce, Aad::empty(), &mut value[NONCE_LEN..]);
        value.extend_from_slice(tag.expect("an entry is shorter than 256 GiB").as_ref());
        value
    }

    /// Decrypts a stored value. Returns `None` if it was not encrypted with this key.
    pub(super) fn open(&self, value: &[u8]) -> Option<Bytes> {
        let (salt, sealed) = value.split_first_chunk::<NONCE_LEN>()?;
        let (nonce, mut entry) = (Nonce::assume_unique_for_key(*salt), sealed.to_vec());
        let length = self.cipher().open_in_place(nonce, Aad::empty(), &mut entry).ok()?.len();
        entry.truncate(length);
        Some(entry.into())
    }

    fn cipher(&self) -> LessSafeKey {
        LessSafeKey::new(
            UnboundKey::new(&CHACHA20_POLY1305, &self.0).expect("a key of this cipher has 32 bytes"),
        )
    }
}

/// Returns random bytes from the operating system.
pub(super) fn random<const N: usize>() -> io::Result<[u8; N]> {
    let mut bytes = [0; N];
    let filled = SystemRandom::new().fill(&mut bytes);
    filled.map(|()| bytes).map_err(|_| io::Error::other("the operating system gives no random bytes"))
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    fn keys() -> Keys {
        Keys::from_root([7; 32])
    }

    fn key(keys: &Keys, index: u64) -> Option<[u8; 32]> {
        keys.clone().take(index).map(|key| key.0)
    }

    #[test]
    fn destroying_keys_up_to_an_entry_does_not_change_later_keys() {
        let all = keys();
        for upto in [0, 1, 2, 7, 8, 1_000_000, (1 << 53) - 1, u64::MAX - 1] {
            let mut left = all.clone();
            assert!(left.take(upto).is_some());
            assert!(left.0.len() <= 64, "{} nodes after {upto}", left.0.len());
            assert_eq!(left.first(), Some(upto + 1));
            assert_eq!((key(&left, 0), key(&left, upto)), (None, None));
            for later in [upto + 1, upto.saturating_add(1_000), u64::MAX] {
                assert_eq!(key(&left, later), key(&all, later), "{later} after {upto}");
            }
        }
        let mut none = all;
        assert!(none.take(u64::MAX).is_some());
        assert_eq!((none.first(), key(&none, u64::MAX)), (None, None));
    }

    #[test]
    fn every_entry_has_its_own_key_regardless_of_the_order_of_requests() {
        let mut in_order = keys();
        let sequential: Vec<_> = (0..1_000).map(|index| in_order.take(index).unwrap().0).collect();
        let separate: Vec<_> = (0..1_000).map(|index| key(&keys(), index).unwrap()).collect();
        assert_eq!(sequential, separate);
        assert_eq!(sequential.iter().collect::<std::collections::BTreeSet<_>>().len(), 1_000);
    }

    #[test]
    fn only_its_own_key_decrypts_a_value() {
        let [one, other] = [1, 2].map(|index| keys().take(index).unwrap());
        let value = one.seal([3; NONCE_LEN], b"entry");
        assert_eq!(one.open(&value).unwrap(), "entry");
        assert_eq!((other.open(&value), one.open(&value[1..]), one.open(b"")), (None, None, None));
        assert_eq!(one.open(&one.seal([3; NONCE_LEN], b"")).unwrap(), "");
    }

    #[test]
    fn the_keys_and_values_on_disk_never_change() {
        let hex = |bytes: &[u8]| bytes.iter().map(|byte| format!("{byte:02x}")).collect::<String>();
        let key = keys().take(258).unwrap();
        assert_eq!(hex(&key.0), "ea55492a7c11f82be9bbaaae657aaa38d696eee0b218d2b4817b2fe2d04de1aa");
        assert_eq!(
            hex(&key.seal([3; NONCE_LEN], b"entry")),
            "0303030303030303030303030bb51f7a21168ca7297fd5de22750966f082d2335d"
        );
    }
}
