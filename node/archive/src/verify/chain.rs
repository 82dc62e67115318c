//! Checks the integrity of a ledger: its hash chain, the digests in its rows, and the format version of each row.
//!
//! A forger can change rows and compute a new chain that is valid. But leaders regularly commit the digest of the
//! ledger with a quorum, so the forger would have to change those rows, too. See `docs/guarantees.md`.
//!
//! A chain whose last rows were cut off is also valid. Only a [`TrustedHead`], which the operator has stored elsewhere
//! before the cut, reveals that.

use std::collections::VecDeque;
use std::fmt;
use std::str::FromStr;

use campanile_api::ledger::hex;
use campanile_core::model::event::{Event, LedgerDigest};
use campanile_core::primitives::format::FormatVersion;
use campanile_storage::ledger::{Hash, Position};

/// The number of newest rows whose hashes are remembered. A leader records the digest from the moment when it proposes,
/// so that digest is a few entries old.
const MAX_RECENT_HASHES: usize = 1 << 16;
/// The maximum number of breaks that are listed. All are counted.
const MAX_LISTED_BREAKS: usize = 100;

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
    /// The wrong digests from before the range of time that is verified. They are breaks unless a later digest is right,
    /// which shows that no row was changed: a leader had diverged, and the user has chosen to look past that.
    before_range: Vec<BrokenChain>,
}

/// A break in the chain.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct BrokenChain {
    /// The row, or the last good row if a file ends early or is damaged.
    pub position: Option<Position>,
    pub why: String,
}

impl ChainCheck {
    /// Returns true if the chain has no break.
    pub fn is_intact(&self) -> bool {
        self.broken == 0
    }

    /// Returns a check that must find these heads, in the rows after `base`.
    pub(super) fn new(heads: Vec<TrustedHead>, base: Option<(Position, Hash)>) -> Self {
        let mut chain = Self { heads: TrustedHeads::new(heads), ..Self::default() };
        if let Some((position, hash)) = base {
            chain.check_trusted_heads(position, hash);
        }
        chain
    }

    pub(super) fn add_row(&mut self, position: Position, hash: Hash, flaw: Option<&str>) {
        if let Some(flaw) = flaw {
            self.add(Some(position), flaw.to_owned());
        }
        self.rows += 1;
        self.head = Some((position, hash));
        if self.recent.len() == MAX_RECENT_HASHES {
            self.recent.pop_front();
        }
        self.recent.push_back((position, hash));
        self.check_trusted_heads(position, hash);
    }

    fn check_trusted_heads(&mut self, position: Position, hash: Hash) {
        let (matched, missing) = self.heads.check_row(position, hash);
        self.matched_heads += matched;
        self.add_missing_heads(missing);
    }

    /// Ends the check after the last row.
    pub(super) fn end(&mut self) {
        for BrokenChain { position, why } in std::mem::take(&mut self.before_range) {
            self.add(position, why);
        }
        let missing = self.heads.end(self.head.map(|(position, _)| position));
        self.add_missing_heads(missing);
    }

    fn add_missing_heads(&mut self, missing: Vec<MissingHead>) {
        missing.into_iter().for_each(|(position, why)| self.add(position, why));
    }

    /// Compares the digest in a row, if it has one.
    pub(super) fn check_event(&mut self, position: Position, event: &Event, is_in_range: bool) {
        match event {
            Event::LeaderEpoch { ledger: Some(end), .. } | Event::LedgerCompared { end } => {
                self.compare(position, end, is_in_range);
            }
            _ => {}
        }
    }

    /// Adds a problem with a row that can be read.
    pub(super) fn add_problem(&mut self, position: Position, why: String) {
        self.add(Some(position), why);
    }

    pub(super) fn add_undecodable_row(&mut self, position: Position, why: &str) {
        self.add(Some(position), format!("the row cannot be read: {why}"));
    }

    /// Records why nothing after the last row can be read.
    pub(super) fn add_read_error(&mut self, why: String) {
        let last = self.head.map(|(position, _)| position);
        self.add(last, why);
    }

    fn compare(&mut self, row: Position, end: &LedgerDigest, is_in_range: bool) {
        let target = Position::new(end.index.0, end.n);
        let Some((oldest, _)) = self.recent.front().copied() else { return };
        if target < oldest {
            return;
        }
        self.compared += 1;
        // Rows that are out of order are reported as a separate break. They can make this search miss its row, which is
        // reported too.
        let found = self.recent.binary_search_by_key(&target, |(position, _)| *position);
        let (position, why) = match found.ok().map(|index| self.recent[index].1) {
            Some(hash) if hash == end.hash => {
                return self.before_range.retain(|earlier| earlier.position > Some(target));
            }
            Some(hash) => (
                target,
                format!(
                    "row {row} states that the hash here was {}, but it is {}",
                    hex(&end.hash),
                    hex(&hash)
                ),
            ),
            None => (row, format!("it refers to row {target}, which does not exist")),
        };
        let why =
            format!("{why}: a row up to here was changed, or the leader of that time had a different ledger");
        if is_in_range {
            self.add(Some(position), why);
        } else {
            self.before_range.push(BrokenChain { position: Some(position), why });
        }
    }

    fn add(&mut self, position: Option<Position>, why: String) {
        self.broken += 1;
        if self.breaks.len() < MAX_LISTED_BREAKS {
            self.breaks.push(BrokenChain { position, why });
        }
    }
}

/// A row and the running hash there, as it was noted earlier.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct TrustedHead {
    pub position: Position,
    /// The hash over every row up to it.
    pub hash: Hash,
}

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

/// The trusted heads that the pass has not reached yet, in reverse order so that the next one can be popped.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
struct TrustedHeads {
    remaining: Vec<TrustedHead>,
    /// Where the rows begin; `None` before the first one.
    first: Option<Position>,
}

/// A missing head: the position to report, and a description.
type MissingHead = (Option<Position>, String);

impl TrustedHeads {
    fn new(mut heads: Vec<TrustedHead>) -> Self {
        heads.sort_by_key(|head| std::cmp::Reverse(head.position));
        Self { remaining: heads, first: None }
    }

    /// Checks a row, in log order, or the row before the first one. Returns how many heads match, and the heads that do
    /// not.
    fn check_row(&mut self, position: Position, hash: Hash) -> (u64, Vec<MissingHead>) {
        let first = *self.first.get_or_insert(position);
        let (mut matched, mut missing) = (0, Vec::new());
        while let Some(head) = self.remaining.pop_if(|head| head.position <= position) {
            if head.position == position && head.hash == hash {
                matched += 1;
            } else {
                missing.push((Some(position), head.describe_mismatch(position, &hash, first)));
            }
        }
        (matched, missing)
    }

    /// Ends the check after the last row. Returns the heads that are missing.
    fn end(&mut self, last: Option<Position>) -> Vec<MissingHead> {
        let end = last.map_or_else(|| "has no row".to_owned(), |last| format!("ends at {last}"));
        let behind = |head: TrustedHead| {
            let why = format!("it {end}, before the head {head}: rows at its end are missing");
            (last, why)
        };
        std::mem::take(&mut self.remaining).into_iter().rev().map(behind).collect()
    }
}

impl TrustedHead {
    fn describe_mismatch(&self, position: Position, hash: &Hash, first: Position) -> String {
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

/// The format version that rows must have.
#[derive(Debug, Default)]
pub(super) struct FormatVersionCheck {
    /// The version of the first row, because a ledger may begin anywhere; later the announced version.
    current: Option<FormatVersion>,
    /// The version that an entry has announced. The rows of that entry still have the old version.
    next: Option<(u64, FormatVersion)>,
}

impl FormatVersionCheck {
    /// Checks the next row, written at `level`. Returns a description of the problem, if there is one.
    pub(super) fn check_row(
        &mut self,
        position: Position,
        level: FormatVersion,
        event: &Event,
    ) -> Option<String> {
        if let Some((_, next)) = self.next.take_if(|(index, _)| *index < position.index) {
            self.current = Some(next);
        }
        let current = *self.current.get_or_insert(level);
        if level != current {
            return Some(format!("the row has format version {level}, but the ledger is at {current}"));
        }
        let Event::FormatVersionSet { from, level: next } = event else { return None };
        self.next = Some((position.index, *next));
        (*from != current || next <= from).then(|| {
            format!("the format version is raised from {from} to {next}, but the ledger is at {current}")
        })
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]

    use campanile_core::primitives::id::LogIndex;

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
        let reasons = |(matched, missing): (u64, Vec<MissingHead>)| {
            (matched, missing.into_iter().map(|(_, why)| why).collect::<Vec<_>>().join("; "))
        };
        let (matched, why) = reasons(heads.check_row(Position::new(3, 0), hash));
        assert!(matched == 0 && why.contains("give a later one"), "{why}");
        let (matched, why) = reasons(heads.check_row(Position::new(4, 0), [0; 16]));
        assert!(matched == 0 && why.contains("was changed"), "{why}");
        assert_eq!(reasons(heads.check_row(Position::new(5, 1), hash)), (2, String::new()));
        let remaining = heads.end(Some(Position::new(6, 0)));
        assert!(
            remaining.len() == 1 && remaining[0].1.contains("ends at 6.0, before the head 9.0"),
            "{remaining:?}"
        );
    }

    #[test]
    fn a_wrong_digest_is_a_break_unless_it_is_before_the_range_and_a_later_one_is_right() {
        let is_intact = |digests: &[(bool, bool)]| {
            let mut chain = ChainCheck::default();
            for (&(is_right, is_in_range), index) in digests.iter().zip(1..) {
                chain.add_row(Position::new(index, 0), [1; 16], None);
                let end = LedgerDigest { index: LogIndex(index), n: 0, hash: [is_right.into(); 16] };
                chain.check_event(Position::new(index, 1), &Event::LedgerCompared { end }, is_in_range);
            }
            chain.end();
            chain.is_intact()
        };
        assert!(is_intact(&[(false, false), (true, false)]));
        assert!(!is_intact(&[(true, false), (false, false)]));
        assert!(!is_intact(&[(false, true), (true, true)]));
    }

    #[test]
    fn a_head_between_two_rows_is_reported() {
        let mut heads = TrustedHeads::new(vec![head("4.7")]);
        assert_eq!(heads.check_row(Position::new(4, 0), [0; 16]), (0, Vec::new()));
        let (_, missing) = heads.check_row(Position::new(5, 0), [0; 16]);
        assert!(missing[0].1.contains("no row at the head 4.7"), "{missing:?}");
    }

    #[test]
    fn rows_must_have_the_format_version_announced_before_their_entry() {
        let (four, five) = (FormatVersion(4), FormatVersion(5));
        let other = Event::LedgerTruncated { before: LogIndex(1) };
        let raised = |from, level| Event::FormatVersionSet { from, level };
        let mut level = FormatVersionCheck::default();
        let mut is_wrong =
            |index, n, at, event: &Event| level.check_row(Position::new(index, n), at, event).is_some();
        assert!(!is_wrong(7, 0, four, &other));
        assert!(is_wrong(8, 0, five, &other), "before it was announced");
        assert!(!is_wrong(9, 0, four, &raised(four, five)));
        assert!(!is_wrong(9, 1, four, &other), "a row of the same entry");
        assert!(!is_wrong(10, 0, five, &other));
        assert!(is_wrong(11, 0, four, &other), "below the announced version");
        assert!(is_wrong(12, 0, five, &raised(four, five)), "it is at five already");
    }
}
