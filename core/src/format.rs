//! The format version: the layout of commands, events and snapshots, and what `apply` does with them.
//!
//! ```text
//!   every node reports the versions it reads  ->  SetFormatVersion(highest common one)  ->  written from that entry on
//! ```
//! A program reads and writes all versions from [`FormatVersion::OLDEST`] to [`FormatVersion::NEWEST`]. It writes the
//! version in its replicated state, never a constant. So nodes of two releases can run side by side: they write the same
//! ledger, and no node receives data that it cannot read.
//!
//! One set of types serves all versions. What a version adds is marked with it:
//!
//! | new | mark |
//! |---|---|
//! | field | the type [`Since<5, T>`](Since) |
//! | command, event, or other variant | a field of the type [`Needs<5>`](Needs), at the end of the enum |
//! | behaviour of `apply` | `if cx.since(5)` |
//!
//! A marked value cannot be encoded at an older version, so a request that uses one gets [`NeedsUpgrade`].

mod marks;

use std::fmt;

use serde::{Deserialize, Serialize};

pub use marks::{Needs, NeedsUpgrade, Since};

/// The version number of the data layout, written in the header of each frame.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct FormatVersion(pub u16);

impl FormatVersion {
    /// The first released version. It never changes, and every new cluster starts with it.
    pub const OLDEST: Self = Self(4);
    /// The newest version that this program reads and writes.
    pub const NEWEST: Self = Self(7);

    /// Returns true if this program reads and writes this version.
    pub fn is_known(self) -> bool {
        (Self::OLDEST..=Self::NEWEST).contains(&self)
    }
}

impl Default for FormatVersion {
    fn default() -> Self {
        Self::OLDEST
    }
}

impl fmt::Display for FormatVersion {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(out)
    }
}
