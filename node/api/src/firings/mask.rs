//! Hides secrets and other [credentials](crate::credential) in the output of a job. Each byte becomes `*`, so that offsets stay valid.
//!
//! ```text
//!   value ─> parts: each run of 8 bytes, short lines, the password of a URL
//!   output ─> offsets where a part can begin ─> compare, each byte as it is or as an escape ─> stars
//! ```
//! Runs overlap, so they hide each longer piece of a value too. Their number does not change the time for a byte.

mod escape;
mod own_texts;
mod parts;

use std::ops::Range;

use parts::{MIN_PART, Parts};

/// What to hide. It also has the state of one stream.
#[derive(Clone, Default)]
pub struct Mask {
    parts: Parts,
    /// The end of a stream that may be the start of a part: as it is, and with the stars that it has so far.
    held: (Vec<u8>, Vec<u8>),
}

impl Mask {
    /// Hides these values, except those that are [too short](too_short).
    pub fn new<'a>(values: impl IntoIterator<Item = &'a str>) -> Self {
        Self { parts: Parts::new(values), held: Default::default() }
    }

    /// Hides other values from now on, without losing what it holds back of a stream.
    pub fn replace_values<'a>(&mut self, values: impl IntoIterator<Item = &'a str>) {
        self.parts = Parts::new(values);
    }

    /// Returns true if there is nothing to hide.
    #[must_use]
    pub const fn is_empty(&self) -> bool {
        self.parts.is_empty()
    }

    /// Returns a whole text without the values.
    #[must_use]
    pub fn text(&self, text: &str) -> String {
        String::from_utf8_lossy(&self.within(text.as_bytes(), 0..text.len())).into_owned()
    }

    /// Returns an error that a worker has reported, without the values. One of `campanile worker` itself stays as it is.
    #[must_use]
    pub fn error(&self, error: &str) -> String {
        if own_texts::is_own_error(error) { error.to_owned() } else { self.text(error) }
    }

    /// Returns output that a worker has sent, without the values. The lines that it has added stay as they are.
    #[must_use]
    pub fn output(&self, output: &[u8]) -> Vec<u8> {
        self.within(output, own_texts::job_range(output))
    }

    /// Returns the next piece of a stream without the values. Holds back an end that a part begins with.
    pub fn push(&mut self, chunk: &[u8]) -> Vec<u8> {
        let (mut bytes, mut shown) = std::mem::take(&mut self.held);
        bytes.extend_from_slice(chunk);
        shown.extend_from_slice(chunk);
        let ready = self.hide(&bytes, &mut shown);
        self.held = (bytes.split_off(ready), shown.split_off(ready));
        shown
    }

    /// Returns what is held back, at the end of a stream.
    pub fn finish(&mut self) -> Vec<u8> {
        std::mem::take(&mut self.held).1
    }

    /// Returns all bytes, without the values in a range of them.
    fn within(&self, bytes: &[u8], range: Range<usize>) -> Vec<u8> {
        let mut shown = bytes.to_vec();
        self.hide(&bytes[range.clone()], &mut shown[range]);
        shown
    }

    /// Writes stars into `shown` where `bytes` has a part. Returns the first offset where more bytes can complete one.
    fn hide(&self, bytes: &[u8], shown: &mut [u8]) -> usize {
        let mut ready = bytes.len();
        self.parts.for_each_candidate(bytes, &mut |start| {
            let found = self.parts.at_start_of(&bytes[start..]);
            // The line end after a piece stays, so that the next line does not join it.
            let part = bytes[start..start + found.length].trim_ascii_end();
            shown[start..start + part.len()][part.len() - part.trim_ascii_start().len()..].fill(b'*');
            if found.is_open {
                ready = ready.min(start);
            }
        });
        ready
    }
}

impl std::fmt::Debug for Mask {
    fn fmt(&self, out: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        out.write_str("Mask(…)")
    }
}

/// Returns a warning if no mask hides this value. Stars for `1` would destroy the output, and show the value.
#[must_use]
pub fn too_short(value: &str) -> Option<String> {
    (value.trim().len() < MIN_PART)
        .then(|| format!("has less than {MIN_PART} bytes, so it is not masked in output; use a longer value"))
}

#[cfg(test)]
mod tests;
