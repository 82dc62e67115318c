//! Replaces `~` in a schedule of Dkron with a value derived from the job name. It spreads the start times
//! of many jobs.

/// Number of values and first value of the six fields. Days end at 28, so that every month has them.
const FIELDS: [(u32, u32); 6] = [(60, 0), (60, 0), (24, 0), (28, 1), (12, 1), (7, 0)];

/// Replaces each `~` with the value of Dkron, from the sum of the code points. Returns `None` if there is none.
pub(super) fn resolve_hashes(text: &str, name: &str) -> Option<String> {
    if !text.contains('~') || text.starts_with('@') {
        return None;
    }
    let (mut fields, sum) = (FIELDS.iter(), name.chars().map(u32::from).fold(0, u32::wrapping_add));
    let words = text.split_whitespace().map(|word| {
        if word.contains("TZ=") {
            return word.to_owned();
        }
        let (count, first) = fields.next().copied().unwrap_or(FIELDS[0]);
        word.replace('~', &(sum % count + first).to_string())
    });
    Some(words.collect::<Vec<_>>().join(" "))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_tilde_always_resolves_to_the_same_value_of_its_field() {
        for text in ["~ ~ ~ ~ ~ ~", "CRON_TZ=UTC 0 ~ ~ * * *", "0 ~/15 * * * *"] {
            for name in ["a", "backup", "größe", ""] {
                let written = resolve_hashes(text, name).expect(text);
                assert_eq!(resolve_hashes(text, name).as_ref(), Some(&written));
                let words: Vec<&str> = written.split(' ').filter(|word| !word.contains("TZ=")).collect();
                for (word, (count, first)) in words.iter().zip(FIELDS) {
                    let value = word.split('/').next().and_then(|value| value.parse::<u32>().ok());
                    assert!(value.is_none_or(|value| (first..first + count).contains(&value)), "{written}");
                }
            }
        }
        assert_eq!(resolve_hashes("0 ~ ~ * * *", "report").as_deref(), Some("0 8 20 * * *"));
        assert_eq!(resolve_hashes("0 0 * * * *", "a"), None);
    }
}
