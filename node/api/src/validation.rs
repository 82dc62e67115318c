//! The checks and warnings that need the time or a state. A node runs them on its own state, and `campanile schedule check` on
//! an empty one.

pub mod lint;
pub mod offline;
pub mod queue_access;
pub mod times;
