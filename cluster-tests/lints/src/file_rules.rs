//! Checks that every file has a header, and none has unfinished code, a vague module name or a path of a specific
//! machine.

use crate::tree::{File, Tree};

/// Module names that say nothing about their content.
const DRAWERS: [&str; 7] = ["util", "utils", "common", "helper", "helpers", "misc", "stuff"];
/// The tokens of an `ignore` without a reason. `make test-all` runs every ignored test.
/// Clippy finds `todo!`, `unimplemented!` and `dbg!`.
const IGNORE: [&str; 4] = ["#", "[", "ignore", "]"];
/// Comments that mark unfinished work.
const NOTES: [&str; 3] = ["TODO", "FIXME", "XXX"];
/// Top-level directories of a development machine. With slashes around them they are a path.
const MACHINE_FOLDERS: [&str; 2] = ["work", "root"];

/// Returns files whose first line is not a `//!` header.
pub(crate) fn headers(tree: &Tree) -> Vec<String> {
    tree.rust
        .iter()
        .filter(|file| !file.text.starts_with("//! "))
        .map(|file| format!("{}:1: no //! header (what it is for, then what it must not do)", file.path))
        .collect()
}

/// Returns tests that are ignored without a reason, and comments that mark unfinished work.
pub(crate) fn unfinished(tree: &Tree) -> Vec<String> {
    let words = [NOTES.as_slice(), &["ignore"]].concat();
    tree.rust.iter().filter(|file| file.contains_any(&words)).flat_map(unfinished_in).collect()
}

fn unfinished_in(file: &File) -> Vec<String> {
    let source = file.source();
    let in_code = source.lines_with(&IGNORE).into_iter().map(|line| (line, IGNORE.concat()));
    let in_comments = source.comments.iter().flat_map(|(line, text)| {
        NOTES.iter().filter(|note| has_word(text, note)).map(|note| (*line, (*note).to_owned()))
    });
    in_code
        .chain(in_comments)
        .map(|(line, what)| format!("{}:{line}: {what}: finish it or file it", file.path))
        .collect()
}

/// Returns modules, as files and as declarations, with a vague name.
pub(crate) fn drawers(tree: &Tree) -> Vec<String> {
    let mut findings = Vec::new();
    for file in &tree.rust {
        let by_path = file.path.trim_end_matches(".rs").split('/').find(|part| DRAWERS.contains(part));
        findings
            .extend(by_path.map(|name| format!("{}: `{name}` is a drawer: put it with its noun", file.path)));
        if !file.contains_any(&DRAWERS) {
            continue;
        }
        let source = file.source();
        let declared = source.modules().into_iter().filter(|(_, name)| DRAWERS.contains(name));
        findings.extend(
            declared.map(|(line, name)| {
                format!("{}:{line}: `{name}` is a drawer: put it with its noun", file.path)
            }),
        );
    }
    findings
}

/// Returns absolute paths of a development machine, in any text file.
pub(crate) fn machine_paths(tree: &Tree) -> Vec<String> {
    tree.rust
        .iter()
        .chain(&tree.texts)
        .flat_map(|file| file.text.lines().zip(1..).map(move |(line, number)| (file, line, number)))
        .filter(|(_, line, _)| MACHINE_FOLDERS.iter().any(|folder| names_absolute(line, folder)))
        .map(|(file, _, number)| format!("{}:{number}: a path of one machine", file.path))
        .collect()
}

/// Returns whether `line` has `/folder/` at the start of a path, not within a relative path or a URL.
fn names_absolute(line: &str, folder: &str) -> bool {
    let needle = format!("/{folder}/");
    line.match_indices(&needle).any(|(at, _)| {
        !line[..at].ends_with(|before: char| {
            before.is_alphanumeric() || matches!(before, '.' | '_' | '-' | '}' | ')' | '*')
        })
    })
}

fn has_word(text: &str, word: &str) -> bool {
    text.split(|c: char| !c.is_alphanumeric()).any(|part| part == word)
}
