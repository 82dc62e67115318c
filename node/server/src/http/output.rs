//! The output of attempts: workers upload it in parts, and clients read it while the job runs.

use std::time::Duration;

use axum::Extension;
use axum::body::{Body, Bytes};
use axum::extract::{Path, State};
use axum::http::{HeaderName, HeaderValue, header};
use axum::response::Response;
use campanile_api::output::{MAX_UPLOAD, OutputProgress};
use campanile_api::problem::{Code, Problem};
use campanile_core::primitives::time::Span;

use super::App;
use super::firings::parse_firing_id;
use super::leases::parse_lease_id;
use super::query::QueryParams;
use super::response::{ApiResult, ok};
use crate::auth::Principal;
use crate::service::output::{AttemptOutput, OutputQuery};

/// Maximum offset. JSON readers keep numbers up to it exactly.
const MAX_OFFSET: usize = 1 << 53;
/// Maximum time that a request waits for new output.
const MAX_WAIT: Span = Span::from_secs(60);

const ATTEMPT: HeaderName = HeaderName::from_static("campanile-output-attempt");
const OFFSET: HeaderName = HeaderName::from_static("campanile-output-offset");
const NEXT: HeaderName = HeaderName::from_static("campanile-output-next");
const TOTAL: HeaderName = HeaderName::from_static("campanile-output-total");
const COMPLETE: HeaderName = HeaderName::from_static("campanile-output-complete");
const NOTE: HeaderName = HeaderName::from_static("campanile-output-note");

/// Upload output of an attempt.
///
/// The node that receives it stores it; any node can read it. The first and the last 64 KiB are kept. If a
/// part is repeated, nothing changes. After the end of its lease, a worker can still upload until it reports
/// the result.
#[utoipa::path(
    put, path = "/v1/leases/{lease}/output", operation_id = "write_output", tag = "leases",
    params(
        ("lease" = String, Path, description = "The id of the lease."),
        ("offset" = u64, Query, description = "The number of bytes before this part."),
        ("skip" = Option<bool>, Query, description = "`true`: store the part even if the node does not have all bytes \
            before it. They are left out."),
        ("Idempotency-Key" = Option<String>, Header, description = "Accepted, but not needed: parts can be repeated."),
    ),
    request_body(
        content((Vec<u8> = "application/octet-stream"), (Vec<u8> = "text/plain")),
        description = "The bytes, at most 256 KiB.",
    ),
    responses((status = 200, description = "Where to continue. If `next` is lower than `offset`, nothing was stored: \
        send the bytes from there again.", body = OutputProgress)),
)]
pub(crate) async fn write(
    State(app): State<App>,
    Extension(principal): Extension<Principal>,
    Path(lease): Path<String>,
    mut params: QueryParams,
    body: Bytes,
) -> ApiResult {
    let lease = parse_lease_id(&lease)?;
    principal.check_lease(&app, lease).await?;
    let (offset, skip) = (params.number("offset", 0, MAX_OFFSET)?, params.flag("skip")?);
    params.reject_unknown()?;
    let missing = || Problem::bad_request("the query parameter \"offset\" is missing: it is 0 at first");
    let offset = offset.ok_or_else(missing)?;
    if body.len() > MAX_UPLOAD {
        let detail = format!("a part can have at most {MAX_UPLOAD} bytes: send several");
        return Err(Problem::new(Code::PayloadTooLarge, detail).into());
    }
    ok(&app.service.outputs.write(lease, offset as u64, body, skip).await?)
}

/// Get the output of a firing.
///
/// Returns the output of a job or the response of a webhook: the first and the last 64 KiB, with a line that
/// says how much was left out. The header `Campanile-Output-Next` is the offset after the last byte, `-Total`
/// the length of the whole output, `-Attempt` the number of the attempt, and `-Complete` is `true` if it has
/// ended. `-Note` says why only the last lines are available.
///
/// With `from`, returns only consecutive bytes, and `Campanile-Output-Offset` is the offset of the first one.
/// Repeat the request with `from` set to `Campanile-Output-Next` to follow a running job.
#[utoipa::path(
    get, path = "/v1/firings/{id}/output", operation_id = "read_output", tag = "firings",
    params(
        ("id" = String, Path, description = "The id of the firing: `frg_` and 32 characters."),
        ("attempt" = Option<u32>, Query, minimum = 1, description = "The number of the attempt. The default is \
            the last one."),
        ("from" = Option<u64>, Query, description = "Start at this offset, or at the first kept byte after it."),
        ("wait" = Option<String>, Query, description = "Only with `from`: how long to wait for new output, at \
            most `60s`."),
    ),
    responses((status = 200, description = "The output, as it was written.", body = String, content_type = "text/plain")),
)]
pub(crate) async fn read(
    State(app): State<App>,
    Extension(principal): Extension<Principal>,
    Path(id): Path<String>,
    mut params: QueryParams,
) -> ApiResult {
    let firing = parse_firing_id(&id)?;
    let attempt = params.number("attempt", 1, u32::MAX as usize)?.map(|number| number as u32);
    let from = params.number("from", 0, MAX_OFFSET)?.map(|from| from as u64);
    let wait = params.span("wait", MAX_WAIT)?;
    params.reject_unknown()?;
    if wait.is_some() && from.is_none() {
        return Err(Problem::bad_request("the query parameter \"wait\" needs \"from\"").into());
    }
    let wait = Duration::from_millis(wait.unwrap_or(Span::ZERO).as_millis());
    principal.check_firing(&app, firing).await?;
    let query = OutputQuery { firing, attempt, from: from.unwrap_or(0), wait };
    Ok(response(app.service.outputs.read(query).await?, from))
}

fn response(found: AttemptOutput, from: Option<u64>) -> Response {
    let AttemptOutput { attempt, output, is_complete, note } = found;
    let total = output.total;
    let (offset, next, bytes) = match from {
        None => (0, total, output.text()),
        Some(from) => match output.parts.into_iter().next() {
            Some(part) => (part.offset, part.end(), part.bytes),
            None => (from, from, Vec::new()),
        },
    };
    let mut response = Response::new(Body::from(bytes));
    let headers = response.headers_mut();
    headers.insert(header::CONTENT_TYPE, HeaderValue::from_static("text/plain; charset=utf-8"));
    headers.insert(ATTEMPT, attempt.into());
    headers.insert(OFFSET, offset.into());
    headers.insert(NEXT, next.into());
    headers.insert(TOTAL, total.into());
    // More can follow a part, even if the attempt has ended.
    let is_complete = is_complete && next >= total;
    headers.insert(COMPLETE, HeaderValue::from_static(if is_complete { "true" } else { "false" }));
    headers.extend(note.and_then(|note| HeaderValue::try_from(note).ok()).map(|note| (NOTE, note)));
    response
}
