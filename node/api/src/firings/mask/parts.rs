//! The parts of secret values, and the search for them.

use std::ops::Range;

use super::escape::{self, Escape, NoEscape, unescape};
use crate::targets::credential::url_passwords;

/// The minimum length of a value, a line or a password that is hidden, in bytes.
pub(super) const MIN_PART: usize = 4;
/// The minimum length of any other piece of a value that is hidden, in bytes.
const RUN: usize = 8;
/// The words of a filter for each part, and at most. Few offsets then pass it by chance.
const FILTER_WORDS: (usize, usize) = (16, 1 << 14);

/// Whole characters of a value, followed by at least one zero. A value has no zeros.
type Part = [u8; RUN + 4];

/// The parts of all values.
#[derive(Clone, Default)]
pub(super) struct Parts {
    sorted: Vec<Part>,
    /// The first 1 to 4 bytes of each part.
    starts: Filter,
    /// The 4 bytes at each of the first `stride` offsets of each part.
    samples: Filter,
    /// The search reads 4 bytes at this distance, which is so short that no part fits between two samples.
    stride: usize,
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
        let lengths = sorted.iter().map(|part| part.iter().take_while(|byte| **byte != 0).count());
        let stride = lengths.fold(RUN, usize::min) - (MIN_PART - 1);
        let (mut starts, mut samples) = (Filter::new(sorted.len()), Filter::new(sorted.len()));
        for part in &sorted {
            (1..=MIN_PART).for_each(|length| starts.insert(number(&part[..length])));
            part.windows(MIN_PART).take(stride).for_each(|sample| samples.insert(number(sample)));
        }
        Self { sorted, starts, samples, stride }
    }

    pub(super) const fn is_empty(&self) -> bool {
        self.sorted.is_empty()
    }

    /// Calls `visit` with each offset where a part can begin, and with few others.
    pub(super) fn for_each_candidate(&self, text: &[u8], visit: &mut dyn FnMut(usize)) {
        if self.is_empty() {
            return;
        }
        let mut at = 0;
        while let Some(sample) = text.get(at..).and_then(<[u8]>::first_chunk) {
            if self.samples.may_have(u32::from_be_bytes(*sample)) {
                self.visit_starts(text, at.saturating_sub(self.stride - 1)..at + 1, visit);
            }
            at += self.stride;
        }
        // An escape or the end of the text can come before a part has had its sample.
        let unsampled = self.stride + MIN_PART - 2;
        for at in escape::starts(text) {
            self.visit_starts(text, at.saturating_sub(unsampled)..at + 1, visit);
            self.around_escape(text, at, visit);
        }
        self.visit_starts(text, text.len().saturating_sub(unsampled)..text.len(), visit);
    }

    /// Visits those of some offsets where a part can begin without an escape among its first bytes.
    #[inline(never)]
    fn visit_starts(&self, text: &[u8], offsets: Range<usize>, visit: &mut dyn FnMut(usize)) {
        let may_begin = |at: &usize| {
            text[*at..].first_chunk().is_none_or(|it| self.starts.may_have(u32::from_be_bytes(*it)))
        };
        offsets.filter(may_begin).for_each(visit);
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
            if self.starts.may_have((known >> (8 * count.saturating_sub(MIN_PART))) as u32) {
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
}

/// A Bloom filter of [numbers](number), with one hash. Its length is a power of two.
#[derive(Clone, Default)]
struct Filter(Vec<u64>);

impl Filter {
    fn new(parts: usize) -> Self {
        Self(vec![0; (parts * FILTER_WORDS.0).next_power_of_two().min(FILTER_WORDS.1)])
    }

    fn insert(&mut self, number: u32) {
        let (word, bit) = self.position(number);
        self.0[word] |= bit;
    }

    #[inline]
    fn may_have(&self, number: u32) -> bool {
        let (word, bit) = self.position(number);
        self.0[word] & bit != 0
    }

    #[inline]
    fn position(&self, number: u32) -> (usize, u64) {
        let hash = u64::from(number).wrapping_mul(0x9e37_79b9_7f4a_7c15) >> 32;
        ((hash >> 6) as usize & (self.0.len() - 1), 1 << (hash & 63))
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
