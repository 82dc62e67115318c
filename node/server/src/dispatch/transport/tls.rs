//! Selects the CA certificates that webhooks trust: those of the system, and those in `dispatch.ca_file`.

use std::path::Path;
use std::sync::Arc;

use campanile_core::text;
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject;
use rustls::{ClientConfig, RootCertStore};
use rustls_platform_verifier::Verifier;

/// Cannot create an HTTP client.
#[derive(Debug, thiserror::Error)]
#[error("cannot create an HTTP client for webhooks: {0}")]
pub struct ClientBuildError(pub(super) String);

/// Returns the TLS configuration of the client. Also returns a warning if it trusts no CA.
pub(super) fn config(ca_file: Option<&Path>) -> Result<(ClientConfig, Option<String>), ClientBuildError> {
    // Other clients of this process use the default provider. An error means that one is already installed.
    let _ = rustls::crypto::ring::default_provider().install_default();
    let extra = ca_file.map(read_certificates).transpose()?.unwrap_or_default();
    let builder = ClientConfig::builder();
    match Verifier::new_with_extra_roots(extra, Arc::clone(builder.crypto_provider())) {
        // `dangerous` only means that the verifier is not part of rustls.
        Ok(verifier) => {
            let builder = builder.dangerous().with_custom_certificate_verifier(Arc::new(verifier));
            Ok((builder.with_no_client_auth(), None))
        }
        // The system's certificates cannot be the reason: the verifier ignores invalid ones.
        Err(error) if ca_file.is_some() => Err(ClientBuildError(format!("{error}; check dispatch.ca_file"))),
        Err(error) => {
            let warning = format!(
                "webhooks to https URLs will fail: this machine has no CA certificates ({error}); install ca-certificates"
            );
            Ok((builder.with_root_certificates(RootCertStore::empty()).with_no_client_auth(), Some(warning)))
        }
    }
}

/// Reads `dispatch.ca_file`, which must have at least one certificate.
pub(crate) fn read_certificates(file: &Path) -> Result<Vec<CertificateDer<'static>>, ClientBuildError> {
    let invalid = |why: String| ClientBuildError(format!("dispatch.ca_file {} {why}", file.display()));
    let pem = std::fs::read(file)
        .map_err(|error| invalid(format!("cannot be read ({error}); make it readable for this user")))?;
    let certificates: Vec<_> = CertificateDer::pem_slice_iter(&text::normalize(&pem))
        .collect::<Result<_, _>>()
        .map_err(|_| invalid("is not a valid PEM file; export the certificates again".into()))?;
    if certificates.is_empty() {
        return Err(invalid("has no certificate; write CA certificates in PEM format into it".into()));
    }
    Ok(certificates)
}
