//! The lines, words, specifiers and time spans of systemd's unit files (systemd.syntax(7), systemd.time(7)).

use campanile_core::primitives::time::Span;

/// The characters that separate words.
pub const SPACE: [char; 4] = [' ', '\t', '\n', '\r'];

/// Returns the value of a specifier such as `%i`, or why it has none.
pub type Specifiers<'a> = &'a dyn Fn(char) -> Result<String, String>;

/// What a backslash means in a word.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Escapes {
    /// It starts an escape of C, as in `Environment=`.
    Strict,
    /// It starts an escape of C, or else it stays, as in a command line.
    Lenient,
    /// It protects the next character, as in the value of a variable. A quote can stay open.
    Plain,
}

/// Returns the lines of a file with their numbers, without comments and empty lines. A backslash continues a line.
#[must_use]
pub fn lines(text: &str) -> Vec<(usize, String)> {
    let (mut all, mut continues) = (Vec::<(usize, String)>::new(), false);
    for (number, line) in (1..).zip(text.lines()) {
        if line.trim_start_matches(SPACE).starts_with(['#', ';']) {
            continue;
        }
        let (mut first, mut whole) = (number, String::new());
        if continues && let Some(start) = all.pop() {
            (first, whole) = start;
        }
        whole += line;
        continues = (line.len() - line.trim_end_matches('\\').len()) % 2 == 1;
        if continues {
            whole.pop();
            whole.push(' ');
        }
        all.push((first, whole));
    }
    let trimmed = all.into_iter().map(|(number, line)| (number, line.trim_matches(SPACE).to_owned()));
    trimmed.filter(|(_, line)| !line.is_empty()).collect()
}

/// Splits a line into its key and its value.
#[must_use]
pub fn setting(line: &str) -> Option<(&str, &str)> {
    line.split_once('=').map(|(key, value)| (key.trim_matches(SPACE), value.trim_matches(SPACE)))
}

/// Removes the first word from a text, and returns it without its quotes and escapes.
///
/// # Errors
/// Fails if a quote is not closed, or an escape is invalid.
pub fn take_word(text: &mut &str, escapes: Escapes) -> Result<Option<String>, String> {
    let start = text.trim_start_matches(SPACE);
    let (bytes, mut word, mut quote, mut at) = (start.as_bytes(), Vec::new(), None, 0);
    while let Some(&byte) = bytes.get(at) {
        at += 1;
        match (byte, quote) {
            (b'\\', _) => match unescape(&start[at..]).filter(|_| escapes != Escapes::Plain) {
                Some((meaning, length)) => {
                    word.extend(meaning);
                    at += length;
                }
                None if escapes == Escapes::Strict => return Err("it has an unknown escape".to_owned()),
                None => {
                    word.extend((escapes == Escapes::Lenient).then_some(byte));
                    word.extend(bytes.get(at));
                    at = bytes.len().min(at + 1);
                }
            },
            (b'"' | b'\'', None) => quote = Some(byte),
            _ if quote == Some(byte) => quote = None,
            (_, None) if SPACE.contains(&char::from(byte)) => break,
            _ => word.push(byte),
        }
    }
    if quote.is_some() && escapes != Escapes::Plain {
        return Err("a quote is not closed".to_owned());
    }
    *text = start[at..].trim_start_matches(SPACE);
    let word = String::from_utf8(word).map_err(|_| "its escapes are not UTF-8")?;
    Ok((!start.is_empty()).then_some(word))
}

/// Returns the bytes of the escape at the start of a text, and its length.
fn unescape(text: &str) -> Option<(Vec<u8>, usize)> {
    let number = |from: usize, until: usize, radix: u32| {
        let digits = text.get(from..until).filter(|digits| !digits.starts_with('+'))?;
        u32::from_str_radix(digits, radix).ok().filter(|number| *number > 0)
    };
    let letter = |until| Some((char::from_u32(number(1, until, 16)?)?.to_string().into_bytes(), until));
    match text.bytes().next()? {
        b'x' => Some((vec![u8::try_from(number(1, 3, 16)?).ok()?], 3)),
        b'0'..=b'7' => Some((vec![u8::try_from(number(0, 3, 8)?).ok()?], 3)),
        b'u' => letter(5),
        b'U' => letter(9),
        other => {
            let index = b"abfnrtvs\\\"'".iter().position(|known| *known == other)?;
            Some((vec![b"\x07\x08\x0c\n\r\t\x0b \\\"'"[index]], 1))
        }
    }
}

/// Returns a text that [`take_word`] and [`resolve`] read as this word.
pub(super) fn quote(word: &str) -> String {
    let word = word.replace('%', "%%");
    let is_special = |letter: char| letter.is_ascii_control() || " \"'\\".contains(letter);
    if !word.is_empty() && word != ";" && !word.contains(is_special) {
        return word;
    }
    let escaped = word.chars().map(|letter| match letter {
        '"' | '\\' => format!("\\{letter}"),
        '\n' => "\\n".to_owned(),
        _ if letter.is_ascii_control() => format!("\\x{:02x}", u32::from(letter)),
        _ => letter.to_string(),
    });
    format!("\"{}\"", escaped.collect::<String>())
}

/// Replaces the specifiers of a text.
///
/// # Errors
/// Fails if one has no value.
pub fn resolve(text: &str, specifiers: Specifiers<'_>) -> Result<String, String> {
    let (mut resolved, mut letters) = (String::new(), text.chars());
    while let Some(letter) = letters.next() {
        match (letter == '%').then(|| letters.next()).flatten() {
            None | Some('%') => resolved.push(letter),
            Some(name) if name.is_ascii_alphanumeric() => resolved += &specifiers(name)?,
            Some(other) => resolved.extend([letter, other]),
        }
    }
    Ok(resolved)
}

/// Checks a path that is the whole value of a setting.
///
/// # Errors
/// Fails unless the path is absolute and has no `..`.
pub fn check_path(path: &str) -> Result<(), String> {
    if !path.starts_with('/') || path.split('/').any(|part| part == "..") {
        return Err("it must be an absolute path without quotes and `..`".to_owned());
    }
    check_text(path)
}

/// Fails if a text cannot be the whole value of a setting.
pub(super) fn check_text(text: &str) -> Result<(), String> {
    match text.is_empty() || text.contains(char::is_control) || text.ends_with([' ', '\\']) {
        true => Err("it is empty, has a control character, or ends with a space or a backslash".to_owned()),
        false => Ok(()),
    }
}

/// Parses a time span such as `1h 30min`. A number without a unit is seconds, and `infinity` is zero.
///
/// # Errors
/// Fails if it is not one.
pub fn span(text: &str) -> Result<Span, String> {
    let (mut rest, mut millis) = (if text == "infinity" { "0" } else { text }, 0.0_f64);
    loop {
        let (number, after) =
            rest.split_at(rest.find(|letter: char| !"0123456789.".contains(letter)).unwrap_or(rest.len()));
        let after = after.trim_start();
        let (unit, after) =
            after.split_at(after.find(|letter: char| !letter.is_alphabetic()).unwrap_or(after.len()));
        let part = number.parse::<f64>().ok().zip(seconds(unit));
        let (number, seconds) = part.ok_or("it is not a time span such as `1h 30min`")?;
        (rest, millis) = (after.trim_start(), millis + number * (seconds * 1000.0));
        if rest.is_empty() {
            return Ok(Span::from_millis(millis.round() as u64));
        }
    }
}

fn seconds(unit: &str) -> Option<f64> {
    Some(match unit {
        "us" | "usec" | "µs" | "μs" => 1e-6,
        "ms" | "msec" => 1e-3,
        "" | "s" | "sec" | "second" | "seconds" => 1.0,
        "m" | "min" | "minute" | "minutes" => 60.0,
        "h" | "hr" | "hour" | "hours" => 3_600.0,
        "d" | "day" | "days" => 86_400.0,
        "w" | "week" | "weeks" => 604_800.0,
        "M" | "month" | "months" => 2_629_800.0,
        "y" | "year" | "years" => 31_557_600.0,
        _ => return None,
    })
}
