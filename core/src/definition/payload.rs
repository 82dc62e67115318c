//! The limits of a payload. A payload is JSON text that is stored and sent unchanged.

/// The largest payload, in bytes of its JSON text. It must fit into one log entry (100 KiB) with the rest of a definition.
pub const MAX_PAYLOAD: usize = 64 * 1024;
/// The deepest nesting of arrays and objects. Many JSON parsers stop at 100 or 128, and API responses add a few levels.
pub const MAX_PAYLOAD_DEPTH: usize = 64;

/// Checks the payload of a definition or a firing.
/// Fails if it is larger or nested more deeply than allowed. Returns the error and a hint.
pub fn check_payload(text: &str) -> Result<(), (String, &'static str)> {
    if text.len() > MAX_PAYLOAD {
        return Err((format!("{} bytes; at most {MAX_PAYLOAD}", text.len()), "send a reference to it"));
    }
    match json_depth(text) {
        depth if depth > MAX_PAYLOAD_DEPTH => Err((
            format!("{depth} levels of arrays and objects; at most {MAX_PAYLOAD_DEPTH}"),
            "send it as a text",
        )),
        _ => Ok(()),
    }
}

/// Returns the deepest nesting of arrays and objects in a JSON text.
pub fn json_depth(text: &str) -> usize {
    let (mut depth, mut deepest) = (0_usize, 0);
    let (mut in_string, mut is_escaped) = (false, false);
    for byte in text.bytes() {
        match byte {
            _ if is_escaped => is_escaped = false,
            b'\\' if in_string => is_escaped = true,
            b'"' => in_string = !in_string,
            b'[' | b'{' if !in_string => {
                depth += 1;
                deepest = deepest.max(depth);
            }
            b']' | b'}' if !in_string => depth = depth.saturating_sub(1),
            _ => {}
        }
    }
    deepest
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn brackets_inside_strings_do_not_count_as_levels() {
        for (text, depth) in
            [("", 0), ("1", 0), (r#"{"a":[1,{}],"b":[]}"#, 3), (r#"["[[[\"[[","\\"]"#, 1), ("]]][", 1)]
        {
            assert_eq!(json_depth(text), depth, "{text}");
        }
    }

    #[test]
    fn a_payload_above_the_size_or_depth_limit_is_rejected() {
        let nested = |levels: usize| "[".repeat(levels) + &"]".repeat(levels);
        assert!(check_payload(&nested(MAX_PAYLOAD_DEPTH)).is_ok());
        assert!(check_payload(&nested(MAX_PAYLOAD_DEPTH + 1)).is_err());
        assert!(check_payload(&"1".repeat(MAX_PAYLOAD + 1)).is_err());
    }
}
