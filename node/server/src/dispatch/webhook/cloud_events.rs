//! CloudEvents headers for webhooks: version 1.0, HTTP binding in binary mode.
//!
//! The body is the unchanged payload. `content-type` is the `datacontenttype` of the event, so that attribute has no
//! header. There is no `ce-subject`, because the schedule is already the source.

use std::fmt::Write as _;

const CLOUD_EVENTS_VERSION: &str = "1.0";
/// The CloudEvents type. Receivers filter by it, so it must never change.
const CLOUD_EVENTS_TYPE: &str = "dev.campanile.firing";

/// Returns the CloudEvents headers for a run: version 1.0, HTTP binding in binary mode.
///
/// The body is the unchanged payload. `content-type` is the `datacontenttype` of the event, so that attribute has no
/// header. There is no `ce-subject`, because the schedule is already the source.
///
/// `firing` is the id of the run. It is the same in every attempt, so receivers can detect duplicates by source and id.
/// `schedule` is `namespace/name`. `scheduled_at` is the scheduled time in RFC 3339.
fn cloud_event_headers(firing: &str, schedule: &str, scheduled_at: &str) -> [(&'static str, String); 5] {
    [
        ("ce-specversion", CLOUD_EVENTS_VERSION.to_owned()),
        ("ce-id", percent_encode(firing)),
        ("ce-source", percent_encode(&format!("/schedules/{schedule}"))),
        ("ce-type", CLOUD_EVENTS_TYPE.to_owned()),
        ("ce-time", percent_encode(scheduled_at)),
    ]
}

/// Encodes a value for the HTTP binding (1.0.2 §3.1.3.2). Printable ASCII stays, except for double quotes and percent
/// signs. Every other byte of the UTF-8 text becomes `%XY`. Names of schedules have none of these today. The encoding
/// prevents header injection if that changes.
fn percent_encode(text: &str) -> String {
    let mut encoded = String::with_capacity(text.len());
    for byte in text.bytes() {
        if byte.is_ascii_graphic() && !matches!(byte, b'"' | b'%') {
            encoded.push(char::from(byte));
        } else {
            // Writing to a string does not fail.
            let _ = write!(encoded, "%{byte:02X}");
        }
    }
    encoded
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;
    use proptest::prelude::*;

    #[test]
    fn a_firing_has_cloud_event_headers() {
        let actual = cloud_event_headers("frg_0123", "billing/invoice-run", "2026-12-01T01:30:00Z");
        let expected = [
            ("ce-specversion", "1.0"),
            ("ce-id", "frg_0123"),
            ("ce-source", "/schedules/billing/invoice-run"),
            ("ce-type", "dev.campanile.firing"),
            ("ce-time", "2026-12-01T01:30:00Z"),
        ];
        assert_eq!(actual, expected.map(|(name, value)| (name, value.to_owned())));
    }

    #[test]
    fn header_values_are_percent_encoded() {
        for (text, encoded) in [
            ("", ""),
            ("Euro € 😀", "Euro%20%E2%82%AC%20%F0%9F%98%80"),
            ("a/b:c-d_e.f~!#$&'()*+,;=?@[]", "a/b:c-d_e.f~!#$&'()*+,;=?@[]"),
            ("a \"quoted\" word", "a%20%22quoted%22%20word"),
            ("100%", "100%25"),
            ("%20", "%2520"),
            ("\r\nx-evil: 1", "%0D%0Ax-evil:%201"),
            ("\u{7f}\u{0}", "%7F%00"),
        ] {
            assert_eq!(percent_encode(text), encoded, "{text:?}");
        }
    }

    /// Decodes a header once, as receivers do.
    fn decoded(header: &str) -> String {
        let mut bytes = Vec::new();
        let mut rest = header.as_bytes();
        while let Some((first, tail)) = rest.split_first() {
            if *first == b'%' {
                bytes.push(u8::from_str_radix(std::str::from_utf8(&tail[..2]).unwrap(), 16).unwrap());
                rest = &tail[2..];
            } else {
                bytes.push(*first);
                rest = tail;
            }
        }
        String::from_utf8(bytes).unwrap()
    }

    proptest! {
        #[test]
        fn every_text_can_be_encoded_as_a_header_and_decoded(text in any::<String>()) {
            let header = percent_encode(&text);
            prop_assert!(hyper::header::HeaderValue::from_str(&header).is_ok());
            prop_assert!(header.bytes().all(|byte| byte.is_ascii_graphic()), "{}", header);
            prop_assert_eq!(decoded(&header), text);
        }
    }
}
