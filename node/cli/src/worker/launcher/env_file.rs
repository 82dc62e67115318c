//! Reads files with variables as systemd 252 reads `EnvironmentFile=` (systemd.exec(5)). Nothing in them is expanded or
//! executed.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{self, Read};
use std::path::Path;

use super::{log_to_output, wildcard};

/// Maximum size of a file, in bytes. The system limits the environment of a process to about that.
const MAX_SIZE: usize = 2 << 20;

/// Returns the variables of all files. Later ones override earlier ones.
pub(super) fn read_all(patterns: &[String]) -> Result<BTreeMap<String, String>, String> {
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
            match read(&path) {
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

fn read(path: &Path) -> io::Result<Vec<(String, String)>> {
    let mut content = Vec::new();
    File::open(path)?.take(MAX_SIZE as u64 + 1).read_to_end(&mut content)?;
    if content.len() > MAX_SIZE {
        return Err(io::Error::other("it is larger than 2 MiB"));
    }
    let not_text = || io::Error::other("it is not UTF-8 text; convert it");
    if content.contains(&0) {
        return Err(not_text());
    }
    let (mut rest, mut variables, mut has_warned) = (content.as_slice(), Vec::new(), false);
    let mut has_noted_comment = false;
    while let Some((from_name, name, value)) = take_assignment(&mut rest) {
        let name = str::from_utf8(name).map_err(|_| not_text())?;
        let value = String::from_utf8(value).map_err(|_| not_text())?;
        let is_plain = name.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'_');
        // Messages have only the line number, because the line can contain a secret.
        let before = &content[..content.len() - from_name];
        let line = || before.split(|byte| *byte == b'\n').count();
        if is_plain && !name.starts_with(|first: char| first.is_ascii_digit()) {
            if has_trailing_comment(&content[before.len()..content.len() - rest.len()], &value)
                && !std::mem::replace(&mut has_noted_comment, true)
            {
                log_to_output(&format!(
                    "{}:{}: the text from `#` on is part of the value, as in systemd; move a comment to its own line, or \
                     put the value in quotes",
                    path.display(),
                    line()
                ));
            }
            variables.push((name.to_owned(), value));
        } else if !std::mem::replace(&mut has_warned, true) {
            let line = line();
            log_to_output(&format!(
                "{}:{line}: lines without a valid name before `=` are ignored; remove `export` or a byte order mark",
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
fn take_assignment<'a>(text: &mut &'a [u8]) -> Option<(usize, &'a [u8], Vec<u8>)> {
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
                    return Some((start.len(), &start[..length], take_value(text)));
                }
            }
        }
    }
}

/// Removes a value from a text: any number of parts in quotes, and then a part in which quotes have no meaning.
fn take_value(text: &mut &[u8]) -> Vec<u8> {
    // The first `kept` bytes are not blanks at the end.
    let (mut value, mut kept, mut is_plain) = (Vec::new(), 0, false);
    while let Some(byte) = take(text).filter(|byte| !is_line_end(*byte)) {
        match byte {
            b'\'' | b'"' if !is_plain => take_quoted(text, byte, &mut value),
            _ if is_blank(byte) => {
                value.extend(is_plain.then_some(byte));
                continue;
            }
            b'\\' => {
                value.extend(take(text).filter(|byte| !is_line_end(*byte)));
                is_plain = true;
            }
            _ => {
                value.push(byte);
                is_plain = true;
            }
        }
        kept = value.len();
    }
    value.truncate(kept);
    value
}

fn take_quoted(text: &mut &[u8], quote: u8, value: &mut Vec<u8>) {
    while let Some(byte) = take(text).filter(|byte| *byte != quote) {
        if (quote, byte) != (b'"', b'\\') {
            value.push(byte);
            continue;
        }
        match take(text) {
            None | Some(b'\n') => {}
            Some(special @ (b'"' | b'\\' | b'`' | b'$')) => value.push(special),
            Some(other) => value.extend([byte, other]),
        }
    }
}
