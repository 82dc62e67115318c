//! Splits a text into content lines: unfolded, with name, parameters and value.

use crate::primitives::text;

/// One content line.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Line {
    /// The number of its first line in the text, from 1.
    pub(super) number: u32,
    /// The name in upper case.
    pub(super) name: String,
    /// Names in upper case, and values without quotes.
    parameters: Vec<(String, String)>,
    pub(super) value: String,
}

impl Line {
    /// Returns the value of a parameter.
    pub(super) fn parameter(&self, name: &str) -> Option<&str> {
        self.parameters.iter().find(|(known, _)| known == name).map(|(_, value)| value.as_str())
    }

    /// Returns a text value for display: unescaped and on one line.
    pub(super) fn text(&self) -> String {
        let mut text = String::new();
        let mut letters = self.value.chars();
        while let Some(letter) = letters.next() {
            text.push(match letter {
                '\\' => match letters.next() {
                    Some('n' | 'N') | None => ' ',
                    Some(letter) => letter,
                },
                letter if letter.is_control() => ' ',
                letter => letter,
            });
        }
        text.trim().to_owned()
    }

    fn read(number: u32, text: &str) -> Option<Self> {
        let (head, value) = cut(text, ':')?;
        let mut segments = Segments { rest: Some(head) };
        let name = segments.next()?.trim().to_ascii_uppercase();
        let is_name = |byte: u8| byte.is_ascii_alphanumeric() || byte == b'-' || byte == b'.';
        if name.is_empty() || !name.bytes().all(is_name) {
            return None;
        }
        // Groups such as `item1.DTSTART` belong to vCard, but Apple has written them in iCalendar texts.
        let name = name.rsplit('.').next().unwrap_or_default().to_owned();
        let parameters = segments
            .filter_map(|segment| segment.split_once('='))
            .map(|(name, value)| (name.trim().to_ascii_uppercase(), value.replace('"', "")))
            .collect();
        Some(Self { number, name, parameters, value: value.to_owned() })
    }
}

/// Iterates over the segments between unquoted semicolons.
struct Segments<'a> {
    rest: Option<&'a str>,
}

impl<'a> Iterator for Segments<'a> {
    type Item = &'a str;

    fn next(&mut self) -> Option<&'a str> {
        let rest = self.rest.take()?;
        match cut(rest, ';') {
            Some((segment, rest)) => {
                self.rest = Some(rest);
                Some(segment)
            }
            None => Some(rest),
        }
    }
}

/// Returns the text before and after the first `mark` that is not quoted.
fn cut(text: &str, mark: char) -> Option<(&str, &str)> {
    let mut quoted = false;
    let index = text.char_indices().find(|(_, letter)| {
        quoted ^= *letter == '"';
        *letter == mark && !quoted
    });
    index.map(|(index, _)| (&text[..index], &text[index + mark.len_utf8()..]))
}

/// Returns the text of a file. Lines are unfolded first, because a fold can split a letter (RFC 5545, 3.1). All lines keep
/// their numbers.
pub fn decode(file: &[u8]) -> String {
    let mut raw = file.split_inclusive(|byte| *byte == b'\n').peekable();
    let mut unfolded = Vec::with_capacity(file.len());
    while let Some(first) = raw.next() {
        unfolded.extend(first);
        let mut folds = 0;
        while let Some(more) = raw.next_if(|line| matches!(line, [b' ' | b'\t', ..])) {
            unfolded.pop();
            unfolded.pop_if(|byte| *byte == b'\r');
            unfolded.extend(&more[1..]);
            folds += 1;
        }
        unfolded.extend(b"\n".repeat(folds));
    }
    text::decode(&unfolded).to_string()
}

/// Returns all content lines of a text in order. An invalid line gives its number as the error.
pub(super) fn lines(text: &str) -> impl Iterator<Item = Result<Line, u32>> {
    let text = text.strip_prefix('\u{feff}').unwrap_or(text);
    let mut raw = (1_u32..)
        .zip(text.split('\n'))
        .map(|(number, line)| (number, line.strip_suffix('\r').unwrap_or(line)))
        .peekable();
    std::iter::from_fn(move || {
        loop {
            let (number, first) = raw.next()?;
            let mut whole = first.to_owned();
            while let Some((_, more)) = raw.next_if(|(_, line)| line.starts_with([' ', '\t'])) {
                whole.push_str(&more[1..]);
            }
            if !whole.trim().is_empty() {
                return Some(Line::read(number, &whole).ok_or(number));
            }
        }
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn folded_lines_are_joined_and_quoted_separators_do_not_split() {
        let text = "\u{feff}DTSTART;TZID=\"Odd;Zone:1\";X=y:2026\r\n 1225T0900\r\n\t00\r\n\r\nSUMMARY:a\\, b\\nc\nno line\n";
        let found: Vec<_> = lines(text).collect();
        let [Ok(start), Ok(summary), Err(6)] = &found[..] else { panic!("{found:?}") };
        assert_eq!(
            (start.number, start.name.as_str(), start.value.as_str()),
            (1, "DTSTART", "20261225T090000")
        );
        assert_eq!(start.parameter("TZID"), Some("Odd;Zone:1"));
        assert_eq!(start.parameter("X"), Some("y"));
        assert_eq!((summary.number, summary.text()), (5, "a, b c".to_owned()));
    }
}
