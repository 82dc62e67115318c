//! Errors that keep a node from running. Each text says what to do.

use std::process::ExitCode;

use campanile_raft::StartError;
use campanile_storage::StorageError;

/// The reason why a node does not run, which also determines the exit code. Each text says what to do.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub(super) enum ServeError {
    /// The configuration or the machine needs a fix first. Exit code 2.
    #[error("{0}")]
    Usage(String),
    /// The node was running or starting, and had to stop. Exit code 1.
    #[error("this node stopped: {0}")]
    Fatal(String),
}

impl ServeError {
    pub(super) fn exit_code(&self) -> ExitCode {
        match self {
            Self::Usage(_) => ExitCode::from(2),
            Self::Fatal(_) => ExitCode::from(1),
        }
    }
}

impl From<StartError> for ServeError {
    fn from(error: StartError) -> Self {
        match error {
            StartError::Storage(failure) => failure.into(),
            StartError::Configuration(_)
            | StartError::OtherCluster { .. }
            | StartError::Prerelease(_)
            | StartError::Restore(_)
            | StartError::Removed
            | StartError::Format(_) => Self::Usage(error_chain(&error)),
            StartError::Consensus(_) => Self::Fatal(error_chain(&error)),
        }
    }
}

impl From<StorageError> for ServeError {
    fn from(error: StorageError) -> Self {
        Self::Usage(error_chain(&error))
    }
}

/// Returns the error and its causes in one line.
fn error_chain(error: &dyn std::error::Error) -> String {
    let mut line = error.to_string();
    let mut cause = error.source();
    while let Some(error) = cause {
        let text = error.to_string();
        // A transparent error has the same text as its cause.
        if !line.ends_with(&text) {
            line = format!("{line} ({text})");
        }
        cause = error.source();
    }
    line.replace('\n', "; ")
}
