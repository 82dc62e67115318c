//! Outputs of attempts. The first and the last 64 KiB are kept.
//!
//! ```text
//! offset     0 ───────── 65,536 ······ left out ······ total - 65,536 ───────── total
//! position   0 ───────── 65,536 ───────── 131,072    the second half is a ring
//! ```
//! The position of a kept byte follows from its offset. Workers keep outputs in memory and nodes keep them in
//! files, both with the same positions.

use std::convert::Infallible;

use campanile_core::model::attempt::{MAX_OUTPUT, tail};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// The number of bytes that are kept at the start and at the end of an output.
pub const KEPT: u64 = 64 * 1024;
/// The maximum size of one uploaded part in bytes.
pub const MAX_UPLOAD: usize = 256 * 1024;
/// The maximum length of a line that replaces bytes that were left out.
const MAX_GAP_LINE: usize = 64;
/// The end of such a line.
pub(crate) const LEFT_OUT: &str = " bytes left out]";

/// How much of an output a node has.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct OutputProgress {
    /// The offset at which the next part must start. If it is lower than the offset of the request, nothing
    /// was stored.
    pub next: u64,
}

/// The kept bytes of an output from an offset on.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Output {
    /// The length of the whole output, including the bytes that were left out.
    pub total: u64,
    /// The kept bytes in order. Bytes between two parts were left out.
    pub parts: Vec<OutputPart>,
}

/// Consecutive bytes of an output.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct OutputPart {
    /// The offset of the first byte.
    pub offset: u64,
    /// The bytes.
    pub bytes: Vec<u8>,
}

impl OutputPart {
    /// Returns the offset after the last byte.
    #[must_use]
    pub fn end(&self) -> u64 {
        self.offset + self.bytes.len() as u64
    }
}

impl Output {
    /// Returns the output for people: the kept bytes, and a line for the bytes that were left out.
    #[must_use]
    pub fn text(&self) -> Vec<u8> {
        let (mut text, mut next) = (Vec::new(), 0);
        for part in &self.parts {
            if part.offset > next {
                if text.last().is_some_and(|last| *last != b'\n') {
                    text.push(b'\n');
                }
                text.extend_from_slice(gap_line(part.offset - next).as_bytes());
                text.push(b'\n');
            }
            text.extend_from_slice(&part.bytes);
            next = part.end();
        }
        text
    }

    /// Returns the output that [`last_lines`] describes.
    #[must_use]
    pub fn from_last_lines(text: &str) -> Self {
        let cut = text.split_once('\n').and_then(|(line, rest)| {
            let digits = line.strip_prefix('[')?.strip_suffix(LEFT_OUT)?.replace(',', "");
            Some((digits.parse::<u64>().ok()?, rest))
        });
        let (offset, rest) = cut.unwrap_or((0, text));
        let part = OutputPart { offset, bytes: rest.as_bytes().to_vec() };
        Self { total: part.end(), parts: if rest.is_empty() { Vec::new() } else { vec![part] } }
    }

    /// Adds the bytes of another copy that come after the end of this one.
    pub fn extend(&mut self, longer: Self) {
        for mut part in longer.parts {
            let known = self.total.saturating_sub(part.offset).min(part.bytes.len() as u64);
            part.bytes.drain(..known as usize);
            part.offset += known;
            match self.parts.last_mut() {
                _ if part.bytes.is_empty() => {}
                Some(last) if last.end() == part.offset => last.bytes.append(&mut part.bytes),
                _ => self.parts.push(part),
            }
        }
        self.total = self.total.max(longer.total);
    }

    /// Removes the bytes before `offset`.
    pub fn skip_to(&mut self, offset: u64) {
        self.parts.retain(|part| part.end() > offset);
        if let Some(first) = self.parts.first_mut().filter(|first| first.offset < offset) {
            first.bytes.drain(..(offset - first.offset) as usize);
            first.offset = offset;
        }
    }
}

/// Returns the line that replaces bytes that were left out, such as `[4,932,112 bytes left out]`.
#[must_use]
pub fn gap_line(bytes: u64) -> String {
    format!("[{}{LEFT_OUT}", grouped(bytes))
}

/// Formats a number with separators, such as `1,440`.
#[must_use]
pub fn grouped(number: u64) -> String {
    let digits = number.to_string();
    let mut text = String::new();
    for (index, digit) in digits.char_indices() {
        if index > 0 && (digits.len() - index).is_multiple_of(3) {
            text.push(',');
        }
        text.push(digit);
    }
    text
}

/// Returns the part of an output that is reported with its attempt: all of it, or the last whole lines below
/// a line that says how much was left out. `end` is the end of the output, or all of it, and `total` is its
/// length.
#[must_use]
pub fn last_lines(end: &[u8], total: u64) -> String {
    if end.len() as u64 == total && end.len() <= MAX_OUTPUT {
        let text = String::from_utf8_lossy(end);
        if text.len() <= MAX_OUTPUT {
            return text.into_owned();
        }
    }
    let budget = MAX_OUTPUT - MAX_GAP_LINE;
    let start = end.len().saturating_sub(budget);
    // Do not start within a character.
    let cut = &end[(start..end.len()).find(|index| end[*index] & 0xc0 != 0x80).unwrap_or(start)..];
    // If the last line is longer than the budget, keep its end.
    let line = cut.iter().position(|byte| *byte == b'\n').map_or(0, |index| index + 1);
    let cut = if line < cut.len() { &cut[line..] } else { cut };
    let text = String::from_utf8_lossy(cut);
    format!("{}\n{}", gap_line(total.saturating_sub(cut.len() as u64)), tail(&text, budget))
}

/// Returns true if [`last_lines`] has left out a part of the output.
#[must_use]
pub fn is_cut(report: &str) -> bool {
    Output::from_last_lines(report).parts.first().is_some_and(|first| first.offset > 0)
}

/// The bytes of an output that are kept: those before `head`, and those from `tail` to `total`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct KeptRanges {
    /// The end of the first kept bytes.
    pub head: u64,
    /// The start of the last kept bytes. Equal to `head` if no byte between them was left out.
    pub tail: u64,
    /// The length of the output.
    pub total: u64,
}

/// Kept bytes with consecutive offsets and positions.
struct Piece {
    offset: u64,
    position: u64,
    length: usize,
}

impl KeptRanges {
    /// Adds the bytes of an output from `offset` on. `write` stores bytes at a position.
    ///
    /// Bytes that are already there are ignored. If bytes before `offset` are missing, `skip` leaves them
    /// out. Without it, nothing is added.
    ///
    /// # Errors
    /// Those of `write`. The ranges are then invalid.
    pub fn write<E>(
        &mut self,
        offset: u64,
        bytes: &[u8],
        skip: bool,
        mut write: impl FnMut(u64, &[u8]) -> Result<(), E>,
    ) -> Result<(), E> {
        let end = offset.saturating_add(bytes.len() as u64);
        if end <= self.total || (offset > self.total && !skip) {
            return Ok(());
        }
        if offset > self.total {
            self.tail = offset;
        }
        let start = offset.max(self.total);
        self.total = end;
        if self.head == self.tail {
            self.head = end.min(KEPT);
            self.tail = self.head;
        }
        if end > 2 * KEPT {
            self.tail = self.tail.max(end - KEPT);
        }
        for piece in pieces(start, end) {
            let first = (piece.offset - offset) as usize;
            write(piece.position, &bytes[first..first + piece.length])?;
        }
        Ok(())
    }

    /// Returns the kept bytes from `offset` on. `read` fills a buffer with the bytes from a position on.
    ///
    /// # Errors
    /// Those of `read`.
    pub fn read<E>(
        &self,
        offset: u64,
        mut read: impl FnMut(u64, &mut [u8]) -> Result<(), E>,
    ) -> Result<Output, E> {
        let mut parts: Vec<OutputPart> = Vec::new();
        let kept = pieces(offset, self.head).chain(pieces(offset.max(self.tail), self.total));
        for Piece { offset, position, length } in kept {
            let mut part = match parts.pop() {
                Some(last) if last.end() == offset => last,
                last => {
                    parts.extend(last);
                    OutputPart { offset, bytes: Vec::new() }
                }
            };
            let known = part.bytes.len();
            part.bytes.resize(known + length, 0);
            read(position, &mut part.bytes[known..])?;
            parts.push(part);
        }
        Ok(Output { total: self.total, parts })
    }
}

/// Returns the positions of the bytes from `start` to `end`. Leaves out bytes of the ring that later ones
/// replace.
fn pieces(start: u64, end: u64) -> impl Iterator<Item = Piece> {
    let ring = start.max(KEPT).max(end.saturating_sub(KEPT));
    let wrap = (ring / KEPT + 1).saturating_mul(KEPT);
    let ranges = [start..end.min(KEPT), ring..wrap.min(end), wrap..end];
    ranges.into_iter().filter(|range| !range.is_empty()).map(|range| Piece {
        offset: range.start,
        position: if range.start < KEPT { range.start } else { KEPT + range.start % KEPT },
        length: (range.end - range.start) as usize,
    })
}

/// The kept bytes of an output, in memory.
#[derive(Debug, Clone, Default)]
pub struct OutputBuffer {
    kept: KeptRanges,
    bytes: Vec<u8>,
}

impl OutputBuffer {
    /// Appends bytes.
    pub fn push(&mut self, bytes: &[u8]) {
        self.write(self.kept.total, bytes, false);
    }

    /// Adds bytes from `offset` on, as [`KeptRanges::write`] does. Returns the offset at which the next ones
    /// must start.
    pub fn write(&mut self, offset: u64, bytes: &[u8], skip: bool) -> u64 {
        let buffer = &mut self.bytes;
        let Ok(()) = self.kept.write(offset, bytes, skip, |position, bytes| {
            let (start, end) = (position as usize, position as usize + bytes.len());
            if buffer.len() < end {
                buffer.resize(end, 0);
            }
            buffer[start..end].copy_from_slice(bytes);
            Ok::<(), Infallible>(())
        });
        self.kept.total
    }

    /// Returns the length of the whole output.
    #[must_use]
    pub fn total(&self) -> u64 {
        self.kept.total
    }

    /// Returns the kept bytes from `offset` on.
    #[must_use]
    pub fn read(&self, offset: u64) -> Output {
        let Ok(output) = self.kept.read(offset, |position, bytes| {
            let start = position as usize;
            bytes.copy_from_slice(&self.bytes[start..start + bytes.len()]);
            Ok::<(), Infallible>(())
        });
        output
    }

    /// Returns true if `report` is the whole output, so that nothing else has to be stored.
    #[must_use]
    pub fn is_in(&self, report: &str) -> bool {
        self.total() == report.len() as u64
            && self.read(0).parts.iter().all(|part| part.bytes == report.as_bytes())
    }

    /// Returns the part that is reported with the attempt; see [`last_lines`].
    #[must_use]
    pub fn last_lines(&self) -> String {
        let end = self.read(self.total().saturating_sub(MAX_OUTPUT as u64)).parts.pop();
        last_lines(&end.map(|end| end.bytes).unwrap_or_default(), self.total())
    }
}

#[cfg(test)]
mod tests;
