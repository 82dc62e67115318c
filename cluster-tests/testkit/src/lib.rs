//! Helpers for the tests of several crates. Of the product they use only `core`, so other edits never rebuild them.

#![allow(clippy::unwrap_used)]

pub mod exclusion;
pub mod files;
pub mod fixed_delay;
pub mod late_start;
pub mod leader;
pub mod ports;
#[cfg(feature = "io")]
pub mod process;
pub mod rate;
#[cfg(feature = "io")]
pub mod receiver;
pub mod seed;
pub mod step;
pub mod stopwatch;
#[cfg(feature = "tls")]
pub mod tls;
pub mod values;
#[cfg(feature = "io")]
pub mod wait;
