//! `/v1/verify`: checks the ledger of the responding node.

use std::convert::Infallible;
use std::time::Duration;

use axum::body::Body;
use axum::extract::State;
use axum::http::{HeaderMap, HeaderValue, header};
use axum::response::Response;
use bytes::Bytes;
use campanile_api::problem::Problem;
use campanile_api::verify::{MAX_WAIT, Progress, VerifyReport};
use campanile_archive::verify::{ParseHeadError, TrustedHead, VerifyRequest};
use campanile_core::verify::Scope;
use futures_util::stream::unfold;
use serde::Serialize;

use super::App;
use super::extract::accept_weight;
use super::query::QueryParams;
use super::response::{ApiResult, ok};
use crate::service::verify::{DEFAULT_WAIT, Verification, VerifyEvent};

const EVENTS: &str = "text/event-stream";

/// Verify the ledger of this node.
///
/// Computes all scheduled times from the definitions in the ledger and compares them with the decisions. Also checks
/// the hash chain.
#[utoipa::path(
    get, path = "/v1/verify", operation_id = "verify", tag = "ledger",
    params(
        ("namespace" = Option<String>, Query, description = "Only schedules in this namespace."),
        ("after" = Option<String>, Query, description = "Only scheduled times after this time."),
        ("until" = Option<String>, Query, description = "Only scheduled times up to this time. The default and the \
            maximum is the time of the request."),
        ("wait" = Option<String>, Query, description = "The maximum time to wait for decisions that are due. The \
            default is `1s`, the maximum `2m`."),
        ("head" = Option<Vec<String>>, Query, description = "An earlier end of the ledger, `index.n:hash`, from the \
            field `ledger` of `/v1/cluster`. The verification fails if the ledger does not contain it. Repeat the \
            parameter, or separate several heads with commas."),
        ("Accept" = Option<String>, Header, description = "`text/event-stream` returns events: `progress` (`{rows, \
            of}`), then `verdict` or `problem`."),
    ),
    responses(
        (status = 200, description = "The result, also if the ledger has errors.", body = VerifyReport),
        (status = 429, description = "`rate_limited`: another verification is active on this node."),
    ),
)]
pub(crate) async fn verify(State(app): State<App>, headers: HeaderMap, mut params: QueryParams) -> ApiResult {
    let scope = Scope {
        namespaces: params.namespaces()?.names().to_vec(),
        after: params.instant("after")?,
        until: params.instant("until")?,
        ..Scope::default()
    };
    let heads = heads(&params.all("head"))?;
    let wait =
        params.span("wait", MAX_WAIT)?.map_or(DEFAULT_WAIT, |wait| Duration::from_millis(wait.as_millis()));
    params.reject_unknown()?;
    let verification = app.service.verify(VerifyRequest { scope, heads }, wait).await?;
    if accept_weight(&headers, EVENTS) > 0.0 {
        return Ok(events(verification));
    }
    ok(&verification.verdict().await?)
}

fn heads(given: &[String]) -> Result<Vec<TrustedHead>, Problem> {
    let refused = |text: &str, why: ParseHeadError| {
        Problem::bad_request(format!("{text:?} is not a ledger head: {why}"))
    };
    let texts = given.iter().flat_map(|list| list.split(',')).map(str::trim).filter(|text| !text.is_empty());
    texts.map(|text| text.parse().map_err(|why| refused(text, why))).collect()
}

/// Returns the verification as events. The next event is created after the client has received the previous one, so a
/// slow client misses only progress.
fn events(verification: Verification) -> Response {
    let body = unfold(Some(verification), |running| async {
        let mut running = running?;
        let (text, last) = match running.next().await {
            VerifyEvent::Progress(progress) => {
                let data = Progress { rows: progress.done, of: progress.total };
                (event("progress", &data), false)
            }
            VerifyEvent::Verdict(verdict) => (event("verdict", &*verdict), true),
            VerifyEvent::Problem(problem) => (event("problem", &*problem), true),
        };
        Some((Ok::<_, Infallible>(text), (!last).then_some(running)))
    });
    let mut response = Response::new(Body::from_stream(body));
    let headers = response.headers_mut();
    headers.insert(header::CONTENT_TYPE, HeaderValue::from_static(EVENTS));
    response
}

fn event(name: &str, data: &impl Serialize) -> Bytes {
    // Serialization cannot fail, and JSON on one line has no line breaks.
    let data = serde_json::to_string(data).unwrap_or_default();
    format!("event: {name}\ndata: {data}\n\n").into()
}
