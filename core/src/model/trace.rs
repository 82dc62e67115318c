//! The W3C trace context of a request that sets a timer or triggers a schedule. Its firing passes it on to each
//! attempt.

use std::fmt;

use serde::{Deserialize, Serialize};

/// The trace id, the parent id and the flags of a `traceparent`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct TraceContext(pub(crate) [u8; Self::BYTES]);

impl TraceContext {
    /// The size of a stored context.
    pub const BYTES: usize = 25;

    /// Reads a `traceparent`. Returns `None` if it is invalid: the standard asks receivers to ignore it then.
    pub fn parse(text: &str) -> Option<Self> {
        let mut parts = text.trim().split('-');
        let mut next = |bytes: usize| parts.next().filter(|it| it.len() == 2 * bytes).and_then(from_hex);
        let (version, trace, parent, flags) = (next(1)?, next(16)?, next(8)?, next(1)?);
        // Later versions can append fields.
        let has_end = version != 0 || parts.next().is_none();
        let bytes = [&trace.to_be_bytes(), &parent.to_be_bytes()[8..], &[flags as u8]].concat();
        (has_end && version != 0xff && trace != 0 && parent != 0).then_some(Self(bytes.try_into().ok()?))
    }
}

fn from_hex(digits: &str) -> Option<u128> {
    let is_lowercase_hex = digits.bytes().all(|digit| matches!(digit, b'0'..=b'9' | b'a'..=b'f'));
    u128::from_str_radix(digits, 16).ok().filter(|_| is_lowercase_hex)
}

impl fmt::Display for TraceContext {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str("00")?;
        for part in [&self.0[..16], &self.0[16..24], &self.0[24..]] {
            out.write_str("-")?;
            part.iter().try_for_each(|byte| write!(out, "{byte:02x}"))?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const IDS: &str = "0af7651916cd43dd8448eb211c80319c-00f067aa0ba902b7";

    #[test]
    fn a_context_keeps_its_ids_and_flags() {
        let shown = |text: &str| TraceContext::parse(text).map(|context| context.to_string());
        for flags in ["00", "01", "03"] {
            assert_eq!(shown(&format!("00-{IDS}-{flags}")), Some(format!("00-{IDS}-{flags}")));
        }
        assert_eq!(shown(&format!(" 07-{IDS}-01-more ")), Some(format!("00-{IDS}-01")));
    }

    #[test]
    fn an_invalid_context_is_ignored() {
        let (trace, parent) = (&IDS[..32], &IDS[33..]);
        for text in [
            String::new(),
            format!("00-{IDS}"),
            format!("ff-{IDS}-01"),
            format!("00-{IDS}-01-more"),
            format!("00-{IDS}-+1"),
            format!("00-{IDS}-é"),
            format!("00-{}-01", IDS.to_uppercase()),
            format!("00-{}-{parent}-01", "0".repeat(32)),
            format!("00-{trace}-{}-01", "0".repeat(16)),
        ] {
            assert_eq!(TraceContext::parse(&text), None, "{text}");
        }
    }
}
