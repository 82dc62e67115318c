//! A cluster in this process. All nodes share one log, at most one of them leads, and requests can fail.

// Each test program compiles this as its own module and uses only a part of it.
#![allow(clippy::unwrap_used, dead_code)]

pub(crate) mod faults;
pub(crate) mod leader;
pub(crate) mod log;
pub(crate) mod node;
