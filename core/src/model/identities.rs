//! The random ids of the cluster and of the disks of its members.
//!
//! Names, addresses and node ids repeat when a cluster is set up again. These ids do not, so nodes can recognize a disk
//! of another cluster. The leader draws or collects them, and records them in the log.

use std::collections::BTreeMap;
use std::fmt;
use std::num::ParseIntError;
use std::str::FromStr;

use serde::{Deserialize, Serialize};

use crate::primitives::id::NodeId;

/// A random number, written as 16 hexadecimal digits.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct RandomId(pub u64);

impl fmt::Display for RandomId {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "{:016x}", self.0)
    }
}

impl FromStr for RandomId {
    type Err = ParseIntError;

    fn from_str(text: &str) -> Result<Self, ParseIntError> {
        u64::from_str_radix(text, 16).map(Self)
    }
}

/// The ids that the log has recorded. An id never changes once it is recorded.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct Identities {
    /// The id of the cluster. `None` at format version 4, and until the first leader after it has recorded one.
    pub cluster: Option<RandomId>,
    /// The id of the disk of each member that has reported one.
    pub disks: BTreeMap<NodeId, RandomId>,
}
