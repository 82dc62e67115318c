//! Checks that the certificate of a peer belongs to the address of that peer.
//!
//! rustls compares the names in the certificates of servers only. A client names its host in the handshake, and each of
//! its requests names a node. Both must match its certificate, so a node cannot act as another one.

use std::net::IpAddr;
use std::sync::atomic::{AtomicU64, Ordering};

use rustls::pki_types::{CertificateDer, ServerName};

use super::auth::ANY_NODE;

/// The certificate that the client of a connection has presented. An extension of its requests.
pub(crate) struct PeerCertificate {
    certificate: CertificateDer<'static>,
    /// The last sender whose address matches the certificate, so that not every request is checked.
    last_sender: AtomicU64,
}

impl PeerCertificate {
    pub(super) const fn new(certificate: CertificateDer<'static>) -> Self {
        Self { certificate, last_sender: AtomicU64::new(ANY_NODE) }
    }

    /// Checks that the certificate is valid for `host`.
    pub(super) fn check_host(&self, host: &str) -> Result<(), String> {
        check_host(&self.certificate, host)
    }

    /// Checks that the certificate is valid for the node `sender`. `address` returns its address, if it is known.
    pub(crate) fn check_sender(
        &self,
        sender: u64,
        address: impl FnOnce() -> Option<String>,
    ) -> Result<(), String> {
        if self.last_sender.load(Ordering::Relaxed) == sender {
            return Ok(());
        }
        let Some(address) = address() else { return Ok(()) };
        self.check_host(host_of(&address))?;
        self.last_sender.store(sender, Ordering::Relaxed);
        Ok(())
    }
}

/// Checks that a certificate is valid for `host`.
pub(crate) fn check_host(certificate: &CertificateDer<'_>, host: &str) -> Result<(), String> {
    let name = server_name(host)?;
    let certificate = webpki::EndEntityCert::try_from(certificate)
        .map_err(|error| format!("the certificate is invalid: {error}"))?;
    certificate.verify_is_valid_for_subject_name(&name).map_err(|error| match error {
        webpki::Error::CertNotValidForName(names) => other_host(host, &names.presented),
        error => format!("the certificate is not valid for {host}: {error}"),
    })
}

/// Converts a host to the type of rustls.
pub(super) fn server_name(host: &str) -> Result<ServerName<'static>, String> {
    ServerName::try_from(host.to_owned())
        .map_err(|_| format!("{host:?} is not a host name or IP address that a certificate can contain"))
}

/// Returns the error for a certificate without `host`. The names in it have the form of rustls: `DnsName("node-1")`.
pub(super) fn other_host(host: &str, names: &[String]) -> String {
    let inner = |name: &String| {
        let name = name.split(['(', '"', ')']).filter(|part| !part.is_empty()).nth(1)?;
        // The usual form of an address: `::1` instead of `0::1`.
        Some(name.parse().map_or_else(|_| name.to_owned(), |address: IpAddr| address.to_string()))
    };
    let names: Vec<String> = names.iter().filter_map(inner).collect();
    let names = if names.is_empty() { "no host".to_owned() } else { names.join(", ") };
    format!("the certificate is for {names}, not for {host}: create one with `campanile cert node {host}`")
}

/// Returns the host of an address such as `node-1:7701` or `[::1]:7701`.
pub(super) fn host_of(address: &str) -> &str {
    let host = address.rsplit_once(':').map_or(address, |(host, _)| host);
    host.trim_start_matches('[').trim_end_matches(']')
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    fn certificate(hosts: &[&str]) -> PeerCertificate {
        let hosts: Vec<String> = hosts.iter().map(|host| (*host).to_owned()).collect();
        let certificate = rcgen::generate_simple_self_signed(hosts).unwrap().cert;
        PeerCertificate::new(certificate.der().clone())
    }

    #[test]
    fn a_certificate_is_valid_only_for_its_hosts_and_the_error_lists_them() {
        let certificate = certificate(&["node-1", "127.0.0.2"]);
        for address in ["node-1:7701", "127.0.0.2:1"] {
            assert_eq!(certificate.check_host(host_of(address)), Ok(()), "{address}");
        }
        let other = "the certificate is for node-1, 127.0.0.2, not for node-2: \
                     create one with `campanile cert node node-2`";
        assert_eq!(certificate.check_host("node-2"), Err(other.into()));
        assert!(certificate.check_host("127.0.0.3").is_err());
        assert!(certificate.check_host("").is_err());
    }

    #[test]
    fn the_host_of_an_ip_version_6_address_has_no_brackets() {
        assert_eq!(certificate(&["::1"]).check_host(host_of("[::1]:7701")), Ok(()));
    }

    #[test]
    fn a_sender_must_have_an_address_of_the_certificate_if_it_is_known() {
        let certificate = certificate(&["node-1"]);
        let at = |address: &str| Some(address.to_owned());
        assert_eq!(certificate.check_sender(9, || None), Ok(()));
        assert!(certificate.check_sender(2, || at("node-2:7701")).is_err());
        assert_eq!(certificate.check_sender(1, || at("node-1:7701")), Ok(()));
        assert_eq!(certificate.check_sender(1, || panic!("it was checked before")), Ok(()));
        assert!(certificate.check_sender(2, || at("node-2:7701")).is_err());
    }
}
