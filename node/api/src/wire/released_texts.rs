//! Parses the texts that released nodes and workers send, or have stored, without a field for the same fact.
//!
//! These texts never change, because such programs and their records remain. Code that needs a new fact gets a field.

use std::fmt;

use crate::wire::problem::{Code, Problem};

/// The end of the error of a read without a quorum.
pub const STALE_READ_HINT: &str = ", or read with consistency=stale";

/// How a command has ended, as the `error` of a worker's report says it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum CommandEnd {
    /// It has exited with this code.
    Exit(i32),
    /// This signal has killed it.
    Signal(i32),
}

impl CommandEnd {
    /// Returns `None` for any other error.
    #[must_use]
    pub fn parse(error: &str) -> Option<Self> {
        let number = |start| error.strip_prefix(start)?.split(';').next()?.parse().ok();
        number("exit code ").map(Self::Exit).or_else(|| number("killed by signal ").map(Self::Signal))
    }
}

impl fmt::Display for CommandEnd {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Exit(code) => write!(out, "exit code {code}"),
            Self::Signal(signal) => write!(out, "killed by signal {signal}"),
        }
    }
}

/// Returns true if a node has responded that it does not know the path or the method.
#[must_use]
pub fn is_unknown_route(problem: &Problem) -> bool {
    let starts = ["there is no path ", "a schedule is namespace/name, and "];
    let is_path = problem.code == Code::NotFound && starts.iter().any(|it| problem.detail.starts_with(it));
    is_path || problem.code == Code::MethodNotAllowed
}

/// Returns the kind and the summary of a problem of the cluster from before format version 10. The kind is known only if
/// it decides the order of alerts. The summary ends at the first colon outside of parentheses.
#[must_use]
pub fn cluster_problem(text: &str) -> (Option<&'static str>, &str) {
    let kinds =
        [("no jobs ran", "outage"), ("no jobs", "jobs_stopped"), ("notifications by", "notification_failed")];
    let kind = kinds.into_iter().find(|(start, _)| text.starts_with(start)).map(|(_, kind)| kind);
    let mut starts = text.match_indices(": ").map(|(at, _)| &text[..at]);
    (kind, starts.find(|start| start.matches('(').count() <= start.matches(')').count()).unwrap_or(text))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_colon_in_parentheses_does_not_end_the_summary() {
        let refusal = "notifications by email fail (error (550): no user)";
        assert_eq!(
            cluster_problem(&format!("{refusal}: correct that")),
            (Some("notification_failed"), refusal)
        );
        assert_eq!(cluster_problem("no jobs ran for 2m"), (Some("outage"), "no jobs ran for 2m"));
    }

    #[test]
    fn the_end_of_a_command_is_read_as_workers_write_it() {
        for (text, end) in
            [("exit code 2", CommandEnd::Exit(2)), ("killed by signal 9", CommandEnd::Signal(9))]
        {
            assert_eq!((CommandEnd::parse(text), end.to_string()), (Some(end), text.to_owned()));
        }
        assert_eq!(CommandEnd::parse("exit code 1; the deadline has passed"), Some(CommandEnd::Exit(1)));
        assert_eq!(CommandEnd::parse("exit code of psql unknown"), None);
    }
}
