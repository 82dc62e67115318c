//! An entry of `egress.allow` or `egress.deny`.

use std::fmt;
use std::net::IpAddr;
use std::str::FromStr;

use ipnet::IpNet;
use serde::{Deserialize, Serialize};
use url::Host;

/// Matches a network, a host, or all subdomains of a domain.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct EgressRule(Kind);

#[derive(Debug, Clone, PartialEq, Eq)]
enum Kind {
    Net(IpNet),
    Host(String),
    /// The domain, without `*.`.
    Subdomains(String),
}

impl EgressRule {
    /// Returns true if the entry is a network with this address.
    pub(super) fn contains(&self, ip: IpAddr) -> bool {
        matches!(&self.0, Kind::Net(net) if net.contains(&ip))
    }

    /// Returns true if the entry is exactly this address.
    pub(super) fn is_exactly(&self, ip: IpAddr) -> bool {
        matches!(&self.0, Kind::Net(net) if net.addr() == ip && net.prefix_len() == net.max_prefix_len())
    }

    /// Returns true if the entry matches a name. The name must be in lower case, without a final dot.
    pub(super) fn matches_host(&self, host: &str) -> bool {
        match &self.0 {
            Kind::Net(_) => false,
            Kind::Host(name) => name == host,
            Kind::Subdomains(domain) => host.strip_suffix(&**domain).is_some_and(|rest| rest.ends_with('.')),
        }
    }

    /// Returns true if the entry is exactly this name.
    pub(super) fn is_host(&self, host: &str) -> bool {
        matches!(&self.0, Kind::Host(name) if name == host)
    }

    /// Returns true if the entry is the whole IPv4 or IPv6 address space.
    pub fn is_everything(&self) -> bool {
        matches!(&self.0, Kind::Net(net) if net.prefix_len() == 0)
    }

    fn net(text: &str) -> Result<Self, String> {
        let net: IpNet = text.parse().map_err(|_| {
            format!("{text:?} is not a network; write it like \"10.0.0.0/8\" or \"fd00::/8\"")
        })?;
        if net != net.trunc() {
            return Err(format!("{text:?} has bits beyond its mask; write \"{}\"", net.trunc()));
        }
        Self::from_net(net)
    }

    /// Creates an entry for a network. Fails for IPv6 forms of IPv4 networks: the IPv4 address is checked, so they
    /// would never match.
    fn from_net(net: IpNet) -> Result<Self, String> {
        let embedded = super::address_class::embedded_ipv4(net.addr());
        let mapped = matches!(net, IpNet::V6(net) if net.prefix_len() >= 96);
        match embedded.first() {
            Some(inside) if mapped => Err(format!(
                "\"{net}\" is an IPv4 network in IPv6 form; write \"{}\"",
                Self(Kind::Net(IpNet::new_assert(IpAddr::V4(*inside), net.prefix_len() - 96)))
            )),
            _ => Ok(Self(Kind::Net(net))),
        }
    }

    fn name(text: &str) -> Result<String, String> {
        let refused = || {
            format!(
                "{text:?} is not a host; write an address, a network such as \"10.0.0.0/8\", a name, or \"*.\" and a domain"
            )
        };
        let bare = text.trim_end_matches('.');
        if bare.is_empty() || bare.contains(['*', ' ', '%']) {
            return Err(refused());
        }
        match Host::parse(bare) {
            Ok(Host::Domain(name)) => Ok(name),
            // Numbers that a URL parser reads as an IPv4 address, such as 2130706433.
            Ok(Host::Ipv4(ip)) => Err(format!("{text:?} is an address; write \"{ip}\"")),
            Ok(Host::Ipv6(_)) | Err(_) => Err(refused()),
        }
    }
}

impl FromStr for EgressRule {
    type Err = String;

    /// Parses an entry. The error says what to write instead.
    fn from_str(text: &str) -> Result<Self, String> {
        if let Some((_, rest)) = text.split_once("://") {
            let host = rest.split(['/', '?', '#']).next().unwrap_or(rest);
            return Err(format!("{text:?} is a URL; write only its host, \"{host}\""));
        }
        if text == "*" {
            return Err("\"*\" is not valid; to match every address, write \"0.0.0.0/0\" and \"::/0\"".into());
        }
        let bare = text.strip_prefix('[').and_then(|rest| rest.strip_suffix(']')).unwrap_or(text);
        if let Ok(ip) = bare.parse::<IpAddr>() {
            return Self::from_net(ip.into());
        }
        if text.contains('/') {
            return Self::net(text);
        }
        if let Some((host, port)) = text.rsplit_once(':').filter(|(_, port)| port.parse::<u16>().is_ok()) {
            return Err(format!(
                "{text:?} has a port, but entries apply to all ports; write \"{host}\" without :{port}"
            ));
        }
        match text.strip_prefix("*.") {
            Some(domain) => Self::name(domain).map(|domain| Self(Kind::Subdomains(domain))),
            None => Self::name(text).map(|name| Self(Kind::Host(name))),
        }
    }
}

impl TryFrom<String> for EgressRule {
    type Error = String;

    fn try_from(text: String) -> Result<Self, String> {
        text.parse()
    }
}

impl From<EgressRule> for String {
    fn from(entry: EgressRule) -> Self {
        entry.to_string()
    }
}

impl fmt::Display for EgressRule {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.0 {
            Kind::Net(net) if net.prefix_len() == net.max_prefix_len() => write!(out, "{}", net.addr()),
            Kind::Net(net) => write!(out, "{net}"),
            Kind::Host(name) => out.write_str(name),
            Kind::Subdomains(domain) => write!(out, "*.{domain}"),
        }
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    #[test]
    fn entries_are_shown_in_normalized_form() {
        for (text, shown) in [
            ("10.0.0.0/8", "10.0.0.0/8"),
            ("10.1.2.3", "10.1.2.3"),
            ("10.1.2.3/32", "10.1.2.3"),
            ("[fd00::1]", "fd00::1"),
            ("FD00::/8", "fd00::/8"),
            ("Jobs.Internal.", "jobs.internal"),
            ("*.Corp.example", "*.corp.example"),
            ("bücher.example", "xn--bcher-kva.example"),
        ] {
            let entry: EgressRule = text.parse().unwrap();
            assert_eq!(entry.to_string(), shown, "{text}");
            assert_eq!(shown.parse(), Ok(entry), "{text}");
        }
    }

    #[test]
    fn the_error_for_an_invalid_entry_suggests_a_correction() {
        for (text, why) in [
            ("10.1.2.3/8", "\"10.1.2.3/8\" has bits beyond its mask; write \"10.0.0.0/8\""),
            ("10.0.0.0/33", "\"10.0.0.0/33\" is not a network; write it like \"10.0.0.0/8\" or \"fd00::/8\""),
            ("jobs/x", "\"jobs/x\" is not a network; write it like \"10.0.0.0/8\" or \"fd00::/8\""),
            (
                "https://jobs.internal/x",
                "\"https://jobs.internal/x\" is a URL; write only its host, \"jobs.internal\"",
            ),
            (
                "jobs.internal:8080",
                "\"jobs.internal:8080\" has a port, but entries apply to all ports; write \"jobs.internal\" without :8080",
            ),
            ("*", "\"*\" is not valid; to match every address, write \"0.0.0.0/0\" and \"::/0\""),
            ("2130706433", "\"2130706433\" is an address; write \"127.0.0.1\""),
            (
                "::ffff:10.0.0.0/104",
                "\"::ffff:10.0.0.0/104\" is an IPv4 network in IPv6 form; write \"10.0.0.0/8\"",
            ),
            (
                "::ffff:10.0.0.1",
                "\"::ffff:10.0.0.1/128\" is an IPv4 network in IPv6 form; write \"10.0.0.1\"",
            ),
        ] {
            assert_eq!(text.parse::<EgressRule>(), Err(why.to_owned()), "{text}");
        }
        for text in ["", ".", "a.*", "*.*.a", "a b", "*."] {
            assert!(text.parse::<EgressRule>().unwrap_err().contains("is not a host"), "{text}");
        }
    }

    #[test]
    fn a_wildcard_matches_subdomains_but_not_the_domain_itself() {
        let below: EgressRule = "*.corp.example".parse().unwrap();
        for (host, is_meant) in [
            ("a.corp.example", true),
            ("a.b.corp.example", true),
            ("corp.example", false),
            ("evilcorp.example", false),
        ] {
            assert_eq!(below.matches_host(host), is_meant, "{host}");
        }
    }
}
