//! Reads files with variables. The syntax is that of `EnvironmentFile=` in systemd 252 (systemd.exec(5)). Nothing in them is
//! executed.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{self, Read};
use std::path::Path;

use campanile_api::command::looks_unexpanded;

use super::{log_to_output, wildcard};

/// Maximum size of a file, in bytes. The system limits the environment of a process to about that.
const MAX_SIZE: usize = 2 << 20;

/// Whose rules a file follows.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Dialect {
    Systemd,
    /// Like an application's `.env`, it can also have `export`, a byte order mark, and `${NAME}` for a name that it has
    /// defined. Any other `$` stays, because it can be part of a password.
    Dotenv,
}

type Variables = BTreeMap<String, String>;

/// Returns the variables of all files. Later ones override earlier ones.
pub(super) fn read_all(patterns: &[String], dialect: Dialect) -> Result<Variables, String> {
    let mut variables = BTreeMap::new();
    for given in patterns {
        let (pattern, is_optional) = given.strip_prefix('-').map_or((&**given, false), |rest| (rest, true));
        let paths = wildcard::find(pattern).map_err(|error| format!("env_file {pattern}: {error}"))?;
        if paths.is_empty() && !is_optional {
            return Err(format!(
                "env_file {pattern} does not exist; write `-` before a file that can be missing"
            ));
        }
        for path in paths {
            match read(&path, dialect) {
                Ok(found) => variables.extend(found),
                Err(error) if is_optional && error.kind() != io::ErrorKind::PermissionDenied => {
                    log_to_output(&format!("env_file {} is ignored: {error}", path.display()));
                }
                Err(error) => return Err(format!("env_file {}: {error}", path.display())),
            }
        }
    }
    Ok(variables)
}

fn read(path: &Path, dialect: Dialect) -> io::Result<Variables> {
    let mut content = Vec::new();
    File::open(path)?.take(MAX_SIZE as u64 + 1).read_to_end(&mut content)?;
    let too_large = || io::Error::other("it is larger than 2 MiB");
    if content.len() > MAX_SIZE {
        return Err(too_large());
    }
    let is_dotenv = dialect == Dialect::Dotenv;
    let content = content.strip_prefix("\u{feff}".as_bytes()).filter(|_| is_dotenv).unwrap_or(&content);
    let not_text = || io::Error::other("it is not UTF-8 text; convert it");
    if content.contains(&0) {
        return Err(not_text());
    }
    let (mut rest, mut variables, mut has_warned) = (content, Variables::new(), false);
    let (mut has_noted_comment, mut size, none) = (false, 0, Variables::new());
    while let Some((from_name, name, value)) =
        take_assignment(&mut rest, if is_dotenv { &variables } else { &none })
    {
        // References can multiply the size.
        size += value.len();
        if size > MAX_SIZE {
            return Err(too_large());
        }
        let name = str::from_utf8(name).map_err(|_| not_text())?;
        let name = name.strip_prefix("export ").filter(|_| is_dotenv).map_or(name, str::trim_start);
        let value = String::from_utf8(value).map_err(|_| not_text())?;
        let is_plain = name.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'_');
        // Messages have only the line number, because the line can contain a secret.
        let before = &content[..content.len() - from_name];
        let line = || before.split(|byte| *byte == b'\n').count();
        if is_plain && !name.starts_with(|first: char| first.is_ascii_digit()) {
            let assignment = &content[before.len()..content.len() - rest.len()];
            if is_dotenv && looks_unexpanded(&value) && !assignment.contains(&b'\'') {
                log_to_output(&format!(
                    "{}:{}: `~` and variables that this file has not defined are not expanded; write out the value, or put \
                     it in single quotes",
                    path.display(),
                    line()
                ));
            }
            if has_trailing_comment(assignment, &value) && !std::mem::replace(&mut has_noted_comment, true) {
                log_to_output(&format!(
                    "{}:{}: the text from `#` on is part of the value, as in systemd; move a comment to its own line, or \
                     put the value in quotes",
                    path.display(),
                    line()
                ));
            }
            variables.insert(name.to_owned(), value);
        } else if !std::mem::replace(&mut has_warned, true) {
            let line = line();
            log_to_output(&format!(
                "{}:{line}: lines without a valid name before `=` are ignored; a name has only letters, digits and `_`",
                path.display()
            ));
        }
    }
    Ok(variables)
}

/// Returns true if an assignment ends with what a shell would read as a comment.
fn has_trailing_comment(assignment: &[u8], value: &str) -> bool {
    let text = String::from_utf8_lossy(assignment);
    let after_quotes = text.rsplit(['"', '\'']).next().unwrap_or_default();
    value.contains('#') && (after_quotes.contains(" #") || after_quotes.contains("\t#"))
}

fn is_line_end(byte: u8) -> bool {
    matches!(byte, b'\n' | b'\r')
}

fn is_blank(byte: u8) -> bool {
    matches!(byte, b' ' | b'\t')
}

fn take(text: &mut &[u8]) -> Option<u8> {
    text.split_off_first().copied()
}

/// Removes the next assignment from a text. Returns the length of the text from its start on, its name and its value.
fn take_assignment<'a>(text: &mut &'a [u8], known: &Variables) -> Option<(usize, &'a [u8], Vec<u8>)> {
    loop {
        let start = *text;
        match take(text)? {
            b'#' | b';' => {
                while let Some(byte) = take(text).filter(|byte| !is_line_end(*byte)) {
                    if byte == b'\\' {
                        take(text);
                    }
                }
            }
            byte if is_blank(byte) || is_line_end(byte) => {}
            _ => {
                let end = 1 + text.iter().position(|byte| *byte == b'=' || is_line_end(*byte))?;
                *text = &start[end + 1..];
                if start[end] == b'=' {
                    let length =
                        start[..end].iter().rposition(|byte| !is_blank(*byte)).map_or(0, |last| last + 1);
                    return Some((start.len(), &start[..length], take_value(text, known)));
                }
            }
        }
    }
}

/// Removes a value from a text: any number of parts in quotes, and then a part in which quotes have no meaning.
fn take_value(text: &mut &[u8], known: &Variables) -> Vec<u8> {
    // The first `kept` bytes are not blanks at the end.
    let (mut value, mut kept, mut is_plain) = (Vec::new(), 0, false);
    while let Some(byte) = take(text).filter(|byte| !is_line_end(*byte)) {
        match byte {
            b'\'' | b'"' if !is_plain => take_quoted(text, byte, known, &mut value),
            _ if is_blank(byte) => {
                value.extend(is_plain.then_some(byte));
                continue;
            }
            b'\\' => {
                value.extend(take(text).filter(|byte| !is_line_end(*byte)));
                is_plain = true;
            }
            _ => {
                push_expanded(byte, text, known, &mut value);
                is_plain = true;
            }
        }
        kept = value.len();
    }
    value.truncate(kept);
    value
}

fn take_quoted(text: &mut &[u8], quote: u8, known: &Variables, value: &mut Vec<u8>) {
    while let Some(byte) = take(text).filter(|byte| *byte != quote) {
        match (quote, byte) {
            (b'\'', _) => value.push(byte),
            (_, b'\\') => match take(text) {
                None | Some(b'\n') => {}
                Some(special @ (b'"' | b'\\' | b'`' | b'$')) => value.push(special),
                Some(other) => value.extend([byte, other]),
            },
            _ => push_expanded(byte, text, known, value),
        }
    }
}

/// Adds a byte to a value, or the text of a known variable if the byte begins `${NAME}`. It then removes the rest of that.
fn push_expanded(byte: u8, text: &mut &[u8], known: &Variables, value: &mut Vec<u8>) {
    let reference = || {
        let rest = text.strip_prefix(b"{").filter(|_| byte == b'$' && value.len() <= MAX_SIZE)?;
        let (name, rest) =
            rest.split_at(rest.iter().position(|it| !it.is_ascii_alphanumeric() && *it != b'_')?);
        Some((known.get(str::from_utf8(name).ok()?)?, rest.strip_prefix(b"}")?.len()))
    };
    match reference() {
        Some((found, left)) => {
            value.extend(found.bytes());
            *text = &text[text.len() - left..];
        }
        None => value.push(byte),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn last_value(text: &str, dialect: Dialect) -> io::Result<Option<String>> {
        let file = tempfile::NamedTempFile::new()?;
        std::fs::write(&file, text)?;
        Ok(read(file.path(), dialect)?.remove("Z"))
    }

    #[test]
    fn only_a_name_that_the_file_has_defined_is_expanded() {
        for (value, expected) in [
            ("${A}/x", "/a b/x"),
            ("\"${A} ${A}\"", "/a b /a b"),
            ("'${A}'", "${A}"),
            ("\\${A}", "${A}"),
            ("\"\\${A}\"", "${A}"),
            ("$A${B}${PATH}${A:-x}${A$", "$A${B}${PATH}${A:-x}${A$"),
            ("${Z}1", "01"),
        ] {
            let text = format!("\u{feff}export A='/a b'\r\nZ=0\nZ={value}\nB=later\n");
            assert_eq!(
                last_value(&text, Dialect::Dotenv).expect("a file").as_deref(),
                Some(expected),
                "{value}"
            );
        }
        assert_eq!(last_value("A=a\nZ=${A}", Dialect::Systemd).expect("a file").as_deref(), Some("${A}"));
    }

    #[test]
    fn references_cannot_exhaust_the_memory() {
        let text = format!("Z=z\n{}", format!("Z={}\n", "${Z}".repeat(1_000)).repeat(9));
        assert!(last_value(&text, Dialect::Dotenv).is_err_and(|error| error.to_string().contains("2 MiB")));
    }
}
