//! Pings as JSON: the target for a job that runs elsewhere, and the URL that the job requests.

use campanile_core::model::definition::Ping as CorePing;
use campanile_core::primitives::time::Span;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::wire::object_reader::from_json;
use crate::wire::time::DurationText;

const DEFAULT_GRACE: Span = Span::from_secs(3600);

/// A job that runs elsewhere. It must request its ping URL for each scheduled time.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Ping {
    /// How long the first request can take after the scheduled time, and the result after `/start`. The default is `1h`.
    #[schema(nullable = false)]
    pub grace: Option<DurationText>,
}

/// The secret address of a schedule with the target `ping`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct PingUrl {
    /// The path on any node, `/ping/` and the UUID.
    pub path: String,
    /// The UUID, for clients of Healthchecks.
    pub uuid: String,
    /// The whole URL. `null` if the node knows no address at which other machines reach it.
    pub url: Option<String>,
}

impl From<&CorePing> for Ping {
    fn from(ping: &CorePing) -> Self {
        Self { grace: Some(DurationText(ping.grace)) }
    }
}

from_json!(CorePing { grace = DEFAULT_GRACE });
