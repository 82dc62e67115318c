//! Tests consensus with several nodes in one process, and the storage that openraft uses.

mod backup;
mod catch_up;
mod deleted_secrets;
mod ledger_comparison;
mod ledger_rows;
mod membership;
mod new_leader;
mod openraft_suite;
mod outdated_peers;
mod removal;
mod replication;
mod task_panic;
mod timestamp_limit;
mod tls;
mod unsound_snapshot;
mod watchdogs;
