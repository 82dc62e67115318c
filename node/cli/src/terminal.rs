//! What a command prints: streams, errors and exit codes, tables, documents and local times.

pub(crate) mod error;
pub(crate) mod format;
pub(crate) mod io;
pub(crate) mod local_time;
pub(crate) mod ordered;
pub(crate) mod print;
pub(crate) mod progress;
pub(crate) mod shell;
pub(crate) mod table;
pub(crate) mod wrap;
