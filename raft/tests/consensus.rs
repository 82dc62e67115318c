//! Tests consensus with several nodes in one process, and the storage that openraft uses.

mod backup;
mod catch_up;
mod deleted_secrets;
mod ledger_comparison;
mod ledger_rows;
mod log_reads;
mod membership;
mod new_leader;
mod openraft_suite;
mod outdated_peers;
mod removal;
mod replication;
mod restart;
mod task_panic;
mod timestamp_limit;
mod tls;
mod unsound_snapshot;
mod watchdogs;

use campanile_raft::Options;

/// Sets frequent snapshots and a short log.
fn short_logs(options: &mut Options) {
    options.snapshot_every_entries = 50;
    options.keep_entries = 5;
}

/// Like [`short_logs`], with small ledger segments too.
fn short_logs_and_segments(options: &mut Options) {
    short_logs(options);
    options.ledger.segment_bytes = 2_000;
}
