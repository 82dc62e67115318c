//! Namespaces as JSON: their limits, and what counts against them.

use campanile_core::model::namespace::{Limits as CoreLimits, Usage};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::wire::object_reader::from_json;

/// The most that a namespace can have. `null` is no limit.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct NamespaceLimits {
    /// Schedules. Further ones are refused.
    #[serde(default)]
    pub schedules: Option<u64>,
    /// Timers that wait. Further ones are refused.
    #[serde(default)]
    pub timers: Option<u64>,
    /// Firings that wait or run. Further scheduled times are skipped, and triggers and new timers are refused.
    #[serde(default)]
    pub firings: Option<u64>,
}

/// A namespace.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Namespace {
    /// Its name.
    pub name: String,
    /// The number of its schedules.
    pub schedules: u64,
    /// The number of its timers that wait.
    pub timers: u64,
    /// The number of its firings that wait or run.
    pub firings: u64,
    /// Its limits.
    pub limits: NamespaceLimits,
}

impl Namespace {
    /// Returns a namespace as a response.
    #[must_use]
    pub fn of(name: &str, Usage { schedules, timers, firings }: Usage, limits: &CoreLimits) -> Self {
        Self { name: name.to_owned(), schedules, timers, firings, limits: limits.into() }
    }
}

impl From<&CoreLimits> for NamespaceLimits {
    fn from(&CoreLimits { schedules, timers, firings }: &CoreLimits) -> Self {
        Self { schedules, timers, firings }
    }
}

from_json!(CoreLimits { schedules, timers, firings });
