//! The integration tests of this crate. They are one binary, because each binary links the whole crate again.

#![allow(clippy::unwrap_used)]

mod consensus;
mod formats;
mod peer_port;
mod snapshot_memory;

// Shared by the suites.
mod cluster;
