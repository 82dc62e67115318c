//! Namespaces as JSON: their limits, and what counts against them.

use campanile_core::model::namespace::{Limits as CoreLimits, Usage};
use campanile_core::primitives::hash::mix;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::page::etag;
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
    /// The value for `If-Match` in a change of the limits.
    #[serde(default)]
    pub etag: String,
}

/// Returns the version of some limits. The state does not record when they were set, so it is a hash of them.
#[must_use]
pub fn version_of(&CoreLimits { schedules, timers, firings }: &CoreLimits) -> u64 {
    let limits = [schedules, timers, firings].map(|limit| limit.map_or(0, |max| max.wrapping_add(1)));
    if limits == [0; 3] { 0 } else { limits.into_iter().fold(1, |hash, limit| mix(mix(hash) ^ limit)) }
}

impl Namespace {
    /// Returns a namespace as a response.
    #[must_use]
    pub fn of(name: &str, Usage { schedules, timers, firings }: Usage, limits: &CoreLimits) -> Self {
        Self {
            name: name.to_owned(),
            schedules,
            timers,
            firings,
            limits: limits.into(),
            etag: etag(version_of(limits)),
        }
    }
}

impl From<&CoreLimits> for NamespaceLimits {
    fn from(&CoreLimits { schedules, timers, firings }: &CoreLimits) -> Self {
        Self { schedules, timers, firings }
    }
}

from_json!(CoreLimits { schedules, timers, firings });
