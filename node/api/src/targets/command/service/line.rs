//! The command lines of a service (systemd.service(5), "Command lines"). They have no pipes, patterns and redirections.

use std::collections::BTreeMap;
use std::fmt;

use super::syntax::{Escapes, SPACE, Specifiers, quote, resolve, take_word};

/// A program and its arguments.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Line {
    /// An absolute path, or the name of a file in the directories for programs.
    pub program: String,
    /// The name that the program gets for itself, and its arguments.
    pub words: Vec<String>,
    /// Prefix `-`: its failure counts as a success.
    pub may_fail: bool,
    /// Prefix `:`: its variables are not replaced.
    pub is_literal: bool,
    /// Prefix `+` or `!`: it runs without the change of the user.
    pub is_privileged: bool,
}

impl Line {
    /// Parses the value of a setting. A word `;` separates several lines.
    pub(super) fn parse_all(mut text: &str, specifiers: Specifiers<'_>) -> Result<Vec<Self>, String> {
        let mut all = Vec::new();
        while let Some(first) = take_word(&mut text, Escapes::Lenient)? {
            if first == ";" {
                continue;
            }
            let mut line = Self::start(&first, specifiers)?;
            while !take_raw(&mut text, ";") {
                if take_raw(&mut text, "\\;") {
                    line.words.push(";".to_owned());
                    continue;
                }
                let Some(word) = take_word(&mut text, Escapes::Lenient)? else { break };
                line.words.push(resolve(&word, specifiers)?);
            }
            if line.words.is_empty() {
                return Err("after `@` and the program, it needs a name for the program".to_owned());
            }
            all.push(line);
        }
        Ok(all)
    }

    /// Reads the first word: the prefixes and the program.
    fn start(word: &str, specifiers: Specifiers<'_>) -> Result<Self, String> {
        let program = word.trim_start_matches(['-', '@', ':', '+', '!']);
        let count = |prefix: char| word[..word.len() - program.len()].matches(prefix).count();
        if "-@:+".chars().any(|prefix| count(prefix) > 1) || count('!') + 2 * count('+') > 2 {
            return Err("it has a prefix twice, or both `+` and `!`".to_owned());
        }
        let program = resolve(program, specifiers)?;
        let is_name = !program.contains('/') && !program.starts_with(['-', '@', ':', '+', '!', '|', ';']);
        let is_special = |letter: char| letter.is_ascii_control() || "\"'\\".contains(letter);
        let has_file = !matches!(program.rsplit('/').next(), Some("" | "." | ".."));
        if !(is_name || program.starts_with('/')) || !has_file || program.contains(is_special) {
            return Err("the program must be an absolute path or the name of a file".to_owned());
        }
        Ok(Self {
            words: if count('@') == 0 { vec![program.clone()] } else { Vec::new() },
            program,
            may_fail: count('-') == 1,
            is_literal: count(':') == 1,
            // `!!` only affects kernels that are older than 4.3.
            is_privileged: count('+') == 1 || count('!') == 1,
        })
    }

    /// Returns the words with the values of their variables. `$NAME` counts only as a whole word, and is split into
    /// words. `${NAME}` is never split.
    #[must_use]
    pub fn expand(&self, variables: &BTreeMap<String, String>) -> Vec<String> {
        let value = |name: &str| variables.get(name).map_or("", String::as_str);
        let mut words = Vec::new();
        for word in &self.words {
            match word.strip_prefix('$').filter(|name| !name.starts_with(['{', '$'])) {
                _ if self.is_literal => words.push(word.clone()),
                Some(name) => {
                    let mut rest = value(name);
                    words.extend(std::iter::from_fn(|| take_word(&mut rest, Escapes::Plain).ok().flatten()));
                }
                None => words.push(replace(word, value)),
            }
        }
        words
    }
}

/// Removes a word from the start of a text if it is written exactly so.
fn take_raw(text: &mut &str, word: &str) -> bool {
    let rest = text.strip_prefix(word).filter(|rest| rest.is_empty() || rest.starts_with(SPACE));
    rest.inspect(|rest| *text = rest.trim_start_matches(SPACE)).is_some()
}

/// Replaces `${NAME}` and `$$`. Forms such as `${NAME:-x}` stay.
fn replace<'a>(mut rest: &str, value: impl Fn(&str) -> &'a str) -> String {
    let mut done = String::new();
    while let Some((before, after)) = rest.split_once('$') {
        done += before;
        rest = match after.strip_prefix('{').map(|inside| (inside, inside.find(['}', ':']))) {
            Some((inside, Some(end))) if inside[end..].starts_with('}') => {
                done += value(&inside[..end]);
                &inside[end + 1..]
            }
            Some((inside, end)) => {
                let (kept, after) = inside.split_at(end.unwrap_or(inside.len()));
                done.extend(["${", kept]);
                after
            }
            None => {
                done.push('$');
                after.strip_prefix('$').unwrap_or(after)
            }
        };
    }
    done + rest
}

impl fmt::Display for Line {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let has_name = self.words.first() != Some(&self.program);
        let prefixes =
            [(self.may_fail, '-'), (self.is_literal, ':'), (self.is_privileged, '+'), (has_name, '@')];
        let prefixes: String =
            prefixes.into_iter().filter_map(|(has, prefix)| has.then_some(prefix)).collect();
        out.write_str(&quote(&(prefixes + &self.program)))?;
        self.words.iter().skip(usize::from(!has_name)).try_for_each(|word| write!(out, " {}", quote(word)))
    }
}
