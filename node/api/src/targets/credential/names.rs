//! Recognizes the names of variables, headers and parameters that hold a credential.

/// Words that mark a name as a credential, also as the suffix of a longer word such as `PGPASSWORD`.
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
/// If one of these follows, the value only describes a credential or says where it is, as in `PASSWORD_FILE`.
const DESCRIPTIONS: [&str; 29] = [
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
    "LIMIT",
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

/// Returns true if a name says that its value is a credential, and the value is neither a switch nor a path.
pub(super) fn is_credential(name: &str, value: &str) -> bool {
    let words = words(name);
    let announces = |at: usize| {
        let word = words[at].as_str();
        let is_marker = |word: &str| WORDS.contains(&word) || SUFFIXES.iter().any(|end| word.ends_with(end));
        (is_marker(word) || word.strip_suffix('S').is_some_and(is_marker))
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
