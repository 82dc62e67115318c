//! `/v1/apply`: creates, updates and deletes a set of schedules. `/v1/applications`: tracks which deployment of an
//! application is the newest.

use std::sync::Arc;

use axum::Extension;
use axum::body::{Body, Bytes, to_bytes};
use axum::extract::rejection::PathRejection;
use axum::extract::{Path, State};
use axum::http::{HeaderMap, StatusCode};
use axum::response::IntoResponse;
use campanile_api::apply::{ApplyParams, ApplyRequest, ApplyResponse, PartialApply, read_apply};
use campanile_api::deployment::{DeploymentClaim, DeploymentStatus, deployment_id};
use campanile_api::diff::Credentials;
use campanile_api::object_reader::read;
use campanile_api::problem::Problem;
use campanile_api::resource::{Kind, ResourceId};
use campanile_api::schedule::Warning;
use campanile_core::machine::Machine;
use campanile_core::model::definition::ScheduleName;
use campanile_core::model::token::{Access, Scope};
use campanile_core::primitives::time::Span;
use campanile_core::state::deployment::DeploymentId;

use super::body::{SET_LIMIT, read_json};
use super::extract::preference;
use super::query::{NoParams, QueryParams};
use super::response::{ApiResult, ok};
use super::{App, access};
use crate::auth::Principal;
use crate::service::Consistency;
use crate::service::apply::Footprint;
use crate::service::write::Caller;

/// Apply a set of schedules.
///
/// Creates or updates all schedules of the set. With `prune_label`, it also deletes the schedules that are not in the set
/// and have no timers, and the resources that the set no longer declares. A task also stays while it has other work or callers,
/// and while another deployment runs. Either all these changes succeed or none, also if a node fails meanwhile. Applies of the
/// same objects run one after the other. The body has at most 64 MiB.
///
/// The `resources` are stored before the schedules, once the whole set is valid. Each that changes or is pruned needs the
/// permission of its own request. All but a dry run needs the scope `write`. Without that scope, a dry run shows what that scope
/// would do in the same namespaces, and credentials are neither shown nor compared.
#[utoipa::path(
    post, path = "/v1/apply", operation_id = "apply", tag = "schedules",
    params(
        ("deployment" = Option<String>, Query, description = "`namespace/application/id`, if an application declares the \
            set. It is refused with `version_conflict` while a newer deployment runs, and with `conflict` if a schedule has \
            another value in the prune label. One-offs in the past are stored as finished. It prunes only the schedules \
            that this application has declared, and not those of its other environments. While another deployment runs, a deployment whose claims all have a `process` \
            deletes and pauses nothing."),
        ("only" = Option<String>, Query, description = "`missing_tasks` creates the tasks of the set that do not exist, and \
            changes nothing else. `stopped` creates all missing schedules, replaces those that another definition has paused, \
            and warns of all differences. Any deployment can do either."),
        ("Prefer" = Option<String>, Header, description = "`environment=NAMESPACE` states the namespace that the application \
            is configured with. A deployment then prunes no schedule that another environment may have declared. One that is no valid \
            namespace is ignored with a warning, or refused if the header also has `handling=strict`."),
    ),
    request_body = ApplyRequest,
    responses((status = 200, description = "The result for each schedule.", body = ApplyResponse)),
)]
pub(crate) async fn apply(
    State(app): State<App>,
    Extension(principal): Extension<Principal>,
    Extension(caller): Extension<Caller>,
    mut params: QueryParams,
    headers: HeaderMap,
    body: Body,
) -> ApiResult {
    let deployment = params.one("deployment")?.map(|text| read_deployment(&text)).transpose()?;
    let (environment, ignored) = read_environment(&headers)?;
    let only = params.enum_value("only", &["missing_tasks", "stopped"])?.map(|word| match word {
        "stopped" => PartialApply::Stopped,
        _ => PartialApply::MissingTasks,
    });
    params.reject_unknown()?;
    deployment.iter().try_for_each(|known| principal.check_namespace(known.application.namespace()))?;
    // The size was checked when the body arrived. The extractor for `Bytes` would reject more than 2 MiB.
    let body = to_bytes(body, SET_LIMIT).await.map_err(|_| Problem::bad_request("the body is incomplete"))?;
    let namespaces = principal.namespaces();
    let may_write = access::check_write(&app, &principal);
    let credentials = if may_write.is_ok() { Credentials::Shown } else { Credentials::Hidden };
    let set = app.service.run_blocking_for_write(move |service| {
        let read = read_apply(&body, service.now());
        // The answer to an invalid set of a reader must be its errors, so only a valid one tells whether it is a dry run.
        let set = ApplyParams { deployment, environment, only, credentials, ..read? };
        if !set.dry_run {
            may_write?;
        }
        Ok((Footprint::of(&service.cluster_handle().state(), &set), set))
    });
    let (footprint, mut set) = set.await?;
    set.schedules.iter().try_for_each(|(name, _)| principal.check_namespace(name.namespace()))?;
    let (_guard, machine) = match set.dry_run {
        true => (None, app.service.replica.read(Consistency::Linearizable).await?),
        false => {
            (Some(app.service.lock_set(&caller, footprint).await?), app.service.cluster_handle().state())
        }
    };
    set.resources.iter().try_for_each(|resource| check_read(&principal, &machine, &resource.id))?;
    let user = namespaces.clone();
    let prepared = app.service.run_blocking_for_write(move |service| {
        let warnings = service.prepare_set(&machine, &mut set, &user);
        Ok((service.plan_resources(&machine, &set, &user)?, set, warnings))
    });
    let (mut resources, set, warnings) = prepared.await?;
    let writer = as_writer(principal);
    let changed = resources.changed(&set).map(|resource| (&resource.id, "change"));
    for (id, action) in changed.chain(resources.pruned.iter().map(|id| (id, "be pruned"))) {
        check_change(&app, &writer, id).map_err(|problem| Problem {
            detail: format!("{id} would {action}: {}", problem.detail),
            ..problem
        })?;
    }
    // A team can repeat a shared calendar in its files. That must not make it the one who has to delete it.
    resources.added.retain(|id| check_change(&app, &writer, id).is_ok());
    let mut applied = match set.dry_run {
        true => app.service.dry_run_apply(set, resources, namespaces).await?,
        false => app.service.apply(&caller, set, resources, namespaces).await?,
    };
    applied.warnings.extend(warnings.into_iter().chain(ignored));
    ok(&applied)
}

/// Fails if a user may not read a resource. Even the answer that it is unchanged would tell what it is.
fn check_read(user: &Principal, machine: &Machine, id: &ResourceId) -> Result<(), Problem> {
    match (id.kind, id.name.as_deref()) {
        (Kind::Calendar, _) => Ok(()),
        (Kind::Queue, Some(name))
            if machine.queue(name).is_none() || user.namespaces().sees_queue(machine, name) =>
        {
            Ok(())
        }
        (Kind::Quota | Kind::Notify, Some(namespace)) => user.check_namespace(namespace),
        _ => user.check_all_namespaces(&id.to_string()),
    }
}

/// Returns the user who would apply a set that this one previews, so that a review fails if the merge would.
fn as_writer(user: Principal) -> Principal {
    if user.access.allows(&Scope::Write) {
        return user;
    }
    let access = Access { scopes: vec![Scope::Write], namespaces: user.access.namespaces.clone() };
    Principal::new("the token that applies the set".into(), Arc::new(access))
}

/// Fails if a user may not change or delete a resource with its own request.
fn check_change(app: &App, user: &Principal, id: &ResourceId) -> Result<(), Problem> {
    let route = match (id.kind, &id.name) {
        (Kind::Calendar, _) => "/v1/calendars/{name}",
        (Kind::Queue, _) => "/v1/queues/{name}",
        (Kind::Quota, _) => "/v1/namespaces/{name}/limits",
        (Kind::Notify, Some(_)) => "/v1/recipients/{namespace}",
        (Kind::Notify, None) => "/v1/recipients",
    };
    access::check_put(app, user, route, id.name.as_deref().unwrap_or_default())
}

/// Returns the stated environment, or the warning that it is no namespace. That is an error only on request, because released
/// SDKs state any namespace if all their jobs have full names.
fn read_environment(headers: &HeaderMap) -> Result<(Option<Box<str>>, Option<Warning>), Problem> {
    let Some(stated) = preference(headers, "environment") else { return Ok((None, None)) };
    let Err(bad) = ScheduleName::new(stated, "x") else { return Ok((Some(stated.into()), None)) };
    let message = format!(
        "the environment in the header Prefer {}; configure the application with a valid namespace",
        bad.why
    );
    match preference(headers, "handling") {
        Some("strict") => Err(Problem::bad_request(message)),
        _ => Ok((None, Some(Warning { code: "unknown_owner".into(), pointer: String::new(), message }))),
    }
}

/// Claim that a deployment of an application runs.
///
/// Each replica does so when it starts, and then regularly. An id that the cluster does not know is the newest. An older one
/// is not current until the newer ones have given up their claims, or these have expired. So a restarted old replica
/// changes nothing, and a rollback takes effect.
#[utoipa::path(
    put, path = "/v1/applications/{namespace}/{name}/deployments/{id}", operation_id = "claim_deployment", tag = "schedules",
    params(
        ("namespace" = String, Path), ("name" = String, Path, description = "The name of the application."),
        ("id" = String, Path, description = "Up to 64 letters and digits, such as a hash of the declared schedules."),
        ("Prefer" = Option<String>, Header, description = "`ttl=20` lets the claim of a process expire after that many \
            seconds, from 10 to 120. The default is 120."),
    ),
    request_body(content = DeploymentClaim, description = "All fields are optional."),
    responses((status = 200, description = "Whether the deployment can apply its schedules.", body = DeploymentStatus)),
)]
pub(crate) async fn claim(
    State(app): State<App>,
    Extension(caller): Extension<Caller>,
    path: Result<Path<(String, String, String)>, PathRejection>,
    _: NoParams,
    headers: HeaderMap,
    body: Bytes,
) -> ApiResult {
    let deployment = parse_deployment_path(path)?;
    let claim: DeploymentClaim = read_json(&app, body, read).await?;
    let seconds = preference(&headers, "ttl").and_then(|text| text.parse::<u64>().ok());
    let ttl = seconds.map(|seconds| Span::from_secs(seconds.clamp(10, 120)));
    ok(&app.service.claim_deployment(&caller, deployment, &claim, ttl).await?)
}

/// Give up the claim of a process.
///
/// A replica does so when it has stopped. After the last one, a rollback need not wait.
#[utoipa::path(
    delete, path = "/v1/applications/{namespace}/{name}/deployments/{id}", operation_id = "end_claim", tag = "schedules",
    params(
        ("namespace" = String, Path), ("name" = String, Path, description = "The name of the application."),
        ("id" = String, Path, description = "The id of the deployment."),
        ("process" = String, Query, description = "The name of the process, as in its claims."),
    ),
    responses((status = 204, description = "The process has no claim.")),
)]
pub(crate) async fn end_claim(
    State(app): State<App>,
    Extension(caller): Extension<Caller>,
    path: Result<Path<(String, String, String)>, PathRejection>,
    mut params: QueryParams,
) -> ApiResult {
    let process = params.one("process")?;
    params.reject_unknown()?;
    let process =
        process.ok_or_else(|| Problem::bad_request("the query parameter \"process\" is missing"))?;
    app.service.end_claim(&caller, parse_deployment_path(path)?, &process).await?;
    Ok(StatusCode::NO_CONTENT.into_response())
}

fn parse_deployment_path(
    path: Result<Path<(String, String, String)>, PathRejection>,
) -> Result<DeploymentId, Problem> {
    let Path((namespace, name, id)) =
        path.map_err(|error| Problem::bad_request(format!("the path cannot be read: {error}")))?;
    deployment_id(&namespace, &name, &id).map_err(Problem::bad_request)
}

fn read_deployment(text: &str) -> Result<DeploymentId, Problem> {
    let read = match text.split('/').collect::<Vec<_>>()[..] {
        [namespace, application, id] => deployment_id(namespace, application, id),
        _ => Err("it does not have three parts".to_owned()),
    };
    read.map_err(|why| {
        Problem::bad_request(format!(
            "the query parameter \"deployment\" must be namespace/application/id: {why}"
        ))
    })
}
