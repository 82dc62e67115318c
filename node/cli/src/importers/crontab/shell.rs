//! Splits a line of a POSIX shell into its commands, far enough to tell which one decides its exit code.

use std::ops::Range;

/// Words that begin a compound command, and those that end one.
pub(super) const OPENERS: [&str; 6] = ["if", "for", "while", "until", "{", "[["];
const CLOSERS: [&str; 3] = ["fi", "done", "}"];
/// Words after which a command begins, so that the next word can be a keyword again.
const LEADERS: [&str; 9] = ["if", "while", "until", "{", "then", "else", "elif", "do", "!"];

/// What follows a command.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Operator {
    And,
    Or,
    Pipe,
    Background,
    /// `;`, or the end of the line.
    End,
}

/// A simple or a compound command at the top level.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Command {
    /// The bytes of its words in the line. It has at least one.
    pub(super) words: Vec<Range<usize>>,
    pub(super) operator: Operator,
}

/// Returns the commands of a line, or `None` if a quote or a bracket is not closed.
pub(super) fn commands(line: &str) -> Option<Vec<Command>> {
    let (mut commands, mut words) = (Vec::new(), Vec::new());
    let (mut at, mut depth, mut is_first) = (0, 0_usize, true);
    while let Some(start) = line[at..].find(|letter: char| !letter.is_whitespace()).map(|blanks| at + blanks)
    {
        if line[start..].starts_with('#') {
            break;
        }
        if let Some((operator, length)) = operator(&line[start..]) {
            if depth == 0 && !words.is_empty() {
                commands.push(Command { words: std::mem::take(&mut words), operator });
            }
            (at, is_first) = (start + length, true);
            continue;
        }
        at = start + word_length(&line[start..])?;
        let word = &line[start..at];
        if is_first && OPENERS.contains(&word) {
            depth += 1;
        } else if is_first && CLOSERS.contains(&word) || word == "]]" {
            depth = depth.checked_sub(1)?;
        }
        is_first &= LEADERS.contains(&word);
        words.push(start..at);
    }
    commands.extend((!words.is_empty()).then_some(Command { words, operator: Operator::End }));
    (depth == 0).then_some(commands)
}

fn operator(text: &str) -> Option<(Operator, usize)> {
    match text.as_bytes() {
        [b'&', b'&', ..] => Some((Operator::And, 2)),
        [b'|', b'|', ..] => Some((Operator::Or, 2)),
        [b'|', b'&', ..] => Some((Operator::Pipe, 2)),
        [b'|', ..] => Some((Operator::Pipe, 1)),
        [b'&', b'>', ..] => None,
        [b'&', ..] => Some((Operator::Background, 1)),
        [b';', ..] => Some((Operator::End, 1)),
        _ => None,
    }
}

/// Returns the length of the word at the start of a text. Quotes and parentheses belong to it, with all that is inside.
fn word_length(text: &str) -> Option<usize> {
    let (mut open, mut letters) = (Vec::new(), text.char_indices());
    while let Some((at, letter)) = letters.next() {
        let is_redirection = text[..at].ends_with(['<', '>']);
        match (open.last(), letter) {
            (None, _) if letter.is_whitespace() || !is_redirection && operator(&text[at..]).is_some() => {
                return Some(at);
            }
            (Some(closer), _) if *closer == letter => _ = open.pop(),
            (Some('\''), _) => {}
            (_, '\\') => _ = letters.next(),
            (Some('"'), '(') if text[..at].ends_with('$') => open.push(')'),
            (Some('"'), '(' | ')' | '\'') => {}
            (_, '(') => open.push(')'),
            // Such as the pattern of a `case`.
            (_, ')') => return None,
            (_, '\'' | '"' | '`') => open.push(letter),
            _ => {}
        }
    }
    open.is_empty().then_some(text.len())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_operators_at_the_top_level_separate_commands() {
        for (line, expected) in [
            ("a 2>&1 | b&&c; d || e &", Some("a 2>&1 Pipe, b And, c End, d Or, e Background")),
            (
                r#"echo 'a;b' "$(c "&&" | d)" \; `e|f` # g; h"#,
                Some(r#"echo 'a;b' "$(c "&&" | d)" \; `e|f` End"#),
            ),
            ("[ -x y ] && if a; then { b; }; fi", Some("[ -x y ] And, if a; then { b; }; fi End")),
            ("[[ a && b ]] && (c; d) &> /dev/null", Some("[[ a && b ]] And, (c; d) &> /dev/null End")),
            ("echo if é done", Some("echo if é done End")),
            ("tar -cf $(date +", None),
            ("case a in b) c;; esac", None),
            ("if a; then b", None),
        ] {
            let shown = |it: &Command| {
                format!("{} {:?}", &line[it.words[0].start..it.words[it.words.len() - 1].end], it.operator)
            };
            let found = commands(line).map(|all| all.iter().map(shown).collect::<Vec<_>>().join(", "));
            assert_eq!(found.as_deref(), expected, "{line}");
        }
    }
}
