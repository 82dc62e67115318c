//! Reads the cookies of a browser.

use axum::http::{HeaderMap, header};
use url::form_urlencoded;

/// The name of the session cookie.
pub(crate) const COOKIE: &str = "campanile_session";
/// The name of the cookie with the refresh token.
pub(crate) const REFRESH_COOKIE: &str = "campanile_refresh";
/// The name of the cookie of a sign-in that is not complete.
pub(crate) const PENDING_COOKIE: &str = "campanile_sign_in";

/// Returns the token of the session cookie.
pub(super) fn token_in_cookie(headers: &HeaderMap) -> Option<String> {
    value_of(headers, COOKIE)
}

/// Returns the value of a cookie.
pub(crate) fn value_of(headers: &HeaderMap, name: &str) -> Option<String> {
    let values = headers.get_all(header::COOKIE).iter().filter_map(|value| value.to_str().ok());
    let mut pairs = values.flat_map(|value| value.split(';')).map(str::trim);
    let pair = pairs.find(|pair| pair.strip_prefix(name).is_some_and(|rest| rest.starts_with('=')))?;
    let (_, token) = form_urlencoded::parse(pair.as_bytes()).next()?;
    Some(token.into_owned())
}

#[cfg(test)]
mod tests {
    use axum::http::HeaderValue;

    use super::*;

    #[test]
    fn the_token_is_found_among_other_cookies() {
        for (cookie, token) in [
            ("campanile_session=cmp_a-b", Some("cmp_a-b")),
            ("a=b; campanile_session=a%2Bb%2F%3D%3B; c=d", Some("a+b/=;")),
            ("campanile_session2=a; x=campanile_session=b", None),
            ("", None),
        ] {
            let headers = HeaderMap::from_iter([(header::COOKIE, HeaderValue::from_static(cookie))]);
            assert_eq!(token_in_cookie(&headers).as_deref(), token, "{cookie}");
        }
    }
}
