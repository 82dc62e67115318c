//! `/`, `/app.js` and `/app.css`: the dashboard.
//!
//! Its files contain no data, so they need no token. The page requests all data from the API, with the session of its
//! user. A binary that was built without the dashboard serves a page that says how to build it.

use std::sync::LazyLock;

use axum::body::Body;
use axum::http::{HeaderMap, HeaderValue, StatusCode, header};
use axum::response::Response;
use campanile_api::problem::Problem;
use sha2::{Digest, Sha256};

use super::extract::header_weight;
use super::response::problem_response;

/// The content security policy. The page can only use files and the API of its own node.
const POLICY: HeaderValue = HeaderValue::from_static(
    "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self' data:; connect-src 'self'; \
     base-uri 'none'; form-action 'none'; frame-ancestors 'none'",
);
/// The page of a binary without the dashboard.
const NOT_BUILT: &[u8] = include_bytes!("dashboard/not_built.html");

/// Returns a file that the build script has copied. It is empty if the dashboard was not built.
macro_rules! built {
    ($name:literal) => {
        include_bytes!(concat!(env!("OUT_DIR"), "/", $name)).as_slice()
    };
}

static PAGE: LazyLock<File> = LazyLock::new(|| match built!("index.html") {
    b"" => File::new("text/html; charset=utf-8", NOT_BUILT, b""),
    page => File::new("text/html; charset=utf-8", page, built!("index.html.gz")),
});
static SCRIPT: LazyLock<File> =
    LazyLock::new(|| File::new("text/javascript; charset=utf-8", built!("app.js"), built!("app.js.gz")));
static STYLES: LazyLock<File> =
    LazyLock::new(|| File::new("text/css; charset=utf-8", built!("app.css"), built!("app.css.gz")));

/// A file, in one or two encodings.
struct File {
    media_type: HeaderValue,
    plain: Encoded,
    /// Compressed with gzip. Empty if it does not exist.
    compressed: Encoded,
}

struct Encoded {
    content: &'static [u8],
    tag: HeaderValue,
}

impl File {
    fn new(media_type: &'static str, plain: &'static [u8], compressed: &'static [u8]) -> Self {
        let media_type = HeaderValue::from_static(media_type);
        Self { media_type, plain: Encoded::new(plain), compressed: Encoded::new(compressed) }
    }

    fn response(&self, request: &HeaderMap) -> Response {
        if self.plain.content.is_empty() {
            return problem_response(&Problem::not_found("this program was built without the dashboard"));
        }
        let is_compressed = !self.compressed.content.is_empty()
            && header_weight(request, header::ACCEPT_ENCODING, "gzip") > 0.0;
        let Encoded { content, tag } = if is_compressed { &self.compressed } else { &self.plain };
        let mut response = Response::new(Body::from(*content));
        let headers = response.headers_mut();
        headers.insert(header::CONTENT_TYPE, self.media_type.clone());
        if is_compressed {
            headers.insert(header::CONTENT_ENCODING, HeaderValue::from_static("gzip"));
        }
        headers.insert(header::ETAG, tag.clone());
        headers.insert(header::VARY, HeaderValue::from_static("accept-encoding"));
        // The names of the files do not change, so the browser has to ask for a new version each time.
        headers.insert(header::CACHE_CONTROL, HeaderValue::from_static("no-cache"));
        headers.insert(header::CONTENT_SECURITY_POLICY, POLICY);
        if is_known(request, tag) {
            *response.status_mut() = StatusCode::NOT_MODIFIED;
            *response.body_mut() = Body::empty();
        }
        response
    }
}

impl Encoded {
    fn new(content: &'static [u8]) -> Self {
        let hash: String =
            Sha256::digest(content).iter().take(16).map(|byte| format!("{byte:02x}")).collect();
        Self {
            content,
            tag: HeaderValue::try_from(format!("\"{hash}\"")).expect("digits are valid in a header"),
        }
    }
}

/// Returns true if the client has the content with this entity tag. A proxy may have marked the tag as weak.
fn is_known(request: &HeaderMap, tag: &HeaderValue) -> bool {
    let known = request.get_all(header::IF_NONE_MATCH).iter().filter_map(|value| value.to_str().ok());
    known.flat_map(|value| value.split(',')).any(|one| one.trim().trim_start_matches("W/") == tag)
}

pub(crate) async fn page(headers: HeaderMap) -> Response {
    PAGE.response(&headers)
}

pub(crate) async fn script(headers: HeaderMap) -> Response {
    SCRIPT.response(&headers)
}

pub(crate) async fn styles(headers: HeaderMap) -> Response {
    STYLES.response(&headers)
}
