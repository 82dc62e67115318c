//! The leader's side of forwarding: passes requests from other nodes to the handlers.
//!
//! The other node has already authenticated the user. The request contains the user and the idempotency key. The
//! handlers authorize it again.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use axum::Router;
use axum::body::Body;
use axum::extract::Request;
use axum::http::{HeaderMap, HeaderName, HeaderValue, StatusCode};
use axum::response::Response;
use bytes::Bytes;
use campanile_api::problem::{Code, Problem};
use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use tokio::time::Instant;
use tower::ServiceExt;

use super::BODY_LIMIT;
use super::response::problem_response;
use crate::auth::Principal;
use crate::cluster::peer::forward_frame::{
    ForwardFailure, ForwardedRequest, ForwardedResponse, RequestHead, ResponseHead,
};
use crate::cluster::peer::{FrameType, node_report};
use crate::lease_commands;
use crate::service::write::{Caller, RequestKey, fingerprint, time_limit};
use crate::service::{Service, audit};

/// Handles a request that another node forwarded to this one.
pub type ForwardHandler = Arc<dyn Fn(Bytes) -> BoxFuture<'static, Bytes> + Send + Sync>;

/// Returns the handler for forwarded requests.
pub(crate) fn forward_handler(handlers: Router, service: Arc<Service>) -> ForwardHandler {
    Arc::new(move |frame| {
        let (handlers, service) = (handlers.clone(), service.clone());
        async move {
            let response = match FrameType::from_frame(&frame) {
                // Lease commands have no HTTP handler and no user. They go directly to the log.
                Some(FrameType::Lease) => {
                    lease_commands::handle_frame(
                        &service.leases.commands,
                        &**service.cluster_handle(),
                        &frame,
                    )
                    .await
                }
                Some(FrameType::Output) => service.outputs.handle_frame(&frame).await,
                Some(FrameType::Workers | FrameType::IdleWorkers) => {
                    service.workers.handle_frame(&frame).await
                }
                Some(FrameType::NodeReport) => node_report::handle_frame(&service.node_report(), &frame),
                Some(FrameType::Action) => audit::handle_frame(&service, &frame).await,
                Some(FrameType::Forward) | None => None,
            };
            match response {
                Some(response) => response,
                // This also responds to unknown and damaged frames, with a problem.
                None => handle_frame(handlers, &service, &frame).await.encode(),
            }
        }
        .boxed()
    })
}

async fn handle_frame(handlers: Router, service: &Arc<Service>, frame: &Bytes) -> ForwardedResponse {
    let forwarded = match ForwardedRequest::decode(frame) {
        Ok(forwarded) => forwarded,
        Err(bad) => {
            return to_forwarded(problem_response(&Problem::new(Code::Internal, bad.to_string()))).await;
        }
    };
    if !service.cluster_handle().is_leader() {
        return not_committed(ForwardFailure::not_sent("this node is no longer the leader"));
    }
    if service.has_no_quorum() {
        return not_committed(ForwardFailure::not_sent("the leader cannot reach a majority"));
    }
    let RequestHead { by, origin, key, is_client_key, timeout_ms, .. } = &forwarded.head;
    let path = forwarded.head.uri.split('?').next().unwrap_or_default();
    let caller = Caller {
        principal: by.as_str().into(),
        namespaces: (&forwarded.head.access).into(),
        origin: origin.clone(),
        key: if *is_client_key {
            RequestKey::Client(key.as_str().into())
        } else {
            RequestKey::Generated(key.as_str().into())
        },
        fingerprint: fingerprint(&forwarded.head.method, path, &forwarded.body),
        deadline: Instant::now()
            + Duration::from_millis(*timeout_ms).min(time_limit(service.write_timeout(), &forwarded.body)),
    };
    let _permit = match forwarded.body.len() > BODY_LIMIT {
        true => match service.large_requests.permit().await {
            Ok(permit) => Some(permit),
            Err(problem) => return to_forwarded(problem_response(&problem)).await,
        },
        false => None,
    };
    service.wait_for_first_format().await;
    match handlers.oneshot(to_request(forwarded, caller)).await {
        Ok(response) => to_forwarded(response).await,
        Err(never) => match never {},
    }
}

async fn to_forwarded(response: Response) -> ForwardedResponse {
    let failure = response.extensions().get::<ForwardFailure>().cloned();
    let (parts, body) = response.into_parts();
    let headers = header_strings(&parts.headers);
    let head = ResponseHead { status: parts.status.as_u16(), headers, undone: failure };
    match axum::body::to_bytes(body, usize::MAX).await {
        Ok(body) => ForwardedResponse { head, body },
        Err(_) => not_committed(ForwardFailure::unknown("the response of the leader could not be read")),
    }
}

fn not_committed(why: ForwardFailure) -> ForwardedResponse {
    let head = ResponseHead { status: 503, headers: BTreeMap::new(), undone: Some(why) };
    ForwardedResponse { head, body: Bytes::new() }
}

/// Converts a forwarded request to a request for the handlers.
fn to_request(forwarded: ForwardedRequest, caller: Caller) -> Request {
    let mut request = Request::new(Body::from(forwarded.body));
    // These values were valid on the node that sent them, so parsing does not fail.
    *request.method_mut() = forwarded.head.method.parse().unwrap_or_default();
    *request.uri_mut() = forwarded.head.uri.parse().unwrap_or_default();
    *request.headers_mut() = header_map(&forwarded.head.headers);
    let principal = Principal::new(forwarded.head.by, Arc::new(forwarded.head.access));
    request.extensions_mut().insert(principal);
    request.extensions_mut().insert(caller);
    request
}

pub(crate) fn to_response(forwarded: ForwardedResponse) -> Response {
    let mut response = Response::new(Body::from(forwarded.body));
    *response.status_mut() =
        StatusCode::from_u16(forwarded.head.status).unwrap_or(StatusCode::INTERNAL_SERVER_ERROR);
    *response.headers_mut() = header_map(&forwarded.head.headers);
    response
}

/// Returns the headers as texts for a frame. Leaves out values that are not ASCII.
pub(crate) fn header_strings(headers: &HeaderMap) -> BTreeMap<String, String> {
    let text = |(name, value): (&HeaderName, &HeaderValue)| {
        Some((name.to_string(), value.to_str().ok()?.to_owned()))
    };
    headers.iter().filter_map(text).collect()
}

fn header_map(texts: &BTreeMap<String, String>) -> HeaderMap {
    let header = |(name, value): (&String, &String)| {
        Some((HeaderName::try_from(name).ok()?, HeaderValue::try_from(value).ok()?))
    };
    texts.iter().filter_map(header).collect()
}
