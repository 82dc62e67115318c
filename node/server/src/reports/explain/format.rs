//! Formats parts of sentences.

use campanile_core::cron::timestamp_text;
use campanile_core::time::{Span, Timestamp};

/// The principal of changes that Campanile makes itself.
const SYSTEM_USER: &str = "campanile";

/// Formats a time so that it can be used in another request.
pub(super) fn format_time(at: Timestamp) -> String {
    timestamp_text(at)
}

/// Formats a duration. Zero is `0ms`.
pub(super) fn format_duration(span: Span) -> String {
    if span == Span::ZERO { "0ms".to_owned() } else { span.to_string() }
}

/// Returns ` by ann`, or an empty text if the principal is not known.
pub(super) fn by_user(who: Option<&str>) -> String {
    match who {
        Some(SYSTEM_USER) => " automatically".to_owned(),
        Some(who) if !who.is_empty() => format!(" by {who}"),
        _ => String::new(),
    }
}

/// Returns ` at 2026-…`, or an empty text if the time is not known.
pub(super) fn since(at: Option<Timestamp>) -> String {
    at.map_or_else(String::new, |at| format!(" at {}", format_time(at)))
}

/// Returns `1 run`, `2 runs`.
pub(super) fn plural(count: u64, noun: &str) -> String {
    if count == 1 { format!("1 {noun}") } else { format!("{count} {noun}s") }
}
