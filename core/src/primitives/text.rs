//! Decodes text files as people save them. Every reader of a file uses this module.
//!
//! A file can have a byte order mark, be UTF-16, and have the line ends of Windows or of old Macs. Comments can be
//! Latin-1.

use std::fmt;

/// A file has bytes that are neither UTF-8 nor part of a comment.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct NotText {
    /// The line, from 1.
    pub line: usize,
    /// The column in bytes, from 1.
    pub column: usize,
}

impl NotText {
    /// What to do with such a file.
    pub const HINT: &str = "save the file as UTF-8, or convert it: iconv -f latin1 -t utf-8";
}

impl fmt::Display for NotText {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "line {} is not UTF-8 text; {}", self.line, Self::HINT)
    }
}

impl std::error::Error for NotText {}

/// Returns the text of a file, with `\n` as its line end.
/// Fails with the first line that is not text.
pub fn decode(file: &[u8]) -> Result<String, NotText> {
    String::from_utf8(normalize(file))
        .or_else(|_| Ok(lines(file).into_iter().collect::<Result<Vec<_>, _>>()?.join("\n")))
}

/// Returns each line of a file, for readers that continue after a wrong one.
pub fn lines(file: &[u8]) -> Vec<Result<String, NotText>> {
    let decode = |(line, bytes): (usize, &[u8])| match str::from_utf8(bytes) {
        Ok(text) => Ok(text.to_owned()),
        Err(error) => match bytes.split_at(error.valid_up_to()) {
            (before, rest) if has_comment(before) => {
                Ok(String::from_utf8_lossy(before).into_owned() + &latin1(rest))
            }
            (before, _) => Err(NotText { line, column: before.len() + 1 }),
        },
    };
    (1..).zip(normalize(file).split(|byte| *byte == b'\n')).map(decode).collect()
}

/// Converts UTF-16 and line ends, and removes the byte order mark. Keeps bytes that are not UTF-8.
pub fn normalize(file: &[u8]) -> Vec<u8> {
    let mut bytes = match file {
        [0xef, 0xbb, 0xbf, rest @ ..] => rest.to_vec(),
        [0xff, 0xfe, rest @ ..] | rest @ [1..=0x7f, 0, _, 0, ..] => utf16(rest, u16::from_le_bytes),
        [0xfe, 0xff, rest @ ..] | rest @ [0, 1..=0x7f, 0, _, ..] => utf16(rest, u16::from_be_bytes),
        _ => file.to_vec(),
    };
    if !bytes.contains(&b'\n') {
        bytes.iter_mut().filter(|byte| **byte == b'\r').for_each(|byte| *byte = b'\n');
    }
    // `dedup_by` passes each byte together with the last one that was kept, so this turns CRLF into LF.
    bytes.dedup_by(|next, kept| {
        let is_line_end = (*kept, *next) == (b'\r', b'\n');
        if is_line_end {
            *kept = b'\n';
        }
        is_line_end
    });
    bytes
}

/// Decodes Latin-1, in which every byte is one character.
pub(crate) fn latin1(bytes: &[u8]) -> String {
    bytes.iter().copied().map(char::from).collect()
}

/// Returns true if a comment has begun in this part of a line.
fn has_comment(line: &[u8]) -> bool {
    matches!(line.trim_ascii_start().first(), Some(b'#' | b';'))
        || line.windows(2).any(|pair| pair[0].is_ascii_whitespace() && pair[1] == b'#')
}

/// Converts UTF-16 to UTF-8. An unpaired surrogate or an odd last byte becomes a byte that is not valid UTF-8.
fn utf16(bytes: &[u8], unit: fn([u8; 2]) -> u16) -> Vec<u8> {
    let (pairs, half) = bytes.as_chunks::<2>();
    let mut converted = Vec::with_capacity(pairs.len());
    for letter in char::decode_utf16(pairs.iter().copied().map(unit)) {
        match letter {
            Ok(letter) => converted.extend(letter.encode_utf8(&mut [0; 4]).bytes()),
            Err(_) => converted.push(0xff),
        }
    }
    converted.extend(half.iter().map(|_| 0xff));
    converted
}

#[cfg(test)]
mod tests {
    use super::*;

    const CLEAN: &str = "# für uns\na: 1 # größe\n\nb: c\n";

    #[test]
    fn each_way_to_save_a_file_gives_the_same_text() {
        let wide = |text: &str, bytes: fn(u16) -> [u8; 2]| text.encode_utf16().flat_map(bytes).collect();
        let windows = format!("\u{feff}{}", CLEAN.replace('\n', "\r\n"));
        let files: [Vec<u8>; 8] = [
            CLEAN.into(),
            CLEAN.replace('\n', "\r").into(),
            CLEAN.chars().map(|letter| letter as u8).collect(),
            wide(&windows, u16::to_le_bytes),
            wide(&windows, u16::to_be_bytes),
            wide(CLEAN, u16::to_le_bytes),
            wide(CLEAN, u16::to_be_bytes),
            windows.clone().into(),
        ];
        for file in files {
            assert_eq!(decode(&file).as_deref(), Ok(CLEAN), "{file:?}");
        }
    }

    #[test]
    fn latin1_outside_of_a_comment_is_an_error_with_its_place() {
        assert_eq!(decode(b"# \xfc\nb: a#\xfc\n"), Err(NotText { line: 2, column: 6 }));
        assert_eq!(decode(b"\xff\xfea\0\0\xd8"), Err(NotText { line: 1, column: 2 }));
        assert_eq!(decode(b"a\rb\n").as_deref(), Ok("a\rb\n"), "a return inside of a line stays");
    }
}
