//! Parses JSON responses with up to 256 levels. The default limit of serde_json is 128, which a payload
//! alone can reach.

use campanile_core::model::definition::json_depth;
use serde::Deserialize;
use serde_json::{Deserializer, Error, Value};

/// Maximum nesting. Each level uses stack space.
const MAX_DEPTH: usize = 256;

/// Parses a JSON text. Fails if the text is not valid JSON or is nested too deeply.
pub(super) fn parse(text: &str) -> Result<Value, Error> {
    let mut input = Deserializer::from_str(text);
    if json_depth(text) <= MAX_DEPTH {
        input.disable_recursion_limit();
    }
    let value = Value::deserialize(&mut input)?;
    input.end().map(|()| value)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn responses_are_parsed_up_to_the_maximum_depth() {
        let nested = |levels: usize| format!("{{\"items\":[{}1{}]}}", "[".repeat(levels), "]".repeat(levels));
        assert_eq!(parse(&nested(130)).expect("a list").to_string(), nested(130));
        assert!(parse(&nested(100_000)).is_err());
        assert!(parse("{} {}").is_err() && parse("").is_err());
    }
}
