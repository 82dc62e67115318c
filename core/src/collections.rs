//! Data structures that know nothing about schedules.
//!
//! Besides a cache and a compact map, there are two that keep one namespace from starving the others: [`fair_share`]
//! for the entries of bounded tables, and [`fair_semaphore`] for work in progress.

pub mod fair_semaphore;
pub mod fair_share;
pub(crate) mod packed;
