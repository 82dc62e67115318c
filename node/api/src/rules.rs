//! When a schedule runs, and what happens if its runs overlap, are late or fail.

pub mod after;
pub mod exclusion;
pub mod policy;
pub mod preset;
pub mod spec;
