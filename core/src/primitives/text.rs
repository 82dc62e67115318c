//! Decodes text files. Every reader of a file uses this module.
//!
//! A file is UTF-8, unless a byte order mark says that it is UTF-16. A bad byte, such as Latin-1 in a comment, does not
//! matter unless it is in a value that the reader uses, so the reader checks those with [`Text::check`].

use std::fmt;
use std::ops::Deref;

/// The text of a file, with `\n` as its line end, and U+FFFD in place of each bad byte.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Text {
    text: String,
    /// False if the file has no bad byte, so that it can contain U+FFFD itself.
    is_lossy: bool,
}

/// A value in a file has bytes that are not UTF-8.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct NotText {
    /// The line, from 1.
    pub line: usize,
}

pub fn decode(file: &[u8]) -> Text {
    let (text, _, is_lossy) = encoding_rs::UTF_8.decode(file);
    Text { text: text.replace("\r\n", "\n").replace('\r', "\n"), is_lossy }
}

impl Text {
    /// Fails if a value that was read from this text has a bad byte.
    pub fn check(&self, value: &str) -> Result<(), NotText> {
        if !self.is_lossy {
            return Ok(());
        }
        let Some(word) = words(value).find(|word| word.contains(char::REPLACEMENT_CHARACTER)) else {
            return Ok(());
        };
        // An escape sequence can make the word differ from its source.
        let line = self.lines().position(|line| line.contains(word));
        let line = line.or_else(|| self.lines().position(|line| line.contains(char::REPLACEMENT_CHARACTER)));
        Err(NotText { line: 1 + line.unwrap_or_default() })
    }

    /// Returns the text of a file that is one value, such as a password. Fails if it has a bad byte.
    pub fn into_value(self) -> Result<String, NotText> {
        self.check(&self.text)?;
        Ok(self.text)
    }
}

fn words(text: &str) -> impl Iterator<Item = &str> {
    text.split(|letter: char| letter.is_ascii() && !letter.is_ascii_alphanumeric())
}

impl Deref for Text {
    type Target = str;

    fn deref(&self) -> &str {
        &self.text
    }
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_way_to_save_a_file_gives_the_same_text() {
        let clean = "# für uns\na: \u{fffd}\n\nb: c\n";
        let windows = format!("\u{feff}{}", clean.replace('\n', "\r\n"));
        let wide = |bytes: fn(u16) -> [u8; 2]| windows.encode_utf16().flat_map(bytes).collect();
        let (little, big) = (wide(u16::to_le_bytes), wide(u16::to_be_bytes));
        let files: [Vec<u8>; 4] = [clean.replace('\n', "\r").into(), little, big, windows.into()];
        for file in files {
            assert_eq!(decode(&file).into_value().as_deref(), Ok(clean), "{file:?}");
        }
    }

    #[test]
    fn a_bad_byte_is_an_error_only_in_a_value() {
        let text = decode(b"# f\xfcr\na: 1\nb: gr\xfcn\n");
        assert_eq!(text.check("1"), Ok(()));
        assert_eq!(text.check("gr\u{fffd}n"), Err(NotText { line: 3 }));
    }
}
