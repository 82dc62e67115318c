//! The parts of secret values, and the search for them.

use super::escape::{self, Escape, NoEscape, unescape};
use crate::targets::credential::url_passwords;

/// The minimum length of a value, a line or a password that is hidden, in bytes.
pub(super) const MIN_PART: usize = 4;
/// The minimum length of any other piece of a value that is hidden, in bytes.
const RUN: usize = 8;
/// The words of the filter for each part, and at most. Few offsets then pass it by chance.
const FILTER_WORDS: (usize, usize) = (16, 1 << 14);

/// Whole characters of a value, followed by at least one zero. A value has no zeros.
type Part = [u8; RUN + 4];

/// The parts of all values.
#[derive(Clone, Default)]
pub(super) struct Parts {
    sorted: Vec<Part>,
    /// Has a bit for the hash of the first 1 to 4 bytes of each part. Its length is a power of two.
    filter: Vec<u64>,
}

/// What a text begins with.
#[derive(Default)]
pub(super) struct Found {
    /// The length of the longest part, with its escapes. 0 if there is none.
    pub(super) length: usize,
    /// True if more bytes could complete a part.
    pub(super) is_open: bool,
}

impl Parts {
    pub(super) fn new<'a>(values: impl IntoIterator<Item = &'a str>) -> Self {
        let mut sorted = Vec::new();
        for form in values.into_iter().map(str::trim).flat_map(forms) {
            let short = form.lines().map(str::trim).chain([form.trim()]).filter(|text| text.len() < RUN);
            // Indentation is no secret.
            for text in short.chain(runs(&form)).filter(|text| text.trim().len() >= MIN_PART) {
                let mut part = Part::default();
                part[..text.len()].copy_from_slice(text.as_bytes());
                sorted.push(part);
            }
        }
        sorted.sort_unstable();
        sorted.dedup();
        let mut filter = vec![0; (sorted.len() * FILTER_WORDS.0).next_power_of_two().min(FILTER_WORDS.1)];
        for start in sorted.iter().flat_map(|part| (1..=MIN_PART).map(|length| number(&part[..length]))) {
            let (word, bit) = filter_bit(start, filter.len());
            filter[word] |= bit;
        }
        Self { sorted, filter }
    }

    pub(super) const fn is_empty(&self) -> bool {
        self.sorted.is_empty()
    }

    /// Calls `visit` with each offset where a part can begin, and with few others.
    pub(super) fn for_each_candidate(&self, text: &[u8], visit: &mut dyn FnMut(usize)) {
        if self.is_empty() {
            return;
        }
        let mut last = 0;
        for (at, byte) in text.iter().enumerate() {
            last = append(last, *byte);
            if self.may_begin(last) {
                visit(at.saturating_sub(MIN_PART - 1));
            }
            if escape::is_start(*byte) {
                self.around_escape(text, at, visit);
            }
        }
        (text.len().saturating_sub(MIN_PART - 1)..text.len()).for_each(visit);
    }

    /// Visits the offsets where a part can begin that has an escape at `at` among its first bytes.
    #[inline(never)]
    fn around_escape(&self, text: &[u8], at: usize, visit: &mut dyn FnMut(usize)) {
        let first = at.saturating_sub(MIN_PART - 1);
        let escape = match Escape::read(&text[at..]) {
            Ok(escape) => escape,
            Err(NoEscape::Incomplete) => return (first..=at).for_each(visit),
            Err(NoEscape::Other) => return,
        };
        // The first bytes from the escape on, up to the next one.
        let (mut known, mut count) = (number(escape.meaning()), escape.meaning().len());
        for byte in &text[at + escape.length..] {
            if count == MIN_PART || escape::is_start(*byte) {
                break;
            }
            (known, count) = (append(known, *byte), count + 1);
        }
        let mut known = u64::from(known);
        for start in (first..at + 1).rev() {
            if self.may_begin((known >> (8 * count.saturating_sub(MIN_PART))) as u32) {
                visit(start);
            }
            known |= u64::from(text[start.saturating_sub(1)]) << (8 * count);
            count += 1;
        }
    }

    /// Returns the part that a text begins with.
    pub(super) fn at_start_of(&self, text: &[u8]) -> Found {
        // A shortcut for the usual case. No longer part begins with a whole run of ASCII.
        let key = |run: &[u8; RUN]| u64::from_be_bytes(*run);
        let is_plain = |byte: &u8| (1..0x80).contains(byte) && !escape::is_start(*byte);
        if let Some(run) = text.first_chunk().filter(|run| run.iter().all(is_plain))
            && self.sorted.binary_search_by_key(&Some(key(run)), |part| part.first_chunk().map(key)).is_ok()
        {
            return Found { length: RUN, is_open: false };
        }
        let mut found = Found::default();
        follow(&self.sorted, 0, (text, 0), &mut found);
        found
    }

    /// Returns false if no part begins with the bytes of this [`number`].
    #[inline]
    fn may_begin(&self, start: u32) -> bool {
        let (word, bit) = filter_bit(start, self.filter.len());
        self.filter[word] & bit != 0
    }
}

/// Returns the texts that a job makes of a value: also as `echo $VALUE` prints it, as a field of a form, and decoded.
fn forms(value: &str) -> Vec<String> {
    let words = value.split_whitespace().collect::<Vec<_>>().join(" ");
    let mut forms = vec![words, value.replace(' ', "+")];
    for text in url_passwords(value).chain([value]) {
        forms.push(text.to_owned());
        forms.extend(unescape(text).filter(|plain| !plain.contains('\0')));
    }
    forms.sort_unstable();
    forms.dedup();
    forms
}

/// Returns the shortest text of at least [`RUN`] bytes from each character on, and up to each character.
fn runs(text: &str) -> impl Iterator<Item = &str> {
    (RUN..=text.len()).map(move |end| end - RUN..end).filter_map(|run| {
        match (text.is_char_boundary(run.start), text.is_char_boundary(run.end)) {
            (false, false) => None,
            _ => Some(&text[text.floor_char_boundary(run.start)..text.ceil_char_boundary(run.end)]),
        }
    })
}

/// Compares the text from `at` on with parts whose first `depth` bytes are found before it. An escape counts both as
/// itself and as its meaning.
fn follow(mut parts: &[Part], mut depth: usize, (text, mut at): (&[u8], usize), found: &mut Found) {
    while let [first, ..] = parts {
        if first[depth] == 0 {
            found.length = found.length.max(at);
            parts = &parts[1..];
            continue;
        }
        let Some(byte) = text.get(at) else {
            found.is_open = true;
            return;
        };
        if escape::is_start(*byte) {
            match Escape::read(&text[at..]) {
                Ok(escape) => {
                    let next = escape.meaning().iter().zip(depth..);
                    let rest = next.fold(parts, |parts, (byte, depth)| having(parts, depth, *byte));
                    follow(rest, depth + escape.meaning().len(), (text, at + escape.length), found);
                }
                Err(why) => found.is_open |= why == NoEscape::Incomplete,
            }
        }
        (parts, depth, at) = (having(parts, depth, *byte), depth + 1, at + 1);
    }
}

/// Returns the parts that have a byte at `depth`. They must be equal before it.
fn having(parts: &[Part], depth: usize, byte: u8) -> &[Part] {
    let parts = &parts[parts.partition_point(|part| part[depth] < byte.max(1))..];
    &parts[..parts.partition_point(|part| part[depth] <= byte)]
}

/// Returns up to 4 bytes as one number.
fn number(bytes: &[u8]) -> u32 {
    bytes.iter().copied().fold(0, append)
}

/// Appends a byte to a [`number`], which keeps the last 4.
#[inline]
fn append(number: u32, byte: u8) -> u32 {
    number << 8 | u32::from(byte)
}

/// Returns the word and the bit for a number, in a filter of this length.
#[inline]
fn filter_bit(number: u32, length: usize) -> (usize, u64) {
    let hash = u64::from(number).wrapping_mul(0x9e37_79b9_7f4a_7c15) >> 32;
    ((hash >> 6) as usize & (length - 1), 1 << (hash & 63))
}
