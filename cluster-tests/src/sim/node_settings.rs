//! Settings of the simulated nodes. Some differ from production, because a run lasts minutes or months.

use std::time::Duration;

use campanile_core::capacity::Capacities;
use campanile_core::time::Span;
use campanile_server::leader::Retention;
use campanile_server::notify::Pace;

use crate::seed::Rng;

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
            has_secret_keys: false,
        }
    }
}

impl NodeSettings {
    /// Draws the settings of a run. Half of the runs have tables that are often full, and a third encrypt their
    /// secrets.
    pub fn drawn(rng: &mut Rng) -> Self {
        let capacities = if rng.percent(50) { tiny_capacities(rng) } else { Capacities::default() };
        Self { capacities, has_secret_keys: rng.percent(33), ..Self::default() }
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
