//! Picks the one line that says why a firing has failed. The command line, the alerts and the dashboard all show it.

use std::sync::LazyLock;

use campanile_api::firing::Attempt;
use campanile_api::released_texts::CommandEnd;
use regex::Regex;

use crate::history::text::{printable, shortened};

/// Maximum number of characters of an error, and of a line of the output.
const MAX_CHARS: usize = 150;

/// Words of error messages, including those of the C library.
static ERROR_WORDS: LazyLock<Regex> = LazyLock::new(|| {
    pattern(
        r"error\b|exception\b|\b(fatal|panic|fail(ed|ure)|cannot|can't|could not|unable|denied|refused|invalid|exceeded|killed|timed out|no (space|such|route)|not (found|permitted)|out of memory|read-only|unreachable|broken pipe)\b",
    )
});
/// Matches summaries such as "0 errors", which contain an error word but report no error.
static NO_ERRORS: LazyLock<Regex> =
    LazyLock::new(|| pattern(r"\b(0|no) (error|fail\w+)|(error|fail\w+)[:=] ?0\b"));

/// Returns the line for a firing with this reason and this last attempt.
pub(super) fn pick(reason: Option<&str>, last: Option<&Attempt>) -> Option<String> {
    let (line, error) = parts(reason, last, MAX_CHARS)?;
    Some(match error {
        Some(error) => format!("{line} ({})", with_likely_cause(error)),
        None => with_likely_cause(line),
    })
}

/// Returns the line, and the error of the attempt if that says something else. Each has at most `max_chars` characters.
pub(crate) fn parts(
    reason: Option<&str>,
    last: Option<&Attempt>,
    max_chars: usize,
) -> Option<(String, Option<String>)> {
    let most_relevant_line = |text| most_relevant_line(text).map(|line| shortened(line.trim(), max_chars));
    let attempt = last.filter(|last| reason.is_none() || reason == last.error.as_deref());
    let Some(Attempt { status, error, output, .. }) = attempt else {
        return Some((reason.and_then(most_relevant_line)?, None));
    };
    if let Some(status) = status {
        // The last line of a body is often only a bracket.
        let body = error.as_ref().or(output.as_ref()).map_or("", |body| page_title(body).unwrap_or(body));
        let body = printable(body);
        let body = shortened(&body.split_whitespace().collect::<Vec<_>>().join(" "), max_chars);
        let colon = if body.is_empty() { "" } else { ": " };
        return Some((format!("HTTP status {status}{colon}{body}"), None));
    }
    match (error.as_deref().and_then(most_relevant_line), output.as_deref().and_then(most_relevant_line)) {
        (Some(error), Some(line)) if !line.contains(&error) && !error.contains(&line) => {
            Some((line, Some(error)))
        }
        (error, line) => Some((error.or(line)?, None)),
    }
}

/// Adds the usual cause of SIGKILL, which leaves nothing in the output. A shell or a container reports it as 128 + 9.
fn with_likely_cause(error: String) -> String {
    match [CommandEnd::Exit(137), CommandEnd::Signal(9)].iter().any(|end| end.to_string() == error) {
        true => format!("{error}, which often means that it ran out of memory"),
        false => error,
    }
}

/// Returns the title of an HTML page, which is where the error pages of proxies state the error.
fn page_title(body: &str) -> Option<&str> {
    Some(body.split_once("<title>")?.1.split_once("</title>")?.0)
}

/// Returns the last line that looks like an error, or else the last line. A command writes stdout and stderr to one
/// pipe to keep their order, so only the wording tells them apart.
fn most_relevant_line(text: &str) -> Option<String> {
    let lines = || text.rsplit(['\n', '\r']).map(printable).filter(|line| !line.trim().is_empty());
    let is_error = |line: &String| ERROR_WORDS.is_match(line) && !NO_ERRORS.is_match(line);
    lines().find(is_error).or_else(|| lines().next())
}

fn pattern(text: &str) -> Regex {
    Regex::new(&format!("(?i-u){text}")).expect("a valid pattern")
}

#[cfg(test)]
mod tests {
    use campanile_api::firing::LeaseHolder;
    use campanile_api::time::Rfc3339;
    use campanile_core::primitives::time::Timestamp;

    use super::*;

    fn line(status: Option<u16>, error: Option<&str>, output: &str) -> String {
        let attempt = Attempt {
            number: 1,
            holder: LeaseHolder::Node(1),
            fencing_token: 1,
            revision: None,
            started_at: Rfc3339(Timestamp::EPOCH),
            until: None,
            sent_at: None,
            settled_at: None,
            duration_ms: None,
            outcome: None,
            status,
            error: error.map(str::to_owned),
            output: Some(output.to_owned()),
            requeued: false,
        };
        pick(error, Some(&attempt)).unwrap_or_default()
    }

    #[test]
    fn the_last_line_with_an_error_wins_over_later_ones() {
        for (output, expected) in [
            (
                "loading\npsql: error: db1 refused\n\tIs the server running?\n",
                "psql: error: db1 refused (exit code 2)",
            ),
            ("cp: No space left on device\ndone, 0 errors\n", "cp: No space left on device (exit code 2)"),
            ("\u{1b}[31mValueError\u{1b}[0m: né\ncleaning up", "ValueError: né (exit code 2)"),
            ("10%\r20%\r\n\n", "20% (exit code 2)"),
            ("", "exit code 2"),
        ] {
            assert_eq!(line(None, Some("exit code 2"), output), expected);
        }
        let killed = "exit code 137, which often means that it ran out of memory";
        assert_eq!(line(None, Some("exit code 137"), "Killed"), format!("Killed ({killed})"));
        assert_eq!(line(None, Some("KeyError: 'id'"), "Traceback\nKeyError: 'id'"), "KeyError: 'id'");
    }

    #[test]
    fn a_response_is_one_line_with_its_status() {
        assert_eq!(
            line(Some(404), None, "{\n  \"error\": \"gone\"\n}"),
            "HTTP status 404: { \"error\": \"gone\" }"
        );
        assert_eq!(line(Some(500), None, ""), "HTTP status 500");
        let page = "<html>\n<head><title>Bad Gateway</title></head>";
        assert_eq!(line(Some(502), None, page), "HTTP status 502: Bad Gateway");
        assert_eq!(
            line(Some(500), None, &"é".repeat(999)).chars().count(),
            "HTTP status 500: …".chars().count() + 150
        );
    }
}
