//! Settings of the simulated nodes. Some differ from production, because a run lasts minutes or months.

use std::time::Duration;

use campanile_core::primitives::time::Span;
use campanile_core::state::capacity::Capacities;
use campanile_raft::Limits;
use campanile_server::alerting::Pace;
use campanile_server::leader::Retention;
use campanile_storage::{ledger, log};
use campanile_testkit::seed::Rng;

/// A time zone of tz data 2025b, which earlier releases lack.
pub const NEW_ZONE: &str = "America/Coyhaique";

#[derive(Debug, Clone, Copy)]
pub struct NodeSettings {
    /// Entries between two snapshots.
    pub snapshot_every: u64,
    /// Entries that stay in the log after a snapshot.
    pub keep_entries: u64,
    /// How often a node searches its disk for removed secrets.
    pub erase_every: Duration,
    /// Maximum offset of a clock.
    pub max_ahead: Span,
    /// Maximum step of the log's time in one entry.
    pub max_jump: Span,
    /// Retention of the ledger.
    pub retention: Retention,
    /// Size of a ledger segment in bytes.
    pub segment_bytes: u32,
    /// How many times longer than in production the intervals of periodic checks are.
    pub poll_slowdown: u32,
    /// Heartbeat interval of the leader.
    pub heartbeat: Duration,
    /// Minimum election timeout.
    pub election_min: Duration,
    /// Maximum election timeout.
    pub election_max: Duration,
    /// The timing of alerts: group wait, repeat interval and grace period.
    pub pace: Pace,
    /// The sizes of the tables.
    pub capacities: Capacities,
    /// The sizes of the caches, batches and queues of consensus and its log.
    pub limits: Limits,
    pub ledger_limits: ledger::Limits,
    /// Whether secrets are encrypted.
    pub has_secret_keys: bool,
}

impl Default for NodeSettings {
    fn default() -> Self {
        let retention = Retention {
            age: Span::from_secs(240),
            min_checkpoint_interval: Span::from_secs(20),
            check_rows: 200,
            ..Retention::default()
        };
        Self {
            snapshot_every: 400,
            keep_entries: 100,
            erase_every: Duration::from_secs(10),
            max_ahead: Span::from_secs(5),
            max_jump: Span::from_secs(7 * 24 * 3_600),
            retention,
            segment_bytes: 64 << 10,
            poll_slowdown: 1,
            heartbeat: Duration::from_millis(50),
            election_min: Duration::from_millis(150),
            election_max: Duration::from_millis(300),
            pace: Pace {
                group_wait: Span::from_secs(3),
                gap: Duration::from_secs(15),
                retry: Duration::from_secs(2),
                give_up: Span::from_secs(120),
                grace_period: Span::from_secs(15),
                stable_after: Span::from_secs(40),
                ..Pace::default()
            },
            capacities: Capacities::default(),
            limits: Limits::default(),
            ledger_limits: ledger::Limits::DEFAULT,
            has_secret_keys: false,
        }
    }
}

impl NodeSettings {
    /// Draws the settings of a run. Half of the runs have tables that are often full, a third encrypt their secrets,
    /// and two thirds have tiny caches, batches and queues.
    pub fn drawn(rng: &mut Rng) -> Self {
        let capacities = if rng.percent(50) { tiny_capacities(rng) } else { Capacities::default() };
        let mut settings = Self { capacities, has_secret_keys: rng.percent(33), ..Self::default() };
        if rng.percent(67) {
            settings.shrink_limits(rng);
        }
        settings
    }

    /// Lets one sync store as many entries as in a real node. With tiny batches, a slow disk falls ever further behind.
    pub(crate) fn restore_batches(&mut self) {
        let (limits, real) = (&mut self.limits, Limits::default());
        limits.log = log::Limits {
            window_bytes: limits.log.window_bytes,
            purge_step: limits.log.purge_step,
            ..real.log
        };
        (limits.append_entries, limits.append_bytes) = (real.append_entries, real.append_bytes);
        limits.min_append_bytes = real.min_append_bytes;
    }

    /// Shrinks only some limits, because a small one can keep the next from being reached.
    fn shrink_limits(&mut self, rng: &mut Rng) {
        let Limits {
            log:
                log::Limits {
                    queue_entries,
                    queue_bytes,
                    window_bytes,
                    batch_entries,
                    batch_bytes,
                    purge_step,
                    // sled is not simulated. The stress test of `storage` draws these.
                    run_bytes: _,
                    page_cache_bytes: _,
                },
            append_entries,
            append_bytes,
            min_append_bytes,
            queued_requests,
            queued_notifications,
            queued_applies,
            page_bytes,
            chunk_bytes,
            queued_chunks,
        } = &mut self.limits;
        let ledger::Limits {
            index_bytes,
            table_rows,
            queued_jobs,
            first_search_rows,
            max_search_rows,
            copy_bytes,
        } = &mut self.ledger_limits;
        let ranges = [
            (queue_entries, 1..40),
            (queue_bytes, 1..8_000),
            (window_bytes, 0..1_000),
            (batch_entries, 1..5),
            (batch_bytes, 1..1_000),
            (purge_step, 1..5),
            (append_entries, 4..40),
            (append_bytes, 1_000..8_000),
            (min_append_bytes, 500..2_000),
            (queued_requests, 8..64),
            (queued_notifications, 8..64),
            (queued_applies, 1..4),
            (page_bytes, 1..2_000),
            (chunk_bytes, 100..4_000),
            (queued_chunks, 1..3),
            (index_bytes, 1..2_000),
            (table_rows, 1..100),
            (queued_jobs, 1..3),
            (first_search_rows, 1..4),
            (max_search_rows, 1..40),
            (copy_bytes, 100..4_000),
        ];
        for (size, range) in ranges {
            if rng.percent(60) {
                *size = range.start + rng.below(range.len() as u64) as usize;
            }
        }
    }
}

/// Returns sizes that a run reaches. Only some tables are small in each run, because a full table refuses the requests
/// that would fill the others. The table of idempotency keys is always small, because a busy cluster has a full one
/// too.
fn tiny_capacities(rng: &mut Rng) -> Capacities {
    let mut capacities = Capacities { replies: 1 + rng.below(40) as usize, ..Capacities::default() };
    let Capacities {
        replies: _,
        short_replies,
        notices,
        dead_letters,
        unreported,
        lost,
        deleted_schedules,
        permanent_workers,
        live_workers,
        worker_selections,
        handlers,
        running_backfills,
        ended_backfills,
        calendars,
        queues,
        secrets,
        tokens,
        namespaces,
        counted_namespaces,
        windows,
        windows_per_namespace,
        ended_windows,
        periods,
        dependents,
        unfinished,
        applications,
        deployments,
        staged_sets,
        checkpoints,
        leases_per_entry,
        queued_timers,
        // A simulation has workers, so its queues are not behind for long.
        queued: _,
    } = &mut capacities;
    let tables = [
        notices,
        dead_letters,
        unreported,
        lost,
        deleted_schedules,
        permanent_workers,
        live_workers,
        &mut *worker_selections,
        &mut *handlers,
        running_backfills,
        ended_backfills,
        calendars,
        queues,
        secrets,
        tokens,
        namespaces,
        counted_namespaces,
        windows,
        windows_per_namespace,
        ended_windows,
        periods,
        dependents,
        applications,
        deployments,
        staged_sets,
        checkpoints,
        leases_per_entry,
        queued_timers,
    ];
    for size in tables {
        if rng.percent(50) {
            *size = 1 + rng.below(3) as usize;
        }
    }
    // Before format version 6, handlers count as selections, and an upgrade keeps all of them.
    *worker_selections = (*worker_selections).min(*handlers);
    if rng.percent(25) {
        // When this table is full, leases and writes without a key are refused. This size lets most of them pass.
        *short_replies = 60 + rng.below(120) as usize;
    }
    if rng.percent(50) {
        *unfinished = 1 + rng.below(6) as u32;
    }
    capacities
}
