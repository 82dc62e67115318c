//! Reads and checks the labels of schedules and workers, and the note of a pause.

use std::collections::BTreeMap;

use super::object_reader::ObjectReader;
use super::suggest::check_printable;

/// The maximum length of a label's key and value, in characters.
const MAX_LABEL: (usize, usize) = (63, 255);
/// The maximum length of a pause note, in characters.
const MAX_NOTE: usize = 1000;

/// Reads the labels in a field.
pub(crate) fn read_labels(fields: &mut ObjectReader<'_>, name: &'static str) -> BTreeMap<Box<str>, Box<str>> {
    let mut labels = BTreeMap::new();
    for (key, value) in fields.string_map(name) {
        check_label(fields, name, key, value);
        labels.insert(key.into(), value.into());
    }
    labels
}

/// Adds an error if a label in the field `name` is not valid.
pub(crate) fn check_label(fields: &ObjectReader<'_>, name: &str, key: &str, value: &str) {
    const HINT: &str = "a key has 1-63 letters, digits, '.', '_', '-' or '/', a value at most 255 characters";
    let plain = |byte: u8| byte.is_ascii_alphanumeric() || b"._-/".contains(&byte);
    let key_is_good = !key.is_empty() && key.len() <= MAX_LABEL.0 && key.bytes().all(plain);
    if !key_is_good {
        fields.add_error(name, format!("{key:?} is not a valid label"), HINT);
    } else if let Err(why) = check_printable(value, MAX_LABEL.1, false) {
        fields.add_error_at_key(name, key, why, HINT);
    }
}

/// Checks the note of a pause.
pub(crate) fn check_note(note: &str, fields: &ObjectReader<'_>) {
    if let Err(why) = check_printable(note, MAX_NOTE, true) {
        fields.add_error("note", why, "shorten it");
    }
}
