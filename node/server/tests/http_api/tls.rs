//! Tests the API server with TLS: versions of HTTP, replaced certificates, clients without TLS, and client certificates.

use std::sync::Arc;

use axum::Router;
use axum::routing::get;
use campanile_raft::tls::{CertificateFiles, CertificateStore};
use campanile_server::http::{ApiServer, ApiTls};
use campanile_testkit::tls::TestCa;
use reqwest::{Client, Identity, Version};
use tempfile::TempDir;
use tokio::net::TcpListener;

/// An API server with a certificate for 127.0.0.1.
struct Server {
    _api: ApiServer,
    certificates: Arc<CertificateStore>,
    dir: TempDir,
    port: u16,
}

impl Server {
    async fn start(ca: &TestCa, needs_client_certificate: bool, allow_plain: bool) -> Self {
        let dir = TempDir::new().unwrap();
        ca.write_files(dir.path());
        let file = |name: &str| dir.path().join(name);
        let client_ca = needs_client_certificate.then(|| file("ca.pem"));
        let files = CertificateFiles { cert: file("node.pem"), key: file("node-key.pem"), ca: client_ca };
        let certificates = CertificateStore::load(files).unwrap();
        let tls = ApiTls::new(Arc::clone(&certificates), allow_plain).unwrap();
        let (api, port) = start(Some(tls)).await;
        Self { _api: api, certificates, dir, port }
    }

    async fn get(&self, client: &Client, scheme: &str) -> reqwest::Result<(u16, Version, String)> {
        get_page(client, scheme, self.port).await
    }
}

async fn start(tls: Option<ApiTls>) -> (ApiServer, u16) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let port = listener.local_addr().unwrap().port();
    let api = ApiServer::start(listener, tls, 100, "starting");
    api.open(Router::new().route("/", get(|| async { "served" })));
    (api, port)
}

async fn get_page(client: &Client, scheme: &str, port: u16) -> reqwest::Result<(u16, Version, String)> {
    let response = client.get(format!("{scheme}://127.0.0.1:{port}/")).send().await?;
    Ok((response.status().as_u16(), response.version(), response.text().await?))
}

#[tokio::test]
async fn https_works_with_http_1_and_http_2() {
    let ca = TestCa::new("a");
    let server = Server::start(&ca, false, false).await;
    for (client, version) in [(ca.client().http1_only(), Version::HTTP_11), (ca.client(), Version::HTTP_2)] {
        let page = server.get(&client.build().unwrap(), "https").await.unwrap();
        assert_eq!(page, (200, version, "served".to_owned()));
    }
}

#[tokio::test]
async fn a_replaced_certificate_is_used_for_new_connections() {
    let (old, new) = (TestCa::new("old"), TestCa::new("new"));
    let server = Server::start(&old, false, false).await;
    let connected = old.client().build().unwrap();
    server.get(&connected, "https").await.unwrap();
    new.write_files(server.dir.path());
    assert_eq!(server.certificates.reload(), Ok(true));
    server.get(&new.client().build().unwrap(), "https").await.unwrap();
    server.get(&connected, "https").await.unwrap();
    server.get(&old.client().build().unwrap(), "https").await.unwrap_err();
}

#[tokio::test]
async fn a_client_without_tls_is_told_to_use_https_unless_plain_connections_are_allowed() {
    let ca = TestCa::new("a");
    let client = ca.client().build().unwrap();
    let (status, _, text) = Server::start(&ca, false, false).await.get(&client, "http").await.unwrap();
    assert_eq!(status, 400, "{text}");
    assert!(text.contains("use https:// instead of http://"), "{text}");
    let both = Server::start(&ca, false, true).await;
    for scheme in ["http", "https"] {
        assert_eq!(both.get(&client, scheme).await.unwrap().0, 200, "{scheme}");
    }
}

#[tokio::test]
async fn a_client_with_tls_is_disconnected_from_a_port_without_it() {
    let client = TestCa::new("a").client().build().unwrap();
    let (_api, port) = start(None).await;
    get_page(&client, "https", port).await.unwrap_err();
    get_page(&client, "http", port).await.unwrap();
}

#[tokio::test]
async fn a_client_needs_a_certificate_of_the_client_ca() {
    let (ca, foreign) = (TestCa::new("a"), TestCa::new("b"));
    let server = Server::start(&ca, true, false).await;
    let identity = |ca: &TestCa| {
        let (cert, key) = ca.issue();
        Identity::from_pem(format!("{cert}{key}").as_bytes()).unwrap()
    };
    server.get(&ca.client().build().unwrap(), "https").await.unwrap_err();
    server.get(&ca.client().identity(identity(&foreign)).build().unwrap(), "https").await.unwrap_err();
    server.get(&ca.client().identity(identity(&ca)).build().unwrap(), "https").await.unwrap();
}
