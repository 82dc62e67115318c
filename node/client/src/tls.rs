//! Certificates of a client, and the errors of encrypted connections.

use std::error::Error as StdError;
use std::fmt;
use std::fs;
use std::io;
use std::path::{Path, PathBuf};

use reqwest::{Certificate, ClientBuilder, Identity};
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::sign::CertifiedKey;
use rustls::{AlertDescription, CertificateError, InvalidMessage, RootCertStore};
use serde::{Deserialize, Serialize};

use super::{Error, client_error};

/// Files with certificates in PEM format. The default trusts the CA certificates of the system.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ClientTls {
    /// CA certificates that are trusted in addition to those of the system.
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

    /// Adds the certificates of the files to an HTTP client. The error names the file that cannot be used.
    pub(super) fn add_to(&self, pems: &Pems, mut builder: ClientBuilder) -> Result<ClientBuilder, Error> {
        if let Some(file) = &self.ca_file {
            builder = builder.tls_certs_merge(ca_certificates(file, &pems.ca)?);
        }
        match (&self.cert_file, &self.key_file) {
            (None, None) => Ok(builder),
            (Some(cert), Some(key)) => Ok(builder.identity(identity(cert, key, pems)?)),
            (Some(cert), None) => Err(invalid(cert, "needs its key: set --key-file or CAMPANILE_KEY_FILE")),
            (None, Some(key)) => {
                Err(invalid(key, "needs its certificate: set --cert-file or CAMPANILE_CERT_FILE"))
            }
        }
    }
}

fn ca_certificates(file: &Path, pem: &[u8]) -> Result<Vec<Certificate>, Error> {
    let mut roots = RootCertStore::empty();
    let mut trusted = Vec::new();
    for certificate in certificates(file, pem)? {
        trusted.push(Certificate::from_der(&certificate).map_err(client_error)?);
        // The HTTP client would report a damaged certificate without the name of the file.
        roots.add(certificate).map_err(|error| invalid(file, &format!("cannot be used: {error}")))?;
    }
    Ok(trusted)
}

fn identity(cert_file: &Path, key_file: &Path, pems: &Pems) -> Result<Identity, Error> {
    let (cert, key) = (pems.cert.as_slice(), pems.key.as_slice());
    let chain = certificates(cert_file, cert)?;
    let private = PrivateKeyDer::from_pem_slice(key)
        .map_err(|_| invalid(key_file, "contains no private key in PEM format"))?;
    CertifiedKey::from_der(chain, private, &rustls::crypto::ring::default_provider())
        .map_err(|_| invalid(key_file, &format!("is not the key of {}", cert_file.display())))?;
    Identity::from_pem(&[cert, key].join(&b'\n')).map_err(client_error)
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
    Ok(campanile_core::text::normalize(&bytes))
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
    let text = match failure {
        rustls::Error::InvalidCertificate(CertificateError::UnknownIssuer) => {
            "its certificate is not from a trusted CA; set --ca-file or CAMPANILE_CA_FILE to the CA certificate \
             of the cluster"
        }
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

fn tls_error(error: &reqwest::Error) -> Option<&rustls::Error> {
    causes(error).find_map(|cause| cause.downcast_ref())
}

/// Returns an error and its causes. An `io::Error` does not return the error that it wraps as its source, but the source
/// of that one.
fn causes(error: &reqwest::Error) -> impl Iterator<Item = &(dyn StdError + 'static)> {
    std::iter::successors(Some(error as &(dyn StdError + 'static)), |&cause| {
        match cause.downcast_ref::<io::Error>().and_then(io::Error::get_ref) {
            Some(wrapped) => Some(wrapped as &(dyn StdError + 'static)),
            None => cause.source(),
        }
    })
}
