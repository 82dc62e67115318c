//! Commands that the SDKs send when an application is deployed: claiming that a deployment runs, and renaming a task.
//!
//! A renamed task keeps its uid, and with it its timers, firings, dead letters and history.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::{ApplyContext, bulk, schedule};
use crate::model::definition::ScheduleName;
use crate::model::idempotency::RequestMeta;
use crate::model::reply::{Rejection, Reply};
use crate::model::task::with_handler;
use crate::primitives::format::{Gate, Needs, Since};
use crate::primitives::time::Span;
use crate::query;
use crate::state::deployment::DeploymentId;
use crate::state::staged_sets::StagedSchedule;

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

/// Changes the name and the handler of a task. The old name still selects its timers and its firings.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RenameTask {
    /// The present name.
    pub from: ScheduleName,
    /// The new name, in the same namespace. No schedule may have it.
    pub to: ScheduleName,
    pub request: RequestMeta,
    pub needs: Needs<6>,
}

pub(super) fn claim(cx: &mut ApplyContext<'_>, command: &ClaimDeployment) -> Reply {
    let (deployment, runs, now) = (&command.deployment, !command.has_stopped.0, cx.commit.at);
    let before = cx.state.deployments.clone();
    cx.state.deployments.excuse_outage(deployment, command.process.0, now);
    let is_current = runs && (command.force || !cx.state.is_superseded(deployment, now));
    if is_current {
        let (quota, kept) = (cx.quota(|sizes| sizes.applications), cx.capacities().deployments);
        if cx.has(Gate::ProcessClaims) {
            cx.state.deployments.begin_processes(&deployment.application);
        }
        cx.state.deployments.claim(deployment, now, quota, kept);
    }
    if cx.has(Gate::ProcessClaims) {
        let led_since = cx.state.current_leader.since;
        cx.state.deployments.set_process(
            deployment,
            (command.process.0, runs),
            command.ttl.0,
            led_since,
            now,
        );
    }
    if cx.has(Gate::DeploymentGenerations) {
        cx.state.deployments.update_generation(&deployment.application, &before, cx.commit.index);
    }
    Reply::Changed(is_current)
}

pub(super) fn rename_task(cx: &mut ApplyContext<'_>, command: &RenameTask) -> Result<Reply, Rejection> {
    let RenameTask { from, to, request, .. } = command;
    let task = cx.state.named(from).cloned().ok_or(Rejection::NotFound)?;
    if cx.state.named(to).is_some() {
        return Err(Rejection::AlreadyExists);
    }
    let obstacle = if !task.is_task() || from.namespace() != to.namespace() {
        Some("only a task can be renamed, and only within its namespace")
    } else if [from, to].into_iter().any(|name| cx.state.joins.dependents(name).next().is_some()) {
        Some("a schedule runs after one of the two names; change its `after` first")
    } else {
        query::running_backfill(cx.state, task.uid).map(|_| "a backfill of it runs; cancel that first")
    };
    if let Some(why) = obstacle {
        return Err(Rejection::Invalid(format!("{from} cannot become {to}: {why}").into()));
    }
    let before = cx.state.clone();
    cx.state.rename(task.uid, to);
    let definition = Arc::new(with_handler(&task.definition, to.name()));
    let renamed = StagedSchedule { name: to.clone(), definition, next_at: None, paused_times: Since(None) };
    let put = bulk::resolve_put(cx, &renamed, cx.state.rules_at(), request);
    put.and_then(|put| schedule::put(cx, &put)).inspect_err(|_| *cx.state = before)
}
