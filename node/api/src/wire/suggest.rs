//! Suggests corrections for misspelt words, and checks free texts.

/// Returns the most similar known word. Returns `None` if more than a third of its characters differ.
#[must_use]
pub fn closest_match<'a>(given: &str, known: impl IntoIterator<Item = &'a str>) -> Option<&'a str> {
    known
        .into_iter()
        .map(|word| (distance(&given.to_ascii_lowercase(), word), word))
        .filter(|(distance, word)| *distance <= (word.len().max(given.len()) / 3).max(1))
        .min()
        .map(|(_, word)| word)
}

/// Returns "did you mean" with the most similar word, or the list of known words if none is similar.
#[must_use]
pub fn did_you_mean(given: &str, known: &[&str]) -> String {
    match closest_match(given, known.iter().copied()) {
        Some(word) => format!("did you mean \"{word}\"?"),
        None => format!("use one of: {}", known.join(", ")),
    }
}

/// Returns the number of characters to insert, delete, replace or swap with their neighbour (optimal string alignment).
fn distance(a: &str, b: &str) -> usize {
    // The time grows with the product of the lengths, and a request can have a very long word.
    let start = |word: &str| word.chars().take(64).collect::<String>();
    strsim::osa_distance(&start(a), &start(b))
}

/// Checks the length of a free text and rejects control characters, which would break log lines. `lines` allows line
/// breaks and tabs.
pub fn check_printable(text: &str, max_chars: usize, lines: bool) -> Result<(), String> {
    let chars = text.chars().count();
    if chars > max_chars {
        return Err(format!("{chars} characters; at most {max_chars}"));
    }
    if text.chars().any(|letter| letter.is_control() && !(lines && matches!(letter, '\n' | '\t'))) {
        return Err("has a control character".into());
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn misspelt_words_are_matched_and_other_words_are_not() {
        let known = ["specs", "target", "time_zone", "payload", "display_name"];
        for (given, meant) in [
            ("spec", Some("specs")),
            ("traget", Some("target")),
            ("timezone", Some("time_zone")),
            ("Payload", Some("payload")),
            ("displayName", Some("display_name")),
            ("zzz", None),
            ("", None),
        ] {
            assert_eq!(closest_match(given, known), meant, "{given}");
        }
    }
}
