//! Converts command lines of systemd to those of `sh`. systemd has no pipes, patterns and redirections, and its own rules
//! for quotes and variables (systemd.service(5), "Command lines").

use super::unit::Setting;

/// Returns a line for `sh` that starts the same program with the same arguments.
pub(super) fn line(setting: &Setting, unit: &str) -> Result<String, String> {
    let words = words(setting, unit)?;
    let command = |words: &[String]| {
        let (first, arguments) = words.split_first().ok_or_else(|| setting.error("it has no program"))?;
        let program = first.trim_start_matches(['-', '@', ':', '+', '!']);
        let prefixes = &first[..first.len() - program.len()];
        if prefixes.contains(['@', '+', '!']) {
            return Err(setting.error("a command has no prefixes `@`, `+` and `!`; remove them"));
        }
        let arguments =
            arguments.iter().map(|word| if prefixes.contains(':') { quoted(word) } else { expanding(word) });
        let line = [quoted(program)].into_iter().chain(arguments).collect::<Vec<_>>().join(" ");
        Ok(if prefixes.contains('-') { format!("{{ {line} || true; }}") } else { line })
    };
    // A quoted or escaped semicolon is an argument.
    let separates = setting.value.split_whitespace().any(|word| word == ";");
    Ok(words.split(|word| separates && word == ";").map(command).collect::<Result<Vec<_>, _>>()?.join(" && "))
}

/// Splits a value into words, without their quotes and escapes.
pub(super) fn words(setting: &Setting, unit: &str) -> Result<Vec<String>, String> {
    let text = specifiers(setting, unit)?;
    let (mut words, mut word, mut quote) = (Vec::new(), None::<String>, None);
    let mut letters = text.chars();
    while let Some(letter) = letters.next() {
        match (letter, quote) {
            (' ' | '\t', None) => words.extend(word.take()),
            ('"' | '\'', None) => (quote, _) = (Some(letter), word.get_or_insert_default()),
            _ if quote == Some(letter) => quote = None,
            ('\\', _) => match letters.next() {
                Some('n') => word.get_or_insert_default().push('\n'),
                Some('t') => word.get_or_insert_default().push('\t'),
                Some('s') => word.get_or_insert_default().push(' '),
                Some(plain @ ('\\' | '"' | '\'' | ';' | ' ')) => word.get_or_insert_default().push(plain),
                Some('a' | 'b' | 'f' | 'r' | 'v' | 'x' | 'u' | 'U' | '0'..='7') => {
                    return Err(setting
                        .error("it has an escape that is not supported; move the command into a script"));
                }
                other => word.get_or_insert_default().extend(['\\'].into_iter().chain(other)),
            },
            _ => word.get_or_insert_default().push(letter),
        }
    }
    if quote.is_some() {
        return Err(setting.error("a quote is not closed"));
    }
    words.extend(word);
    Ok(words)
}

/// Replaces the specifiers that the name of the unit determines.
pub(super) fn specifiers(setting: &Setting, unit: &str) -> Result<String, String> {
    let stem = unit.strip_suffix(".service").unwrap_or(unit);
    let (prefix, instance) = stem.split_once('@').unwrap_or((stem, ""));
    let (mut text, mut letters) = (String::new(), setting.value.chars());
    while let Some(letter) = letters.next() {
        match (letter == '%').then(|| letters.next()) {
            None | Some(None | Some('%')) => text.push(letter),
            Some(Some('n')) => text += unit,
            Some(Some('N')) => text += stem,
            Some(Some('p')) => text += prefix,
            Some(Some('i')) => text += instance,
            Some(Some(other)) => {
                return Err(setting.error(&format!("`%{other}` is not known here; write its value")));
            }
        }
    }
    Ok(text)
}

/// Quotes a word, except for its variables. `$NAME` counts only as a whole word.
fn expanding(word: &str) -> String {
    let is_name = |name: &str| {
        !name.is_empty() && name.chars().all(|letter| letter.is_ascii_alphanumeric() || letter == '_')
    };
    if word.strip_prefix('$').is_some_and(is_name) {
        return word.to_owned();
    }
    let (mut done, mut plain, mut rest) = (String::new(), String::new(), word);
    while let Some((before, after)) = rest.split_once('$') {
        plain += before;
        match after
            .strip_prefix('{')
            .and_then(|after| after.split_once('}'))
            .filter(|(name, _)| is_name(name))
        {
            Some((name, after)) => {
                let before = Some(std::mem::take(&mut plain)).filter(|plain| !plain.is_empty());
                done += &format!("{}\"${{{name}}}\"", before.as_deref().map(quoted).unwrap_or_default());
                rest = after;
            }
            None => {
                plain.push('$');
                rest = after.strip_prefix('$').unwrap_or(after);
            }
        }
    }
    plain += rest;
    if plain.is_empty() && !done.is_empty() { done } else { done + &quoted(&plain) }
}

/// Returns a word that `sh` does not change.
pub(super) fn quoted(word: &str) -> String {
    let is_plain = !word.is_empty()
        && word.chars().all(|letter| letter.is_alphanumeric() || "/._-=:,@+%".contains(letter));
    if is_plain { word.to_owned() } else { format!("'{}'", word.replace('\'', r"'\''")) }
}
