//! Reads the copies of an output that the nodes have.
//!
//! ```text
//! request:  [0x4f] [frame with a JSON head: lease, offset]
//! response: [frame with a JSON head: length, offsets and lengths of the parts] [their bytes]
//! ```
//! See `peer::request` for the frames.

use bytes::Bytes;
use campanile_api::lease_id::LeaseId;
use campanile_api::output::{Output, OutputPart};
use campanile_core::primitives::id::NodeId;
use serde::{Deserialize, Serialize};

use super::Outputs;
use crate::cluster::peer::{self, FrameType, forward_frame};

/// Requests the kept output of an attempt.
#[derive(Debug, PartialEq, Eq, Serialize, Deserialize)]
struct CopyRequest {
    lease: String,
    from: u64,
}

/// Describes the bytes that follow.
#[derive(Debug, PartialEq, Eq, Serialize, Deserialize)]
struct CopyHead {
    total: u64,
    /// The offset and the length of each part.
    parts: Vec<(u64, usize)>,
}

impl Outputs {
    /// Returns the most complete copy of an output from `from` on, and the nodes that did not respond. The
    /// copy is empty if no node has one.
    pub(super) async fn best_copy(&self, lease: LeaseId, from: u64) -> (Output, Vec<NodeId>) {
        let (mut best, mut missing) = (self.own_copy(lease, from).await, Vec::new());
        for (node, response) in
            peer::request::ask_others(&*self.replica.cluster, &encode_request(lease, from)).await
        {
            match response.as_ref().and_then(decode_response) {
                Some(copy) if rank(&copy) > rank(&best) => best = copy,
                Some(_) => {}
                None => missing.push(node),
            }
        }
        (best, missing)
    }

    /// Handles a request for the copy of this node. Returns `None` for other frames.
    pub(crate) async fn handle_frame(&self, frame: &Bytes) -> Option<Bytes> {
        let (lease, from) = decode_request(frame)?;
        Some(encode_response(&self.own_copy(lease, from).await))
    }

    /// Returns the copy of this node. It is empty if there is none.
    async fn own_copy(&self, lease: LeaseId, from: u64) -> Output {
        let Some(store) = &self.store else { return Output::default() };
        match store.read(lease, from).await {
            Ok(output) => output.unwrap_or_default(),
            Err(error) => {
                tracing::warn!(%error, firing = %lease.firing, "cannot read the output of an attempt");
                Output::default()
            }
        }
    }
}

/// Compares copies: a longer one is better, then one with more bytes.
fn rank(output: &Output) -> (u64, usize) {
    (output.total, output.parts.iter().map(|part| part.bytes.len()).sum())
}

fn encode_request(lease: LeaseId, from: u64) -> Bytes {
    peer::request::encode(FrameType::Output, &CopyRequest { lease: lease.to_string(), from })
}

fn decode_request(frame: &Bytes) -> Option<(LeaseId, u64)> {
    let request: CopyRequest = peer::request::decode(FrameType::Output, frame)?;
    Some((request.lease.parse().ok()?, request.from))
}

fn encode_response(output: &Output) -> Bytes {
    let parts = output.parts.iter().map(|part| (part.offset, part.bytes.len())).collect();
    let bytes: Vec<u8> = output.parts.iter().flat_map(|part| part.bytes.iter().copied()).collect();
    forward_frame::encode(&CopyHead { total: output.total, parts }, &bytes.into())
}

fn decode_response(frame: &Bytes) -> Option<Output> {
    let (head, mut bytes) = forward_frame::decode::<CopyHead>(frame).ok()?;
    let mut parts = Vec::new();
    for (offset, length) in head.parts {
        if length > bytes.len() {
            return None;
        }
        parts.push(OutputPart { offset, bytes: bytes.split_to(length).to_vec() });
    }
    Some(Output { total: head.total, parts })
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    #[test]
    fn the_encoding_of_requests_and_responses_is_stable() {
        let lease: LeaseId = format!("lse_{}_2", "0".repeat(32)).parse().unwrap();
        let request = encode_request(lease, 7);
        assert_eq!(decode_request(&request), Some((lease, 7)));
        let head = format!("{{\"lease\":\"{lease}\",\"from\":7}}");
        assert_eq!(request, [&[0x4f, 1, 0, 0, 0, head.len() as u8][..], head.as_bytes()].concat());

        let part = |offset, text: &str| OutputPart { offset, bytes: text.into() };
        let output = Output { total: 90, parts: vec![part(7, "start"), part(87, "end")] };
        let response = encode_response(&output);
        let head = br#"{"total":90,"parts":[[7,5],[87,3]]}"#;
        assert_eq!(response, [&[1, 0, 0, 0, head.len() as u8][..], &head[..], b"startend"].concat());
        assert_eq!(decode_response(&response), Some(output));
        for cut in 0..response.len() {
            assert_eq!(decode_response(&response.slice(..cut)), None, "{cut}");
        }
        assert_eq!(decode_request(&response), None);
    }
}
