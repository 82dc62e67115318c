//! What the outgoing connections of clients and nodes share: which certificates they accept, and how they describe a
//! rejected certificate or a redirect. This module is public for the server, and is not part of the SDK.

use std::error::Error as StdError;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use campanile_api::time::Rfc3339;
use campanile_core::primitives::time::Timestamp;
use reqwest::header::{HeaderMap, LOCATION};
use reqwest::{ClientBuilder, StatusCode};
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::{WantsClientCert, verify_server_name};

use rustls::crypto::{CryptoProvider, verify_tls12_signature, verify_tls13_signature};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::ParsedCertificate;
use rustls::{
    AlertDescription, CertificateError, ClientConfig, ConfigBuilder, DigitallySignedStruct, OtherError,
    SignatureScheme,
};
use rustls_platform_verifier::Verifier;

/// Maximum number of characters that an error quotes from the target of a redirect.
const MAX_LOCATION: usize = 200;
/// Maximum number of names that an error quotes from a certificate.
const MAX_NAMES: usize = 3;
pub(super) const SUPPORTED_KEYS: &str = "RSA, P-256, P-384 or Ed25519";
/// How the platform verifier reports a wrong extended key usage. The type of that error is private.
const WRONG_KEY_USAGE: &str = "certificate had invalid extensions";

/// Verifies the certificates of servers.
///
/// A certificate must be from a CA of the system or of the trusted file, or be in that file itself. rustls alone would
/// reject the self-signed certificates of `openssl req -x509`, because they are marked as CA certificates. The name and
/// the dates are checked in every case.
#[derive(Debug)]
pub struct TrustStore {
    trusted: Vec<CertificateDer<'static>>,
    authorities: Option<Verifier>,
    provider: Arc<CryptoProvider>,
}

impl TrustStore {
    /// Trusts the certificates of a file, and the CAs of the system.
    ///
    /// # Errors
    /// Fails if a certificate of the file is damaged, or if neither the file nor the system has a certificate.
    pub fn new(trusted: Vec<CertificateDer<'static>>) -> Result<Self, rustls::Error> {
        let provider = Arc::new(default_provider());
        let authorities = Verifier::new_with_extra_roots(trusted.clone(), Arc::clone(&provider))?;
        Ok(Self { trusted, authorities: Some(authorities), provider })
    }

    /// Rejects every certificate, for a node that must start on a machine without CA certificates.
    #[must_use]
    pub fn empty() -> Self {
        Self { trusted: Vec::new(), authorities: None, provider: Arc::new(default_provider()) }
    }

    /// Starts a TLS configuration that uses this store.
    pub fn config_builder(self) -> ConfigBuilder<ClientConfig, WantsClientCert> {
        ClientConfig::builder_with_provider(Arc::clone(&self.provider))
            .with_safe_default_protocol_versions()
            .expect("the provider supports the default versions of TLS")
            // `dangerous` only means that the verifier is not part of rustls.
            .dangerous()
            .with_custom_certificate_verifier(Arc::new(self))
    }

    /// Makes an HTTP client without a certificate of its own use this store.
    pub fn add_to(self, builder: ClientBuilder) -> ClientBuilder {
        let mut config = self.config_builder().with_no_client_auth();
        config.alpn_protocols = vec![b"h2".to_vec(), b"http/1.1".to_vec()];
        builder.tls_backend_preconfigured(config)
    }
}

impl ServerCertVerifier for TrustStore {
    fn verify_server_cert(
        &self,
        certificate: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        ocsp_response: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, rustls::Error> {
        if self.trusted.iter().any(|trusted| trusted[..] == certificate[..]) {
            verify_dates(certificate, now)?;
            verify_server_name(&ParsedCertificate::try_from(certificate)?, name)?;
            return Ok(ServerCertVerified::assertion());
        }
        let authorities = self.authorities.as_ref().ok_or(CertificateError::UnknownIssuer)?;
        authorities.verify_server_cert(certificate, intermediates, name, ocsp_response, now)
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        verify_tls12_signature(
            message,
            certificate,
            signature,
            &self.provider.signature_verification_algorithms,
        )
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        verify_tls13_signature(
            message,
            certificate,
            signature,
            &self.provider.signature_verification_algorithms,
        )
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.provider.signature_verification_algorithms.supported_schemes()
    }
}

/// Says why the certificate of a server was rejected, and what to do. Returns `None` if the error has another cause.
/// `trusted_file` names the setting with which the user can trust more certificates.
#[must_use]
pub fn describe_certificate(error: &(dyn StdError + 'static), trusted_file: &str) -> Option<String> {
    let problem = match tls_error(error)? {
        rustls::Error::InvalidCertificate(problem) => problem,
        rustls::Error::AlertReceived(AlertDescription::HandshakeFailure) => {
            return Some(format!(
                "the server refused the TLS handshake; it needs TLS 1.2 or newer and a key of type {SUPPORTED_KEYS}, or \
                 it requires a client certificate"
            ));
        }
        _ => return None,
    };
    let text = match problem {
        // The signature is wrong if a trusted CA has the same name as the issuer.
        CertificateError::UnknownIssuer | CertificateError::BadSignature => {
            format!("is not from a trusted CA; add its CA, or the certificate itself, to {trusted_file}")
        }
        CertificateError::ExpiredContext { not_after, .. } => {
            format!("expired at {}; renew it, or correct the clock of this machine", date(*not_after))
        }
        CertificateError::NotValidYetContext { not_before, .. } => {
            format!("is not valid before {}; wait, or correct the clock of this machine", date(*not_before))
        }
        CertificateError::Expired | CertificateError::NotValidYet => {
            "is not valid at this time; renew it".to_owned()
        }
        CertificateError::NotValidForNameContext { expected, presented } => {
            wrong_name(&expected.to_str(), presented)
        }
        CertificateError::NotValidForName => "is for another host; reissue it for this one".to_owned(),
        CertificateError::Revoked => "has been revoked; replace it".to_owned(),
        CertificateError::BadEncoding => "is malformed; reissue it".to_owned(),
        CertificateError::UnsupportedSignatureAlgorithmContext { .. }
        | CertificateError::UnsupportedSignatureAlgorithmForPublicKeyContext { .. } => {
            format!(
                "uses an unsupported algorithm; reissue it with SHA-256 and a key of type {SUPPORTED_KEYS}"
            )
        }
        CertificateError::Other(OtherError(other)) => match other.downcast_ref::<webpki::Error>() {
            Some(webpki::Error::CaUsedAsEndEntity) => {
                format!("is self-signed or a CA certificate; to trust it, add it to {trusted_file}")
            }
            Some(webpki::Error::UnsupportedCertVersion) => {
                "is older than X.509 version 3; reissue it with a subjectAltName".to_owned()
            }
            None if other.to_string() == WRONG_KEY_USAGE => {
                "is not for servers; reissue it with the extended key usage serverAuth".to_owned()
            }
            _ => format!("is not accepted ({other}); reissue it"),
        },
        other => format!("is not accepted ({other}); reissue it"),
    };
    Some(format!("the certificate {text}"))
}

/// Returns an error and its causes in one line.
pub fn error_chain(error: &(dyn StdError + 'static)) -> String {
    anyhow::Chain::new(error).map(ToString::to_string).collect::<Vec<_>>().join(": ").replace('\n', "; ")
}

/// Says where a response redirects to. Returns `None` if it is not a redirect with a target.
///
/// The query, the fragment and the credentials of the target are left out, because they can contain secrets.
#[must_use]
pub fn describe_redirect(status: StatusCode, headers: &HeaderMap) -> Option<String> {
    if !status.is_redirection() {
        return None;
    }
    let location = String::from_utf8_lossy(headers.get(LOCATION)?.as_bytes());
    let mut parts: Vec<&str> = location.split(['?', '#']).next()?.split('/').collect();
    if let [_scheme, "", authority, ..] = parts[..] {
        parts[2] = authority.rsplit_once('@').map_or(authority, |(_, host)| host);
    }
    let mut target = parts.join("/");
    if let Some((end, _)) = target.char_indices().nth(MAX_LOCATION) {
        target.replace_range(end.., "…");
    }
    let target = if target.is_empty() { "the same path" } else { target.as_str() };
    Some(format!("redirects to {target}; redirects are not followed, use that address if it is correct"))
}

pub(super) fn tls_error<'a>(error: &'a (dyn StdError + 'static)) -> Option<&'a rustls::Error> {
    causes(error).find_map(|cause| cause.downcast_ref())
}

/// Returns an error and its causes. An `io::Error` does not return the error that it wraps as its source, but the source
/// of that one.
pub(super) fn causes<'a>(
    error: &'a (dyn StdError + 'static),
) -> impl Iterator<Item = &'a (dyn StdError + 'static)> {
    std::iter::successors(Some(error), |&cause| {
        match cause.downcast_ref::<io::Error>().and_then(io::Error::get_ref) {
            Some(wrapped) => Some(wrapped as &(dyn StdError + 'static)),
            None => cause.source(),
        }
    })
}

fn verify_dates(certificate: &[u8], time: UnixTime) -> Result<(), CertificateError> {
    let (_, parsed) =
        x509_parser::parse_x509_certificate(certificate).map_err(|_| CertificateError::BadEncoding)?;
    let [not_before, not_after] = [parsed.validity().not_before, parsed.validity().not_after].map(|at| {
        UnixTime::since_unix_epoch(Duration::from_secs(u64::try_from(at.timestamp()).unwrap_or(0)))
    });
    if time < not_before {
        Err(CertificateError::NotValidYetContext { time, not_before })
    } else if time > not_after {
        Err(CertificateError::ExpiredContext { time, not_after })
    } else {
        Ok(())
    }
}

fn date(time: UnixTime) -> Rfc3339 {
    Rfc3339(Timestamp::from_millis(time.as_secs().cast_signed().saturating_mul(1_000)))
}

/// Describes a certificate for other hosts. rustls presents their names as `DnsName("a")` or `IpAddress(10.0.0.1)`.
fn wrong_name(host: &str, presented: &[String]) -> String {
    let names = presented.iter().filter_map(|name| Some(name.split_once('(')?.1.trim_matches(['"', ')'])));
    let names = names.take(MAX_NAMES).collect::<Vec<_>>().join(", ");
    if names.is_empty() {
        return format!("has no subjectAltName; reissue it with one for {host}");
    }
    let more = if presented.len() > MAX_NAMES { " and others" } else { "" };
    format!("is not for {host}, but for {names}{more}; correct the address, or reissue it")
}

#[expect(deprecated, reason = "ring is our only provider; see deny.toml")]
fn default_provider() -> CryptoProvider {
    rustls::crypto::ring::default_provider()
}

#[cfg(test)]
mod tests {
    use reqwest::header::HeaderValue;

    use super::*;

    #[test]
    fn a_redirect_names_its_target_without_secrets() {
        let long = "a".repeat(MAX_LOCATION + 1);
        let cut = format!("{}…", &long[1..]);
        for (location, target) in [
            ("/tasks/report/", "/tasks/report/"),
            ("https://ops:p@ss@app.test/a@b?token=1#c", "https://app.test/a@b"),
            ("//ops@app.test#token", "//app.test"),
            ("?page=2", "the same path"),
            (long.as_str(), cut.as_str()),
        ] {
            let headers =
                HeaderMap::from_iter([(LOCATION, HeaderValue::from_str(location).expect("a header"))]);
            let text = describe_redirect(StatusCode::FOUND, &headers).expect("a redirect");
            assert!(
                text.starts_with(&format!("redirects to {target}; redirects are not followed")),
                "{text}"
            );
            assert_eq!(describe_redirect(StatusCode::CREATED, &headers), None);
        }
        assert_eq!(describe_redirect(StatusCode::NOT_MODIFIED, &HeaderMap::new()), None);
    }
}
