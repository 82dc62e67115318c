//! `/livez`, `/readyz` and `/metrics`.

use axum::Extension;
use axum::extract::State;
use axum::http::{HeaderMap, Uri, header};
use axum::response::{IntoResponse, Response};
use campanile_api::problem::{Code, Problem};

use super::extract::accept_weight;
use super::response::{ApiResult, problem_response};
use super::{App, ReadyFor};
use crate::auth::Principal;
use crate::metrics::{Format, visible_to};

/// Returns 200 while the process responds.
pub(crate) async fn livez() -> &'static str {
    "ok\n"
}

/// Returns 200 if the node is ready. Otherwise, returns 503 with all reasons. Load balancers ask with `?for=clients`.
pub(crate) async fn readyz(State(app): State<App>, uri: Uri) -> Response {
    let reasons = (app.not_ready)(if uri.query() == Some("for=clients") {
        ReadyFor::Clients
    } else {
        ReadyFor::Everything
    });
    if reasons.is_empty() {
        return "ok\n".into_response();
    }
    problem_response(&Problem::new(Code::NotReady, reasons.join("; ")))
}

/// Returns the metrics of this node. The format is OpenMetrics if the client prefers it, as Prometheus does, else the
/// classic Prometheus format. A user with access to some namespaces gets only their series.
pub(crate) async fn metrics(
    State(app): State<App>,
    Extension(principal): Extension<Principal>,
    headers: HeaderMap,
) -> ApiResult {
    let prefers_open =
        accept_weight(&headers, "application/openmetrics-text") > accept_weight(&headers, "text/plain");
    let format = if prefers_open { Format::OpenMetrics } else { Format::Classic };
    let text = visible_to((app.metrics)(format).await?, &principal.access);
    Ok(([(header::CONTENT_TYPE, format.content_type())], text).into_response())
}
