//! Remembers when this node has last had a sign of life from a running attempt, and tells the leader.
//!
//! ```text
//! request:  [type] [frame with a JSON head: the signs]
//! response: [frame with a JSON head: a `Report`]
//! ```
//! A worker talks to any node, and only the node that sends a webhook knows that it still does. None of this is replicated:
//! the leader commits only its conclusion.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use campanile_core::model::firing::FiringId;
use campanile_core::primitives::id::{AttemptNumber, SessionId};
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use tokio::time::Instant;

use super::peer::{self, FrameType, forward_frame};

/// An attempt is out of contact after this time without a sign. Workers list their sessions every two seconds, and need up
/// to two more to leave a node that has failed.
pub(crate) const SILENT_AFTER: Duration = Duration::from_secs(5);

/// What shows that an attempt is alive.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) enum LivenessSignal {
    /// Its worker has listed the leases of this session.
    Session(SessionId),
    /// A heartbeat has arrived, or this node is sending its request.
    Attempt(FiringId, AttemptNumber),
}

/// What one node knows about some signs.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Report {
    /// For each sign, whether the node has had it within [`SILENT_AFTER`].
    pub(crate) heard: Vec<bool>,
    /// False if the node has started within that time, and so may have forgotten a sign.
    pub(crate) is_complete: bool,
}

/// The signs that this node has had recently.
#[derive(Debug)]
pub struct ContactLog {
    started_at: Instant,
    /// The signs, and when the old ones were last removed.
    heard: Mutex<(BTreeMap<LivenessSignal, Instant>, Instant)>,
}

impl Default for ContactLog {
    fn default() -> Self {
        let now = Instant::now();
        Self { started_at: now, heard: Mutex::new((BTreeMap::new(), now)) }
    }
}

impl ContactLog {
    pub(crate) fn record(&self, sign: LivenessSignal) {
        let (now, (signs, cleaned_at)) = (Instant::now(), &mut *self.heard.lock());
        signs.insert(sign, now);
        if now - *cleaned_at > SILENT_AFTER {
            signs.retain(|_, at| now - *at < SILENT_AFTER);
            *cleaned_at = now;
        }
    }

    pub(crate) fn report(&self, wanted: &[LivenessSignal]) -> Report {
        let (signs, _) = &*self.heard.lock();
        let is_recent = |sign| signs.get(sign).is_some_and(|at| at.elapsed() < SILENT_AFTER);
        Report {
            heard: wanted.iter().map(is_recent).collect(),
            is_complete: self.started_at.elapsed() >= SILENT_AFTER,
        }
    }

    /// Handles a request of the leader. Returns `None` for other frames.
    pub(crate) fn handle_frame(&self, frame: &Bytes) -> Option<Bytes> {
        let wanted: Vec<LivenessSignal> = peer::request::decode(FrameType::Contact, frame)?;
        Some(forward_frame::encode(&self.report(&wanted), &Bytes::new()))
    }
}
