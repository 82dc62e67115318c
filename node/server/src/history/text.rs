//! Cleans up the output of a job so that alerts and errors can quote it.

use std::sync::LazyLock;

use regex::Regex;

/// The escape sequences of terminals: control sequences such as colours, operating system commands such as links, and
/// short ones. The dashboard has the same grammar, in `node/ui/src/ui/terminal.ts`.
static ESCAPE_SEQUENCES: LazyLock<Regex> = LazyLock::new(|| {
    Regex::new(r"\x1b(?:\[[0-?]*[ -/]*[@-~]|\][^\x07\x1b\n]*(?:\x07|\x1b\\)|[ -/]*[0-~])")
        .expect("a valid pattern")
});

/// Returns the lines without escape sequences and control characters. Tabs stay, because they align the columns of a
/// report. Of a line that a progress bar has overwritten, only the last version stays.
pub(crate) fn printable_lines(text: &str) -> Vec<String> {
    let mut text = ESCAPE_SEQUENCES.replace_all(text, "").into_owned();
    text.retain(|letter| !letter.is_control() || matches!(letter, '\t' | '\r' | '\n'));
    let last_version =
        |line: &str| line.rsplit('\r').find(|part| !part.is_empty()).unwrap_or_default().to_owned();
    text.trim_end().lines().map(last_version).collect()
}

/// Like [`printable_lines`], but returns one line without tabs.
pub(crate) fn printable(text: &str) -> String {
    printable_lines(text).join(" ").replace('\t', " ")
}

/// Returns the first `max` characters of a line, with an ellipsis if there are more.
pub(crate) fn shortened(line: &str, max: usize) -> String {
    line.char_indices().nth(max).map_or_else(|| line.to_owned(), |(end, _)| format!("{}…", &line[..end]))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn quoted_output_keeps_its_text_and_loses_its_terminal_codes() {
        for (output, expected) in [
            ("copied 1\rcopied 2\r\x1b[Kcopied 3\ndone\n", "copied 3\ndone"),
            ("a\r\n\r\nb\r\r\nc\r\x1b[K\nd\r", "a\n\nb\nc\nd"),
            ("see \x1b]8;;file:///tmp/sales.csv\x07sales.csv\x1b]8;;\x07 now", "see sales.csv now"),
            ("\x1b]8;;https://a.test\x1b\\café\x1b]8;;\x1b\\", "café"),
            ("\x1b]0;né\x07\x1b[1;31mred\x1b(B\x1b[m\t\x1b[?25l\0ok", "red\tok"),
            ("\x1b7 42 rows\x1b8\x1b[2~ left", " 42 rows left"),
            ("\x1b]unfinished\nnext\x07\x1b", "unfinished\nnext"),
        ] {
            assert_eq!(printable_lines(output).join("\n"), expected, "{output:?}");
        }
        assert_eq!(printable("1%\r2%\nno\tspace\n"), "2% no space");
    }
}
