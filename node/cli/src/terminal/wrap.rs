//! Wraps lines to the width of a terminal. A word is never split, so names and addresses can be copied.

use unicode_width::UnicodeWidthStr;

/// Wraps a line at spaces. Further lines are indented by `indent`. Text in backticks stays together if it fits a line.
pub fn wrap(line: &str, columns: usize, indent: usize) -> String {
    lines(line, columns, indent, &['`']).join("\n")
}

/// Wraps a command for the shell, so that it still runs.
pub(crate) fn wrap_command(line: &str, columns: usize) -> String {
    if width(line) <= columns {
        return line.to_owned();
    }
    lines(line, columns.saturating_sub(2), indentation(line) + 2, &['\'', '"']).join(" \\\n")
}

/// Returns the number of spaces at the start of a line.
pub(crate) fn indentation(line: &str) -> usize {
    line.len() - line.trim_start_matches(' ').len()
}

/// Returns the number of terminal columns that a text takes. Codes that set colours take none.
pub(crate) fn width(text: &str) -> usize {
    let mut parts = text.split('\x1b');
    let first = parts.next().unwrap_or_default();
    let rest = parts.map(|part| part.split_once('m').map_or(part, |(_, shown)| shown));
    rest.chain([first]).map(UnicodeWidthStr::width).sum()
}

fn lines(line: &str, columns: usize, indent: usize, quotes: &[char]) -> Vec<String> {
    let (mut lines, mut current) = (Vec::new(), String::new());
    for unit in units(line, columns.saturating_sub(indent), quotes) {
        if width(&current) + width(unit.trim_end()) > columns && width(current.trim_end()) > indent {
            lines.push(current.trim_end().to_owned());
            current = " ".repeat(indent);
        }
        current += &unit;
    }
    lines.push(current);
    lines
}

/// Splits a line into words, each with the spaces that follow it. A quotation of at most `longest` is one word.
fn units(line: &str, longest: usize, quotes: &[char]) -> Vec<String> {
    let mut units: Vec<String> = Vec::new();
    let mut rest = line;
    while !rest.is_empty() {
        let word_end = |from: usize| rest[from..].find(' ').map_or(rest.len(), |space| from + space);
        let opened = rest[..word_end(0)].char_indices().find(|(_, letter)| quotes.contains(letter));
        let closed = opened.and_then(|(at, quote)| Some(word_end(at + 1 + rest[at + 1..].find(quote)?)));
        let end = closed.filter(|end| width(&rest[..*end]) <= longest).unwrap_or_else(|| word_end(0));
        let (unit, after) = rest.split_at(end + indentation(&rest[end..]));
        units.push(unit.to_owned());
        rest = after;
    }
    units
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_wide_character_takes_two_columns_and_a_colour_none() {
        assert_eq!(width("\x1b[1m日本\x1b[0m e\u{301}"), 6);
    }
}
