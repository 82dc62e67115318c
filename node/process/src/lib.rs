//! What the server and the command line share as parts of one process: flags, signals, the log and the token of a
//! local node.

pub mod args;
pub mod local_token;
pub mod signals;
pub mod telemetry;
