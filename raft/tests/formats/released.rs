//! Checks that the state machine still writes and applies a released format version exactly. The files in `data/v4` never
//! change.
#![allow(clippy::unwrap_used, clippy::disallowed_methods)]

mod layout;
mod limits;
mod replay;
mod tracer;
