//! Tests the bytes that reach a disk or another node.

mod core_types;
mod firing_bytes;
mod raft_types;
