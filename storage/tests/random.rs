//! Random sizes and limits, which follow from the seed of a test.

use campanile_storage::{ledger, log};
use campanile_testkit::seed::Rng;

/// Returns a function that draws a number from 1 to its argument.
pub(crate) fn dice(seed: u64) -> impl FnMut(usize) -> usize {
    let mut rng = Rng::new(seed);
    move |sides| 1 + rng.below(sides as u64) as usize
}

pub(crate) fn tiny_log_limits(seed: u64) -> log::Limits {
    let mut roll = dice(seed);
    log::Limits {
        queue_entries: roll(100),
        queue_bytes: roll(20_000),
        window_bytes: roll(3_000),
        batch_entries: roll(16),
        batch_bytes: roll(4_000),
        purge_step: roll(4),
        run_bytes: roll(1_000),
        page_cache_bytes: roll(64) << 16,
    }
}

pub(crate) fn tiny_ledger_limits(seed: u64) -> ledger::Limits {
    let mut roll = dice(seed);
    ledger::Limits {
        index_bytes: roll(1_000),
        table_rows: roll(20),
        queued_jobs: roll(3),
        first_search_rows: roll(4),
        max_search_rows: roll(40),
        copy_bytes: roll(1_000),
    }
}
