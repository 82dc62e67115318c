//! Holds as JSON: why work does not start.

use campanile_core::model::definition::Definition;
use campanile_core::primitives::time::Timestamp;
use campanile_core::query::hold::{Hold as CoreHold, Kind, Times};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::wire::time::Rfc3339;

/// A reason why work does not start.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Hold {
    /// `pause`, `queue_pause`, `freeze`, `overlap`, `key`, `limit` or `upstream`.
    pub kind: String,
    /// The name of the freeze, the queue or the upstream schedule.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub name: Option<String>,
    /// The start of a freeze. It can be in the future.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub from: Option<Rfc3339>,
    /// Its planned end, exclusive.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub until: Option<Rfc3339>,
    /// What becomes of a scheduled time in it: it is `skipped`, it will `wait`, or `catch_up` decides at the end. The
    /// hold of one particular time is `skipped` also if `catch_up` will skip that time.
    pub times: String,
}

impl Hold {
    /// Returns a hold of a schedule with this definition.
    #[must_use]
    pub fn of(hold: CoreHold<'_>, definition: &Definition) -> Self {
        let kind = match hold.kind() {
            Kind::Pause => "pause",
            Kind::QueuePause => "queue_pause",
            Kind::Freeze | Kind::FreezeWithCatchUp => "freeze",
            Kind::Overlap => "overlap",
            Kind::Key => "key",
            Kind::QueueLimit | Kind::NamespaceLimit => "limit",
            Kind::Upstream => "upstream",
        };
        let (name, from) = match hold {
            CoreHold::Freeze(freeze) => (Some(freeze.name.to_string()), Some(Rfc3339(freeze.from))),
            CoreHold::QueuePause(queue, _) => (Some(queue.to_string()), None),
            CoreHold::Upstream(schedule) => (Some(schedule.to_string()), None),
            _ => (None, None),
        };
        let until = Some(hold.until()).filter(|until| *until != Timestamp::NEVER).map(Rfc3339);
        Self {
            kind: kind.into(),
            name,
            from,
            until,
            times: times_name(hold.kind().times_of(definition)).into(),
        }
    }
}

/// Returns the name of an effect on scheduled times.
#[must_use]
pub const fn times_name(times: Times) -> &'static str {
    match times {
        Times::Skipped => "skipped",
        Times::CatchUp => "catch_up",
        Times::Wait | Times::Overlap => "wait",
    }
}
