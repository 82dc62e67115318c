//! Authenticates and authorizes requests: the scope that each operation needs, and the namespaces that it concerns.
//! Only the health checks, ping URLs, the dashboard, the manual and the sign-in work without a user.
//!
//! Operations of the area [`Area::Filtered`] check the namespaces themselves. All others are checked here, before the
//! body of the request is read.

use std::sync::Arc;

use axum::extract::{FromRequestParts, MatchedPath, RawPathParams, Request};
use axum::http::{HeaderMap, Method};
use campanile_api::problem::{Code, Problem};
use campanile_core::model::token::{Access, Scope};
use campanile_core::primitives::format;
use campanile_core::state::recovery_window::FREEZE;
use serde_json::{Value, json};

use super::serve::{self, InProgress};
use super::{App, browser, restore_hold};
use crate::auth::Principal;
use crate::local_user::ClientSocket;

/// The headers that proxies and tunnels add.
const PROXY_HEADERS: [&str; 6] =
    ["forwarded", "via", "x-forwarded-for", "x-forwarded-host", "x-forwarded-proto", "x-real-ip"];

/// What a user needs for an operation.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Needs {
    /// No token.
    Nothing,
    /// A token with any scope.
    Token,
    Read,
    Operate,
    Write,
    Metrics,
    Admin,
    /// The scope `admin` or `backup`.
    Backup,
    WriteOrBackup,
    /// A worker scope for the queue in the path.
    WorkerOfQueue,
    /// Any worker scope. The handler checks the queue of the lease.
    AnyWorker,
}

/// The namespaces that an operation concerns.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Area {
    /// The namespace in the path.
    Namespace,
    /// The namespace that the name in the path begins with, such as `shop` of `shop.db`. Otherwise all.
    Prefix,
    /// Several namespaces. The handler shows and changes only those of the user.
    Filtered,
    /// None. Users of all namespaces can call it.
    Shared,
    /// All. Only users without a restriction to some namespaces can call it.
    Cluster,
}

/// The needs and the area of each operation.
const RULES: &[(&str, Needs, Area)] = &[
    ("GET /metrics", Needs::Metrics, Area::Filtered),
    ("GET /v1/openapi.json", Needs::Token, Area::Shared),
    ("POST /v1/session", Needs::Nothing, Area::Shared),
    ("DELETE /v1/session", Needs::Nothing, Area::Shared),
    ("GET /v1/session/provider", Needs::Nothing, Area::Shared),
    ("POST /v1/session/authorize", Needs::Nothing, Area::Shared),
    ("POST /v1/session/callback", Needs::Nothing, Area::Shared),
    ("POST /v1/session/device", Needs::Nothing, Area::Shared),
    ("POST /v1/session/device/token", Needs::Nothing, Area::Shared),
    ("POST /v1/session/refresh", Needs::Nothing, Area::Shared),
    ("POST /v1/session/revoke", Needs::Nothing, Area::Shared),
    ("GET /v1/whoami", Needs::Token, Area::Shared),
    ("GET /v1/schedules", Needs::Read, Area::Filtered),
    ("GET /v1/schedules/{namespace}/{name}", Needs::Read, Area::Namespace),
    ("PUT /v1/schedules/{namespace}/{name}", Needs::Write, Area::Namespace),
    ("PATCH /v1/schedules/{namespace}/{name}", Needs::Write, Area::Namespace),
    ("DELETE /v1/schedules/{namespace}/{name}", Needs::Write, Area::Namespace),
    ("POST /v1/schedules/{namespace}/{name}/pause", Needs::Operate, Area::Namespace),
    ("POST /v1/schedules/{namespace}/{name}/resume", Needs::Operate, Area::Namespace),
    ("POST /v1/schedules/{namespace}/{name}/dismiss", Needs::Operate, Area::Namespace),
    ("POST /v1/schedules/{namespace}/{name}/trigger", Needs::Operate, Area::Namespace),
    ("POST /v1/schedules/{namespace}/{name}/watermark", Needs::Operate, Area::Namespace),
    ("PUT /v1/schedules/{namespace}/{name}/last_success", Needs::Operate, Area::Namespace),
    ("GET /v1/schedules/{namespace}/{name}/next", Needs::Read, Area::Namespace),
    ("GET /v1/schedules/{namespace}/{name}/revisions", Needs::Read, Area::Namespace),
    ("GET /v1/schedules/{namespace}/{name}/firings", Needs::Read, Area::Namespace),
    ("GET /v1/explain/{namespace}/{name}", Needs::Read, Area::Namespace),
    ("GET /v1/schedules/{namespace}/{name}/timers", Needs::Read, Area::Namespace),
    ("POST /v1/schedules/{namespace}/{name}/timers", Needs::Operate, Area::Namespace),
    ("GET /v1/schedules/{namespace}/{name}/timers/{key}", Needs::Read, Area::Namespace),
    ("PUT /v1/schedules/{namespace}/{name}/timers/{key}", Needs::Operate, Area::Namespace),
    ("DELETE /v1/schedules/{namespace}/{name}/timers/{key}", Needs::Operate, Area::Namespace),
    ("GET /v1/explain/{namespace}/{name}/timers/{key}", Needs::Read, Area::Namespace),
    ("PUT /v1/applications/{namespace}/{name}/deployments/{id}", Needs::Write, Area::Namespace),
    ("DELETE /v1/applications/{namespace}/{name}/deployments/{id}", Needs::Write, Area::Namespace),
    // Unless it is a dry run, the handler needs the scope write.
    ("POST /v1/apply", Needs::Read, Area::Filtered),
    ("POST /v1/preview", Needs::Read, Area::Filtered),
    ("GET /v1/backfills", Needs::Read, Area::Filtered),
    ("POST /v1/backfills", Needs::Operate, Area::Filtered),
    ("GET /v1/backfills/{id}", Needs::Read, Area::Filtered),
    ("DELETE /v1/backfills/{id}", Needs::Operate, Area::Filtered),
    ("GET /v1/firings", Needs::Read, Area::Filtered),
    ("GET /v1/firings/{id}", Needs::Read, Area::Filtered),
    ("GET /v1/firings/{id}/output", Needs::Read, Area::Filtered),
    ("GET /v1/firings/{id}/rerun", Needs::Read, Area::Filtered),
    ("POST /v1/firings/{id}/rerun", Needs::Operate, Area::Filtered),
    ("POST /v1/firings/{id}/cancel", Needs::Operate, Area::Filtered),
    ("GET /v1/dead_letters", Needs::Read, Area::Filtered),
    ("DELETE /v1/dead_letters/{firing}", Needs::Operate, Area::Filtered),
    ("POST /v1/dead_letters/discard", Needs::Operate, Area::Filtered),
    ("POST /v1/dead_letters/rerun", Needs::Operate, Area::Filtered),
    ("GET /v1/outages", Needs::Read, Area::Filtered),
    ("GET /v1/outages/{id}", Needs::Read, Area::Filtered),
    ("GET /v1/timeline", Needs::Read, Area::Filtered),
    ("GET /v1/lanes", Needs::Read, Area::Filtered),
    ("GET /v1/upcoming", Needs::Read, Area::Filtered),
    ("GET /v1/timers", Needs::Read, Area::Filtered),
    ("GET /v1/overview", Needs::Read, Area::Filtered),
    ("GET /v1/stats", Needs::Read, Area::Filtered),
    ("GET /v1/stats/schedules", Needs::Read, Area::Filtered),
    ("GET /v1/missed", Needs::Read, Area::Filtered),
    ("GET /v1/ledger", Needs::Read, Area::Filtered),
    ("GET /v1/ledger/stream", Needs::Read, Area::Filtered),
    // The running hashes in it are only valid over the rows of all namespaces, with their credentials.
    ("GET /v1/ledger/export", Needs::WriteOrBackup, Area::Cluster),
    ("GET /v1/verify", Needs::Read, Area::Filtered),
    ("GET /v1/audit", Needs::Read, Area::Filtered),
    ("GET /v1/incidents", Needs::Read, Area::Filtered),
    ("GET /v1/incidents/{id}", Needs::Read, Area::Filtered),
    ("POST /v1/incidents/{id}/dismiss", Needs::Operate, Area::Filtered),
    ("POST /v1/notify/test", Needs::Operate, Area::Filtered),
    ("POST /v1/schedules/{namespace}/{name}/ping", Needs::Operate, Area::Namespace),
    ("POST /v1/schedules/{namespace}/{name}/ping_url", Needs::Operate, Area::Namespace),
    ("GET /v1/freezes", Needs::Read, Area::Filtered),
    ("PUT /v1/freezes/{name}", Needs::Operate, Area::Prefix),
    ("DELETE /v1/freezes/{name}", Needs::Operate, Area::Prefix),
    ("GET /v1/silences", Needs::Read, Area::Filtered),
    ("PUT /v1/silences/{name}", Needs::Operate, Area::Prefix),
    ("DELETE /v1/silences/{name}", Needs::Operate, Area::Prefix),
    ("GET /v1/namespaces", Needs::Read, Area::Filtered),
    ("PUT /v1/namespaces/{name}/limits", Needs::Admin, Area::Cluster),
    ("GET /v1/recipients", Needs::Read, Area::Filtered),
    ("PUT /v1/recipients", Needs::Write, Area::Cluster),
    ("DELETE /v1/recipients", Needs::Write, Area::Cluster),
    ("PUT /v1/recipients/{namespace}", Needs::Write, Area::Namespace),
    ("DELETE /v1/recipients/{namespace}", Needs::Write, Area::Namespace),
    ("GET /v1/calendars", Needs::Read, Area::Filtered),
    ("GET /v1/calendars/{name}", Needs::Read, Area::Filtered),
    ("PUT /v1/calendars/{name}", Needs::Write, Area::Prefix),
    ("DELETE /v1/calendars/{name}", Needs::Write, Area::Prefix),
    ("GET /v1/secrets", Needs::Read, Area::Filtered),
    ("GET /v1/secrets/{name}", Needs::Read, Area::Prefix),
    ("PUT /v1/secrets/{name}", Needs::Write, Area::Prefix),
    ("DELETE /v1/secrets/{name}", Needs::Write, Area::Prefix),
    ("GET /v1/queues", Needs::Read, Area::Filtered),
    ("GET /v1/queues/{name}", Needs::Read, Area::Filtered),
    ("PUT /v1/queues/{name}", Needs::Write, Area::Prefix),
    ("DELETE /v1/queues/{name}", Needs::Write, Area::Prefix),
    ("POST /v1/queues/{name}/pause", Needs::Operate, Area::Prefix),
    ("POST /v1/queues/{name}/resume", Needs::Operate, Area::Prefix),
    ("POST /v1/queues/{name}/lease", Needs::WorkerOfQueue, Area::Filtered),
    ("GET /v1/queues/{name}/sessions/{session}", Needs::WorkerOfQueue, Area::Filtered),
    ("POST /v1/queues/{name}/settle", Needs::WorkerOfQueue, Area::Filtered),
    ("DELETE /v1/queues/{name}/workers/{worker}", Needs::WorkerOfQueue, Area::Shared),
    ("POST /v1/queues/{name}/workers/{worker}/forget", Needs::Operate, Area::Filtered),
    ("POST /v1/queues/{name}/workers/{worker}/pause", Needs::Operate, Area::Filtered),
    ("POST /v1/queues/{name}/workers/{worker}/resume", Needs::Operate, Area::Filtered),
    ("GET /v1/leases/{lease}", Needs::AnyWorker, Area::Filtered),
    ("POST /v1/leases/{lease}/heartbeat", Needs::AnyWorker, Area::Filtered),
    ("POST /v1/leases/{lease}/requeue", Needs::AnyWorker, Area::Filtered),
    ("POST /v1/leases/{lease}/settle", Needs::AnyWorker, Area::Filtered),
    ("PUT /v1/leases/{lease}/output", Needs::AnyWorker, Area::Filtered),
    ("GET /v1/workers", Needs::Read, Area::Filtered),
    ("GET /v1/hosts", Needs::Read, Area::Cluster),
    ("GET /v1/cluster", Needs::Read, Area::Cluster),
    ("DELETE /v1/cluster/nodes/{id}", Needs::Admin, Area::Cluster),
    ("POST /v1/cluster/transfer", Needs::Admin, Area::Cluster),
    ("POST /v1/cluster/accept-clock", Needs::Admin, Area::Cluster),
    ("GET /v1/backup", Needs::Backup, Area::Cluster),
    ("POST /v1/restore", Needs::Admin, Area::Cluster),
    ("GET /v1/restore/gap", Needs::Read, Area::Cluster),
    ("POST /v1/restore/release", Needs::Operate, Area::Cluster),
    ("GET /v1/tokens", Needs::Admin, Area::Cluster),
    ("POST /v1/tokens", Needs::Admin, Area::Cluster),
    ("GET /v1/tokens/{name}", Needs::Admin, Area::Cluster),
    ("DELETE /v1/tokens/{name}", Needs::Admin, Area::Cluster),
    ("POST /v1/tokens/{name}/rotate", Needs::Admin, Area::Cluster),
];

impl Needs {
    /// Returns the needed scope, or `None` if there is none.
    fn scope(self, queue: &str) -> Option<Scope> {
        Some(match self {
            Self::Nothing | Self::Token => return None,
            Self::Read => Scope::Read,
            Self::Operate => Scope::Operate,
            Self::Write | Self::WriteOrBackup => Scope::Write,
            Self::Metrics => Scope::Metrics,
            Self::Admin | Self::Backup => Scope::Admin,
            Self::WorkerOfQueue => Scope::Worker(Some(queue.into())),
            Self::AnyWorker => Scope::Worker(None),
        })
    }

    /// Returns true if the access includes the needed scope. For [`Needs::AnyWorker`], each worker scope is enough.
    fn is_met(self, access: &Access, scope: &Scope) -> bool {
        let is_worker = |own: &Scope| matches!(own, Scope::Worker(_) | Scope::Admin);
        match self {
            Self::AnyWorker => access.scopes.iter().any(is_worker),
            _ => {
                access.allows(scope) || self.accepts_backup() && access.allows(&Scope::Backup(format::Needs))
            }
        }
    }

    const fn accepts_backup(self) -> bool {
        matches!(self, Self::Backup | Self::WriteOrBackup)
    }
}

/// Adds the authenticated user to a request. Returns a guard that keeps the connection busy.
pub(crate) async fn authenticate(app: &App, request: &mut Request) -> Result<Option<InProgress>, Problem> {
    if app.authenticator.is_none() && !is_from_owner(request) {
        let detail = "this node has no tokens, so it serves only the user who has started it, and root, and nothing that a proxy \
                      passes on: connect as that user, or set api.token_file on the node";
        return Err(Problem::new(Code::Unauthenticated, detail));
    }
    if is_public(request) {
        return Ok(None);
    }
    let principal = match principal(app, request.headers()).await {
        Err(problem)
            if problem.code == Code::Unauthenticated && app.trusts_owner && is_from_owner(request) =>
        {
            Principal::anonymous()
        }
        other => other?,
    };
    request.extensions_mut().insert(principal);
    serve::begin(request)
}

/// Returns true if a program of the node's own user has sent a request for itself. A proxy that this user runs has such a socket
/// too, and so has a browser that a foreign page has tricked into using another name for this machine.
fn is_from_owner(request: &Request) -> bool {
    // A call within the process has no socket.
    request.extensions().get::<Arc<ClientSocket>>().is_none_or(|socket| socket.is_own())
        && !PROXY_HEADERS.iter().any(|name| request.headers().contains_key(*name))
        && browser::check_host(request).is_ok()
}

/// Returns the user of a request with these headers.
///
/// Fails with `unauthenticated` if the node requires a token and the headers have no valid one, or with `rate_limited`
/// if the user sends too many requests.
pub(crate) async fn principal(app: &App, headers: &HeaderMap) -> Result<Principal, Problem> {
    match &app.authenticator {
        None => Ok(Principal::anonymous()),
        Some(authenticator) => {
            authenticator(headers.clone()).await.inspect(|user| app.service.record_token_use(user))
        }
    }
}

/// Passes a request through if its user has the required scope and namespace.
///
/// Otherwise it fails with `forbidden`, or with `unauthenticated` if the request needs a user and has none.
pub(crate) async fn authorize(app: &App, request: Request) -> Result<Request, Problem> {
    // Paths and methods that do not exist have no rule. The router answers them with 404 and 405.
    let Some((needs, area)) = request_rule(&request) else { return Ok(request) };
    let (mut parts, body) = request.into_parts();
    let parameters = RawPathParams::from_request_parts(&mut parts, &()).await;
    // Handlers reject a path that is not UTF-8.
    let parameter = |name: &str| {
        let mut parameters = parameters.iter().flat_map(RawPathParams::iter);
        parameters.find(|(own, _)| *own == name).map_or("", |(_, value)| value)
    };
    if needs != Needs::Nothing {
        let no_user = || Problem::new(Code::Unauthenticated, "the request has no user");
        let user = parts.extensions.get().ok_or_else(no_user)?;
        check(app, user, needs, area, parameter)?;
        if !parts.method.is_safe() || needs.accepts_backup() {
            let route = parts.extensions.get::<MatchedPath>().map_or("", MatchedPath::as_str);
            check_hold(app, user, needs, (route, parameter("name")))?;
        }
    }
    Ok(Request::from_parts(parts, body))
}

/// Fails if the hold of a restored cluster forbids a write to a route, or a copy of all data, with this name as its parameter.
fn check_hold(app: &App, user: &Principal, needs: Needs, (route, name): (&str, &str)) -> Result<(), Problem> {
    let starts_job =
        || ["/timers", "/timers/{key}", "/trigger", "/ping"].iter().any(|end| route.ends_with(end));
    match needs {
        _ if route == "/v1/restore/release" || route == "/v1/freezes/{name}" && name == FREEZE => {
            restore_hold::check_release(app, user)
        }
        // An application that declares its schedules waits for a cluster that is not ready.
        Needs::Write => restore_hold::check_change(app, user, Code::NotReady),
        Needs::Operate if starts_job() => Ok(()),
        Needs::Operate | Needs::Admin | Needs::Backup | Needs::WriteOrBackup => {
            restore_hold::check_change(app, user, Code::Forbidden)
        }
        _ => Ok(()),
    }
}

/// Fails if a user may not send a `PUT` to a route, with this name as its parameter.
pub(super) fn check_put(app: &App, user: &Principal, route: &str, name: &str) -> Result<(), Problem> {
    let (needs, area) = rule("PUT", route).expect("the route has a rule");
    check(app, user, needs, area, |_| name)
}

/// Fails if a user cannot change definitions.
pub(super) fn check_write(app: &App, user: &Principal) -> Result<(), Problem> {
    check(app, user, Needs::Write, Area::Filtered, |_| "")?;
    check_hold(app, user, Needs::Write, ("", ""))
}

/// Returns true if a request needs no token.
fn is_public(request: &Request) -> bool {
    request_rule(request).is_some_and(|(needs, _)| needs == Needs::Nothing)
}

fn request_rule(request: &Request) -> Option<(Needs, Area)> {
    let route = request.extensions().get::<MatchedPath>()?;
    // The router answers HEAD with the handler of GET.
    let method = if *request.method() == Method::HEAD { "GET" } else { request.method().as_str() };
    rule(method, route.as_str())
}

fn rule(method: &str, route: &str) -> Option<(Needs, Area)> {
    let route_of = |operation: &'static str| operation.strip_prefix(method)?.strip_prefix(' ');
    let is_this = |operation: &'static str| route_of(operation) == Some(route);
    RULES.iter().find(|(operation, ..)| is_this(operation)).map(|(_, needs, area)| (*needs, *area))
}

fn check<'a>(
    app: &App,
    user: &Principal,
    needs: Needs,
    area: Area,
    parameter: impl Fn(&str) -> &'a str,
) -> Result<(), Problem> {
    if let Some(needed) = needs.scope(parameter("name"))
        && !needs.is_met(&user.access, &needed)
    {
        let own: Vec<String> = user.access.scopes.iter().map(ToString::to_string).collect();
        let (name, own) = (&user.name, own.join(", "));
        let or = if needs.accepts_backup() { " or backup" } else { "" };
        let detail = format!("{name} needs the scope {needed}{or} for this request, and has {own}");
        return Err(Problem::new(Code::Forbidden, detail));
    }
    match area {
        Area::Namespace => user.check_namespace(parameter("namespace")),
        Area::Prefix => user.check_prefix(&app.service.cluster_handle().state(), parameter("name")),
        Area::Cluster => user.check_all_namespaces("this request"),
        Area::Filtered | Area::Shared => Ok(()),
    }
}

/// Adds the needed scope to an operation of the OpenAPI document.
pub(crate) fn describe(method: &str, route: &str, operation: &mut Value) {
    let Some((needs, area)) = rule(&method.to_ascii_uppercase(), route) else { return };
    let sentence = match needs.scope("{name}") {
        None if needs == Needs::Nothing => {
            operation["security"] = json!([]);
            "Needs no token.".to_owned()
        }
        None => "Needs a token with any scope.".to_owned(),
        Some(scope) => {
            operation["x-scope"] = json!(scope.to_string());
            let or = if needs.accepts_backup() { " or `backup`" } else { "" };
            let all = match area {
                Area::Cluster => " for all namespaces",
                Area::Prefix => {
                    " for all namespaces, or for the one that the name begins with (`shop` of `shop.db`)"
                }
                Area::Namespace | Area::Filtered | Area::Shared => "",
            };
            format!("Needs the scope `{scope}`{or}{all}.")
        }
    };
    let description = match operation["description"].as_str() {
        Some(text) => format!("{}\n\n{sentence}", text.trim_end()),
        None => sentence,
    };
    operation["description"] = json!(description);
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn every_operation_has_one_rule() {
        let document = crate::http::openapi_document();
        let mut operations = BTreeSet::from(["GET /metrics".to_owned(), "GET /v1/openapi.json".to_owned()]);
        for (path, item) in document["paths"].as_object().into_iter().flatten() {
            let methods = item.as_object().into_iter().flat_map(|item| item.keys());
            operations.extend(methods.map(|method| format!("{} {path}", method.to_ascii_uppercase())));
        }
        let rules: BTreeSet<String> = RULES.iter().map(|(operation, ..)| (*operation).to_owned()).collect();
        assert_eq!(rules, operations);
        assert_eq!(rules.len(), RULES.len());
    }

    #[test]
    fn an_operation_with_a_namespace_in_its_path_is_checked_here() {
        for (operation, _, area) in RULES {
            assert_eq!(operation.contains("{namespace}"), *area == Area::Namespace, "{operation}");
        }
    }
}
