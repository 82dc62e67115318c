//! Seeds, and the random choices that follow from them. `SEED=n` repeats the choices of a test.

use std::{
    env,
    time::{SystemTime, UNIX_EPOCH},
};

use campanile_storage::{ledger, log};

pub(crate) fn setting(name: &str) -> Option<u64> {
    env::var(name).ok().map(|number| number.parse().unwrap())
}

#[allow(clippy::print_stderr, reason = "the output of a failed test must contain its seed")]
pub(crate) fn seed() -> u64 {
    let now = || SystemTime::now().duration_since(UNIX_EPOCH).unwrap().as_secs();
    let seed = setting("SEED").unwrap_or_else(now);
    eprintln!("SEED={seed}");
    seed
}

/// Returns a pseudo-random number that depends on all `parts` (SplitMix64).
pub(crate) fn mix(parts: &[u64]) -> u64 {
    parts.iter().fold(0x243F_6A88_85A3_08D3, |state, part| {
        let mut z = (state ^ part).wrapping_add(0x9E37_79B9_7F4A_7C15);
        z = (z ^ (z >> 30)).wrapping_mul(0xBF58_476D_1CE4_E5B9);
        z = (z ^ (z >> 27)).wrapping_mul(0x94D0_49BB_1331_11EB);
        z ^ (z >> 31)
    })
}

/// Returns a function that draws a number from 1 to its argument.
pub(crate) fn dice(mut seed: u64) -> impl FnMut(usize) -> usize {
    move |sides| {
        seed = mix(&[seed]);
        1 + seed as usize % sides
    }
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
