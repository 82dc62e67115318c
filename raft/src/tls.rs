//! The certificate of a node with its key, and the certificate authorities (CAs) that the node trusts.
//!
//! The files can be replaced while the node runs: [`watch`] reads them again. Each server and client asks the
//! [`CertificateStore`] for the current certificate when it opens a connection.

use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use campanile_core::primitives::time::{Span, Timestamp};
use parking_lot::Mutex;
use rustls::crypto::CryptoProvider;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, UnixTime};
use rustls::sign::CertifiedKey;
use rustls::{InconsistentKeys, RootCertStore};
use tokio_util::sync::CancellationToken;
use x509_parser::certificate::X509Certificate;
use x509_parser::extensions::ParsedExtension;

use crate::runtime;
use crate::runtime::watch::Sender;
use crate::transport::certificate::check_host;

/// The interval between two checks for new files.
const RELOAD_INTERVAL: Duration = Duration::from_secs(10);

/// The files of a certificate, in PEM format.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CertificateFiles {
    /// The certificate, followed by the intermediate certificates.
    pub cert: PathBuf,
    pub key: PathBuf,
    /// The certificates of the trusted CAs.
    pub ca: Option<PathBuf>,
}

/// How a node uses TLS on its peer port.
#[derive(Debug, Clone)]
pub struct PeerTls {
    /// The certificate of this node. It must have a CA file.
    pub certificates: Arc<CertificateStore>,
    /// Also accepts connections without TLS, and dials peers without TLS if they do not have it yet.
    pub allow_plain: bool,
}

/// A certificate with its key and the trusted CA certificates. It is read again when the files change.
pub struct CertificateStore {
    files: CertificateFiles,
    current: Sender<Certificates>,
    /// The host for which each new certificate must be valid, if one is set.
    host: OnceLock<String>,
    /// True if the last call of [`CertificateStore::reload`] could not use the files. Locked during a call.
    has_failed: Mutex<bool>,
}

/// The content of the files.
#[derive(PartialEq, Eq)]
struct Pem {
    cert: Vec<u8>,
    key: Vec<u8>,
    ca: Option<Vec<u8>>,
}

struct Certificates {
    pem: Pem,
    key: Arc<CertifiedKey>,
    roots: Option<Arc<RootCertStore>>,
    expires_at: Timestamp,
    renew_by: Timestamp,
    expires_with_ca: bool,
    generation: u64,
}

impl CertificateStore {
    /// Reads the files. Fails if a file cannot be read or used, the key belongs to another certificate, or the
    /// certificate has expired. The text is one line with the file, the reason and the solution.
    pub fn load(files: CertificateFiles) -> Result<Arc<Self>, String> {
        let certificates = Certificates::parse(&files, Pem::read(&files)?)?;
        let (current, has_failed) = (Sender::new(certificates), Mutex::new(false));
        Ok(Arc::new(Self { files, current, host: OnceLock::new(), has_failed }))
    }

    /// Checks that the certificate is valid for `host`. [`CertificateStore::reload`] checks new ones too. The error
    /// lists the hosts of the certificate.
    pub fn require_host(&self, host: &str) -> Result<(), String> {
        self.host.get_or_init(|| host.to_owned());
        self.check_host(&self.key())
    }

    fn check_host(&self, key: &CertifiedKey) -> Result<(), String> {
        let Some(host) = self.host.get() else { return Ok(()) };
        check_host(key.end_entity_cert().map_err(|error| error.to_string())?, host)
    }

    /// Reads the files again. Returns true if they have changed and are used now. Fails only if the files are unusable
    /// twice in a row, because the first failure can be a certificate whose new key is not written yet. The old
    /// certificate stays in use.
    pub fn reload(&self) -> Result<bool, String> {
        let mut has_failed = self.has_failed.lock();
        let read = Pem::read(&self.files).and_then(|pem| {
            let is_known = pem == self.current.borrow().pem;
            if is_known {
                return Ok(None);
            }
            let new = Certificates::parse(&self.files, pem)?;
            self.check_host(&new.key).map(|()| Some(new))
        });
        match read {
            Ok(new) => {
                *has_failed = false;
                let has_changed = new.is_some();
                if let Some(new) = new {
                    self.current.send_modify(|current| {
                        *current = Certificates { generation: current.generation + 1, ..new };
                    });
                }
                Ok(has_changed)
            }
            Err(error) if *has_failed => Err(error),
            Err(_) => {
                *has_failed = true;
                Ok(false)
            }
        }
    }

    pub fn key(&self) -> Arc<CertifiedKey> {
        Arc::clone(&self.current.borrow().key)
    }

    /// Returns the trusted CA certificates, if there is a CA file.
    pub fn roots(&self) -> Option<Arc<RootCertStore>> {
        self.current.borrow().roots.clone()
    }

    /// Returns a number that increases with each new certificate.
    pub fn generation(&self) -> u64 {
        self.current.borrow().generation
    }

    /// Returns when the certificate expires, or the CA that has issued it if that comes first.
    pub fn expires_at(&self) -> Timestamp {
        self.current.borrow().expires_at
    }

    /// Returns true if the CA expires before the certificate.
    pub fn expires_with_ca(&self) -> bool {
        self.current.borrow().expires_with_ca
    }

    /// Returns the time after which the renewal of the certificate is overdue.
    pub fn renew_by(&self) -> Timestamp {
        self.current.borrow().renew_by
    }

    /// Waits until there is a newer certificate than that of `generation`.
    pub async fn renewed_since(&self, generation: u64) {
        let mut changes = self.current.subscribe();
        // Fails only if the sender is dropped, which belongs to this store.
        let _ = changes.wait_for(|current| current.generation > generation).await;
    }
}

impl std::fmt::Debug for CertificateStore {
    fn fmt(&self, out: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        out.debug_struct("CertificateStore").field("files", &self.files).finish_non_exhaustive()
    }
}

impl Pem {
    fn read(files: &CertificateFiles) -> Result<Self, String> {
        let read = |path: &Path| {
            let file =
                std::fs::read(path).map_err(|error| format!("cannot read {}: {error}", path.display()));
            file.map(|file| campanile_core::primitives::text::decode(&file).as_bytes().to_vec())
        };
        Ok(Self {
            cert: read(&files.cert)?,
            key: read(&files.key)?,
            ca: files.ca.as_deref().map(read).transpose()?,
        })
    }
}

impl Certificates {
    fn parse(files: &CertificateFiles, pem: Pem) -> Result<Self, String> {
        let chain = certificates(&files.cert, &pem.cert)?;
        let (mut expires_at, mut renew_by) = (Timestamp::NEVER, Timestamp::NEVER);
        for certificate in &chain {
            let validity = validity(&files.cert, certificate)?;
            (expires_at, renew_by) = (expires_at.min(validity.end), renew_by.min(renewal_deadline(validity)));
        }
        let ca = files.ca.as_deref().zip(pem.ca.as_deref());
        // rustls ignores the dates of a CA, so the node can go on. But OpenSSL does not, and so most clients stop.
        let authority = ca.map(|(path, pem)| certificates(path, pem)).transpose()?;
        let authority =
            authority.and_then(|all| issuer_validity(&chain, &all)).filter(|it| it.end < expires_at);
        let expires_with_ca = authority.is_some();
        if let Some(validity) = authority {
            (expires_at, renew_by) = (validity.end, renew_by.min(renewal_deadline(validity)));
        }
        let key_file = files.key.display();
        let key = PrivateKeyDer::from_pem_slice(&pem.key)
            .map_err(|error| format!("{key_file} has no private key in PEM format: {error}"))?;
        let key = CertifiedKey::from_der(chain, key, &provider()).map_err(|error| match error {
            rustls::Error::InconsistentKeys(InconsistentKeys::KeyMismatch) => format!(
                "the key in {key_file} does not belong to the certificate in {}: replace both files together",
                files.cert.display()
            ),
            rustls::Error::General(_) => {
                format!("the key in {key_file} is damaged or of an unsupported type: use RSA with 2048 to 4096 bits, P-256, P-384 or Ed25519")
            }
            error => format!("cannot use {key_file} with {}: {error}", files.cert.display()),
        })?;
        let roots = ca.map(|(path, pem)| roots(path, pem)).transpose()?;
        Ok(Self {
            pem,
            key: Arc::new(key),
            roots: roots.map(Arc::new),
            expires_at,
            renew_by,
            expires_with_ca,
            generation: 1,
        })
    }
}

/// Returns the certificates in a file, at least one.
fn certificates(path: &Path, pem: &[u8]) -> Result<Vec<CertificateDer<'static>>, String> {
    let found: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(pem).collect();
    match found {
        Ok(found) if found.is_empty() => Err(format!("{} has no certificate in PEM format", path.display())),
        Ok(found) => Ok(found),
        Err(error) => Err(format!("{} is not a valid PEM file: {error}", path.display())),
    }
}

/// Returns the start of the last sixth of a validity, at most 30 days before its end. cert-manager and ACME clients
/// renew when a third is left.
fn renewal_deadline(validity: Range<Timestamp>) -> Timestamp {
    let sixth = Span::from_millis(validity.end.since(validity.start).as_millis() / 6);
    validity.end - sixth.min(Span::from_secs(30 * 86_400))
}

/// Returns when a certificate is valid. Fails if it has expired.
fn validity(path: &Path, certificate: &CertificateDer<'_>) -> Result<Range<Timestamp>, String> {
    let (_, certificate) = x509_parser::parse_x509_certificate(certificate)
        .map_err(|error| format!("{} has an invalid certificate: {error}", path.display()))?;
    let not_after = certificate.validity().not_after;
    // rustls uses the same clock to check the certificates of peers.
    let now = i64::try_from(UnixTime::now().as_secs()).unwrap_or(i64::MAX);
    if not_after.timestamp() <= now {
        return Err(format!(
            "the certificate in {} has expired on {not_after}: replace it with a new one",
            path.display()
        ));
    }
    Ok(dates(&certificate))
}

fn dates(certificate: &X509Certificate<'_>) -> Range<Timestamp> {
    let [from, until] = [certificate.validity().not_before, certificate.validity().not_after]
        .map(|at| Timestamp::from_millis(at.timestamp().saturating_mul(1_000)));
    from..until
}

/// Returns when the CA of a chain is valid, if it is among `authorities`. During a rotation, several can have its name.
fn issuer_validity(
    chain: &[CertificateDer<'_>],
    authorities: &[CertificateDer<'_>],
) -> Option<Range<Timestamp>> {
    let (_, last) = x509_parser::parse_x509_certificate(chain.last()?).ok()?;
    let issuer_key = last.extensions().iter().find_map(|extension| match extension.parsed_extension() {
        ParsedExtension::AuthorityKeyIdentifier(id) => id.key_identifier.as_ref(),
        _ => None,
    });
    let has_other_key = |ca: &X509Certificate<'_>| {
        ca.extensions().iter().any(|extension| {
            matches!(extension.parsed_extension(), ParsedExtension::SubjectKeyIdentifier(own)
                if issuer_key.is_some_and(|key| key != own))
        })
    };
    let parsed = authorities.iter().filter_map(|ca| Some(x509_parser::parse_x509_certificate(ca).ok()?.1));
    let issuers = parsed.filter(|ca| ca.subject() == last.issuer() && !has_other_key(ca));
    issuers.map(|ca| dates(&ca)).max_by_key(|validity| validity.end)
}

/// Returns the CA certificates in a file.
fn roots(path: &Path, pem: &[u8]) -> Result<RootCertStore, String> {
    let mut roots = RootCertStore::empty();
    for certificate in certificates(path, pem)? {
        roots
            .add(certificate)
            .map_err(|error| format!("{} has an invalid CA certificate: {error}", path.display()))?;
    }
    Ok(roots)
}

/// Returns the cryptography for all TLS connections. The process may have no default one.
#[expect(deprecated, reason = "ring is our only provider; see deny.toml")]
pub(crate) fn provider() -> Arc<CryptoProvider> {
    Arc::new(rustls::crypto::ring::default_provider())
}

/// Reads the files of `stores` every 10 seconds until `stop` is cancelled. Logs each new certificate, and each new
/// reason why the files cannot be used.
pub async fn watch(stores: Vec<Arc<CertificateStore>>, stop: CancellationToken) {
    let mut reported: Vec<Option<String>> = vec![None; stores.len()];
    while stop.run_until_cancelled(tokio::time::sleep(RELOAD_INTERVAL)).await.is_some() {
        for (store, reported) in stores.iter().zip(&mut reported) {
            let reloading = Arc::clone(store);
            let reloaded = runtime::blocking(move || reloading.reload()).await;
            let reloaded = reloaded.unwrap_or_else(|error| Err(error.to_string()));
            let file = store.files.cert.display();
            match &reloaded {
                Ok(true) => tracing::info!(%file, "using the new certificates"),
                Err(error) if reported.as_ref() != Some(error) => {
                    tracing::warn!(%error, "still using the old certificates, because the new files are invalid");
                }
                Ok(false) | Err(_) => {}
            }
            *reported = reloaded.err();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_renewal_is_overdue_in_the_last_sixth_but_at_most_for_thirty_days() {
        let day = |number: u64| Timestamp::EPOCH + Span::from_secs(number * 86_400);
        for (life, overdue_from) in [(6, 5), (90, 75), (3_650, 3_620)] {
            assert_eq!(renewal_deadline(day(0)..day(life)), day(overdue_from));
        }
    }
}
