//! Settings of namespaces: their limits and their recipients.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::definition::NotifySettings;
use crate::id::LogIndex;

/// The most namespaces that have limits, and the most that have recipients.
pub const MAX_NAMESPACES: usize = 10_000;

/// The most that a namespace can have. `None` is no limit.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct Limits {
    /// Schedules.
    pub schedules: Option<u64>,
    /// Timers that wait.
    pub timers: Option<u64>,
    /// Firings that have not ended.
    pub firings: Option<u64>,
}

/// What a namespace has.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Usage {
    /// Schedules.
    pub schedules: u64,
    /// Timers that wait.
    pub timers: u64,
    /// Firings that have not ended.
    pub firings: u64,
}

/// The limits of a namespace, and how much of them it uses.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Quota {
    /// The limits.
    pub limits: Limits,
    /// Derived: what counts against them.
    pub usage: Usage,
}

impl Quota {
    /// Returns true if the namespace can have no further firing.
    pub fn has_all_firings(&self) -> bool {
        self.limits.firings.is_some_and(|most| self.usage.firings >= most)
    }
}

/// The recipients of a namespace or of the cluster, as set through the API.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Recipients {
    /// Who gets which messages.
    pub settings: Arc<NotifySettings>,
    /// The log index of the last change; used as the entity tag.
    pub updated_index: LogIndex,
    /// The user who made that change.
    pub updated_by: Box<str>,
}
