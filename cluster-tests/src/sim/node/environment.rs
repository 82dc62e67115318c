//! The environment of a node.

use std::sync::Arc;

use campanile_server::dispatch::transport::WebhookTransport;
use campanile_server::notify::PostJson;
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
    /// The connection to the recipients of messages. Without it, the nodes have no notifier.
    pub messages: Option<PostJson>,
    /// The trace.
    pub trace: Trace,
    /// The peer addresses of all nodes that may take part.
    pub peers: Arc<Vec<String>>,
    /// The settings of the nodes.
    pub settings: NodeSettings,
    /// Notified whenever a node has applied an entry.
    pub on_applied: Arc<Notify>,
}
