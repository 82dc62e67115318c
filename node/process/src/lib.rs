//! What the server and the command line share as parts of one process: flags, signals and the log.

pub mod args;
pub mod signals;
pub mod telemetry;
