//! Replaces `~` in time fields (cronie, OpenBSD). Cron chooses a random value at each start; the import
//! chooses one value.

use crate::importers;

/// Ranges of minute, hour, day of month, month and day of week. Days end at 28, so that every month has them.
const FIELDS: [(u32, u32); 5] = [(0, 59), (0, 23), (1, 28), (1, 12), (0, 6)];

/// Replaces each random range with a value derived from `seed`. Returns `None` if there is no range.
pub(super) fn resolve_ranges(text: &str, seed: &str) -> Option<String> {
    if !text.contains('~') {
        return None;
    }
    let words: Vec<&str> = text.split(' ').collect();
    let seconds = words.len().saturating_sub(FIELDS.len());
    let written = words.iter().enumerate().map(|(index, word)| {
        let field = index.checked_sub(seconds).map_or(FIELDS[0], |index| FIELDS[index]);
        let items = word.split(',').map(|item| {
            chosen(item, field, importers::fnv1a(&format!("{index} {seed}")))
                .unwrap_or_else(|| item.to_owned())
        });
        items.collect::<Vec<_>>().join(",")
    });
    Some(written.collect::<Vec<_>>().join(" "))
}

/// Resolves one item: `3~10` is a value from the range, `~` one from the whole field. `0~59/15` starts
/// anywhere in its first step.
fn chosen(item: &str, (low, high): (u32, u32), number: u32) -> Option<String> {
    let (range, step) = item.split_once('/').map_or((item, None), |(range, step)| (range, Some(step)));
    let (from, to) = range.split_once('~')?;
    let low = if from.is_empty() { low } else { from.parse().ok()? };
    let high = if to.is_empty() { high } else { to.parse().ok()? };
    let width = high.checked_sub(low)?.checked_add(1)?;
    match step {
        None => Some((low + number % width).to_string()),
        Some(step) => {
            let size = step.parse::<u32>().ok().filter(|size| *size > 0)?;
            Some(format!("{}-{high}/{size}", low + number % size.min(width)))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_random_range_always_resolves_to_the_same_value_in_the_range() {
        for seed in ["a", "backup", "größe", ""] {
            let text = "0~29 ~ 3~3 * 1~5";
            let written = resolve_ranges(text, seed).expect(text);
            assert_eq!(resolve_ranges(text, seed).as_ref(), Some(&written));
            let values: Vec<u32> = written.split(' ').filter_map(|word| word.parse().ok()).collect();
            assert!(
                values[0] < 30 && values[1] < 24 && values[2] == 3 && (1..=5).contains(&values[3]),
                "{written}"
            );

            let stepped = resolve_ranges("~/10 0 * * *", seed).expect("a step");
            let first: u32 =
                stepped.split('-').next().and_then(|first| first.parse().ok()).expect("a number");
            assert!(first < 10 && stepped.ends_with("-59/10 0 * * *"), "{stepped}");
        }
        assert_eq!(resolve_ranges("0 0 * * *", "a"), None);
        for refused in ["9~3", "a~b", "~/0", "0~99999999999"] {
            let text = format!("{refused} * * * *");
            assert_eq!(resolve_ranges(&text, "a"), Some(text));
        }
    }
}
