//! Checks ledgers, exports and backups. It needs no running node, and both the server and the command line use it.

pub mod backup;
pub mod download_check;
pub mod verify;
