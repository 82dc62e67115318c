//! The command that the SDKs send when an application is deployed: the claim that a deployment runs.

use serde::{Deserialize, Serialize};

use super::ApplyContext;
use crate::model::idempotency::RequestMeta;
use crate::model::reply::Reply;
use crate::primitives::format::{Needs, ReplayGate, Since};
use crate::primitives::time::Span;
use crate::state::deployment::DeploymentId;

/// Makes a deployment the current one of its application, unless a newer one runs.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClaimDeployment {
    pub deployment: DeploymentId,
    /// Whether it also replaces a newer one that runs.
    pub force: bool,
    /// The hash of the name of the process. Without one, the claim cannot be given up.
    pub process: Since<6, Option<u64>>,
    /// Whether the process gives up its claim.
    pub has_stopped: Since<6, bool>,
    /// How long the claim of the process lasts, instead of [`CLAIM_LASTS`](crate::state::deployment::CLAIM_LASTS).
    pub ttl: Since<8, Option<Span>>,
    pub request: RequestMeta,
    pub needs: Needs<5>,
}

pub(super) fn claim(cx: &mut ApplyContext<'_>, command: &ClaimDeployment) -> Reply {
    let (deployment, runs, now) = (&command.deployment, !command.has_stopped.0, cx.commit.at);
    let before = cx.state.deployments.clone();
    cx.state.deployments.excuse_outage(deployment, command.process.0, now);
    let is_current = runs && (command.force || !cx.state.is_superseded(deployment, now));
    if is_current {
        let (quota, kept) = (cx.quota(|sizes| sizes.applications), cx.capacities().deployments);
        if cx.has(ReplayGate::ProcessClaims) {
            cx.state.deployments.begin_processes(&deployment.application);
        }
        cx.state.deployments.claim(deployment, now, quota, kept);
    }
    if cx.has(ReplayGate::ProcessClaims) {
        let led_since = cx.state.current_leader.since;
        cx.state.deployments.set_process(
            deployment,
            (command.process.0, runs),
            command.ttl.0,
            led_since,
            now,
        );
    }
    if cx.has(ReplayGate::DeploymentGenerations) {
        cx.state.deployments.update_generation(&deployment.application, &before, cx.commit.index);
    }
    Reply::Changed(is_current)
}
