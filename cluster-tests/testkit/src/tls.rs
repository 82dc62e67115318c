//! A certificate authority and self-signed certificates for servers on loopback.

use std::fs;
use std::ops::Range;
use std::path::Path;
use std::sync::Arc;

use rcgen::{BasicConstraints, CertificateParams, CertifiedIssuer, DnType, IsCa, KeyPair};
use rustls::ServerConfig;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};

pub struct TestCa(CertifiedIssuer<'static, KeyPair>);

impl TestCa {
    pub fn new(name: &str) -> Self {
        let mut params = CertificateParams::new(Vec::<String>::new()).unwrap();
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        params.distinguished_name.push(DnType::CommonName, name);
        Self(CertifiedIssuer::self_signed(params, KeyPair::generate().unwrap()).unwrap())
    }

    pub fn pem(&self) -> String {
        self.0.pem()
    }

    /// Returns a certificate for loopback addresses, and its key.
    pub fn issue(&self) -> (String, String) {
        let params = CertificateParams::new(["localhost".to_owned(), "127.0.0.1".to_owned()]).unwrap();
        let key = KeyPair::generate().unwrap();
        (params.signed_by(&key, &*self.0).unwrap().pem(), key.serialize_pem())
    }

    /// Returns the settings of a server with a new certificate.
    pub fn server_config(&self) -> Arc<ServerConfig> {
        let (certificate, key) = self.issue();
        server_config(&certificate, &key)
    }

    /// Writes `ca.pem`, and a new certificate as `node.pem` and `node-key.pem`.
    pub fn write_files(&self, dir: &Path) {
        let (cert, key) = self.issue();
        for (name, text) in [("ca.pem", self.pem()), ("node.pem", cert), ("node-key.pem", key)] {
            fs::write(dir.join(name), text).unwrap();
        }
    }

    /// Returns an HTTPS client that trusts only this authority.
    pub fn client(&self) -> reqwest::ClientBuilder {
        // An error means that a provider is already installed.
        #[expect(deprecated, reason = "ring is our only provider; see deny.toml")]
        let _ = rustls::crypto::ring::default_provider().install_default();
        let certificate = reqwest::Certificate::from_pem(self.pem().as_bytes()).unwrap();
        reqwest::Client::builder().no_proxy().tls_certs_only([certificate])
    }
}

/// A certificate like those of `openssl req -x509`, which are marked as CA certificates.
pub struct SelfSigned {
    certificate: String,
    key: String,
}

impl SelfSigned {
    /// Creates a certificate that is valid for these hosts in these years.
    pub fn new(hosts: &[&str], years: Range<i32>) -> Self {
        let hosts: Vec<String> = hosts.iter().map(|&host| host.to_owned()).collect();
        let mut params = CertificateParams::new(hosts).unwrap();
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        params.not_before = rcgen::date_time_ymd(years.start, 1, 1);
        params.not_after = rcgen::date_time_ymd(years.end, 1, 1);
        let key = KeyPair::generate().unwrap();
        Self { certificate: params.self_signed(&key).unwrap().pem(), key: key.serialize_pem() }
    }

    pub fn pem(&self) -> String {
        self.certificate.clone()
    }

    pub fn key_pem(&self) -> String {
        self.key.clone()
    }

    pub fn server_config(&self) -> Arc<ServerConfig> {
        server_config(&self.certificate, &self.key)
    }
}

fn server_config(certificate: &str, key: &str) -> Arc<ServerConfig> {
    let certificate = CertificateDer::from_pem_slice(certificate.as_bytes()).unwrap();
    let key = PrivateKeyDer::from_pem_slice(key.as_bytes()).unwrap();
    #[expect(deprecated, reason = "ring is our only provider; see deny.toml")]
    let builder = ServerConfig::builder_with_provider(rustls::crypto::ring::default_provider().into());
    let builder = builder.with_safe_default_protocol_versions().unwrap().with_no_client_auth();
    builder.with_single_cert(vec![certificate], key).unwrap().into()
}
