//! Converts labels of other schedulers. The rules are those of the HTTP API.

use std::collections::BTreeMap;

use campanile_core::model::definition::MAX_LABELS;

use super::spanned::{Entry, Kind};
use super::{Import, Severity};

/// Maximum length of a key and of a value, in characters.
const MAX_LENGTH: (usize, usize) = (63, 255);

/// Converts `entries` to labels, and reports those that are not valid. The labels in `given` have priority.
pub(super) fn convert<'a>(
    what: &str,
    entries: impl IntoIterator<Item = &'a Entry>,
    given: &BTreeMap<String, String>,
    import: &mut Import,
) -> BTreeMap<String, String> {
    let mut labels = given.clone();
    for entry in entries {
        let value = match &entry.value.kind {
            Kind::Text(text) => text.clone(),
            Kind::Number(number) => number.to_string(),
            Kind::Flag(flag) => flag.to_string(),
            _ => String::from('\n'),
        };
        let key = &entry.key;
        if !is_label(key, &value) {
            let detail = format!("{what} {key:?} is not a valid label, so it is not carried over");
            import.report(entry.location, Severity::Warning, detail, HINT);
        } else if labels.len() == MAX_LABELS && !labels.contains_key(key) {
            let detail =
                format!("{what} {key:?} is not carried over: a schedule has at most {MAX_LABELS} labels");
            import.report(entry.location, Severity::Warning, detail, "keep the labels that you filter by");
        } else {
            labels.entry(key.clone()).or_insert(value);
        }
    }
    labels
}

const HINT: &str =
    "a key has 1-63 letters, digits, '.', '_', '-' or '/', a value is one line of at most 255 characters";

fn is_label(key: &str, value: &str) -> bool {
    let plain = |byte: u8| byte.is_ascii_alphanumeric() || b"._-/".contains(&byte);
    let key_is_good = !key.is_empty() && key.len() <= MAX_LENGTH.0 && key.bytes().all(plain);
    key_is_good && value.chars().count() <= MAX_LENGTH.1 && !value.chars().any(char::is_control)
}
