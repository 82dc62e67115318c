//! Reads YAML with limits that grow with its size. The default limits of the library end at 1,024 documents.

use serde::de::DeserializeOwned;
use serde_saphyr::{Error, alias_limits, budget, options};

/// The maximum depth of lists and maps: that of a payload, inside of a schedule in a list.
const MAX_DEPTH: usize = 72;
/// The maximum number of values that aliases repeat: 30 for each of 100,000 schedules.
const MAX_REPEATED: usize = 3_000_000;

/// Parses all documents of a text.
pub(crate) fn parse_all<T: DeserializeOwned>(text: &str) -> Result<Vec<T>, Error> {
    // Without aliases, a text cannot have more of anything than it has bytes.
    let repeated = (1_000_000 + text.len()).min(MAX_REPEATED);
    let most = 3 * text.len() + repeated;
    let options = options! {
        budget: budget! {
            max_depth: MAX_DEPTH,
            max_documents: most,
            max_events: most,
            max_nodes: most,
            max_aliases: most,
            max_anchors: most,
            max_merge_keys: most,
            max_total_scalar_bytes: text.len() + (64 << 20),
            enforce_alias_anchor_ratio: false,
        },
        alias_limits: alias_limits! { max_total_replayed_events: repeated },
    };
    serde_saphyr::from_multiple_with_options(text, options)
}

/// Returns which limit a text exceeds, in words. `None` for other errors.
pub(crate) fn exceeded_limit(error: &Error) -> Option<String> {
    let text = error.without_snippet().to_string();
    if text.contains("Depth") || text.contains("recursion limit") {
        return Some(format!("lists and maps are nested more than {MAX_DEPTH} deep; flatten them"));
    }
    (text.contains("budget breached") || text.contains("alias replay"))
        .then(|| "aliases repeat too many values; write the values out, or split the file".to_owned())
}
