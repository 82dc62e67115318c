//! Certificates of a client, and the errors of encrypted connections.

use std::fmt;
use std::fs;
use std::io;
use std::path::{Path, PathBuf};

use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::{AlertDescription, ClientConfig, InvalidMessage, RootCertStore};
use serde::{Deserialize, Serialize};

use super::Error;
use super::outgoing::{SUPPORTED_KEYS, TrustStore, causes, describe_certificate, tls_error};

/// Files with certificates in PEM format. The default trusts the CA certificates of the system.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ClientTls {
    /// CA certificates or self-signed certificates that are trusted in addition to the CAs of the system.
    pub ca_file: Option<PathBuf>,
    /// Certificate of this client with its chain, for clusters that require one.
    pub cert_file: Option<PathBuf>,
    /// Private key of the certificate.
    pub key_file: Option<PathBuf>,
}

/// The content of these files. It is empty for a file that is not set.
#[derive(Clone, Serialize, Deserialize)]
pub(super) struct Pems {
    ca: Vec<u8>,
    cert: Vec<u8>,
    key: Vec<u8>,
}

impl fmt::Debug for Pems {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str("Pems(…)")
    }
}

impl ClientTls {
    /// Returns true if there is a file.
    pub(super) fn is_set(&self) -> bool {
        *self != Self::default()
    }

    /// Reads the files. The error names the file that cannot be read.
    pub(super) fn read(&self) -> Result<Pems, Error> {
        let content = |file: &Option<PathBuf>| file.as_deref().map_or(Ok(Vec::new()), read);
        Ok(Pems {
            ca: content(&self.ca_file)?,
            cert: content(&self.cert_file)?,
            key: content(&self.key_file)?,
        })
    }

    /// Returns the settings of encrypted connections. The error names the file that cannot be used.
    pub(super) fn http_config(&self, pems: &Pems) -> Result<ClientConfig, Error> {
        let mut config = self.config(pems)?;
        // The client of a cluster does not use HTTP/2.
        config.alpn_protocols = vec![b"http/1.1".to_vec()];
        Ok(config)
    }

    fn config(&self, pems: &Pems) -> Result<ClientConfig, Error> {
        match (&self.cert_file, &self.key_file) {
            (None, None) => Ok(self.trust_store(pems)?.config_builder().with_no_client_auth()),
            (Some(cert), Some(key)) => {
                let chain = certificates(cert, &pems.cert)?;
                let private = PrivateKeyDer::from_pem_slice(&pems.key)
                    .map_err(|_| invalid(key, "contains no private key in PEM format"))?;
                let config = self.trust_store(pems)?.config_builder().with_client_auth_cert(chain, private);
                config.map_err(|error| match error {
                    rustls::Error::General(_) => {
                        invalid(key, &format!("is damaged, or not of type {SUPPORTED_KEYS}"))
                    }
                    _ => invalid(key, &format!("is not the key of {}", cert.display())),
                })
            }
            (Some(cert), None) => Err(invalid(cert, "needs its key: set --key-file or CAMPANILE_KEY_FILE")),
            (None, Some(key)) => {
                Err(invalid(key, "needs its certificate: set --cert-file or CAMPANILE_CERT_FILE"))
            }
        }
    }

    fn trust_store(&self, pems: &Pems) -> Result<TrustStore, Error> {
        match &self.ca_file {
            Some(file) => TrustStore::new(certificates(file, &pems.ca)?)
                .map_err(|error| invalid(file, &format!("cannot be used: {error}"))),
            None => TrustStore::new(Vec::new()).map_err(|_| {
                Error::InvalidConfig(
                    "this machine has no CA certificates; set --ca-file or CAMPANILE_CA_FILE".into(),
                )
            }),
        }
    }
}

/// Returns the usable certificates of a file. Other programs share such a bundle, so the rest is not an error.
pub(super) fn read_bundle(file: &Path) -> Vec<CertificateDer<'static>> {
    let mut found = read(file).and_then(|pem| certificates(file, &pem)).unwrap_or_default();
    found.retain(|certificate| RootCertStore::empty().add(certificate.clone()).is_ok());
    found
}

/// Returns the certificates in the content of a file. Fails if there is none.
fn certificates(file: &Path, pem: &[u8]) -> Result<Vec<CertificateDer<'static>>, Error> {
    match CertificateDer::pem_slice_iter(pem).collect::<Result<Vec<_>, _>>() {
        Ok(found) if !found.is_empty() => Ok(found),
        _ => Err(invalid(file, "contains no certificate in PEM format")),
    }
}

fn read(file: &Path) -> Result<Vec<u8>, Error> {
    let bytes = fs::read(file).map_err(|error| invalid(file, &format!("cannot be read: {error}")))?;
    Ok(campanile_core::primitives::text::decode(&bytes).as_bytes().to_vec())
}

fn invalid(file: &Path, why: &str) -> Error {
    Error::InvalidConfig(format!("{} {why}", file.display()))
}

/// Describes why there is no encrypted connection. Returns `None` if the reason is another one.
pub(super) fn connect_failure(error: &reqwest::Error) -> Option<String> {
    if let Some(failure) = tls_error(error) {
        return Some(describe(failure));
    }
    let is_end = |cause: &io::Error| {
        matches!(cause.kind(), io::ErrorKind::UnexpectedEof | io::ErrorKind::ConnectionReset)
    };
    causes(error).any(|cause| cause.downcast_ref::<io::Error>().is_some_and(is_end)).then(|| {
        "the node closed the connection before it was encrypted; without TLS, write http:// in the address".into()
    })
}

/// Describes why the node rejected the certificate of this client. In TLS 1.3, the client has already sent its
/// request at that time, but the node does not read it.
pub(super) fn client_rejected(error: &reqwest::Error) -> Option<String> {
    let failure = tls_error(error)?;
    let is_about_client = matches!(
        failure,
        rustls::Error::AlertReceived(
            AlertDescription::CertificateRequired
                | AlertDescription::BadCertificate
                | AlertDescription::UnsupportedCertificate
                | AlertDescription::CertificateRevoked
                | AlertDescription::CertificateExpired
                | AlertDescription::CertificateUnknown
                | AlertDescription::UnknownCA
        )
    );
    is_about_client.then(|| describe(failure))
}

fn describe(failure: &rustls::Error) -> String {
    if let Some(text) = describe_certificate(failure, "the file in --ca-file or CAMPANILE_CA_FILE") {
        return text;
    }
    let text = match failure {
        rustls::Error::InvalidMessage(InvalidMessage::InvalidContentType) => {
            "this port does not use TLS; write http:// in the address"
        }
        rustls::Error::AlertReceived(AlertDescription::CertificateRequired) => {
            "the node requires a client certificate; set --cert-file and --key-file"
        }
        rustls::Error::AlertReceived(AlertDescription::UnknownCA) => {
            "the node does not trust the CA of the certificate in --cert-file"
        }
        other => return other.to_string(),
    };
    text.to_owned()
}
