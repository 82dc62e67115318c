//! Cleans up the output of a job so that it can be shown in one line.

/// Removes control characters, and the colours of terminals.
pub(crate) fn printable(line: &str) -> String {
    let mut clean = String::with_capacity(line.len());
    let mut letters = line.chars();
    while let Some(letter) = letters.next() {
        match letter {
            // `ESC [`, parameters, and a letter.
            '\u{1b}' => drop(letters.find(|letter| letter.is_ascii_alphabetic())),
            '\t' => clean.push(' '),
            letter if letter.is_control() => {}
            letter => clean.push(letter),
        }
    }
    clean
}

/// Returns the first `max` characters of a line, with an ellipsis if there are more.
pub(crate) fn shortened(line: &str, max: usize) -> String {
    line.char_indices().nth(max).map_or_else(|| line.to_owned(), |(end, _)| format!("{}…", &line[..end]))
}
