//! The files that the binary embeds: the dashboard at `/`, and the manual at `/docs/`.
//!
//! They contain no data, so they need no token. The dashboard requests all data from the API, with the session of its
//! user. A binary that was built without one of the two says how to add it.

use std::collections::BTreeMap;
use std::io::Read;
use std::sync::{LazyLock, OnceLock};

use axum::body::Body;
use axum::http::{HeaderMap, HeaderValue, StatusCode, Uri, header};
use axum::response::{IntoResponse, Redirect, Response};
use bytes::Bytes;
use campanile_api::problem::Problem;
use flate2::read::GzDecoder;
use sha2::{Digest, Sha256};

use super::extract::header_weight;
use super::response::problem_response;

/// The content security policy. A page can only use files and the API of its own node.
const POLICY: HeaderValue = HeaderValue::from_static(
    "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self' data:; connect-src 'self'; \
     base-uri 'none'; form-action 'none'; frame-ancestors 'none'",
);
/// The start page of a binary without the dashboard.
const NO_DASHBOARD: &[u8] = include_bytes!("static_files/no_dashboard.html");
/// The path of each file that the build script has found, and its content, compressed with gzip.
const EMBEDDED: &[(&str, &[u8])] = include!(concat!(env!("OUT_DIR"), "/static_files.rs"));

static FILES: LazyLock<BTreeMap<&str, File>> =
    LazyLock::new(|| EMBEDDED.iter().map(|(path, content)| (*path, File::new(content))).collect());

struct File {
    compressed: Encoded,
    /// Every browser accepts gzip, so most files are never decompressed.
    plain: OnceLock<Encoded>,
}

struct Encoded {
    content: Bytes,
    tag: HeaderValue,
}

pub(crate) async fn serve(uri: Uri, request: HeaderMap) -> Response {
    let path = uri.path();
    let path = if path.ends_with('/') { format!("{path}index.html") } else { path.to_owned() };
    let Some(file) = FILES.get(path.as_str()) else {
        return missing(&path, &request);
    };
    if header_weight(&request, header::ACCEPT_ENCODING, "gzip") > 0.0 {
        let mut response = file.compressed.response(&path, &request);
        response.headers_mut().insert(header::CONTENT_ENCODING, HeaderValue::from_static("gzip"));
        return response;
    }
    file.plain().response(&path, &request)
}

/// Adds the slash that the relative links of the manual need. The location is relative too, for a proxy with a prefix.
pub(crate) async fn redirect_to_manual() -> Redirect {
    Redirect::permanent("docs/")
}

fn missing(path: &str, request: &HeaderMap) -> Response {
    match path.strip_prefix("/docs/") {
        Some(_) if FILES.contains_key("/docs/index.html") => {
            problem_response(&Problem::not_found("the manual has no such page; its contents are at /docs/"))
        }
        Some(page) => (StatusCode::NOT_FOUND, no_manual(page)).into_response(),
        None if path == "/index.html" => Encoded::new(NO_DASHBOARD.into()).response(path, request),
        None => problem_response(&Problem::not_found("this binary was built without the dashboard")),
    }
}

/// Names the source of a page of the manual. The text is sent as plain text, because it repeats a part of the request.
fn no_manual(page: &str) -> String {
    let name = page.strip_suffix(".html").filter(|name| *name != "index").unwrap_or("README");
    format!(
        "This binary was built without the manual. The page is docs/{name}.md in the source of Campanile.\n\
         To add the manual, run `make manual` there, and build the binary again.\n"
    )
}

impl File {
    fn new(compressed: &'static [u8]) -> Self {
        Self { compressed: Encoded::new(compressed.into()), plain: OnceLock::new() }
    }

    fn plain(&self) -> &Encoded {
        self.plain.get_or_init(|| {
            let mut content = Vec::new();
            let mut decoder = GzDecoder::new(&*self.compressed.content);
            decoder.read_to_end(&mut content).expect("the build script has compressed the file");
            Encoded::new(content.into())
        })
    }
}

impl Encoded {
    fn new(content: Bytes) -> Self {
        let hash: String =
            Sha256::digest(&content).iter().take(16).map(|byte| format!("{byte:02x}")).collect();
        Self {
            content,
            tag: HeaderValue::try_from(format!("\"{hash}\"")).expect("digits are valid in a header"),
        }
    }

    fn response(&self, path: &str, request: &HeaderMap) -> Response {
        let headers = [
            (header::CONTENT_TYPE, HeaderValue::from_static(media_type(path))),
            (header::ETAG, self.tag.clone()),
            (header::VARY, HeaderValue::from_static("accept-encoding")),
            // The names of the files do not change, so the browser has to ask for a new version each time.
            (header::CACHE_CONTROL, HeaderValue::from_static("no-cache")),
            (header::CONTENT_SECURITY_POLICY, POLICY),
        ];
        if is_known(request, &self.tag) {
            return (StatusCode::NOT_MODIFIED, headers).into_response();
        }
        (headers, Body::from(self.content.clone())).into_response()
    }
}

fn media_type(path: &str) -> &'static str {
    match path.rsplit('.').next() {
        Some("html") => "text/html; charset=utf-8",
        Some("js") => "text/javascript; charset=utf-8",
        Some("css") => "text/css; charset=utf-8",
        Some("json") => "application/json",
        Some("png") => "image/png",
        Some("svg") => "image/svg+xml",
        _ => "application/octet-stream",
    }
}

/// Returns true if the client has the content with this entity tag. A proxy may have marked the tag as weak.
fn is_known(request: &HeaderMap, tag: &HeaderValue) -> bool {
    let known = request.get_all(header::IF_NONE_MATCH).iter().filter_map(|value| value.to_str().ok());
    known.flat_map(|value| value.split(',')).any(|one| one.trim().trim_start_matches("W/") == tag)
}

#[cfg(test)]
mod tests {
    use super::no_manual;

    #[test]
    fn a_binary_without_the_manual_names_the_source_of_a_page() {
        assert!(no_manual("guides/workers.html").contains(" docs/guides/workers.md "));
        assert!(no_manual("index.html").contains(" docs/README.md "));
    }
}
