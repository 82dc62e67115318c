//! Exit codes of the command line, and error messages with hints.

use std::io;
use std::process::ExitCode;

use campanile_api::problem::Code;
use campanile_api::released_texts::STALE_READ_HINT;
use campanile_client::{Error, FieldError, ProblemResponse, TryOutcome};

use super::format::escape_control;
use super::io::Io;

/// Exit codes of `campanile`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[repr(u8)]
pub enum ExitStatus {
    /// Success.
    Done = 0,
    /// The command failed.
    Failed = 1,
    /// Invalid arguments or input.
    Usage = 2,
    /// The resource does not exist.
    NotFound = 3,
    /// The resource already exists or has changed since it was read.
    Conflict = 4,
    /// Not authenticated or not allowed.
    Auth = 5,
    /// No node is reachable, or the cluster has no quorum.
    Unreachable = 6,
    /// No response in time. The change may have been made.
    TimedOut = 7,
    /// With `--wait`: the firing failed.
    FiringFailed = 8,
    /// Jobs run, but a schedule or a node needs attention.
    NeedsAttention = 9,
}

impl From<ExitStatus> for ExitCode {
    fn from(exit: ExitStatus) -> Self {
        Self::from(exit as u8)
    }
}

#[derive(Debug)]
pub(crate) enum CliError {
    Api(Error),
    /// No node could be reached. The hint says where the endpoints come from.
    Unreachable {
        error: Error,
        hint: String,
    },
    /// The input of the command is invalid or was rejected.
    Input {
        exit: ExitStatus,
        detail: String,
        hint: String,
    },
    /// The message was already printed; only the exit code is left.
    AlreadyReported(ExitStatus),
    /// Writing to standard output, a file or the runtime failed.
    Io(io::Error),
}

impl From<Error> for CliError {
    fn from(error: Error) -> Self {
        Self::Api(error)
    }
}

impl From<io::Error> for CliError {
    fn from(error: io::Error) -> Self {
        Self::Io(error)
    }
}

impl CliError {
    /// Returns the error for a response that does not have the expected form.
    pub(crate) fn unreadable(error: &serde_json::Error) -> Self {
        Self::failed(format!("cannot read the response: {error}"), "use the same release as the nodes")
    }

    /// Returns an error for invalid arguments or input.
    pub(crate) fn usage(detail: impl Into<String>, hint: impl Into<String>) -> Self {
        Self::Input { exit: ExitStatus::Usage, detail: detail.into(), hint: hint.into() }
    }

    /// Returns an error for a valid command that cannot be executed.
    pub(crate) fn failed(detail: impl Into<String>, hint: impl Into<String>) -> Self {
        Self::Input { exit: ExitStatus::Failed, detail: detail.into(), hint: hint.into() }
    }

    pub(crate) fn exit(&self) -> ExitStatus {
        match self {
            Self::Api(Error::Problem(problem)) => exit_of(problem),
            Self::Api(Error::Unreachable { .. }) | Self::Unreachable { .. } => ExitStatus::Unreachable,
            Self::Api(Error::TimedOut { .. }) => ExitStatus::TimedOut,
            Self::Api(Error::UnexpectedResponse { .. } | Error::Interrupted { .. }) => ExitStatus::Failed,
            Self::Api(Error::InvalidConfig(_)) => ExitStatus::Usage,
            Self::Input { exit, .. } | Self::AlreadyReported(exit) => *exit,
            // The reader of the output has closed it, as in `campanile schedule ls | head`. This is not an error.
            Self::Io(error) if error.kind() == io::ErrorKind::BrokenPipe => ExitStatus::Done,
            Self::Io(_) => ExitStatus::Failed,
        }
    }

    /// Prints the error to standard error.
    pub(crate) fn print(&self, io: &mut Io<'_>) {
        match self {
            Self::AlreadyReported(_) => {}
            Self::Io(error) if error.kind() == io::ErrorKind::BrokenPipe => {}
            Self::Io(error) => print_error(io, &error.to_string(), []),
            Self::Input { detail, hint, .. } => print_error(io, detail, hint_line(hint)),
            Self::Api(error) => print_api_error(io, error, HINT_ENDPOINT),
            Self::Unreachable { error, hint } => print_api_error(io, error, hint),
        }
    }
}

/// Converts a problem that was found locally, so that it is printed like the response of a node.
pub(crate) fn problem_to_error(problem: campanile_api::problem::Problem) -> CliError {
    let body = serde_json::to_value(problem).unwrap_or_default();
    Error::Problem(Box::new(serde_json::from_value(body).unwrap_or_default())).into()
}

/// Flushes the output, prints the error if there is one, and returns the exit code.
pub(crate) fn finish(done: Result<(), CliError>, io: &mut Io<'_>) -> ExitStatus {
    let flushed = io.out.flush().map_err(CliError::Io);
    match done.and(flushed) {
        Ok(()) => ExitStatus::Done,
        Err(failure) => {
            failure.print(io);
            failure.exit()
        }
    }
}

fn exit_of(problem: &ProblemResponse) -> ExitStatus {
    match (problem.code.as_str(), problem.status) {
        ("idempotency_mismatch", _) => ExitStatus::Conflict,
        ("unknown_outcome", _) => ExitStatus::TimedOut,
        (_, 401 | 403) => ExitStatus::Auth,
        (_, 404) => ExitStatus::NotFound,
        (_, 409 | 412) => ExitStatus::Conflict,
        (_, 503) => ExitStatus::Unreachable,
        (_, 504) => ExitStatus::TimedOut,
        _ => ExitStatus::Failed,
    }
}

fn print_api_error(io: &mut Io<'_>, error: &Error, endpoint_hint: &str) {
    match error {
        Error::Problem(problem) => {
            let hint = hint_line(hint_for(&problem.code)).into_iter().chain(manual_line(&problem.code));
            match problem.errors.as_slice() {
                [] => print_error(io, error.to_string().trim_end_matches(STALE_READ_HINT), hint),
                // The detail of the problem repeats the first error, so print only the error.
                [only] => print_error(
                    io,
                    &field_line(only),
                    only.hint.as_deref().and_then(hint_line).into_iter().chain(hint),
                ),
                errors => {
                    let fields = errors.iter().flat_map(|error| {
                        [escape_control(&field_line(error))]
                            .into_iter()
                            .chain(error.hint.as_deref().and_then(hint_line))
                    });
                    print_error(io, &format!("{} errors", errors.len()), fields.chain(hint));
                }
            }
        }
        Error::Unreachable { tried } => {
            print_error(io, &error.to_string(), tried_lines(tried).chain(hint_line(endpoint_hint)));
        }
        Error::TimedOut { may_have_acted, tried } => {
            let hint = if *may_have_acted { HINT_UNKNOWN } else { HINT_SLOW };
            print_error(io, &error.to_string(), tried_lines(tried).chain(hint_line(hint)));
        }
        Error::UnexpectedResponse { .. } if error.is_retryable() => {
            print_error(io, &error.to_string(), hint_line(endpoint_hint))
        }
        Error::UnexpectedResponse { .. } | Error::InvalidConfig(_) | Error::Interrupted { .. } => {
            print_error(io, &error.to_string(), [])
        }
    }
}

pub(crate) const HINT_ENDPOINT: &str = "set the API address of a node with --endpoint or CAMPANILE_ENDPOINT";
/// A node reports a missing quorum only after it has waited for one, so a short --timeout ends first.
const HINT_SLOW: &str = "the cluster may have no quorum: see `campanile cluster status`. Without a quorum, \
                         `campanile schedule ls --stale` and `campanile firing ls --stale` read from one node";
const HINT_UNKNOWN: &str = "the change may have been made: check before you try again; \
                            `campanile cluster status` shows whether there is a leader";

fn hint_for(code: &str) -> &'static str {
    match code {
        "unauthenticated" => {
            "set a token with --token-file or CAMPANILE_TOKEN_FILE, or run `campanile login`"
        }
        "already_exists" => {
            "`campanile schedule edit` changes a schedule, and `campanile schedule apply` replaces it"
        }
        "version_conflict" => {
            "it was changed in the meantime: try again, with the new ETag if you use --if-match"
        }
        "unknown_outcome" => HINT_UNKNOWN,
        "watch_expired" => {
            "retention has deleted these rows: without --after, the output starts with the oldest row"
        }
        "no_quorum" => {
            "a quorum (more than half of the nodes) must be up: see `campanile cluster status`. Until then, \
             `campanile schedule ls --stale` and `campanile firing ls --stale` read from one node"
        }
        "overlap" => "to run it anyway, add --overlap allow",
        _ => "",
    }
}

fn print_error(io: &mut Io<'_>, detail: &str, more: impl IntoIterator<Item = String>) {
    let error = io.paint("1;31", "error:");
    io.message(&format!("{error} {}", escape_control(detail)));
    for line in more {
        io.message(&format!("  {line}"));
    }
}

fn hint_line(hint: &str) -> Option<String> {
    (!hint.is_empty()).then(|| format!("hint: {}", escape_control(hint)))
}

fn manual_line(code: &str) -> Option<String> {
    let section = Code::ALL.iter().find(|known| known.as_str() == code)?.manual()?;
    Some(format!("manual, on any node: {section}"))
}

fn tried_lines(tried: &[TryOutcome]) -> impl Iterator<Item = String> {
    tried.iter().map(|tried| escape_control(&format!("{}: {}", tried.endpoint, tried.why)))
}

fn field_line(error: &FieldError) -> String {
    let pointer = if error.pointer.is_empty() { "the body" } else { &error.pointer };
    let column = error.column.map(|column| format!(", column {column}")).unwrap_or_default();
    format!("at {pointer}{column}: {}", error.detail)
}
