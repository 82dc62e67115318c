//! Handles a data directory that is a copy: of another running node, or of an earlier state of this one.

use std::time::Duration;

use bytes::Bytes;

use super::bootstrap;
use super::wait::Wait;
use crate::consensus::Inner;
use crate::quarantine;
use crate::settings::Options;
use crate::transport::auth::ANY_NODE;
use crate::transport::client::{PeerClient, Target};
use crate::transport::message::{self, ReadIndexResponse};
use crate::transport::{Purpose, hello, path};
use crate::types::{Peer, StoredMembership};

const TIMEOUT: Duration = Duration::from_secs(2);

/// Stops this node if the cluster knows its id at another address, and another process answers there under this id.
pub(super) async fn stop_if_duplicate(inner: &Inner, members: &StoredMembership) {
    let (node, own) = (inner.node.0, &inner.options.peer_address);
    let Some(known) = members.get_node(&node).filter(|known| known.peer_address != *own) else { return };
    // The only member may be a copy for a test. It must not contact the original.
    if members.nodes().count() == 1 {
        return;
    }
    let target = Target { address: known.peer_address.clone(), node };
    let response = hello::request(&inner.client, &target, TIMEOUT).await;
    if response.is_ok_and(|hello| Peer::from(hello.peer).peer_address != *own) {
        inner.fatal.stop_for_operator(format!(
            "the data directory is a copy of that of node {node}, which runs at {}: start this node with an empty one",
            target.address
        ));
    }
}

/// If this node was started from an old copy of its data, waits until a quorum works without it, and only then lets its
/// data be moved aside. If most nodes have old copies, this one may be the best that is left.
pub(super) async fn wait_while_needed(client: &PeerClient, options: &Options) {
    let mut wait = Wait::begin(options);
    while options.data.join(quarantine::REVERTED).exists() && !has_majority(client, options).await {
        wait.pause(format!(
            "this node was started from an old copy of its data, and joins under a new id when a majority of the others \
             runs: start them; if most nodes have old copies, restore the cluster from a backup of the newest node, or \
             delete the file {} to continue with this copy",
            quarantine::REVERTED
        ))
        .await;
    }
}

/// Returns true if one of the peers is a leader that a majority confirms.
async fn has_majority(client: &PeerClient, options: &Options) -> bool {
    for address in bootstrap::others(client, options) {
        let target = Target { address, node: ANY_NODE };
        let response =
            client.request(&target, Purpose::Forward, path::READ_INDEX, Bytes::new(), TIMEOUT).await;
        if response.is_ok_and(|response| matches!(message::decode(&response), Ok(ReadIndexResponse::At(_)))) {
            return true;
        }
    }
    false
}
