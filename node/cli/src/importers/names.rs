//! Assigns unique names to the schedules of an import.

use std::collections::{BTreeMap, BTreeSet};

use campanile_core::model::definition::{MAX_NAME, ScheduleName};

/// Space for a suffix such as `-2`.
const SUFFIX: usize = 12;

/// Names that are already in use.
#[derive(Debug, Default)]
pub(crate) struct UniqueNames {
    taken: BTreeSet<String>,
    /// The last number that each stem has got. All lower ones are taken.
    numbers: BTreeMap<String, u32>,
}

impl UniqueNames {
    pub(super) fn is_free(&self, namespace: &str, name: &str) -> bool {
        !self.taken.contains(&key(namespace, name))
    }

    /// Reserves `wanted`, or the first free name of `wanted-2`, `wanted-3` and so on. Both parts must be valid.
    pub(crate) fn reserve(&mut self, namespace: &str, wanted: &str) -> ScheduleName {
        let mut name = wanted.to_owned();
        let stem = &wanted[..wanted.len().min(MAX_NAME - SUFFIX)];
        while !self.is_free(namespace, &name) {
            let number = self.numbers.entry(key(namespace, stem)).or_insert(1);
            *number += 1;
            name = format!("{stem}-{number}");
        }
        self.taken.insert(key(namespace, &name));
        ScheduleName::new(namespace, &name).expect("both parts are valid, and a number keeps them valid")
    }
}

fn key(namespace: &str, name: &str) -> String {
    format!("{namespace}/{name}")
}

/// Converts a text to a valid name by replacing other characters with `-`. Returns `None` if nothing is left.
pub(super) fn segment_from(text: &str) -> Option<String> {
    let plain =
        |letter: char| if letter.is_ascii_alphanumeric() || "._-".contains(letter) { letter } else { '-' };
    let name: String = text.trim().chars().map(plain).take(MAX_NAME).collect();
    let name = name.trim_matches(['-', '.']);
    (!name.is_empty()).then(|| name.to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_that_is_taken_gets_a_number() {
        let mut names = UniqueNames::default();
        let taken: Vec<String> =
            ["a", "a", "a-2", "a"].map(|name| names.reserve("ns", name).to_string()).into();
        assert_eq!(taken, ["ns/a", "ns/a-2", "ns/a-2-2", "ns/a-3"]);
        assert_eq!(names.reserve("other", "a").as_str(), "other/a");
        let long = "x".repeat(MAX_NAME);
        assert_eq!(names.reserve("ns", &long).name(), long);
        assert!(names.reserve("ns", &long).name().ends_with("x-2"));
    }

    #[test]
    fn texts_are_converted_to_valid_segments() {
        for (text, segment) in [
            ("Nightly Backup", Some("Nightly-Backup")),
            ("a/b:c", Some("a-b-c")),
            (" größe ", Some("gr--e")),
            ("..", None),
            ("", None),
        ] {
            assert_eq!(segment_from(text).as_deref(), segment, "{text:?}");
        }
    }
}
