//! Requests to the other nodes for what only they have, such as the outputs that they store.
//!
//! ```text
//! request:  [type] [frame with a JSON head]
//! response: [frame with a JSON head] [bytes]
//! ```
//! The frames are those of `forward_frame`. A node that does not know the type rejects the request, and counts as not
//! responding.

use std::time::Duration;

use bytes::{BufMut, Bytes, BytesMut};
use campanile_core::primitives::id::NodeId;
use futures_util::future::join_all;
use serde::Serialize;
use serde::de::DeserializeOwned;
use tokio::time::timeout;

use super::{FrameType, forward_frame};
use crate::cluster::handle::ClusterHandle;

/// How long a node can take to respond. It only reads its memory or a file.
pub(crate) const TIMEOUT: Duration = Duration::from_secs(1);

/// Sends a request to all other nodes at once. Returns `None` for those that do not respond within a second.
pub(crate) async fn ask_others(cluster: &dyn ClusterHandle, request: &Bytes) -> Vec<(NodeId, Option<Bytes>)> {
    ask_others_within(cluster, request, TIMEOUT).await
}

/// Like [`ask_others`], with another time limit.
pub(crate) async fn ask_others_within(
    cluster: &dyn ClusterHandle,
    request: &Bytes,
    within: Duration,
) -> Vec<(NodeId, Option<Bytes>)> {
    let (own, nodes) = (cluster.node(), cluster.status().nodes);
    let others: Vec<NodeId> = nodes.iter().map(|node| NodeId(node.id)).filter(|node| *node != own).collect();
    let ask = |node| {
        let response = cluster.send_to(node, request.clone(), within);
        async move { (node, timeout(within, response).await.ok().and_then(Result::ok)) }
    };
    join_all(others.into_iter().map(ask)).await
}

/// Encodes a request of a type.
pub(crate) fn encode(frame_type: FrameType, head: &impl Serialize) -> Bytes {
    let request = forward_frame::encode(head, &Bytes::new());
    let mut frame = BytesMut::with_capacity(1 + request.len());
    frame.put_u8(frame_type as u8);
    frame.put_slice(&request);
    frame.freeze()
}

/// Decodes a request. Returns `None` if it has another type.
pub(crate) fn decode<T: DeserializeOwned>(frame_type: FrameType, frame: &Bytes) -> Option<T> {
    if FrameType::from_frame(frame) != Some(frame_type) {
        return None;
    }
    forward_frame::decode(&frame.slice(1..)).ok().map(|(head, _)| head)
}
