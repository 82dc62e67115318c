//! The environment of a node.

use std::collections::BTreeSet;
use std::sync::{Arc, Mutex, PoisonError};

use campanile_server::dispatch::transport::WebhookTransport;
use tokio::sync::Notify;

use super::super::network::SimNetwork;
use super::super::node_settings::NodeSettings;
use super::super::trace::Trace;

/// What all nodes of a run share.
#[derive(Clone)]
pub struct Environment {
    /// The network.
    pub net: SimNetwork,
    /// The connection to the webhook receivers.
    pub exit: Arc<dyn WebhookTransport>,
    /// The trace.
    pub trace: Trace,
    /// The peer addresses of the founders, and of all nodes that were added.
    pub peers: Arc<Mutex<BTreeSet<String>>>,
    /// The settings of the nodes.
    pub settings: NodeSettings,
    /// Notified whenever a node has applied an entry.
    pub on_applied: Arc<Notify>,
}

impl Environment {
    /// Adds an address to the list of peers of all nodes, as the guide for operators requires. Returns the list.
    pub(super) fn add_peer(&self, address: &str) -> Vec<String> {
        let mut peers = self.peers.lock().unwrap_or_else(PoisonError::into_inner);
        peers.insert(address.to_owned());
        peers.iter().cloned().collect()
    }
}
