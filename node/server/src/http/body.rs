//! Reads request bodies with limits for their size and duration.

use std::time::Duration;

use axum::body::Body;
use bytes::{Bytes, BytesMut};
use campanile_api::payload::JsonBody as Json;
use campanile_api::problem::{Code, Problem};
use futures_util::StreamExt;
use futures_util::stream::{BoxStream, unfold};
use tokio::sync::OwnedSemaphorePermit;
use tokio::time::error::Elapsed;
use tokio::time::timeout;

use super::{App, BODY_LIMIT};
use crate::service::Service;

/// Longer bodies are parsed on a blocking thread, since this can take milliseconds.
const SHORT_BODY: usize = 1024;

/// Parses the JSON body of a write.
pub(crate) async fn read_json<T: Send + 'static>(
    app: &App,
    body: Bytes,
    read: impl FnOnce(&Json) -> Result<T, Problem> + Send + 'static,
) -> Result<T, Problem> {
    parse_short_or_blocking(app, body, move |body| read(&Json::parse(body)?)).await
}

/// Parses the body of a write, on a blocking thread unless it is short.
pub(crate) async fn parse_short_or_blocking<T: Send + 'static>(
    app: &App,
    body: Bytes,
    parse: impl FnOnce(&[u8]) -> Result<T, Problem> + Send + 'static,
) -> Result<T, Problem> {
    if body.len() <= SHORT_BODY {
        return parse(&body);
    }
    app.service.run_blocking_for_write(move |_| parse(&body)).await
}

/// The maximum size of a set of schedules in bytes.
pub(crate) const SET_LIMIT: usize = 64 * BODY_LIMIT;

/// The maximum time for a whole body. 17 KB/s are enough for the largest one.
const BODY_TIMEOUT: Duration = Duration::from_secs(60);
/// The maximum time for a set of schedules. 10,000 of them need 10 KB/s, and the largest set 220 KB/s.
const SET_TIMEOUT: Duration = Duration::from_secs(300);
/// The maximum pause within a body of any size.
const READ_TIMEOUT: Duration = Duration::from_secs(30);

/// Up to this size, a body above the limit is read and discarded. If the connection closed earlier, many clients would
/// see a reset instead of the response.
const DISCARD_LIMIT: usize = 8 * BODY_LIMIT;

/// Reads a body of at most [`BODY_LIMIT`] bytes.
pub(crate) async fn read_body(body: Body) -> Result<Bytes, Problem> {
    within(BODY_TIMEOUT, collect(body, None)).await.map(|(body, _)| body)
}

/// Reads a set of schedules or timers of at most [`SET_LIMIT`] bytes. One with more than [`BODY_LIMIT`] bytes needs a
/// permit, which the caller keeps until the response.
pub(crate) async fn read_set(service: &Service, body: Body) -> Result<ReceivedBody, Problem> {
    within(SET_TIMEOUT, collect(body, Some(service))).await
}

/// A complete body, and the permit of a large one.
type ReceivedBody = (Bytes, Option<OwnedSemaphorePermit>);

async fn within<T>(limit: Duration, read: impl Future<Output = Result<T, Problem>>) -> Result<T, Problem> {
    timeout(limit, read)
        .await
        .map_err(|_| Problem::bad_request(format!("the body did not arrive within {} s", limit.as_secs())))?
}

/// Reads a body. With a service, it can have up to [`SET_LIMIT`] bytes.
async fn collect(body: Body, service: Option<&Service>) -> Result<ReceivedBody, Problem> {
    let (mut chunks, mut size, mut whole) = (chunks(body), 0, BytesMut::new());
    let (mut limit, mut permit) = (BODY_LIMIT, None);
    while size < DISCARD_LIMIT.max(limit + 1)
        && let Some(chunk) = chunks.next().await
    {
        let chunk = chunk.map_err(|error| match error.into_inner().is::<Elapsed>() {
            true => {
                Problem::bad_request(format!("no part of the body arrived for {} s", READ_TIMEOUT.as_secs()))
            }
            false => Problem::bad_request("the body is incomplete"),
        })?;
        size += chunk.len();
        if size > limit
            && permit.is_none()
            && let Some(service) = service
        {
            permit = Some(service.large_requests.permit().await?);
            limit = SET_LIMIT;
        }
        if size > limit {
            whole = BytesMut::new();
        } else if whole.is_empty() {
            // Most bodies are one piece, which is not copied.
            whole = chunk.into();
        } else {
            whole.extend_from_slice(&chunk);
        }
    }
    if size > limit {
        return Err(Problem::new(Code::PayloadTooLarge, format!("a body has at most {limit} bytes")));
    }
    Ok((whole.freeze(), permit))
}

/// Returns a body of any size in chunks. It ends with an error if the client pauses for longer than [`READ_TIMEOUT`].
pub(crate) fn chunks(body: Body) -> BoxStream<'static, Result<Bytes, axum::Error>> {
    let next = |body: Option<axum::body::BodyDataStream>| async {
        let mut body = body?;
        match timeout(READ_TIMEOUT, body.next()).await {
            Ok(chunk) => Some((chunk?, Some(body))),
            Err(late) => Some((Err(axum::Error::new(late)), None)),
        }
    };
    unfold(Some(body.into_data_stream()), next).boxed()
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use futures_util::stream::{iter, pending};

    use super::*;

    /// Returns a body whose client stops after the first byte.
    fn stalled() -> Body {
        Body::from_stream(iter([Ok::<_, std::io::Error>("{")]).chain(pending()))
    }

    #[tokio::test]
    async fn a_body_above_the_limit_is_read_before_the_response() {
        let read = std::sync::Arc::new(std::sync::atomic::AtomicUsize::new(0));
        for (chunks, wanted) in [(3, 3), (100, 8)] {
            read.store(0, std::sync::atomic::Ordering::Relaxed);
            let counter = std::sync::Arc::clone(&read);
            let chunks = iter(0..chunks).map(move |_| {
                counter.fetch_add(1, std::sync::atomic::Ordering::Relaxed);
                Ok::<_, std::io::Error>(Bytes::from(vec![b' '; BODY_LIMIT]))
            });
            let problem = read_body(Body::from_stream(chunks)).await.unwrap_err();
            assert_eq!(problem.code, Code::PayloadTooLarge);
            assert_eq!(read.load(std::sync::atomic::Ordering::Relaxed), wanted);
        }
        let chunks = iter(["{", "}"]).map(Ok::<_, std::io::Error>);
        assert_eq!(read_body(Body::from_stream(chunks)).await, Ok(Bytes::from_static(b"{}")));
    }

    #[tokio::test]
    async fn a_stalled_body_fails_after_a_timeout() {
        tokio::time::pause();
        let problem = read_body(stalled()).await.unwrap_err();
        assert_eq!(problem.detail, "no part of the body arrived for 30 s");
        let trickle = iter(0..).then(|_| async {
            tokio::time::sleep(READ_TIMEOUT / 2).await;
            Ok::<_, std::io::Error>(" ")
        });
        let problem = read_body(Body::from_stream(trickle)).await.unwrap_err();
        assert_eq!(problem.detail, "the body did not arrive within 60 s");
        let chunks: Vec<_> = chunks(stalled()).collect().await;
        assert!(matches!(chunks.as_slice(), [Ok(_), Err(_)]), "{chunks:?}");
    }
}
