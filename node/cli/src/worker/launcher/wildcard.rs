//! Finds the files of a pattern with `*`, `?` and `[a-z]` (glob(7)). Unlike glob(3), it reports a lack of rights.

use std::fs;
use std::io;
use std::path::PathBuf;

use super::if_present;

/// Maximum number of paths that match a prefix of the pattern.
const MAX_MATCHES: usize = 10_000;

/// Returns the paths that match an absolute pattern, in the order of their bytes.
pub(super) fn find(pattern: &str) -> io::Result<Vec<PathBuf>> {
    let mut found = vec![PathBuf::from("/")];
    for part in pattern.split('/').filter(|part| !part.is_empty()) {
        let letters: Vec<char> = part.chars().collect();
        for directory in std::mem::take(&mut found) {
            if !part.contains(['*', '?', '[', '\\']) {
                let path = directory.join(part);
                found.extend(if_present(fs::symlink_metadata(&path))?.map(|_| path));
                continue;
            }
            for entry in if_present(fs::read_dir(&directory))?.into_iter().flatten() {
                let name = entry?.file_name();
                let text: Vec<char> = name.to_string_lossy().chars().collect();
                if (text.first() != Some(&'.') || part.starts_with('.')) && matches(&letters, &text) {
                    found.push(directory.join(name));
                }
            }
            if found.len() > MAX_MATCHES {
                return Err(io::Error::other(format!("more than {MAX_MATCHES} files match")));
            }
        }
    }
    found.retain(|path| !pattern.ends_with('/') || path.is_dir());
    found.sort_by(|one, other| one.as_os_str().cmp(other.as_os_str()));
    Ok(found)
}

fn matches(mut pattern: &[char], mut name: &[char]) -> bool {
    // The pattern after the last star, and the name from where that star ends.
    let mut star = None;
    loop {
        if let ['*', rest @ ..] = pattern {
            (pattern, star) = (rest, Some((rest, name)));
            continue;
        }
        let Some((letter, after)) = name.split_first() else { return pattern.is_empty() };
        match (take(pattern, *letter), star) {
            (Some(rest), _) => (pattern, name) = (rest, after),
            (None, Some((rest, [_, later @ ..]))) => {
                (pattern, name, star) = (rest, later, Some((rest, later)))
            }
            (None, _) => return false,
        }
    }
}

/// Returns the rest of a pattern if its start matches a letter.
fn take(pattern: &[char], letter: char) -> Option<&[char]> {
    match pattern {
        ['?', rest @ ..] => Some(rest),
        ['[', inside @ ..] => {
            let (is_listed, rest) = list(inside, letter).unwrap_or((letter == '[', inside));
            is_listed.then_some(rest)
        }
        ['\\', plain, rest @ ..] | [plain, rest @ ..] => (*plain == letter).then_some(rest),
        [] => None,
    }
}

/// Returns whether a list matches a letter, and the pattern after it. `None` if the list is not closed.
fn list(pattern: &[char], letter: char) -> Option<(bool, &[char])> {
    let is_negated = matches!(pattern.first(), Some('!' | '^'));
    let (mut rest, mut is_listed, mut is_first) = (&pattern[usize::from(is_negated)..], false, true);
    loop {
        let (from, to, after) = match rest {
            [']', after @ ..] if !is_first => return Some((is_listed != is_negated, after)),
            ['\\', one, after @ ..] => (one, one, after),
            [from, '-', to, after @ ..] if *to != ']' => (from, to, after),
            [one, after @ ..] => (one, one, after),
            [] => return None,
        };
        (rest, is_listed, is_first) = (after, is_listed || (*from..=*to).contains(&letter), false);
    }
}
