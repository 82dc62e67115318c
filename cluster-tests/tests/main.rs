//! The integration tests of this crate. They are one binary, because each binary links the whole crate again.

#![allow(clippy::unwrap_used)]

mod cluster;
mod compat;
mod examples;
