//! The webhook hosts of a node as JSON.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::wire::time::Rfc3339;

/// The webhook hosts that a node sends requests to, or that do not respond to it. Each node has its own list.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct WebhookHostList {
    /// The id of the responding node.
    pub node: u64,
    /// The hosts, ordered by name.
    pub items: Vec<WebhookHost>,
}

/// The state of a webhook host, as seen by one node.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct WebhookHost {
    /// The host and port, as in the URL of the webhook.
    pub host: String,
    /// The number of active requests from this node to the host.
    pub in_flight: u64,
    /// The number of firings in the whole cluster that wait for the host, including retries.
    pub waiting: u64,
    /// `closed`: requests are sent. `open`: requests wait. `half_open`: single requests test whether the host responds
    /// again. `returning`: the host responds again, and the request rate increases step by step.
    #[schema(pattern = "^(closed|open|half_open|returning)$")]
    pub state: String,
    /// The number of consecutive requests without a response.
    pub failures: u32,
    /// When the first of them failed. `null` if the host responds.
    pub failing_since: Option<Rfc3339>,
    /// When the next request is sent to an `open` host.
    pub open_until: Option<Rfc3339>,
}
