//! Deployments of applications as JSON.

use campanile_core::model::definition::{ScheduleName, check_segment};
use campanile_core::state::deployment::DeploymentId;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::wire::object_reader::from_json;

/// The longest id of a deployment, in bytes.
const MAX_ID: usize = 64;

/// Claims that a deployment of an application runs.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, ToSchema)]
#[non_exhaustive]
pub struct DeploymentClaim {
    /// If true, it also replaces a newer deployment that runs.
    #[schema(required = false)]
    pub force: bool,
    /// A random name of the process, with which it can give up its claim.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub process: Option<String>,
}

from_json!(DeploymentClaim { force, process });

/// The result of a claim.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct DeploymentStatus {
    /// False while a newer deployment runs. This one must not apply its schedules then.
    pub current: bool,
    /// True if no other deployment of the application runs. An apply then deletes the retired tasks that have no work.
    pub alone: bool,
    /// Changes whenever a deployment of the application ends or becomes the newest one. A process applies again if this
    /// differs from the value before its last apply. Only for a claim with a `process`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub generation: Option<u64>,
}

/// Returns the id of a deployment.
///
/// # Errors
/// Says which part is not valid.
pub fn deployment_id(namespace: &str, application: &str, id: &str) -> Result<DeploymentId, String> {
    let application = ScheduleName::new(namespace, application)
        .map_err(|bad| format!("the {} of the application {}", bad.segment, bad.why))?;
    check_segment(id).map_err(|why| format!("the id of the deployment {why}"))?;
    if id.len() > MAX_ID {
        return Err(format!("the id of the deployment is longer than {MAX_ID} characters"));
    }
    Ok(DeploymentId { application, id: id.into() })
}
