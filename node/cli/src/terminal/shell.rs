//! Writes text for a shell.

/// Returns a text that a shell reads as this one word.
///
/// `shlex` quotes differently, for example `--keep=3`. The result is stored in commands, so it must not change.
pub(crate) fn quote(word: &str) -> String {
    let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || b"%+,-./:=@_".contains(&byte);
    match !word.is_empty() && word.bytes().all(is_plain) {
        true => word.to_owned(),
        false => format!("'{}'", word.replace('\'', r"'\''")),
    }
}
