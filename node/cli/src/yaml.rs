//! Reads YAML with limits that grow with its size, and describes its errors.

mod value;

use std::fmt;

use serde::de::DeserializeOwned;
use serde_saphyr::{Error, Location, NonFiniteFloatPolicy, alias_limits, budget, options};

pub(crate) use value::parse_values;

/// The maximum depth of lists and maps: that of a payload, inside of a schedule in a list.
const MAX_DEPTH: usize = 72;
/// The maximum number of values that aliases repeat: 30 for each of 100,000 schedules.
const MAX_REPEATED: usize = 3_000_000;

/// The error for a word such as `12e4567` or `.inf`.
pub(crate) const INFINITE: &str = "this is too large for a number; if it is a text, put it in quotes";

/// Why a text cannot be read, with the remedy.
#[derive(Debug)]
pub(crate) struct YamlError {
    pub(crate) location: Option<Location>,
    pub(crate) detail: String,
}

impl fmt::Display for YamlError {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        if let Some(location) = self.location {
            write!(out, "line {} column {}: ", location.line(), location.column())?;
        }
        out.write_str(&self.detail)
    }
}

/// Parses all documents of a text. The default limits of the library end at 1,024 documents.
pub(crate) fn parse_all<T: DeserializeOwned>(text: &str) -> Result<Vec<T>, YamlError> {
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
        non_finite_float_policy: NonFiniteFloatPolicy::PassThrough,
        alias_limits: alias_limits! { max_total_replayed_events: repeated },
    };
    serde_saphyr::from_multiple_with_options(text, options).map_err(|error| match exceeded_limit(&error) {
        Some(detail) => YamlError { location: None, detail },
        None => YamlError { location: error.location(), detail: mistake(&error, text) },
    })
}

/// Returns which limit a text exceeds, in words. `None` for other errors.
fn exceeded_limit(error: &Error) -> Option<String> {
    let text = error.without_snippet().to_string();
    if text.contains("Depth") || text.contains("recursion limit") {
        return Some(format!("lists and maps are nested more than {MAX_DEPTH} deep; flatten them"));
    }
    (text.contains("budget breached") || text.contains("alias replay"))
        .then(|| "aliases repeat too many values; write the values out, or split the file".to_owned())
}

/// Returns what the author has most likely done wrong.
fn mistake(error: &Error, text: &str) -> String {
    if let Error::DuplicateMappingKey { key, .. } = error.without_snippet() {
        return format!("the key {:?} occurs twice; keep one of the two", key.as_deref().unwrap_or_default());
    }
    if error.without_snippet().to_string().contains(INFINITE) {
        return INFINITE.to_owned();
    }
    let number = error.location().and_then(|location| usize::try_from(location.line()).ok()?.checked_sub(1));
    let line = number.and_then(|number| text.lines().nth(number)).unwrap_or_default();
    let mut values = line.split(": ").skip(1).chain([line.trim_start_matches([' ', '-'])]);
    let sign =
        values.find_map(|value| value.trim_start().chars().next().filter(|first| "*@%`".contains(*first)));
    match sign {
        Some(sign) => format!("a text that begins with `{sign}` must be in quotes, as in \"*/5 * * * *\" or \"@daily\""),
        None if line.trim_start_matches(' ').starts_with('\t') => "a tab cannot indent YAML; use spaces".to_owned(),
        None => "this is not valid YAML; check the indentation and the closing quotes and brackets, and put a text with \
                 `: ` in quotes"
            .to_owned(),
    }
}
