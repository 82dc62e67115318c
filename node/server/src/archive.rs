//! Checks ledgers, exports and backups. It needs no running node, so the command line uses it too.

pub mod backup;
pub mod download_check;
pub mod verify;
