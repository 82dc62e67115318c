//! Heads of the ledger that were stored elsewhere, and that a pass must find.
//!
//! The chain proves that no row after the first was changed. But if rows are cut off at the end, the rest is still a
//! valid chain. A head from before the cut reveals that. This module reads no rows: [`super::ChainCheck`] passes each
//! of them.

use std::fmt;
use std::str::FromStr;

use campanile_storage::ledger::{Hash, Position};

use campanile_api::ledger::hex;

/// A row and the running hash there, as it was noted earlier.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct TrustedHead {
    /// The row.
    pub position: Position,
    /// The hash over every row up to it.
    pub hash: Hash,
}

/// The text is not a valid head.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("write it like 48211.0:8f3c… with the 32 digits of the hash, as `cluster status` shows it")]
pub struct ParseHeadError;

impl FromStr for TrustedHead {
    type Err = ParseHeadError;

    fn from_str(text: &str) -> Result<Self, ParseHeadError> {
        let (position, hash) = text.split_once(':').ok_or(ParseHeadError)?;
        let (index, n) = position.split_once('.').ok_or(ParseHeadError)?;
        let (index, n) = index.parse().ok().zip(n.parse().ok()).ok_or(ParseHeadError)?;
        let digits = Some(hash).filter(|it| it.len() == 32 && it.bytes().all(|one| one.is_ascii_hexdigit()));
        let hash = digits.and_then(|digits| u128::from_str_radix(digits, 16).ok()).ok_or(ParseHeadError)?;
        Ok(Self { position: Position::new(index, n), hash: hash.to_be_bytes() })
    }
}

impl fmt::Display for TrustedHead {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "{}:{}", self.position, hex(&self.hash))
    }
}

/// The heads that were not found yet, the earliest last.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct TrustedHeads {
    left: Vec<TrustedHead>,
    /// Where the rows begin; `None` before the first one.
    first: Option<Position>,
}

/// A missing head: the position to report, and a description.
pub(super) type MissingHead = (Option<Position>, String);

impl TrustedHeads {
    pub(super) fn new(mut heads: Vec<TrustedHead>) -> Self {
        heads.sort_by_key(|head| std::cmp::Reverse(head.position));
        Self { left: heads, first: None }
    }

    /// Checks a row, in log order, or the row before the first one. Returns how many heads match, and the heads that do
    /// not.
    pub(super) fn check_row(&mut self, position: Position, hash: Hash) -> (u64, Vec<MissingHead>) {
        let first = *self.first.get_or_insert(position);
        let (mut met, mut unmet) = (0, Vec::new());
        while let Some(head) = self.left.pop_if(|head| head.position <= position) {
            if head.position == position && head.hash == hash {
                met += 1;
            } else {
                unmet.push((Some(position), head.differs_from(position, &hash, first)));
            }
        }
        (met, unmet)
    }

    /// Ends the check after the last row. Returns the heads that are missing.
    pub(super) fn end(&mut self, last: Option<Position>) -> Vec<MissingHead> {
        let end = last.map_or_else(|| "has no row".to_owned(), |last| format!("ends at {last}"));
        let behind = |head: TrustedHead| {
            let why = format!("it {end}, before the head {head}: rows at its end are missing");
            (last, why)
        };
        std::mem::take(&mut self.left).into_iter().rev().map(behind).collect()
    }
}

impl TrustedHead {
    fn differs_from(&self, position: Position, hash: &Hash, first: Position) -> String {
        if self.position == position {
            let hash = hex(hash);
            return format!(
                "the hash here is {hash}, but the given head is {self}: a row up to here was changed"
            );
        }
        if self.position < first {
            return format!(
                "the head {self} is from before {first}, where the remaining rows begin: give a later one"
            );
        }
        format!("there is no row at the head {self}")
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    const DIGITS: &str = "000102030405060708090a0b0c0d0eff";

    fn head(position: &str) -> TrustedHead {
        format!("{position}:{DIGITS}").parse().unwrap()
    }

    #[test]
    fn a_head_is_parsed_from_its_displayed_form() {
        let read = head("7.3");
        assert_eq!((read.position, read.hash[1], read.hash[15]), (Position::new(7, 3), 1, 255));
        assert_eq!(read.to_string(), format!("7.3:{DIGITS}"));
        let no_heads = ["", "7.3", "7.3:", "7.3:00", "7:000102030405060708090a0b0c0d0eff"];
        for text in no_heads {
            assert_eq!(text.parse::<TrustedHead>(), Err(ParseHeadError), "{text}");
        }
        assert_eq!(format!("7.3:+{}", &DIGITS[1..]).parse::<TrustedHead>(), Err(ParseHeadError));
    }

    #[test]
    fn each_head_matches_or_is_reported_with_the_reason() {
        let mut heads =
            TrustedHeads::new(vec![head("9.0"), head("2.0"), head("4.0"), head("5.1"), head("5.1")]);
        let hash = head("5.1").hash;
        let reasons = |(met, unmet): (u64, Vec<MissingHead>)| {
            (met, unmet.into_iter().map(|(_, why)| why).collect::<Vec<_>>().join("; "))
        };
        let (met, why) = reasons(heads.check_row(Position::new(3, 0), hash));
        assert!(met == 0 && why.contains("give a later one"), "{why}");
        let (met, why) = reasons(heads.check_row(Position::new(4, 0), [0; 16]));
        assert!(met == 0 && why.contains("was changed"), "{why}");
        assert_eq!(reasons(heads.check_row(Position::new(5, 1), hash)), (2, String::new()));
        let left = heads.end(Some(Position::new(6, 0)));
        assert!(left.len() == 1 && left[0].1.contains("ends at 6.0, before the head 9.0"), "{left:?}");
    }

    #[test]
    fn a_head_between_two_rows_is_reported() {
        let mut heads = TrustedHeads::new(vec![head("4.7")]);
        assert_eq!(heads.check_row(Position::new(4, 0), [0; 16]), (0, Vec::new()));
        let (_, unmet) = heads.check_row(Position::new(5, 0), [0; 16]);
        assert!(unmet[0].1.contains("no row at the head 4.7"), "{unmet:?}");
    }
}
