//! When a schedule runs, and what happens if its runs overlap, are late or fail.

pub mod after;
pub mod defaults;
pub mod exclusion;
pub mod interval;
pub mod policy;
pub mod spec;
