//! Addresses of the API, and the bearer token.
//!
//! The token never appears in `Debug` output, errors or addresses.

use std::fmt;
use std::path::{Path, PathBuf};
use std::pin::Pin;
use std::sync::Arc;

use parking_lot::Mutex;
use reqwest::Url;
use reqwest::header::HeaderValue;

use super::Error;

/// Base URL of a node's API.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Endpoint(Url);

impl Endpoint {
    /// Returns its port if it is on this machine.
    #[must_use]
    pub fn loopback_port(&self) -> Option<u16> {
        let is_loopback = match self.0.host()? {
            url::Host::Domain(name) => name == "localhost",
            url::Host::Ipv4(address) => address.is_loopback(),
            url::Host::Ipv6(address) => address.is_loopback(),
        };
        self.0.port_or_known_default().filter(|_| is_loopback)
    }

    /// Parses `http://node1:7700`, or `node1:7700` for the same.
    ///
    /// # Errors
    /// Describes the problem and the expected form.
    pub fn parse(text: &str) -> Result<Self, Error> {
        let refuse = |why: &str| {
            Error::InvalidConfig(format!("endpoint {text:?} {why}; use a URL such as http://node1:7700"))
        };
        let text = text.trim();
        let whole = if text.contains("://") { text.to_owned() } else { format!("http://{text}") };
        let url = Url::parse(&whole).map_err(|_| refuse("is not an address"))?;
        if !matches!(url.scheme(), "http" | "https") {
            return Err(refuse("is neither http nor https"));
        }
        if !url.username().is_empty() || url.password().is_some() {
            // Endpoints appear in messages and logs, so they must not contain a password.
            return Err(Error::InvalidConfig(
                "an endpoint contains a user name or password; use --token-file".into(),
            ));
        }
        if url.query().is_some() || url.fragment().is_some() {
            return Err(refuse("has more than host, port and path"));
        }
        Ok(Self(url))
    }

    /// Returns true for `https`, which needs certificates.
    pub(super) fn is_encrypted(&self) -> bool {
        self.0.scheme() == "https"
    }

    /// Returns the URL of a resource on this node. `path` starts with a slash.
    pub(super) fn join(&self, path: &str, query: &[(String, String)]) -> Url {
        let mut url = self.0.clone();
        let base = url.path().trim_end_matches('/').to_owned();
        url.set_path(&format!("{base}{path}"));
        if !query.is_empty() {
            url.query_pairs_mut().extend_pairs(query);
        }
        url
    }
}

impl fmt::Display for Endpoint {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str(self.0.as_str().trim_end_matches('/'))
    }
}

/// A bearer token.
#[derive(Clone)]
pub struct Token {
    /// Clones share it, so that all of them use a token that was read again.
    header: Arc<Mutex<HeaderValue>>,
    file: Option<PathBuf>,
    source: Option<Arc<dyn TokenSource>>,
}

/// Replaces a token that expires. See [`Token::with_source`].
pub trait TokenSource: Send + Sync {
    /// Returns true if the last token has expired. A request with a body then gets a new one first, because a node can
    /// close the connection before it has read a long body.
    fn is_expired(&self) -> bool;

    /// Returns the token that replaces `old`, for a request to `node`. Several requests can call this at the same time.
    fn renew<'a>(&'a self, old: &'a str, node: &'a Endpoint) -> NewToken<'a>;
}

/// The result of [`TokenSource::renew`].
pub type NewToken<'a> = Pin<Box<dyn Future<Output = Result<Token, Error>> + Send + 'a>>;

impl Token {
    /// Creates a token. Removes surrounding whitespace.
    ///
    /// # Errors
    /// Fails if the token is empty or contains characters that are not allowed in a header.
    pub fn new(text: &str) -> Result<Self, Error> {
        let text = text.trim();
        let plain = !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_graphic());
        let mut value =
            plain.then(|| HeaderValue::from_str(&format!("Bearer {text}")).ok()).flatten().ok_or_else(
                || Error::InvalidConfig("the token is empty or contains spaces or control characters".into()),
            )?;
        value.set_sensitive(true);
        Ok(Self { header: Arc::new(Mutex::new(value)), file: None, source: None })
    }

    /// Reads a token from a file. A file keeps it out of the process list and the shell history. A client
    /// reads the file again when a node rejects the token.
    ///
    /// # Errors
    /// Fails if the file cannot be read or contains no valid token.
    pub fn from_file(path: &Path) -> Result<Self, Error> {
        let text = campanile_api::text_file::read(path).map_err(|error| {
            Error::InvalidConfig(format!("cannot read the token file {}: {error}", path.display()))
        })?;
        let token =
            Self::new(&text).map_err(|error| Error::InvalidConfig(format!("{}: {error}", path.display())))?;
        // A pipe can be read only once.
        Ok(token.with_file(path.is_file().then(|| path.to_owned())))
    }

    /// Returns a token that `source` replaces when a node rejects it. The client then repeats the request. The
    /// supervisors of a worker's commands get only the current text.
    #[must_use]
    pub fn with_source(self, source: impl TokenSource + 'static) -> Self {
        Self { source: Some(Arc::new(source)), ..self }
    }

    pub(super) fn header(&self) -> HeaderValue {
        self.header.lock().clone()
    }

    /// Returns the text of the token.
    pub(super) fn expose(&self) -> String {
        text_of(&self.header()).to_owned()
    }

    /// Returns the file that can have a newer token.
    pub(super) fn file(&self) -> Option<&Path> {
        self.file.as_deref()
    }

    pub(super) fn with_file(self, file: Option<PathBuf>) -> Self {
        Self { file, ..self }
    }

    /// Returns true if the source knows that a node would reject the token.
    pub(super) fn is_expired(&self) -> bool {
        self.source.as_ref().is_some_and(|source| source.is_expired())
    }

    /// Asks the source, or reads the file again. Returns true if the token is now another one than `rejected`.
    pub(super) async fn replace(&self, rejected: &HeaderValue, node: &Endpoint) -> Result<bool, Error> {
        let newer = match &self.source {
            Some(source) => Some(source.renew(text_of(rejected), node).await?),
            None => self.file().and_then(|file| Self::from_file(file).ok()),
        };
        if let Some(newer) = newer {
            *self.header.lock() = newer.header();
        }
        Ok(*self.header.lock() != *rejected)
    }
}

fn text_of(header: &HeaderValue) -> &str {
    header.to_str().ok().and_then(|text| text.strip_prefix("Bearer ")).unwrap_or_default()
}

impl fmt::Debug for Token {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str("Token(…)")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn endpoints_are_parsed_with_and_without_a_scheme() {
        for (text, expected) in [
            ("http://node1:7700", "http://node1:7700"),
            ("http://node1:7700/", "http://node1:7700"),
            ("node1:7700", "http://node1:7700"),
            (" https://cron.example/campanile/ ", "https://cron.example/campanile"),
        ] {
            let endpoint = Endpoint::parse(text).expect(text);
            assert_eq!(endpoint.to_string(), expected);
            assert_eq!(endpoint.join("/v1/cluster", &[]).as_str(), format!("{expected}/v1/cluster"));
        }
    }

    #[test]
    fn invalid_endpoints_are_rejected_without_repeating_the_password() {
        for text in ["", "ftp://node1", "http://", "http://node1?x=1", "http://a:hunter2@node1"] {
            let error = Endpoint::parse(text).expect_err(text).to_string();
            assert!(!error.contains("hunter2"), "{error}");
        }
    }

    #[test]
    fn tokens_are_never_printed_and_invalid_ones_are_rejected() {
        let token = Token::new("  s3cret\n").expect("a token");
        assert!(!format!("{token:?} {:?}", token.header()).contains("s3cret"));
        assert_eq!(token.header().as_bytes(), b"Bearer s3cret");
        for text in ["", "  ", "two words", "new\nline", "käse"] {
            assert!(Token::new(text).is_err(), "{text:?}");
        }
    }
}
