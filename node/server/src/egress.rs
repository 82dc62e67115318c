//! Decides which addresses webhooks may call. Users choose the URLs, but the requests come from the operator's network.
//! Addresses outside the public internet are therefore denied, unless `egress.allow` has them: loopback, private
//! networks, metadata services (see `address_class`).
//!
//! ```text
//!   create ── check_url ─────┐ IP addresses and host names in the URL
//!   send   ── check_request ─┤ the same, and the ports of the cluster
//!   connect ─ resolve ───────┘ every address of a name, so that a changed DNS record cannot bypass the check
//! ```
//! `egress.deny` takes precedence over `egress.allow`. Link-local, metadata, unspecified and multicast addresses are
//! allowed only by an entry with exactly that address. The cluster's own ports are always denied. For an IPv6 address
//! that contains an IPv4 address, the IPv4 address is checked.
//!
//! This module sends nothing. Everything that sends webhooks must use it.

mod address_class;
mod cluster_endpoints;
mod resolver;
mod rule;
#[cfg(test)]
mod tests;

use std::io;
use std::net::{IpAddr, Ipv6Addr, SocketAddr};
use std::time::Duration;

use serde::{Deserialize, Serialize};
use url::{Host, Url};

use self::address_class::AllowBy;
use self::cluster_endpoints::ClusterEndpoints;

pub use cluster_endpoints::MemberAddresses;
pub use resolver::DnsLookup;
pub(crate) use resolver::{ClientKind, FilteringResolver};
pub use rule::EgressRule;

/// How long a request through the proxy waits for the addresses of a host that is in `egress.allow`.
const OPTIONAL_LOOKUP_TIMEOUT: Duration = Duration::from_secs(1);

/// The rules of the configuration.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct EgressRules {
    /// Allows addresses outside the public internet.
    pub allow: Vec<EgressRule>,
    /// Denies addresses. Takes precedence over `allow`.
    pub deny: Vec<EgressRule>,
    /// The URL of an HTTP proxy. Empty if there is none.
    pub proxy: String,
    /// Hosts that are called without the proxy.
    pub no_proxy: Vec<EgressRule>,
}

/// A denied target.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{detail}: {hint}")]
pub struct EgressDenied {
    /// What is denied, and why.
    pub detail: String,
    /// What the user can do.
    pub hint: String,
}

/// A name without an allowed address.
#[derive(Debug, thiserror::Error)]
pub(crate) enum ResolveError {
    #[error(transparent)]
    Refused(#[from] EgressDenied),
    #[error("the host {host} has no address")]
    Empty { host: String },
    #[error("the host {host} was not found: {source}")]
    NotFound { host: String, source: io::Error },
}

/// The egress policy of a node. Used when schedules are created and when requests are sent.
pub struct EgressPolicy {
    rules: EgressRules,
    endpoints: ClusterEndpoints,
    lookup: DnsLookup,
}

/// Host names of cloud metadata services. Their addresses are denied anyway. The names give an early error.
const METADATA_NAMES: [&str; 6] = [
    "metadata",
    "metadata.google.internal",
    "metadata.goog",
    "metadata.tencentyun.com",
    "instance-data",
    "instance-data.ec2.internal",
];

impl EgressRules {
    /// Allows this machine and private networks, for `serve --dev` and `demo`.
    pub fn allow_private() -> Self {
        let nets = ["127.0.0.0/8", "::1", "10.0.0.0/8", "172.16.0.0/12", "192.168.0.0/16", "fc00::/7"];
        let allow =
            nets.into_iter().map(|net| net.parse().expect("the built-in networks are valid")).collect();
        Self { allow, ..Self::default() }
    }

    /// Returns true if requests to this URL go through the proxy.
    pub fn uses_proxy(&self, url: &Url) -> bool {
        let is_direct = |entry: &EgressRule| match url.host() {
            Some(Host::Domain(name)) => entry.matches_host(&normalize_host(name)),
            Some(Host::Ipv4(ip)) => entry.contains(ip.into()),
            Some(Host::Ipv6(ip)) => entry.contains(ip.into()),
            None => false,
        };
        !self.proxy.is_empty() && !self.no_proxy.iter().any(is_direct)
    }
}

impl EgressPolicy {
    /// Creates a policy. `members` returns the addresses of the cluster's nodes.
    pub fn new(rules: EgressRules, members: MemberAddresses) -> Self {
        Self::with_lookup(rules, members, resolver::system())
    }

    /// Creates a policy with another resolver than that of the system.
    pub fn with_lookup(rules: EgressRules, members: MemberAddresses, lookup: DnsLookup) -> Self {
        Self { rules, endpoints: ClusterEndpoints::new(members), lookup }
    }

    /// Checks a URL by its text, without a DNS lookup.
    pub fn check_url(&self, url: &Url) -> Result<(), EgressDenied> {
        let (Some(host), Some(port)) = (url.host(), url.port_or_known_default()) else {
            return Err(refused(format!("{url} has no host"), "add the host to the URL".into()));
        };
        if self.endpoints.is_cluster_endpoint(&host, port) {
            return Err(own_port(&format!("{host}:{port}")));
        }
        match host {
            Host::Domain(name) => self.check_name(&normalize_host(name)),
            Host::Ipv4(ip) => self.check_address(None, ip.into()),
            Host::Ipv6(ip) => self.check_address(None, ip.into()),
        }
    }

    /// Checks a URL before a request: [`EgressPolicy::check_url`], and whether an IP address belongs to a node of the
    /// cluster.
    pub(crate) async fn check_request(&self, url: &Url) -> Result<ClientKind, EgressDenied> {
        self.check_url(url)?;
        let port = url.port_or_known_default().unwrap_or_default();
        if !self.endpoints.is_cluster_port(port) {
            return Ok(ClientKind::Default);
        }
        let literal = match url.host() {
            Some(Host::Ipv4(ip)) => Some(IpAddr::V4(ip)),
            Some(Host::Ipv6(ip)) => Some(IpAddr::V6(ip)),
            _ => None,
        };
        match literal {
            Some(ip) if self.is_own(ip).await => Err(own_port(&SocketAddr::new(ip, port).to_string())),
            _ => Ok(ClientKind::SharesClusterPort),
        }
    }

    /// Returns the URL of the proxy, if there is one.
    pub(crate) fn proxy(&self) -> Option<&str> {
        Some(self.rules.proxy.as_str()).filter(|url| !url.is_empty())
    }

    /// Returns true if requests to this URL go through the proxy.
    pub(crate) fn uses_proxy(&self, url: &Url) -> bool {
        self.rules.uses_proxy(url)
    }

    /// Checks a name that the proxy resolves. It can choose any address, so all must be allowed. A name that this
    /// machine cannot resolve must be in `egress.allow`, and its lookup gets little time, because DNS may be blocked here.
    pub(crate) async fn check_for_proxy(&self, url: &Url, kind: ClientKind) -> Result<(), ResolveError> {
        let Some(host) = url.domain() else { return Ok(()) };
        let is_listed = self.rules.allow.iter().any(|entry| entry.matches_host(&normalize_host(host)));
        let checked = tokio::select! {
            biased;
            checked = self.check_each(host, kind) => checked,
            () = tokio::time::sleep(OPTIONAL_LOOKUP_TIMEOUT), if is_listed => return Ok(()),
        };
        match checked {
            Ok(checked) => checked.into_iter().try_for_each(|address| Ok(address.map(drop)?)),
            Err(ResolveError::Refused(denied)) => Err(denied.into()),
            Err(_) if is_listed => Ok(()),
            Err(error) => {
                let hint =
                    format!("if only the proxy can resolve it, add \"{host}\" to egress.allow of every node");
                Err(refused(error.to_string(), hint).into())
            }
        }
    }

    /// Resolves a name and returns its allowed addresses.
    ///
    /// If all addresses are denied, the error has the reason for the first one.
    pub(crate) async fn resolve(&self, host: &str, kind: ClientKind) -> Result<Vec<IpAddr>, ResolveError> {
        let checked = self.check_each(host, kind).await?;
        let passed: Vec<IpAddr> = checked.iter().flatten().copied().collect();
        match checked.into_iter().find_map(Result::err) {
            Some(denied) if passed.is_empty() => Err(denied.into()),
            _ => Ok(passed),
        }
    }

    /// Resolves a name to at least one address, and checks each.
    async fn check_each(
        &self,
        host: &str,
        kind: ClientKind,
    ) -> Result<Vec<Result<IpAddr, EgressDenied>>, ResolveError> {
        let name = normalize_host(host);
        self.check_name(&name)?;
        let found = (self.lookup)(host.to_owned())
            .await
            .map_err(|source| ResolveError::NotFound { host: host.to_owned(), source })?;
        if found.is_empty() {
            return Err(ResolveError::Empty { host: host.to_owned() });
        }
        let own = match kind {
            ClientKind::Default => Vec::new(),
            ClientKind::SharesClusterPort => self.endpoints.addresses(&self.lookup).await,
        };
        let check = |ip| match kind == ClientKind::SharesClusterPort && cluster_endpoints::is_among(ip, &own)
        {
            true => Err(own_address(host, ip)),
            false => self.check_address(Some(&name), ip).map(|()| ip),
        };
        Ok(found.into_iter().map(check).collect())
    }

    async fn is_own(&self, ip: IpAddr) -> bool {
        cluster_endpoints::is_among(ip, &self.endpoints.addresses(&self.lookup).await)
    }

    fn check_name(&self, name: &str) -> Result<(), EgressDenied> {
        if let Some(entry) = self.rules.deny.iter().find(|entry| entry.matches_host(name)) {
            return Err(denied(name, entry));
        }
        let loopback = [IpAddr::from([127, 0, 0, 1]), IpAddr::V6(Ipv6Addr::LOCALHOST)];
        if is_loopback_name(name)
            && !loopback.into_iter().any(|ip| self.check_address(Some(name), ip).is_ok())
        {
            return Err(refused(
                format!("{name} is a loopback name"),
                format!("add \"127.0.0.0/8\" or \"{name}\" to egress.allow of every node"),
            ));
        }
        if METADATA_NAMES.contains(&name) && !self.rules.allow.iter().any(|entry| entry.is_host(name)) {
            return Err(guarded(&format!("{name} is the name of a cloud metadata service"), name));
        }
        Ok(())
    }

    /// Checks an address, from the URL or from a DNS lookup.
    fn check_address(&self, name: Option<&str>, ip: IpAddr) -> Result<(), EgressDenied> {
        if let Some(entry) = self.denying(ip) {
            return Err(denied(&subject(name, ip), entry));
        }
        let embedded = address_class::embedded_ipv4(ip);
        if embedded.is_empty() {
            return self.check_plain(&subject(name, ip), name, ip);
        }
        for inside in embedded {
            let inside = IpAddr::V4(inside);
            let subject = format!("{} contains {inside}, which", subject(name, ip));
            if let Some(entry) = self.denying(inside) {
                return Err(denied(&subject, entry));
            }
            self.check_plain(&subject, name, inside)?;
        }
        Ok(())
    }

    fn check_plain(&self, subject: &str, name: Option<&str>, ip: IpAddr) -> Result<(), EgressDenied> {
        let Some(class) = address_class::classify(ip) else { return Ok(()) };
        let allow = &self.rules.allow;
        let is_listed = || {
            allow.iter().any(|entry| entry.contains(ip) || name.is_some_and(|name| entry.matches_host(name)))
        };
        match class.allow_by {
            AllowBy::ExactAddress if allow.iter().any(|entry| entry.is_exactly(ip)) => Ok(()),
            AllowBy::ExactAddress => Err(guarded(&format!("{subject} is {}", class.what), &ip.to_string())),
            AllowBy::AnyRule if is_listed() => Ok(()),
            AllowBy::AnyRule => Err(refused(
                format!("{subject} is {}", class.what),
                format!("add \"{}\" or the host to egress.allow of every node", class.net),
            )),
        }
    }

    fn denying(&self, ip: IpAddr) -> Option<&EgressRule> {
        self.rules.deny.iter().find(|entry| entry.contains(ip))
    }
}

impl std::fmt::Debug for EgressPolicy {
    fn fmt(&self, out: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        out.debug_struct("EgressPolicy").field("rules", &self.rules).finish_non_exhaustive()
    }
}

/// Normalizes a name for comparisons: lower case, without the final dot.
fn normalize_host(host: &str) -> String {
    host.trim_end_matches('.').to_ascii_lowercase()
}

/// Returns true for loopback names (RFC 6761 §6.3).
fn is_loopback_name(name: &str) -> bool {
    name == "localhost" || name.ends_with(".localhost")
}

fn subject(name: Option<&str>, ip: IpAddr) -> String {
    name.map_or_else(|| ip.to_string(), |name| format!("{name} resolves to {ip}, which"))
}

fn refused(detail: String, hint: String) -> EgressDenied {
    EgressDenied { detail, hint }
}

fn guarded(what: &str, entry: &str) -> EgressDenied {
    refused(
        format!("{what} and is never called"),
        format!("to allow it, add exactly \"{entry}\" to egress.allow of every node"),
    )
}

fn denied(subject: &str, entry: &EgressRule) -> EgressDenied {
    refused(
        format!("{subject} is denied by \"{entry}\" in egress.deny"),
        "use another host, or remove the entry on every node".into(),
    )
}

fn own_port(endpoint: &str) -> EgressDenied {
    refused(
        format!("{endpoint} is a port of this cluster and is never called"),
        "use the address and port of the receiver".into(),
    )
}

fn own_address(host: &str, ip: IpAddr) -> EgressDenied {
    refused(
        format!("{host} resolves to {ip}, where a node of this cluster uses that port; it is never called"),
        "use the address and port of the receiver".into(),
    )
}
