//! Uploads, lists and deletes files in a bucket of Amazon S3, or of a service with the same API.
//!
//! Credentials are found as the AWS SDKs find them. Temporary ones are requested for each try of an upload, so they
//! never expire in between.

use std::io;
use std::path::Path;
use std::time::{Duration, Instant};

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use bytes::Bytes;
use campanile_api::text_file;
use md5::{Digest, Md5};
use reqsign_aws_core::{
    AssumeRoleWithWebIdentityCredentialProvider, Credential, ECSCredentialProvider, IMDSv2CredentialProvider,
};
use reqsign_core::{Context, FileRead, HttpSend, ProvideCredentialDyn};
use reqwest::header::CONTENT_LENGTH;
use reqwest::{Client, ClientBuilder, RequestBuilder, Response, StatusCode, Url};
use rusty_s3::{Bucket, Credentials, S3Action as _, UrlStyle};
use serde::Deserialize;
use tokio::fs::File;
use tokio::io::AsyncReadExt;

use super::outgoing::{TrustStore, describe_certificate, describe_redirect, error_chain};
use super::retry::Backoff;
use super::tls::read_bundle;
use super::{Error, client_error, http_client};

/// How long a signed request can be started. The clocks of this machine and of the service may differ.
const SIGNED_FOR: Duration = Duration::from_secs(3600);
/// The region of a service that has none, and the default of Amazon.
const DEFAULT_REGION: &str = "us-east-1";
/// The prefixes of variables, in the order of their precedence.
const PREFIXES: [&str; 2] = ["CAMPANILE_ARCHIVE_", "AWS_"];
/// Errors with the status 400 or 403 after which another try can succeed.
const TEMPORARY: [&str; 5] = ["RequestTimeout", "SlowDown", "BadDigest", "IncompleteBody", "ExpiredToken"];
/// The maximum time for one request for credentials.
const CREDENTIALS_TIMEOUT: Duration = Duration::from_secs(10);
/// The address of the credentials of ECS tasks.
const CONTAINER: &str = "http://169.254.170.2";
/// The address of the metadata service of EC2.
const INSTANCE: &str = "http://169.254.169.254";

/// A bucket for uploads.
#[derive(Debug)]
pub struct S3Bucket {
    http: Client,
    bucket: Bucket,
    credentials: CredentialSource,
}

struct RequestFailure {
    why: String,
    is_retryable: bool,
}

impl From<RequestFailure> for io::Error {
    fn from(failure: RequestFailure) -> Self {
        Self::other(failure.why)
    }
}

impl S3Bucket {
    /// The maximum size of an object that is uploaded in one request: 5 GiB.
    pub const MAX_OBJECT: u64 = 5 * 1024 * 1024 * 1024;

    /// Returns the bucket `name`, without connecting. Reads the variables of the AWS SDKs. A variable
    /// `CAMPANILE_ARCHIVE_X` overrides `AWS_X`.
    ///
    /// # Errors
    /// [`Error::InvalidConfig`] if a variable is missing or invalid.
    pub fn from_env(name: &str) -> Result<Self, Error> {
        let region = variable("REGION").or_else(|| variable("DEFAULT_REGION"));
        let region = region.unwrap_or_else(|| DEFAULT_REGION.to_owned());
        let credentials = CredentialSource::from_env(&region).ok_or_else(|| {
            Error::InvalidConfig(format!(
                "the bucket {name} needs AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY in the environment, a web identity or \
                 container credentials; for the role of an EC2 instance, set CAMPANILE_ARCHIVE_INSTANCE_ROLE=true"
            ))
        })?;
        let configured = PREFIXES.iter().find_map(|prefix| {
            prefixed(prefix, "ENDPOINT_URL_S3").or_else(|| prefixed(prefix, "ENDPOINT_URL"))
        });
        let (endpoint, style) = match configured {
            // Without the slash, the name of the bucket would replace the last segment of the path.
            Some(endpoint) => (format!("{}/", endpoint.trim_end_matches('/')), UrlStyle::Path),
            // The certificate of Amazon is not valid for a host name with the dots of a bucket.
            None if name.contains('.') => (amazon_endpoint("s3", &region), UrlStyle::Path),
            None => (amazon_endpoint("s3", &region), UrlStyle::VirtualHost),
        };
        let invalid =
            |why: String| Error::InvalidConfig(format!("the endpoint {endpoint:?} is invalid: {why}"));
        let url = Url::parse(&endpoint).map_err(|error| invalid(error.to_string()))?;
        let http = client_builder(url.scheme() == "https").build().map_err(|error| client_error(&error))?;
        let bucket =
            Bucket::new(url, style, name.to_owned(), region).map_err(|error| invalid(error.to_string()))?;
        Ok(Self { http, bucket, credentials })
    }

    /// Returns the name of the bucket.
    #[must_use]
    pub fn name(&self) -> &str {
        self.bucket.name()
    }

    /// Uploads a file as the object `key`. Retries until `until` if the service does not respond or is
    /// overloaded.
    ///
    /// # Errors
    /// Fails if the file cannot be read. Returns errors that a retry cannot fix, and the last other error.
    pub async fn put_file(&self, key: &str, file: &Path, until: Instant) -> io::Result<()> {
        let (mut backoff, digest) = (Backoff::default(), md5(file).await?);
        loop {
            // Each try opens the file again: an earlier request may still be reading.
            let content = File::open(file).await?;
            let length = content.metadata().await?.len();
            let left = until.saturating_duration_since(Instant::now());
            let Err(failure) = self.try_put(key, (content, length, &digest), left).await else {
                return Ok(());
            };
            let wait = backoff.next();
            if !failure.is_retryable || Instant::now() + wait >= until {
                return Err(failure.into());
            }
            tokio::time::sleep(wait).await;
        }
    }

    /// Returns the keys that start with `prefix`.
    ///
    /// # Errors
    /// Fails if the service does not respond or refuses.
    pub async fn list(&self, prefix: &str) -> io::Result<Vec<String>> {
        let (mut keys, mut next) = (Vec::new(), None);
        loop {
            let credentials = self.credentials.get().await?;
            // `list_objects_v2` would need a second XML library.
            let mut action = self.bucket.get_object(Some(&credentials), "");
            action.query_mut().insert("list-type", "2");
            action.query_mut().insert("prefix", prefix);
            if let Some(token) = next {
                action.query_mut().insert("continuation-token", token);
            }
            let page = self.send(self.http.get(action.sign(SIGNED_FOR))).await?.text().await;
            let page = page.map_err(|error| io::Error::other(error_chain(&error.without_url())))?;
            let page: Xml = quick_xml::de::from_str(&page).map_err(io::Error::other)?;
            keys.extend(page.contents.into_iter().map(|object| object.key));
            next = page.next_continuation_token.filter(|token| !token.is_empty());
            if next.is_none() {
                return Ok(keys);
            }
        }
    }

    /// Deletes the object `key`, if it exists.
    ///
    /// # Errors
    /// Fails if the service does not respond or refuses.
    pub async fn delete(&self, key: &str) -> io::Result<()> {
        let credentials = self.credentials.get().await?;
        let url = self.bucket.delete_object(Some(&credentials), key).sign(SIGNED_FOR);
        Ok(self.send(self.http.delete(url)).await.map(drop)?)
    }

    async fn try_put(
        &self,
        key: &str,
        (content, length, digest): (File, u64, &str),
        limit: Duration,
    ) -> Result<(), RequestFailure> {
        let credentials = self.credentials.get().await?;
        let mut action = self.bucket.put_object(Some(&credentials), key);
        // Buckets with Object Lock require a checksum.
        action.headers_mut().insert("content-md5", digest);
        // The service does not accept a request without the length.
        let request = self.http.put(action.sign(SIGNED_FOR)).header(CONTENT_LENGTH, length);
        self.send(request.header("content-md5", digest).body(content).timeout(limit)).await.map(drop)
    }

    async fn send(&self, request: RequestBuilder) -> Result<Response, RequestFailure> {
        let response = request.send().await.map_err(|error| RequestFailure {
            // The URL has a signature, which must not be logged.
            why: describe(&error.without_url()),
            is_retryable: true,
        })?;
        let status = response.status();
        if status.is_success() {
            return Ok(response);
        }
        if let Some(redirect) =
            describe_redirect(status, response.headers()).or_else(|| other_region(&response))
        {
            let why = format!("the bucket {} responded {status}: {redirect}", self.name());
            return Err(RequestFailure { why, is_retryable: false });
        }
        let code = error_code(response).await;
        let is_retryable = status.is_server_error()
            || TEMPORARY.contains(&code.as_str())
            || matches!(status, StatusCode::TOO_MANY_REQUESTS | StatusCode::REQUEST_TIMEOUT);
        let why = format!("the bucket {} responded {status} {code}", self.name());
        Err(RequestFailure { why: why.trim_end().to_owned(), is_retryable })
    }
}

/// Returns the settings of an HTTP client whose trusted file is the one in `SSL_CERT_FILE`.
fn client_builder(is_encrypted: bool) -> ClientBuilder {
    let file = std::env::var_os("SSL_CERT_FILE").filter(|_| is_encrypted);
    match file.and_then(|file| TrustStore::new(read_bundle(Path::new(&file))).ok()) {
        Some(store) => store.add_to(http_client(is_encrypted)),
        None => http_client(is_encrypted),
    }
}

/// Says why a request has no response.
fn describe(error: &reqwest::Error) -> String {
    describe_certificate(error, "the file in SSL_CERT_FILE").unwrap_or_else(|| error_chain(error))
}

/// Describes a redirect of Amazon to another region, which has no `Location`.
fn other_region(response: &Response) -> Option<String> {
    let region = response.headers().get("x-amz-bucket-region")?.to_str().ok()?;
    response
        .status()
        .is_redirection()
        .then(|| format!("redirects to the region {region}; set AWS_REGION to it"))
}

/// Returns the endpoint of a service of Amazon.
fn amazon_endpoint(service: &str, region: &str) -> String {
    let domain = match region.split('-').next() {
        Some("cn") => "amazonaws.com.cn",
        Some("eusc") => "amazonaws.eu",
        _ => "amazonaws.com",
    };
    format!("https://{service}.{region}.{domain}")
}

/// Returns the variable `CAMPANILE_ARCHIVE_NAME`, or else `AWS_NAME`. Commands do not inherit the first.
fn variable(name: &str) -> Option<String> {
    PREFIXES.iter().find_map(|prefix| prefixed(prefix, name))
}

/// Returns an environment variable, or `None` if it is empty.
fn prefixed(prefix: &str, name: &str) -> Option<String> {
    std::env::var(format!("{prefix}{name}")).ok().filter(|value| !value.is_empty())
}

/// Returns the MD5 of a file in base64.
async fn md5(file: &Path) -> io::Result<String> {
    let (mut file, mut hash, mut chunk) = (File::open(file).await?, Md5::new(), vec![0; 64 * 1024]);
    loop {
        match file.read(&mut chunk).await? {
            0 => return Ok(BASE64_STANDARD.encode(hash.finalize())),
            length => hash.update(&chunk[..length]),
        }
    }
}

/// The elements that are read from a list or an error, and from the elements in them.
#[derive(Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
struct Xml {
    contents: Vec<Self>,
    key: String,
    next_continuation_token: Option<String>,
    code: String,
}

/// Returns the code in the XML of an error, such as `AccessDenied`, or an empty text.
async fn error_code(mut response: Response) -> String {
    let start = response.chunk().await.ok().flatten().unwrap_or_default();
    quick_xml::de::from_reader::<_, Xml>(&*start).unwrap_or_default().code
}

#[derive(Debug)]
enum CredentialSource {
    Keys(Credentials),
    /// A service that gives out temporary credentials.
    Role(Box<dyn ProvideCredentialDyn<Credential = Credential>>, Host),
}

impl CredentialSource {
    /// Returns the first source that the environment describes.
    fn from_env(region: &str) -> Option<Self> {
        // A key and its secret must have the same prefix.
        let keys = PREFIXES.iter().find_map(|prefix| {
            let (key, secret) = (prefixed(prefix, "ACCESS_KEY_ID")?, prefixed(prefix, "SECRET_ACCESS_KEY")?);
            Some(Self::Keys(match prefixed(prefix, "SESSION_TOKEN") {
                Some(token) => Credentials::new_with_token(key, secret, token),
                None => Credentials::new(key, secret),
            }))
        });
        let web_identity = || {
            // `CAMPANILE_ARCHIVE_ENDPOINT_URL` names only the bucket's service.
            let endpoint = variable("ENDPOINT_URL_STS").or_else(|| prefixed("AWS_", "ENDPOINT_URL"));
            let endpoint = endpoint.unwrap_or_else(|| amazon_endpoint("sts", region));
            let (role, token_file) = (variable("ROLE_ARN")?, variable("WEB_IDENTITY_TOKEN_FILE")?);
            let provider = AssumeRoleWithWebIdentityCredentialProvider::with_config(role, token_file.into())
                .with_sts_endpoint(endpoint)
                .with_role_session_name(
                    variable("ROLE_SESSION_NAME").unwrap_or_else(|| "campanile".to_owned()),
                );
            Some(Self::Role(Box::new(provider), Host::Remote))
        };
        let container = || {
            let relative =
                variable("CONTAINER_CREDENTIALS_RELATIVE_URI").map(|path| format!("{CONTAINER}{path}"));
            let url = relative.or_else(|| variable("CONTAINER_CREDENTIALS_FULL_URI"))?;
            let mut provider = ECSCredentialProvider::new().with_endpoint(url);
            if let Some(file) = variable("CONTAINER_AUTHORIZATION_TOKEN_FILE") {
                provider = provider.with_auth_token_file(file);
            } else if let Some(token) = variable("CONTAINER_AUTHORIZATION_TOKEN") {
                provider = provider.with_auth_token(token);
            }
            Some(Self::Role(Box::new(provider), Host::Local))
        };
        let instance = || {
            let endpoint = variable("EC2_METADATA_SERVICE_ENDPOINT").unwrap_or_else(|| INSTANCE.to_owned());
            let provider = IMDSv2CredentialProvider::new().with_endpoint(endpoint.trim_end_matches('/'));
            (variable("INSTANCE_ROLE")? == "true").then(|| Self::Role(Box::new(provider), Host::Local))
        };
        keys.or_else(web_identity).or_else(container).or_else(instance)
    }

    /// Returns credentials that are valid now.
    async fn get(&self) -> Result<Credentials, RequestFailure> {
        let (provider, host) = match self {
            Self::Keys(keys) => return Ok(keys.clone()),
            Self::Role(provider, host) => (provider, *host),
        };
        let context = Context::new().with_http_send(host).with_file_read(TokenFile);
        let why = match provider.provide_credential_dyn(&context).await {
            Ok(Some(Credential { access_key_id, secret_access_key, session_token: Some(token), .. })) => {
                return Ok(Credentials::new_with_token(access_key_id, secret_access_key, token));
            }
            Ok(_) => "the response has no keys".to_owned(),
            Err(error) => error_chain(&error),
        };
        Err(RequestFailure { why: format!("no credentials for the bucket: {why}"), is_retryable: true })
    }
}

/// Where a service for credentials runs. No proxy can reach a local one.
#[derive(Debug, Clone, Copy)]
enum Host {
    Local,
    Remote,
}

impl HttpSend for Host {
    async fn http_send(&self, request: http::Request<Bytes>) -> reqsign_core::Result<http::Response<Bytes>> {
        let failed = |error| reqsign_core::Error::unexpected(describe(&error));
        let mut request = reqwest::Request::try_from(request).map_err(failed)?;
        *request.timeout_mut() = Some(CREDENTIALS_TIMEOUT);
        let builder = client_builder(request.url().scheme() == "https");
        let builder = if matches!(self, Self::Local) { builder.no_proxy() } else { builder };
        let response = builder.build().map_err(failed)?.execute(request).await.map_err(failed)?;
        if let Some(redirect) = describe_redirect(response.status(), response.headers()) {
            return Err(reqsign_core::Error::unexpected(format!("{} {redirect}", response.url())));
        }
        Ok(http::Response::builder()
            .status(response.status())
            .body(response.bytes().await.map_err(failed)?)?)
    }
}

/// Reads a token, also from a file with a byte order mark.
#[derive(Debug)]
struct TokenFile;

impl FileRead for TokenFile {
    async fn file_read(&self, path: &str) -> reqsign_core::Result<Vec<u8>> {
        let text = text_file::read(Path::new(path));
        Ok(text.map_err(|error| reqsign_core::Error::config_invalid(format!("{path}: {error}")))?.into())
    }
}
