//! The objects of a set that are not schedules: the calendars, queues, quotas and notification channels that those use.

use std::fmt;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

/// The key and the value of the label that names a set.
pub type SetLabel = (Box<str>, Box<str>);

/// The kind of a resource.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum ResourceKind {
    Calendar,
    /// The limits of a queue.
    Queue,
    /// The limits of a namespace.
    Quota,
    /// The notification channels of a namespace, or of the cluster.
    Notify,
}

impl ResourceKind {
    /// All kinds, with their names.
    pub const ALL: [(&str, Self); 4] = [
        ("calendar", Self::Calendar),
        ("queue", Self::Queue),
        ("quota", Self::Quota),
        ("notify", Self::Notify),
    ];

    /// Returns its name in a document.
    pub const fn as_str(self) -> &'static str {
        Self::ALL[self as usize].0
    }
}

/// Identifies a resource.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct ResourceId {
    pub kind: ResourceKind,
    /// Its name, or its namespace. `None` stands for the notification channels of the cluster.
    pub name: Option<Arc<str>>,
}

impl fmt::Display for ResourceId {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "{} {}", self.kind.as_str(), self.name.as_deref().unwrap_or("(cluster)"))
    }
}
