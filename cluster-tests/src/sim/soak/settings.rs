//! Settings of the nodes in a long run.
//!
//! Schedules, entries and requests are processed as in production. Periodic work is slower: with a heartbeat of 50 ms,
//! sixty days would need two hundred million heartbeats, an hour of real time, and a quarter more for the checks of
//! clocks, disks and peers.

use std::time::Duration;

use campanile_core::time::Span;
use campanile_server::leader::Retention;

use crate::sim::node_settings::NodeSettings;

/// The heartbeat interval of the long run: 40 times that of production.
pub const HEARTBEAT: Duration = Duration::from_secs(2);
/// With this heartbeat, periodic checks are as frequent as in production. They slow down half as much as the heartbeat.
const AT_ONCE: Duration = Duration::from_millis(100);

/// Returns the settings for a heartbeat interval. Election timeouts scale with it. Logs and ledgers are kept for days
/// instead of weeks, so that a run of sixty days shows their retention.
pub(super) fn settings(heartbeat: Duration) -> NodeSettings {
    let leisure = heartbeat.as_millis() / AT_ONCE.as_millis();
    NodeSettings {
        image_every: 5_000,
        keep_entries: 1_000,
        erase_every: Duration::from_secs(60),

        max_ahead: Span::from_secs(1),
        retention: Retention {
            age: Span::from_secs(5 * 24 * 3_600),
            poll_interval: Duration::from_secs(60),
            ..Retention::default()
        },
        segment_bytes: 1 << 20,
        leisure: u32::try_from(leisure).unwrap_or(u32::MAX).max(1),
        heartbeat,
        election_min: 3 * heartbeat,
        election_max: 6 * heartbeat,
        ..NodeSettings::default()
    }
}
