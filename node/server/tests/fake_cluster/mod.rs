//! A cluster in this process. All nodes share one log, at most one of them leads, and requests can fail.

pub(crate) mod faults;
pub(crate) mod leader;
pub(crate) mod log;
pub(crate) mod node;
