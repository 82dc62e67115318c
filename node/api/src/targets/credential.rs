//! Decides what a credential is. Masks, responses to readers, alerts and the importers all ask this module.
//!
//! | where | credential |
//! |---|---|
//! | a variable, a header, or `NAME=value` within a text | the value, if the name says so |
//! | a URL | its password, a key in its path, and a value of its query that is named like a credential or looks like a key |
//! | a command line | also the value of `--password` and its like, of `-p` for MySQL, and the password of `curl -u` |
//! | anywhere | a well-known kind of token |
//!
//! Each function returns slices of its input, so that a mask hides the password of a connection string and not its host.

mod names;

use campanile_core::model::definition::Target;

use super::secret::REDACTED;

/// The starts of well-known tokens.
const TOKENS: [&str; 11] = [
    "AGE-SECRET-KEY-",
    "gho_",
    "ghp_",
    "ghs_",
    "github_pat_",
    "glpat-",
    "hvs.",
    "rk_live_",
    "sk_live_",
    "xoxb-",
    "xoxp-",
];
/// Texts that a token follows.
const BEFORE_TOKENS: [&str; 3] = ["Bearer ", "discord.com/api/webhooks/", "hooks.slack.com/services/"];
/// The minimum length of a key in a path, where names of resources are common, and of one elsewhere in a URL.
const KEY_IN_PATH: usize = 16;
const KEY: usize = 8;
/// A shorter credential is not masked, because its stars would destroy the output and so reveal it.
const MIN_MASKED: usize = 6;
/// Neither are these, which are the passwords of test systems or the values of settings.
const ORDINARY: [&str; 14] = [
    "always",
    "default",
    "development",
    "disabled",
    "enabled",
    "example",
    "optional",
    "password",
    "postgres",
    "production",
    "required",
    "secret",
    "staging",
    "testing",
];

/// Returns the credentials in a variable or a header.
#[must_use]
pub fn in_variable<'a>(name: &str, value: &'a str) -> Vec<&'a str> {
    let is_jwt = value.starts_with("eyJ") && value.matches('.').count() == 2;
    // `PWD` is the working directory of the shell.
    let is_named = name != "PWD" && names::is_credential(name, value);
    if !is_named && !is_jwt && !value.contains("PRIVATE KEY-----") {
        return in_text(value);
    }
    let without_scheme = ["Bearer ", "Basic ", "Token "].iter().find_map(|scheme| value.strip_prefix(scheme));
    vec![without_scheme.unwrap_or(value)]
}

/// Returns the credentials that a command line spells out, instead of reading them from a variable or another command.
#[must_use]
pub fn in_command_line(line: &str) -> Vec<&str> {
    let mut found = in_text(line);
    found.extend(in_options(line));
    found.retain(|value| !value.starts_with(['$', '`']));
    found
}

/// Returns the credentials in a text such as a URL or a connection string. They can overlap.
#[must_use]
pub fn in_text(text: &str) -> Vec<&str> {
    let mut found = Vec::new();
    for (name, value) in settings(text) {
        // By itself, this word mostly names a column or an object, as in `sort --key=2`.
        let is_plain_key = name.trim_start_matches('-').eq_ignore_ascii_case("key") && !is_key(value, KEY);
        found.extend((names::is_credential(name, value) && !is_plain_key).then_some(value));
    }
    for url in urls(text) {
        let segments = url.path.split('/').filter(|segment| is_key(segment, KEY_IN_PATH));
        let parameters =
            url.query.split(['&', '#']).map(|it| it.split_once('=').map_or(it, |(_, value)| value));
        found.extend(segments.chain(parameters.filter(|value| is_key(value, KEY))));
        found.extend(url.password().or(Some(url.user).filter(|user| is_key(user, KEY_IN_PATH))));
    }
    for start in TOKENS {
        let begins_word = |at: &usize| !text[..*at].ends_with(|char: char| char.is_alphanumeric());
        found.extend(
            text.match_indices(start).map(|(at, _)| at).filter(begins_word).map(|at| word(&text[at..])),
        );
    }
    for before in BEFORE_TOKENS {
        found.extend(text.split(before).skip(1).map(word));
    }
    found.retain(|value| !value.is_empty());
    found
}

/// Returns the passwords in the options of a command line that have no `=`.
fn in_options(line: &str) -> Vec<&str> {
    let is_for_mysql = ["mysql", "mariadb"].iter().any(|program| line.contains(program));
    let mut found = Vec::new();
    for (at, _) in line.match_indices(" -") {
        let (option, rest) = line[at + 1..].split_once(' ').unwrap_or((&line[at + 1..], ""));
        let value = unquoted(rest.trim_start());
        found.extend(match option {
            "--password" | "--token" | "--secret" | "--api-key" if !value.starts_with('-') => Some(value),
            "-u" | "--user" if line.contains("curl") => value.split_once(':').map(|(_, password)| password),
            _ if is_for_mysql && option.starts_with("-p") => Some(unquoted(&line[at + " -p".len()..])),
            _ => None,
        });
    }
    found.retain(|value| !value.is_empty());
    found
}

/// Returns the password of each URL in a text, with its escapes.
pub(crate) fn url_passwords(text: &str) -> impl Iterator<Item = &str> {
    urls(text).filter_map(|url| url.password())
}

/// Returns the credentials of a target that are [masked](is_masked). Its secrets are not among them.
#[must_use]
pub fn of_target(target: &Target) -> Vec<&str> {
    let (mut found, values) = match target {
        Target::Webhook(webhook) => (in_text(&webhook.url), &webhook.headers),
        Target::Command(command) => (in_command_line(&command.run), &command.env),
        Target::Queue(_) | Target::Ping(..) | Target::Backup(..) => return Vec::new(),
    };
    found.extend(values.iter().flat_map(|(name, value)| in_variable(name, value)));
    found.retain(|value| is_masked(value));
    found
}

/// Returns false for a credential that is too short or too ordinary to be masked in output.
#[must_use]
pub fn is_masked(credential: &str) -> bool {
    let value = credential.trim();
    value.len() >= MIN_MASKED && !ORDINARY.iter().any(|word| value.eq_ignore_ascii_case(word))
}

/// Returns a command line or a URL for readers: with [`REDACTED`] for each credential, and for the whole query of each URL.
#[must_use]
pub fn redact(text: &str) -> String {
    let queries = urls(text).map(|url| url.query).filter(|query| !query.is_empty());
    let offset = |part: &str| part.as_ptr().addr() - text.as_ptr().addr();
    let mut hidden: Vec<_> = in_command_line(text)
        .into_iter()
        .chain(queries)
        .map(|it| (offset(it), offset(it) + it.len()))
        .collect();
    hidden.sort_unstable();
    let (mut shown, mut copied) = (String::new(), 0);
    for (start, end) in hidden {
        if start >= copied {
            shown += &text[copied..start];
            shown += REDACTED;
        }
        copied = copied.max(end);
    }
    shown + &text[copied..]
}

/// The parts of a URL, as slices of the text that contains it. A parser would normalize them, and refuse `$HOST`.
struct UrlParts<'a> {
    /// With the password.
    user: &'a str,
    path: &'a str,
    /// With the fragment.
    query: &'a str,
}

impl<'a> UrlParts<'a> {
    fn password(&self) -> Option<&'a str> {
        Some(self.user.split_once(':')?.1).filter(|password| !password.is_empty())
    }
}

fn urls(text: &str) -> impl Iterator<Item = UrlParts<'_>> {
    text.match_indices("://").map(|(at, separator)| {
        let rest = &text[at + separator.len()..];
        let url = rest.split(|char: char| char.is_whitespace() || char == '"').next().unwrap_or(rest);
        // A single quote can be part of a URL, or end it in a command line.
        let url = url.strip_suffix([';', ')']).filter(|it| it.ends_with('\'')).unwrap_or(url);
        let url = url.strip_suffix('\'').unwrap_or(url);
        let (authority, rest) = url.split_at(url.find('/').unwrap_or(url.len()));
        let (user, rest) = match authority.rsplit_once('@') {
            Some((user, _)) => (user, &url[user.len()..]),
            None if authority.contains(['?', '#']) => ("", url),
            None => ("", rest),
        };
        let (address, query) = rest.split_once(['?', '#']).unwrap_or((rest, ""));
        UrlParts { user, path: address.split_once('/').map_or("", |(_, path)| path), query }
    })
}

/// Returns each `NAME=value` within a text, without the quotes of the value.
fn settings(text: &str) -> impl Iterator<Item = (&str, &str)> {
    text.match_indices('=').filter_map(|(at, _)| {
        let name =
            text[..at].rsplit(|char: char| !char.is_ascii_alphanumeric() && !"_-.".contains(char)).next()?;
        Some((name, unquoted(&text[at + 1..])))
    })
}

/// Returns the value that a text begins with: what is in quotes, or else a [`word`].
fn unquoted(text: &str) -> &str {
    match text.chars().next() {
        Some(quote @ ('"' | '\'')) => text[1..].split(quote).next().unwrap_or_default(),
        _ => word(text),
    }
}

/// Returns the start of a text, up to what ends a word in a shell, a query or a connection string.
fn word(text: &str) -> &str {
    text.split(|char: char| char.is_whitespace() || "&;|\"'".contains(char)).next().unwrap_or(text)
}

/// Returns true if a text of at least this length looks random, and not like words, a number or a date.
fn is_key(text: &str, length: usize) -> bool {
    let count = |text: &str, is_of_class: fn(&u8) -> bool| text.bytes().filter(is_of_class).count();
    let mixes_digits = |run: &str| {
        run.len() >= length.min(12)
            && count(run, u8::is_ascii_digit) > 0
            && count(run, u8::is_ascii_alphabetic) > 0
    };
    let mixes_cases =
        count(text, u8::is_ascii_uppercase).min(count(text, u8::is_ascii_lowercase)) * 4 > text.len();
    let is_uuid = text.len() == 36 && count(text, u8::is_ascii_hexdigit) == 32;
    // The digits of an escape such as `%20` say nothing.
    let mut runs = text.split('%').enumerate().flat_map(|(n, part)| {
        part.get(if n == 0 { 0 } else { 2 }..)
            .unwrap_or_default()
            .split(|char: char| !char.is_ascii_alphanumeric())
    });
    text.len() >= length && (is_uuid || mixes_cases || runs.any(mixes_digits))
}

#[cfg(test)]
mod tests;
