//! `/v1/ledger`: the rows of the ledger, as pages, as an archive file, or as a stream of server-sent events.
//!
//! ```text
//! id: 42.0            the position: with `Last-Event-ID`, the stream continues after it, on any node
//! event: row          or `at` (no matching row up to this position), `behind`, `expired`
//! data: {…}           a row as in `/v1/ledger`
//! ```
//! This module only formats the events. [`crate::service::ledger_stream`] produces them.

use std::convert::Infallible;
use std::time::Duration;

use axum::Extension;
use axum::body::Body;
use axum::extract::State;
use axum::http::{HeaderMap, HeaderName, HeaderValue, header};
use axum::response::Response;
use bytes::Bytes;
use campanile_api::ledger::{LedgerEvent, LedgerRow};
use campanile_api::page::Page;
use campanile_api::problem::{Code, Problem};
use campanile_api::suggest::did_you_mean;
use futures_util::stream::unfold;
use serde_json::{Value, json};
use tokio::time::Instant;

use super::App;
use super::access::principal;
use super::extract::single_header;
use super::query::{NoParams, QueryParams};
use super::response::{ApiResult, read_state};
use crate::auth::Principal;
use crate::history::event_filter::EventFilter;
use crate::history::parse_position;
use crate::service::ledger_stream::{LedgerStream, StreamEvent, StreamStart};

const LAST_EVENT_ID: HeaderName = HeaderName::from_static("last-event-id");
/// The first line of the stream: the delay before a browser reconnects, in milliseconds.
const OPENING: &str = "retry: 1000\n\n";
/// How often a stream checks the token of its user.
const CHECK_INTERVAL: Duration = Duration::from_secs(10);

/// List the rows of the ledger.
///
/// Returns the rows of the responding node, oldest first.
#[utoipa::path(
    get, path = "/v1/ledger", operation_id = "list_ledger", tag = "ledger",
    params(
        ("after" = Option<String>, Query, description = "Only rows after this position, `index.n`. The default is \
            the oldest row."),
        ("limit" = Option<u32>, Query, minimum = 1, maximum = 1000, description = "The page size. The default is 100."),
        ("page_token" = Option<String>, Query, description = "The `next_page_token` of the previous page. It replaces `after`."),
        ("type" = Option<Vec<String>>, Query, description = "Only events of these types. Repeat the parameter, or \
            separate the types with commas."),
        ("schedule" = Option<String>, Query, description = "Only events of this schedule, `namespace/name`. \
            Includes deleted schedules with the same name."),
        ("consistency" = Option<String>, Query, description = "`linearizable` (default) or `stale`."),
    ),
    responses(
        (status = 200, description = "A page of rows. With a filter, it can be short or empty and still have a next \
            page.", body = Page<LedgerRow>),
        (status = 410, description = "`watch_expired`: retention has deleted rows after this position. `detail` \
            names the oldest row. Start again without a position."),
    ),
)]
pub(crate) async fn rows(
    State(app): State<App>,
    Extension(user): Extension<Principal>,
    mut params: QueryParams,
) -> ApiResult {
    let after = params.one("after")?;
    let token = params.one("page_token")?;
    let limit = params.limit()?;
    let filter = event_filter(&mut params)?;
    let consistency = params.finish_read()?;
    let after = token.or(after).map(|text| {
        parse_position(&text)
            .ok_or_else(|| Problem::bad_request(format!("{text:?} is not a position, such as 42.0")))
    });
    let after = after.transpose()?;
    read_state(&app, consistency, move |service, machine| {
        Ok(user.redacted(service.history_store().ledger_page(machine, after, limit, filter)?))
    })
    .await
}

/// Export the ledger of this node.
///
/// Returns all rows with their checksums and running hashes. An incomplete download is detected, since the file has an
/// end marker. The hashes cover the credentials in definitions, so these cannot be hidden. With a token that may not see them, use `/v1/ledger` or `/v1/ledger/stream`.
#[utoipa::path(
    get, path = "/v1/ledger/export", operation_id = "export_ledger", tag = "ledger",
    responses(
        (status = 200, description = "An archive that `campanile verify` can read.", body = Vec<u8>,
            content_type = "application/octet-stream"),
        (status = 429, description = "`rate_limited`: too many exports are active on this node."),
    ),
)]
pub(crate) async fn export(State(app): State<App>, _: NoParams) -> ApiResult {
    let export = app.service.streams.export()?;
    let chunks = unfold(export, |mut export| async move { Some((export.next().await?, export)) });
    let mut response = Response::new(Body::from_stream(chunks));
    let headers = response.headers_mut();
    headers.insert(header::CONTENT_TYPE, HeaderValue::from_static("application/octet-stream"));
    Ok(response)
}

/// Stream the ledger.
///
/// Sends each row once and in order, as server-sent events. The stream does not end.
#[utoipa::path(
    get, path = "/v1/ledger/stream", operation_id = "stream_ledger", tag = "ledger",
    params(
        ("after" = Option<String>, Query, description = "Starts after this position, `index.n`. `now` sends only \
            new rows. The default is the oldest row."),
        ("Last-Event-ID" = Option<String>, Header, description = "The position of the last received event, to \
            continue a stream. It replaces `after`."),
        ("type" = Option<Vec<String>>, Query, description = "Only events of these types. Repeat the parameter, or \
            separate the types with commas."),
        ("schedule" = Option<String>, Query, description = "Only events of this schedule, `namespace/name`."),
    ),
    responses(
        (status = 200, description = "Events: `row` (its `data` is a row), `at` (the current position, if no row \
            matches the filter), `behind` (the approximate number of waiting rows) and `expired`. After 15 s without an \
            event, the stream sends a comment.",
            body = LedgerRow, content_type = "text/event-stream"),
        (status = 410, description = "`watch_expired`: retention has deleted rows after this position. `detail` \
            names the oldest row."),
        (status = 429, description = "`rate_limited`: too many streams are open on this node."),
    ),
)]
pub(crate) async fn stream(
    State(app): State<App>,
    Extension(user): Extension<Principal>,
    headers: HeaderMap,
    mut params: QueryParams,
) -> ApiResult {
    let after = params.one("after")?;
    let filter = event_filter(&mut params)?;
    params.reject_unknown()?;
    let parse_start = parse_start(single_header(&headers, &LAST_EVENT_ID)?.map(str::to_owned).or(after))?;
    let rows = app.service.streams.open(parse_start, filter).await?;
    let stream = UserStream { rows, app, user, headers, checked: Instant::now() };
    let body = unfold((stream, Some(OPENING)), |(stream, opening)| next_chunk(stream, opening));
    let mut response = Response::new(Body::from_stream(body));
    let headers = response.headers_mut();
    headers.insert(header::CONTENT_TYPE, HeaderValue::from_static("text/event-stream"));
    // Proxies must not buffer the rows.
    headers.insert("x-accel-buffering", HeaderValue::from_static("no"));
    Ok(response)
}

type Chunk = Result<Bytes, Infallible>;
type Next = (UserStream, Option<&'static str>);

/// An open stream, with the headers that authenticate its user.
struct UserStream {
    rows: LedgerStream,
    app: App,
    user: Principal,
    headers: HeaderMap,
    checked: Instant,
}

impl UserStream {
    /// Returns false if the token of the user was deleted or has expired.
    async fn is_allowed(&mut self) -> bool {
        if self.checked.elapsed() < CHECK_INTERVAL {
            return true;
        }
        self.checked = Instant::now();
        let user = principal(&self.app, &self.headers).await;
        !user.is_err_and(|problem| problem.code == Code::Unauthenticated)
    }
}

async fn next_chunk(mut stream: UserStream, opening: Option<&'static str>) -> Option<(Chunk, Next)> {
    let text = match opening {
        Some(opening) => opening.to_owned(),
        None if stream.is_allowed().await => to_sse(stream.rows.next().await?, &stream.user),
        None => return None,
    };
    Some((Ok(text.into()), (stream, None)))
}

fn to_sse(stream_event: StreamEvent, user: &Principal) -> String {
    match stream_event {
        StreamEvent::Rows(rows) => {
            user.redacted(rows).iter().map(|row| event(Some(&row.position), "row", &row_json(row))).collect()
        }
        StreamEvent::Progress(position) => {
            let position = position.to_string();
            event(Some(&position), "at", &json!({ "position": &position }).to_string())
        }
        StreamEvent::Lagging(rows) => event(None, "behind", &json!({ "rows": rows }).to_string()),
        StreamEvent::Expired => event(None, "expired", &json!({ "code": "watch_expired" }).to_string()),
        StreamEvent::KeepAlive => ": nothing new\n\n".to_owned(),
    }
}

fn row_json(row: &LedgerRow) -> String {
    // Serialization cannot fail: a row has only texts, numbers and lists.
    serde_json::to_string(row).unwrap_or_else(|_| Value::Null.to_string())
}

/// Formats an event. JSON on one line has no line breaks, so one `data` line is enough.
fn event(id: Option<&str>, kind: &str, data: &str) -> String {
    let id = id.map(|id| format!("id: {id}\n")).unwrap_or_default();
    format!("{id}event: {kind}\ndata: {data}\n\n")
}

fn parse_start(after: Option<String>) -> Result<StreamStart, Problem> {
    let Some(text) = after.filter(|text| !text.is_empty()) else { return Ok(StreamStart::Oldest) };
    if text == "now" {
        return Ok(StreamStart::Now);
    }
    parse_position(&text)
        .map(StreamStart::After)
        .ok_or_else(|| Problem::bad_request(format!("{text:?} is not a position, such as 42.0, or \"now\"")))
}

/// Reads the filter parameters `type` and `schedule`. The filter also removes rows that the user cannot see.
fn event_filter(params: &mut QueryParams) -> Result<EventFilter, Problem> {
    let parse_event_types = parse_event_types(&params.all("type"))?;
    Ok(EventFilter::new(parse_event_types, params.schedule()?).in_namespaces(params.visible_namespaces()))
}

fn parse_event_types(given: &[String]) -> Result<Vec<&'static str>, Problem> {
    let words = given.iter().flat_map(|list| list.split(',')).map(str::trim).filter(|word| !word.is_empty());
    let known = |word: &str| LedgerEvent::EVENT_TYPES.iter().find(|known| **known == word).copied();
    words
        .map(|word| {
            known(word).ok_or_else(|| {
                let hint = did_you_mean(word, LedgerEvent::EVENT_TYPES);
                Problem::bad_request(format!("unknown event type {word:?}: {hint}"))
            })
        })
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_stream_starts_at_a_position_at_now_or_at_the_oldest_row() {
        let of = |text: &str| parse_start(Some(text.to_owned()));
        assert_eq!(parse_start(None), Ok(StreamStart::Oldest));
        assert_eq!(of(""), Ok(StreamStart::Oldest));
        assert_eq!(of("now"), Ok(StreamStart::Now));
        assert_eq!(of("7.3"), Ok(StreamStart::After(campanile_storage::ledger::Position::new(7, 3))));
        assert!(of("later").is_err());
    }

    #[test]
    fn types_can_be_repeated_or_comma_separated_and_unknown_types_are_rejected() {
        let given = ["fired, skipped".to_owned(), "attempt_ended".to_owned()];
        assert_eq!(parse_event_types(&given), Ok(vec!["fired", "skipped", "attempt_ended"]));
        assert!(
            parse_event_types(&["fird".to_owned()]).is_err_and(|problem| problem.detail.contains("fired"))
        );
    }
}
