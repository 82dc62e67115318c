//! What the nodes send to each other besides consensus. Eight protocols share one channel, and the first byte of a
//! request selects one: see [`FrameType`].
//!
//! Nodes of different releases run side by side. So the bytes and the JSON names of a frame never change.

pub mod forward_frame;
pub(crate) mod lease_frame;
pub(crate) mod node_report;
pub(crate) mod request;

/// The first byte of a request. Nodes of 0.5.0 also send 0x43, which must not be reused while they are supported.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[repr(u8)]
pub enum FrameType {
    /// An API request for the leader. The byte is also the version of its frame.
    Forward = 1,
    /// An action of a user, for the audit log.
    Action = 0x41,
    /// Asks how many workers wait for work on a node.
    IdleWorkers = 0x49,
    /// Asks for the free disk space of a node, its keys for secrets, and whether it is fit.
    NodeReport = 0x4e,
    /// Asks for a node's copy of the output of an attempt.
    Output = 0x4f,
    /// Asks for the workers that a node has seen.
    Workers = 0x52,
    /// Lease commands for the leader.
    Lease = 0x57,
}

impl FrameType {
    /// Returns the type of a request. `None` if it is empty, or if this release does not know the type.
    pub fn from_frame(frame: &[u8]) -> Option<Self> {
        let all = [
            Self::Forward,
            Self::Action,
            Self::IdleWorkers,
            Self::NodeReport,
            Self::Output,
            Self::Workers,
            Self::Lease,
        ];
        all.into_iter().find(|known| frame.first() == Some(&(*known as u8)))
    }
}

#[cfg(test)]
mod tests {
    use super::FrameType::{self, Action, Forward, IdleWorkers, Lease, NodeReport, Output, Workers};

    #[test]
    fn the_first_bytes_of_requests_are_stable() {
        let known: Vec<_> =
            (0..=u8::MAX).filter_map(|byte| Some((byte, FrameType::from_frame(&[byte])?))).collect();
        let released = [
            (1, Forward),
            (0x41, Action),
            (0x49, IdleWorkers),
            (0x4e, NodeReport),
            (0x4f, Output),
            (0x52, Workers),
            (0x57, Lease),
        ];
        assert_eq!(known, released);
        assert_eq!(FrameType::from_frame(&[]), None);
    }
}
