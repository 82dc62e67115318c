//! Splits a Rust file into comments and code tokens, to find out which crates it uses.
//!
//! The tokens are those of `proc-macro2`. A syntax tree would not show the paths in the arguments of macros.

use std::collections::BTreeSet;
use std::ops::Range;

use proc_macro2::{LexError, TokenStream, TokenTree};

/// A file as comments and tokens.
pub(crate) struct Source {
    /// The number and the text of each line of a comment.
    pub(crate) comments: Vec<(usize, String)>,
    tokens: Vec<Token>,
}

/// An identifier or a punctuation character, with its line.
#[derive(Debug, Clone, PartialEq)]
struct Token {
    text: String,
    line: usize,
}

impl Token {
    fn is(&self, text: &str) -> bool {
        self.text == text
    }

    fn is_name(&self) -> bool {
        self.text.starts_with(|c: char| c.is_alphabetic() || c == '_')
    }
}

impl Source {
    /// Fails if a bracket, a literal or a comment is not closed.
    pub(crate) fn read(text: &str) -> Result<Self, LexError> {
        let mut spans = Vec::new();
        flatten(text, text.parse()?, &mut spans);
        // An empty literal at the end, for the comments after the last token.
        spans.push((text.len()..text.len(), true));
        let (mut comments, mut tokens, mut line, mut end) = (Vec::new(), Vec::new(), 1, 0);
        for (span, is_literal) in spans {
            // Between two tokens are only spaces and comments.
            let between = (line..).zip(text[end..span.start].lines().map(str::trim));
            comments.extend(between.filter(|(_, it)| !it.is_empty()).map(|(line, it)| (line, it.to_owned())));
            line += text[end..span.end].matches('\n').count();
            end = span.end;
            tokens.extend((!is_literal).then(|| Token { text: text[span].to_owned(), line }));
        }
        Ok(Self { comments, tokens })
    }

    /// Returns the lines in which this sequence of tokens occurs.
    pub(crate) fn lines_with(&self, words: &[&str]) -> Vec<usize> {
        let hit = |window: &&[Token]| window.iter().zip(words).all(|(token, word)| token.is(word));
        self.tokens.windows(words.len()).filter(hit).map(|window| window[0].line).collect()
    }

    /// Returns the modules that the file declares, with their lines.
    pub(crate) fn modules(&self) -> Vec<(usize, &str)> {
        self.tokens
            .windows(3)
            .filter(|window| {
                window[0].is("mod") && window[1].is_name() && (window[2].is(";") || window[2].is("{"))
            })
            .map(|window| (window[1].line, window[1].text.as_str()))
            .collect()
    }

    /// Returns the crates with which a path begins, with their lines. A module of the file hides a crate of its name.
    pub(crate) fn crates(&self) -> BTreeSet<(usize, &str)> {
        let modules = self.modules();
        let is_hidden = |token: &Token| modules.iter().any(|(_, module)| token.is(module));
        let roots = self.roots().into_iter().filter(|(token, in_use)| *in_use || !is_hidden(token));
        roots.map(|(token, _)| (token.line, token.text.as_str())).collect()
    }

    /// Returns every path within the crate, from `crate`, `self` or `super` on, except those in test modules.
    pub(crate) fn local_paths(&self) -> Vec<Vec<String>> {
        let mut paths = Vec::new();
        let mut at = 0;
        while at < self.tokens.len() {
            let token = &self.tokens[at];
            if self.lines_up(at, &["#", "[", "cfg", "("]) {
                let end = (at..self.tokens.len()).find(|end| self.tokens[*end].is("]")).unwrap_or(at);
                let condition = &self.tokens[at..end];
                let in_tests = condition.iter().any(|token| token.is("test"))
                    && !condition.iter().any(|token| token.is("not"));
                at = if in_tests { self.end_of_item(end + 1) } else { end + 1 };
            } else if matches!(token.text.as_str(), "crate" | "self" | "super") && self.is_colons(at + 1) {
                at = self.paths_from(at, &[], &mut paths);
            } else {
                at += 1;
            }
        }
        paths
    }

    fn lines_up(&self, at: usize, words: &[&str]) -> bool {
        words.iter().zip(at..).all(|(word, at)| self.tokens.get(at).is_some_and(|token| token.is(word)))
    }

    /// Returns the index after the item at `at`: after its `;`, or after the `}` of its body.
    fn end_of_item(&self, mut at: usize) -> usize {
        let mut depth = 0usize;
        while let Some(token) = self.tokens.get(at) {
            at += 1;
            match token.text.as_str() {
                "{" => depth += 1,
                "}" if depth <= 1 => return at,
                "}" => depth -= 1,
                ";" if depth == 0 => return at,
                _ => {}
            }
        }
        at
    }

    /// Reads the path at `at`, or all paths of a `{list}` at its end. Returns the index after it.
    fn paths_from(&self, mut at: usize, parent: &[String], paths: &mut Vec<Vec<String>>) -> usize {
        let mut path = parent.to_vec();
        loop {
            match self.tokens.get(at) {
                Some(token) if token.is("{") => {
                    at += 1;
                    while self.tokens.get(at).is_some_and(|token| !token.is("}")) {
                        at = if self.tokens[at].is(",") { at + 1 } else { self.paths_from(at, &path, paths) };
                    }
                    return at + 1;
                }
                Some(token) if token.is_name() => path.push(token.text.clone()),
                _ => break,
            }
            at += 1;
            if !self.is_colons(at) {
                break;
            }
            at += 2;
        }
        if self.lines_up(at, &["as"]) {
            at += 2;
        }
        paths.push(path);
        // A `*` or another token that is not part of a path.
        if self.tokens.get(at).is_some_and(|token| !matches!(token.text.as_str(), "," | "}" | "{")) {
            at + 1
        } else {
            at
        }
    }

    /// Returns the first segment of every path, and whether it is in a `use` or `extern crate`.
    fn roots(&self) -> Vec<(&Token, bool)> {
        let mut roots = Vec::new();
        let mut at = 0;
        while at < self.tokens.len() {
            let token = &self.tokens[at];
            // `use<'a>` in a return type is not an import.
            if token.is("use") && !self.tokens.get(at + 1).is_some_and(|next| next.is("<")) {
                at = self.roots_of_use(at + 1, &mut roots);
                continue;
            }
            if token.is_name() {
                let after_extern =
                    at >= 2 && self.tokens[at - 1].is("crate") && self.tokens[at - 2].is("extern");
                let first = !(self.is_colons(at.wrapping_sub(2)) && self.continues_a_path(at));
                if after_extern || (first && self.is_colons(at + 1)) {
                    roots.push((token, after_extern));
                }
            }
            at += 1;
        }
        roots
    }

    /// Returns whether the `::` before the token at `at` follows another segment. `::name` alone is a first segment.
    fn continues_a_path(&self, at: usize) -> bool {
        at.checked_sub(3).is_some_and(|before| self.tokens[before].is_name() || self.tokens[before].is(">"))
    }

    fn is_colons(&self, at: usize) -> bool {
        matches!((self.tokens.get(at), self.tokens.get(at.wrapping_add(1))), (Some(a), Some(b)) if a.is(":") && b.is(":"))
    }

    /// Reads a `use` declaration from `at` to its `;`. A name is a first segment if no other segment precedes it, on
    /// its own level or on an outer one.
    fn roots_of_use<'a>(&'a self, mut at: usize, roots: &mut Vec<(&'a Token, bool)>) -> usize {
        let mut below_a_segment = vec![false];
        let mut segment_seen = false;
        while at < self.tokens.len() {
            let token = &self.tokens[at];
            match token.text.as_str() {
                ";" => return at + 1,
                "{" => below_a_segment.push(segment_seen),
                "}" => segment_seen = below_a_segment.pop().unwrap_or(false),
                "," => segment_seen = below_a_segment.last().copied().unwrap_or(false),
                "as" => at += 1,
                _ if token.is_name() => {
                    if !segment_seen {
                        roots.push((token, true));
                    }
                    segment_seen = true;
                }
                _ => {}
            }
            at += 1;
        }
        at
    }
}

/// Adds the span of each token in `text`, and whether it is a literal. Leaves out doc comments.
fn flatten(text: &str, stream: TokenStream, spans: &mut Vec<(Range<usize>, bool)>) {
    for tree in stream {
        let span = tree.span().byte_range();
        match tree {
            // The lexer returns a doc comment as the tokens of an attribute.
            _ if text[span.clone()].starts_with("//") || text[span.clone()].starts_with("/*") => {}
            TokenTree::Group(group) => {
                spans.push((span.start..span.start + 1, false));
                flatten(text, group.stream(), spans);
                spans.push((span.end - 1..span.end, false));
            }
            _ => spans.push((span, matches!(tree, TokenTree::Literal(_)))),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::Source;

    fn lines_with_sled(source: &Source) -> Vec<usize> {
        source.crates().into_iter().filter(|(_, name)| *name == "sled").map(|(line, _)| line).collect()
    }

    #[test]
    fn only_the_first_segment_of_a_path_names_a_crate() {
        let named = [
            "use sled::Db;",
            "use sled;",
            "pub(crate) use ::sled::Db as Store;",
            "use {std::fmt, sled::{Db, Tree}};",
            "extern crate sled;",
            "fn f() { let db = sled::open(p); }",
            "fn f(db: &::sled::Db) {}",
            "impl From<sled::Error> for E {}",
            "mod log; use sled::Db;",
        ];
        let not_named = [
            "use crate::log::sled::Store;",
            "use crate::log::{sled::Store, memory};",
            "use crate::{log::{self, sled}, fmt};",
            "use store as sled;",
            "mod sled; fn f() { sled::open(p) }",
            "// sled::open\nfn f() {}",
            "/* use sled::Db; /* nested */ */",
            "fn f() { g(\"sled::open\", r#\"use sled::Db;\"#, b\"sled::\", '\"'); }",
            "fn f<'a>(x: &'a str) { self::sled::open(p); log::sled::open(p) }",
            "fn f() { sled.open() }",
            "struct S { sled: Db }",
        ];
        for text in named {
            assert_eq!(lines_with_sled(&Source::read(text).unwrap()), [1], "{text}");
        }
        for text in not_named {
            assert_eq!(lines_with_sled(&Source::read(text).unwrap()), [0; 0], "{text}");
        }
    }

    #[test]
    fn lines_are_counted_through_comments_and_literals() {
        let source =
            Source::read("//! öne\nlet a = \"two\nthree\";\n/* four\nfive */ sled::open();\n// six TODO\n")
                .unwrap();
        assert_eq!(lines_with_sled(&source), [5]);
        assert_eq!(source.comments.iter().map(|(line, _)| *line).collect::<Vec<_>>(), [1, 4, 5, 6]);
    }
}
