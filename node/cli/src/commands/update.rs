//! Changes some fields of a resource: reads it, and writes it on the condition that nobody else has done so in between.

use std::time::Duration;

use campanile_api::problem::Code;
use campanile_client::Precondition;
use serde_json::Value;

use crate::connection::response::has_code;
use crate::terminal::error::CliError;

/// How often a change starts again. A writer fails only if another one succeeds, so this many can work at once.
const MAX_ATTEMPTS: u32 = 30;
/// The pause after a conflict grows by this each time.
const BACKOFF: Duration = Duration::from_millis(10);

/// Returns the condition that a resource still has this entity tag. Without one, it must not exist.
pub(super) fn unchanged(etag: Option<&str>) -> Precondition {
    etag.map_or(Precondition::Absent, |etag| Precondition::Unchanged(etag.to_owned()))
}

/// Returns the entity tag of an item of a list, which is null if it does not exist.
pub(super) fn etag_of(item: &Value) -> Option<&str> {
    item["etag"].as_str()
}

/// Runs a read and its conditional write, and again if the resource was changed in between.
pub(super) async fn retry_on_conflict<T>(
    mut change: impl AsyncFnMut() -> Result<T, CliError>,
) -> Result<T, CliError> {
    for attempt in 1..MAX_ATTEMPTS {
        match change().await {
            Err(CliError::Api(error))
                if has_code(&error, Code::VersionConflict) || has_code(&error, Code::AlreadyExists) =>
            {
                tokio::time::sleep(BACKOFF * attempt).await;
            }
            result => return result,
        }
    }
    change().await
}
