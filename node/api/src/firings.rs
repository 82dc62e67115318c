//! Firings, the timers and backfills that create them, and the leases and outputs of their attempts.

pub mod backfill;
pub mod firing;
pub mod lease;
pub mod lease_batch;
pub mod lease_id;
pub mod mask;
pub mod output;
pub mod timer;
