//! The revisions of a schedule.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::schedules::definition::ScheduleDefinition;
use crate::wire::time::Rfc3339;

/// A stored version of a definition.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct Revision {
    /// The revision number, starting at 1.
    pub revision: u32,
    /// When the revision was stored. `null` if retention has deleted the record.
    pub at: Option<Rfc3339>,
    /// The user who stored the revision. `null` if retention has deleted the record.
    pub by: Option<String>,
    /// The position in the ledger, `index.n`. `null` if retention has deleted the record.
    pub position: Option<String>,
    /// The complete definition. You can store it again to restore it.
    pub definition: ScheduleDefinition,
}
