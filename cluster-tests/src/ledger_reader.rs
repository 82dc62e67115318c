//! Reads the ledger of one node page by page over the HTTP API.
//!
//! Rows are parsed with types of this crate. This checks the documented format, and a mistake in the product's types
//! cannot hide itself.

use anyhow::{Context, Result, bail, ensure};
use campanile_core::primitives::time::Timestamp;
use campanile_core::recurrence::cron::parse_timestamp;
use serde::{Deserialize, Deserializer};
use serde_json::Value;

use crate::api::Api;

const PAGE: usize = 1000;

/// Position of a row: the log entry, and the number within it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Position {
    /// The log index.
    pub index: u64,
    /// Counts from 0 in each entry.
    pub n: u64,
}

#[derive(Debug, Clone)]
pub struct Row {
    pub position: Position,
    /// The log's time.
    pub at: Timestamp,
    /// The fields that the checker uses.
    pub event: LedgerEvent,
    /// The whole row, to compare nodes.
    pub json: Value,
}

/// The fields that identify a firing.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Deserialize)]
pub struct Firing {
    pub firing: String,
    /// The uid of its schedule.
    pub uid: String,
    #[serde(deserialize_with = "instant")]
    pub scheduled_at: Timestamp,
}

/// The content of a row.
#[derive(Debug, Clone, Deserialize)]
#[serde(tag = "type", rename_all = "snake_case")]
pub enum LedgerEvent {
    /// A node became the leader.
    LeaderEpoch {
        /// The epoch of its leadership.
        epoch: u64,
        /// Its Raft id.
        node: u64,
    },
    /// A scheduled time fired.
    Fired {
        #[serde(flatten)]
        firing: Firing,
        kind: String,
    },
    /// Scheduled times were skipped.
    Skipped {
        /// The uid of the schedule.
        uid: String,
        reason: String,
        /// The first time.
        #[serde(deserialize_with = "instant")]
        from: Timestamp,
        /// The last time.
        #[serde(deserialize_with = "instant")]
        to: Timestamp,
        /// The number of times.
        count: u64,
    },
    /// An attempt got a lease.
    AttemptStarted {
        #[serde(flatten)]
        firing: Firing,
        attempt: u32,
        /// The fencing token that the receiver compares.
        fencing_token: u64,
    },
    AttemptEnded {
        #[serde(flatten)]
        firing: Firing,
        attempt: u32,
        outcome: String,
        /// The final state of the firing; `None` if another attempt follows.
        state: Option<String>,
    },
    /// A firing was cancelled.
    Cancelled {
        #[serde(flatten)]
        firing: Firing,
    },
    /// A schedule was created or changed.
    Defined {
        uid: String,
        /// `namespace/name`.
        schedule: String,
        definition: Value,
    },
    /// All other rows.
    #[serde(other)]
    Other,
}

/// The rows of one node's ledger that were read so far.
#[derive(Debug, Clone, Default)]
pub struct Ledger {
    /// From the oldest on.
    pub rows: Vec<Row>,
}

impl Ledger {
    /// Reads the rows after the last known one, up to the current end. Fails if the node does not answer, or the
    /// response is not a page of the ledger.
    pub async fn read_on(&mut self, api: &Api) -> Result<()> {
        loop {
            let after = self.last().map(|at| format!("&after={}.{}", at.index, at.n)).unwrap_or_default();
            let path = format!("/v1/ledger?consistency=stale&limit={PAGE}{after}");
            let reply = api.get(&path).await?;
            ensure!(reply.status == 200, "{path} of {}: {} {}", api.base(), reply.status, reply.body);
            let items = reply.body["items"].as_array().context("a page has items")?;
            for item in items {
                self.push(Row::parse(item)?)?;
            }
            if items.len() < PAGE {
                return Ok(());
            }
        }
    }

    /// Returns the position of the last row.
    pub fn last(&self) -> Option<Position> {
        self.rows.last().map(|row| row.position)
    }

    /// Returns the rows up to and including a position.
    pub fn up_to(&self, position: Position) -> &[Row] {
        &self.rows[..self.rows.partition_point(|row| row.position <= position)]
    }

    fn push(&mut self, row: Row) -> Result<()> {
        if self.last().is_some_and(|last| row.position <= last) {
            bail!("row {:?} is not after {:?}", row.position, self.last());
        }
        self.rows.push(row);
        Ok(())
    }
}

impl Row {
    pub fn parse(json: &Value) -> Result<Self> {
        let wrong = || format!("no row of the ledger: {json}");
        let text = |field: &str| json[field].as_str().with_context(wrong);
        let position = text("position")?;
        let (index, n) = position.split_once('.').with_context(wrong)?;
        ensure!(text("hash")?.len() >= 32, "row {position} has a hash that is none: {json}");
        Ok(Self {
            position: Position {
                index: index.parse().with_context(wrong)?,
                n: n.parse().with_context(wrong)?,
            },
            at: parse_timestamp(text("at")?).with_context(wrong)?,
            event: LedgerEvent::deserialize(json).with_context(wrong)?,
            json: json.clone(),
        })
    }
}

fn instant<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Timestamp, D::Error> {
    let text = String::deserialize(deserializer)?;
    parse_timestamp(&text).ok_or_else(|| serde::de::Error::custom(format!("{text:?} is not a time")))
}
