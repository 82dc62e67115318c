//! Settings of namespaces: their limits and their recipients.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::definition::NotifySettings;
use crate::primitives::id::LogIndex;

/// The maximum number of namespaces that have limits, and the most that have recipients.
pub const MAX_NAMESPACES: usize = 10_000;

/// The limits of a namespace. `None` means unlimited.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct Limits {
    pub schedules: Option<u64>,
    /// Timers that wait.
    pub timers: Option<u64>,
    /// Firings that have not ended.
    pub firings: Option<u64>,
}

/// What counts against the limits of a namespace.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Usage {
    pub schedules: u64,
    /// Timers that wait.
    pub timers: u64,
    /// Firings that have not ended.
    pub firings: u64,
}

/// The limits of a namespace, and how much of them it uses.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Quota {
    pub limits: Limits,
    /// Derived: what counts against them.
    pub usage: Usage,
}

impl Quota {
    /// Returns true if the namespace can have no further firing.
    pub fn has_all_firings(&self) -> bool {
        self.limits.firings.is_some_and(|max| self.usage.firings >= max)
    }
}

/// The recipients of a namespace or of the cluster, as set through the API.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Recipients {
    /// Which channels get which alerts.
    pub settings: Arc<NotifySettings>,
    /// The log index of the last change; used as the entity tag.
    pub updated_index: LogIndex,
    pub updated_by: Box<str>,
}
