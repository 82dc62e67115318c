//! Protects a node from the pages of other websites. A browser sends their requests too, with the rights of its user.
//!
//! | attack by a page of another website | protection |
//! |---|---|
//! | It sends a request without reading the response. | `Sec-Fetch-Site`, or `Origin` for browsers that do not send it |
//! | It uses its own domain name for this node (DNS rebinding), so it can read the response. | `Host` |
//!
//! The second attack needs a node without a token. Otherwise, the browser has no session for the other domain name.
//! Programs other than browsers send neither `Sec-Fetch-Site` nor `Origin`. In addition, every response gets the
//! [`SECURITY_HEADERS`].

use std::net::IpAddr;

use axum::extract::Request;
use axum::http::uri::Authority;
use axum::http::{HeaderMap, HeaderName, HeaderValue, header};
use campanile_api::problem::{Code, Problem};

use super::App;

/// The paths that other websites can request, besides the pages of the manual. Links to the dashboard and the manual work, and
/// the other two reveal nothing.
const PUBLIC: [&str; 4] = ["/", "/docs", "/livez", "/readyz"];

/// The security headers of every response. One that a handler has already set is not replaced.
const SECURITY_HEADERS: [(HeaderName, HeaderValue); 8] = [
    (header::CACHE_CONTROL, HeaderValue::from_static("no-store")),
    (header::CONTENT_SECURITY_POLICY, HeaderValue::from_static("default-src 'none'; frame-ancestors 'none'")),
    (HeaderName::from_static("cross-origin-opener-policy"), HeaderValue::from_static("same-origin")),
    (HeaderName::from_static("cross-origin-resource-policy"), HeaderValue::from_static("same-origin")),
    (
        HeaderName::from_static("permissions-policy"),
        HeaderValue::from_static("camera=(), geolocation=(), microphone=()"),
    ),
    (header::REFERRER_POLICY, HeaderValue::from_static("no-referrer")),
    (header::X_CONTENT_TYPE_OPTIONS, HeaderValue::from_static("nosniff")),
    (header::X_FRAME_OPTIONS, HeaderValue::from_static("DENY")),
];

/// Fails with `forbidden` if a request comes from a page of another website.
pub(crate) fn refuse_foreign_pages(app: &App, request: &Request) -> Result<(), Problem> {
    if app.authenticator.is_none() {
        check_host(request)?;
    }
    check_page(request)
}

/// Rejects a request to another host name than that of the local machine.
pub(super) fn check_host(request: &Request) -> Result<(), Problem> {
    match hosts(request).find(|host| !is_loopback(host)) {
        None => Ok(()),
        Some(host) => Err(Problem::new(
            Code::Forbidden,
            format!(
                "a node without a token does not answer under the name {host:?}: use localhost or 127.0.0.1, or set \
                 api.token_file"
            ),
        )),
    }
}

fn check_page(request: &Request) -> Result<(), Problem> {
    let path = request.uri().path();
    if PUBLIC.contains(&path) || path.starts_with("/docs/") || is_own_page(request) {
        return Ok(());
    }
    Err(Problem::new(
        Code::Forbidden,
        "a node does not answer the pages of other websites: open the address of the node itself",
    ))
}

/// Returns the host names of a request. HTTP/1.1 has them in a header, and HTTP/2 in the URI.
fn hosts(request: &Request) -> impl Iterator<Item = &str> {
    let headers = request.headers().get_all(header::HOST).iter();
    let hosts = headers.map(|host| host.to_str().unwrap_or_default());
    hosts.chain(request.uri().authority().map(Authority::as_str))
}

fn is_loopback(authority: &str) -> bool {
    let Ok(authority) = authority.parse::<Authority>() else { return false };
    let host = authority.host();
    let address = host.trim_start_matches('[').trim_end_matches(']').parse::<IpAddr>();
    host.eq_ignore_ascii_case("localhost") || address.is_ok_and(|address| address.is_loopback())
}

/// Returns true if a request comes from the page of this node, from the address bar, or from a program that is not a
/// browser. `same-site` is not enough: it includes other ports of localhost, which belong to other programs.
fn is_own_page(request: &Request) -> bool {
    let text = |name| request.headers().get(name).map(|value| value.to_str().unwrap_or_default());
    match (text("sec-fetch-site"), text("origin")) {
        (Some(site), _) => ["same-origin", "none"].contains(&site),
        (None, Some(origin)) => {
            let host = origin.split_once("://").map(|(_, host)| host);
            host.is_some() && host == hosts(request).next()
        }
        (None, None) => true,
    }
}

pub(crate) fn add_security_headers(headers: &mut HeaderMap) {
    headers.reserve(SECURITY_HEADERS.len());
    for (name, value) in SECURITY_HEADERS {
        headers.entry(name).or_insert(value);
    }
}
