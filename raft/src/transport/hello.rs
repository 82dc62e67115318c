//! Requests the identity of other nodes. A response also shows that the node is running, regardless of its
//! consensus. It reports the node's clock and versions; see [`super::peer_info`].

use std::time::Duration;

use bytes::Bytes;
use futures_util::future::join_all;

use super::client::{PeerClient, Target};
use super::message::{self, Hello};
use super::{Purpose, path};
use crate::types::Membership;

/// Requests the identity of one node.
pub async fn request(client: &PeerClient, target: &Target, within: Duration) -> Result<Hello, String> {
    let response = client.request(target, Purpose::Forward, path::HELLO, Bytes::new(), within).await;
    message::decode(&response.map_err(|error| error.to_string())?).map_err(|error| error.to_string())
}

/// Requests the identity of all members except `own`. Returns the responses that arrive in time, ordered by
/// id.
pub async fn request_from_others(
    client: &PeerClient,
    own: u64,
    members: &Membership,
    within: Duration,
) -> Vec<Hello> {
    let others = members.nodes().filter(|(node, _)| **node != own);
    let responses = others.map(|(node, peer)| async move {
        let target = Target { address: peer.peer_address.clone(), node: *node };
        request(client, &target, within).await.ok()
    });
    join_all(responses).await.into_iter().flatten().collect()
}
