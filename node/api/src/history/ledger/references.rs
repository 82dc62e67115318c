//! Types that several ledger events share.

use campanile_core::model::event::LedgerDigest;
use campanile_core::model::firing::FiringId;
use campanile_core::model::queue::Rate;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::history::verify::ChainHead;
use crate::wire::time::{DurationText, Rfc3339};

/// The maximum rate of leases from a queue.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct QueueRate {
    /// The number of leases per period.
    pub count: u32,
    /// The length of the period.
    pub per: DurationText,
}

/// A timer that was set or moved.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct TimerRef {
    /// Its key.
    pub key: String,
    /// When it fires.
    pub at: Rfc3339,
}

/// The firing that an event is about.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct FiringRef {
    /// The id of the firing.
    pub firing: String,
    /// The uid of the schedule.
    pub uid: String,
    /// The scheduled time of the firing.
    pub scheduled_at: Rfc3339,
    /// 0 for the first run of a scheduled time. Each requested rerun adds one.
    pub run: u32,
}

impl From<&FiringId> for FiringRef {
    fn from(id: &FiringId) -> Self {
        Self {
            firing: id.to_string(),
            uid: id.uid.to_string(),
            scheduled_at: Rfc3339(id.scheduled_at),
            run: id.run.shown(),
        }
    }
}

impl From<Rate> for QueueRate {
    fn from(rate: Rate) -> Self {
        Self { count: rate.count, per: DurationText(rate.per) }
    }
}

impl From<&LedgerDigest> for ChainHead {
    fn from(end: &LedgerDigest) -> Self {
        Self { position: format!("{}.{}", end.index, end.n), hash: hex(&end.hash) }
    }
}

/// Returns the bytes as hexadecimal digits.
pub fn hex(bytes: &[u8]) -> String {
    let digits = bytes.iter().flat_map(|byte| [byte >> 4, byte & 15]);
    digits.map(|digit| char::from(b"0123456789abcdef"[usize::from(digit)])).collect()
}
