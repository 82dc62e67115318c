//! Recognizes passwords in the variables, headers and URLs of imported schedules, and moves them into secrets.

use std::collections::BTreeMap;

use campanile_api::mask::url_passwords;
use campanile_api::target::Target;
use campanile_client::{ApiRequest, Client};
use serde_json::json;

use crate::commands::secret::print_warnings;
use crate::connection::response::read_as;
use crate::importers::ImportedSchedule;
use crate::terminal::error::CliError;
use crate::terminal::io::Io;

/// The longest name of a secret.
const MAX_NAME: usize = 200;

/// Words that mark a name as a secret, also as the suffix of a longer word such as `PGPASSWORD`.
const SUFFIXES: [&str; 10] = [
    "PASS",
    "PASSWD",
    "PASSWORD",
    "PASSPHRASE",
    "SECRET",
    "TOKEN",
    "APIKEY",
    "ACCESSKEY",
    "SECRETKEY",
    "CREDENTIAL",
];
/// The same, but only as a whole word.
const WORDS: [&str; 6] = ["PW", "PWD", "KEY", "AUTH", "AUTHORIZATION", "COOKIE"];
/// Words and pairs of words that only look like one of these.
const HARMLESS: [&str; 12] = [
    "ASKPASS",
    "BYPASS",
    "COMPASS",
    "PROXY PASS",
    "CACHE KEY",
    "HOST KEY",
    "IDEMPOTENCY KEY",
    "OBJECT KEY",
    "PARTITION KEY",
    "PRIMARY KEY",
    "PUBLIC KEY",
    "SORT KEY",
];
/// If one of these follows, the value only describes a secret or says where it is, as in `PASSWORD_FILE`.
const DESCRIPTIONS: [&str; 28] = [
    "ALGORITHM",
    "CMD",
    "COMMAND",
    "COUNT",
    "DAYS",
    "DIR",
    "ENDPOINT",
    "EXPIRY",
    "FILE",
    "HOST",
    "ID",
    "LENGTH",
    "MAX",
    "METHOD",
    "MIN",
    "MODE",
    "NAME",
    "PATH",
    "PORT",
    "PREFIX",
    "SIZE",
    "SOCK",
    "TTL",
    "TYPE",
    "URI",
    "URL",
    "USER",
    "USERNAME",
];
/// Values that turn something on or off.
const SWITCHES: [&str; 9] = ["", "0", "1", "true", "false", "yes", "no", "on", "off"];
/// The starts of well-known tokens.
const TOKENS: [&str; 14] = [
    "AGE-SECRET-KEY-",
    "Bearer ",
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
    "https://discord.com/api/webhooks/",
    "https://hooks.slack.com/",
];

/// The values that look like secrets, by the name of their secret.
pub(super) struct Secrets(BTreeMap<String, String>);

impl Secrets {
    /// Finds the values that look like secrets. With `replace`, puts references in their place.
    ///
    /// Schedules with the same value share a secret, which is named after the first. So the import of another file never
    /// replaces it.
    pub(super) fn extract<'a>(
        schedules: impl Iterator<Item = &'a mut ImportedSchedule>,
        replace: bool,
        io: &mut Io<'_>,
    ) -> Self {
        let mut names: BTreeMap<(String, String, String), String> = BTreeMap::new();
        for found in schedules.filter(|_| replace) {
            let schedule = &found.draft.name;
            if found.draft.definition.target.command.as_ref().is_some_and(|it| has_inline_secret(&it.run)) {
                let note = io.paint("36", "note:");
                io.message(&format!(
                    "{note} the command of {schedule} may contain a password, and everyone who can read a schedule sees it"
                ));
                io.message("  hint: set it as a variable of the job instead, which is stored as a secret");
            }
            let mut secret_for = |key: &str, value: &str| {
                let name =
                    format!("{}.{}.{}", schedule.namespace(), schedule.name(), key.to_ascii_lowercase());
                let place = (schedule.namespace().to_owned(), key.to_owned(), value.to_owned());
                (is_secret(key, value) && name.len() <= MAX_NAME)
                    .then(|| names.entry(place).or_insert(name).clone())
            };
            let (plain, refs) = match &mut found.draft.definition.target {
                Target { command: Some(command), .. } => (&mut command.env, &mut command.secret_env),
                Target { webhook: Some(webhook), .. } => {
                    if let Some(name) = secret_for("url", &webhook.url) {
                        (webhook.url, webhook.secret_url) = (String::new(), Some(name));
                    }
                    (&mut webhook.headers, &mut webhook.secret_headers)
                }
                _ => continue,
            };
            plain.retain(|key, value| {
                secret_for(key, value).map(|name| refs.insert(key.clone(), name)).is_none()
            });
        }
        Self(names.into_iter().map(|((.., value), name)| (name, value)).collect())
    }

    /// Creates or replaces the secrets.
    pub(super) async fn store(&self, client: &Client, io: &mut Io<'_>) -> Result<(), CliError> {
        for (name, value) in &self.0 {
            let put = ApiRequest::put(format!("/v1/secrets/{name}"), json!({ "secret": value }));
            let stored = client.send(&put).await?;
            io.message(&format!("stored the secret {name}"));
            print_warnings(io, &read_as(&stored.body)?);
        }
        Ok(())
    }

    /// Says which secrets the printed schedules need.
    pub(super) fn print_needed(&self, io: &mut Io<'_>) {
        for name in self.0.keys() {
            io.message(&format!(
                "needs the secret {name}: --apply stores it, or `campanile secret put {name} -f FILE`"
            ));
        }
    }
}

/// Returns the settings within a text, such as a URL query, a connection string or a command line.
fn settings(text: &str) -> impl Iterator<Item = (&str, &str)> {
    text.split(['?', '&', ';', ' ', '\n']).filter_map(|setting| setting.split_once('='))
}

/// Returns true if a command line spells out a secret, instead of reading it from a variable or another command.
fn has_inline_secret(line: &str) -> bool {
    let is_literal = |value: &str| !value.trim_start_matches('"').starts_with(['$', '`']);
    settings(line).any(|(name, value)| is_literal(value) && is_named_secret(name, value))
        || url_passwords(line).any(is_literal)
}

/// Returns true if the name or the value says that the value is secret.
fn is_secret(name: &str, value: &str) -> bool {
    let is_jwt = value.starts_with("eyJ") && value.matches('.').count() == 2;
    // `PWD` is the working directory of the shell, not a password.
    (name != "PWD" && is_named_secret(name, value))
        || settings(value).any(|(name, value)| is_named_secret(name, value))
        || url_passwords(value).next().is_some()
        || TOKENS.iter().any(|start| value.starts_with(start))
        || value.contains("PRIVATE KEY-----")
        || is_jwt
}

fn is_named_secret(name: &str, value: &str) -> bool {
    let words = words(name);
    let announces = |at: usize| {
        let word = words[at].as_str();
        let is_secret = |word: &str| WORDS.contains(&word) || SUFFIXES.iter().any(|end| word.ends_with(end));
        (is_secret(word) || word.strip_suffix('S').is_some_and(is_secret))
            && !HARMLESS.contains(&word)
            && !HARMLESS.contains(&words[at.saturating_sub(1)..=at].join(" ").as_str())
            && words.get(at + 1).is_none_or(|next| !DESCRIPTIONS.contains(&next.as_str()))
    };
    let is_switch = SWITCHES.iter().any(|switch| value.trim().eq_ignore_ascii_case(switch));
    (0..words.len()).any(announces) && !is_switch && !is_path(value)
}

/// Splits `DB_PASS2`, `x-api-key` and `apiKey` into their words, in capitals.
fn words(name: &str) -> Vec<String> {
    let mut spaced = String::new();
    for (char, next) in name.chars().zip(name.chars().skip(1).chain([' '])) {
        spaced.push(if char.is_ascii_alphabetic() { char.to_ascii_uppercase() } else { ' ' });
        spaced.extend((char.is_ascii_lowercase() && next.is_ascii_uppercase()).then_some(' '));
    }
    spaced.split_whitespace().map(str::to_owned).collect()
}

/// Returns true for a path such as `/etc/key.pem`. A key in base64 can also begin with a slash, but hardly with a word.
fn is_path(value: &str) -> bool {
    let top = value.strip_prefix('/').and_then(|rest| rest.split_once('/'));
    top.is_some_and(|(top, _)| top.len() >= 3 && top.bytes().all(|byte| byte.is_ascii_lowercase()))
        || ["~/", "./", "$HOME/"].iter().any(|start| value.starts_with(start))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn secrets_among(pairs: &str) -> Vec<&str> {
        let is_secret =
            |pair: &&str| pair.split_once('=').is_some_and(|(name, value)| is_secret(name, value));
        pairs.split(", ").map(str::trim).filter(is_secret).collect()
    }

    #[test]
    fn secrets_are_found_by_a_word_of_their_name_or_by_their_value() {
        let all = "PGPASSWORD=x, MYSQL_PWD=x, x-api-key=x, apiKey=x, B2_ACCOUNT_KEY=x, SSHPASS=x, DB_PASS2=x, \
            SECRET_KEY_BASE=x, BORG_PASSPHRASE=x, Authorization=x, API_TOKENS=x, FILE_SERVER_PASSWORD=x, PASSWORD_OF_USER=x, \
            REDISCLI_AUTH=x, AWS_SECRET_ACCESS_KEY=/k3Y/x+z, DB=postgres://u:p@h/d, CACHE=redis://:p@h, \
            DB=host=h password=p, DB=Server=h;Pwd=p, URL=https://h/?a=1&access_token=t, OPTS=-v --password=p, \
            TOKEN_URL=https://u:p@h, GH=ghp_x, ID=eyJh.eyJz.x, PEM=-----BEGIN EC PRIVATE KEY-----, \
            CHAT=https://hooks.slack.com/services/T/B/x";
        assert_eq!(secrets_among(all), Vec::from_iter(all.split(", ")));
    }

    #[test]
    fn a_command_line_has_a_secret_only_if_it_spells_it_out() {
        for line in ["cd /srv && DB_PASSWORD=x ./job", "mysqldump --password=x", "psql postgres://u:x@h/d"] {
            assert!(has_inline_secret(line), "{line}");
        }
        for line in
            ["TOKEN=$(cat t) job", "job --password=\"$PW\"", "psql postgres://u:$PW@h", "job --mode=full"]
        {
            assert!(!has_inline_secret(line), "{line}");
        }
    }

    #[test]
    fn similar_words_switches_and_places_are_no_secrets() {
        let none = "FTP_PASSIVE=auto, PASSENGER_ENV=prod, BYPASS=cache, TOKENIZER=bert, KEYBOARD=de, MONKEY=x, \
            SECRETARY=ada, AUTHOR=ada, PGPASSFILE=p, SSH_ASKPASS=p, PWD=/p, OLDPWD=/p, TOKEN=, USE_TOKEN=True, \
            RESTIC_PASSWORD_FILE=p, BORG_PASSCOMMAND=cat p, TOKEN_TTL=300, AWS_ACCESS_KEY_ID=x, SSH_KEY=/etc/ssh/k, \
            GOOGLE_APPLICATION_CREDENTIALS=~/k.json, SORT_KEY=name, Idempotency-Key=x, DB=postgres://u@h:5432/d, \
            URL=https://h:8443/a@b?page=2, RSH=ssh -o StrictHostKeyChecking=accept-new";
        assert_eq!(secrets_among(none), [""; 0]);
    }
}
