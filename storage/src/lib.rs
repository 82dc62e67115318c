//! Durable storage of a node: the Raft log, the vote, the ledger and the snapshots.
//!
//! This crate guarantees durability. It does not depend on schedules, commands or consensus types, and
//! nothing in it is async. Callers pass bytes that they encoded with [`codec`] and are notified when the
//! bytes are durable.
//!
//! Read in this order:
//! - [`codec`]: encodes values, with a kind and a schema number. The only module that uses the encoding
//!   libraries.
//! - [`error`]: errors, named by what the caller can do about them.
//! - [`files`]: writes files so that a crash leaves them whole.
//! - [`log`]: the Raft log and the vote. A small blocking trait, two implementations, and group commit on
//!   top.
//! - [`ledger`]: the events of the cluster, in append-only files that are chained by a running hash.
//! - [`history`]: finds the ledger rows of a schedule, through an index file for each segment.
//! - [`snapshot`]: the state of the machine at a log index, one file each.
//! - [`archive`]: ledger rows and a snapshot in one self-contained file, for exports and backups.

pub mod archive;
pub mod codec;
pub mod error;
pub mod files;
pub mod history;
pub mod ledger;
pub mod log;
pub mod mutant;
mod note;
mod platform;
pub mod snapshot;
mod varint;

pub use codec::{CodecError, Kind};
pub use error::StorageError;
