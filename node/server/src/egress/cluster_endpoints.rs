//! The API and peer addresses of the cluster's own nodes. Webhooks must not call them, because requests from a node
//! could reach what only nodes may reach.
//!
//! Members are `host:port` texts. Their names are resolved only for requests to a port that a member uses.

use std::collections::BTreeMap;
use std::net::{IpAddr, UdpSocket};
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use parking_lot::Mutex;
use tokio::time::Instant;
use url::{Host, Url};

use super::address_class::embedded_ipv4;
use super::resolver::DnsLookup;

/// Returns the addresses of the cluster's nodes, as `host:port` texts or URLs.
pub type MemberAddresses = Arc<dyn Fn() -> Vec<String> + Send + Sync>;

/// Maximum age of the member list. Reading it is too slow for every request.
const CACHE_TTL: Duration = Duration::from_secs(1);
/// Maximum time to resolve the name of a member. After it, the last known addresses are used.
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(2);

pub(super) struct ClusterEndpoints {
    members: MemberAddresses,
    cache: Mutex<EndpointCache>,
}

#[derive(Default)]
struct EndpointCache {
    endpoints: Arc<Vec<NodeEndpoint>>,
    read_at: Option<Instant>,
    /// The last known addresses of the members, so that the check also works during a DNS outage.
    known: BTreeMap<String, Vec<IpAddr>>,
}

#[derive(Debug, PartialEq, Eq)]
struct NodeEndpoint {
    host: Host,
    port: u16,
    /// True for a load balancer that terminates TLS for the nodes on port 443. Other hosts can share its address, so
    /// only its name is compared.
    is_load_balancer: bool,
}

impl ClusterEndpoints {
    pub(super) fn new(members: MemberAddresses) -> Self {
        Self { members, cache: Mutex::default() }
    }

    /// Returns true if any node uses this port, on any address.
    pub(super) fn is_cluster_port(&self, port: u16) -> bool {
        self.list().iter().any(|endpoint| endpoint.port == port && !endpoint.is_load_balancer)
    }

    /// Returns true if this is the address of a node, without a DNS lookup.
    pub(super) fn is_cluster_endpoint(&self, host: &Host<&str>, port: u16) -> bool {
        let endpoints = self.list();
        let at_port: Vec<&NodeEndpoint> = endpoints.iter().filter(|endpoint| endpoint.port == port).collect();
        let owned: Vec<&NodeEndpoint> =
            at_port.iter().copied().filter(|endpoint| !endpoint.is_load_balancer).collect();
        let is_one =
            |ip| is_among(ip, &owned.iter().filter_map(|endpoint| endpoint.ip()).collect::<Vec<_>>());
        match host {
            Host::Domain(name) => {
                let name = super::normalize_host(name);
                let is_here = !owned.is_empty() && super::is_loopback_name(&name);
                is_here || at_port.iter().any(|endpoint| endpoint.name() == Some(&name))
            }
            Host::Ipv4(ip) => !owned.is_empty() && is_one((*ip).into()),
            Host::Ipv6(ip) => !owned.is_empty() && is_one((*ip).into()),
        }
    }

    /// Returns all addresses of all nodes. Resolves their names.
    pub(super) async fn addresses(&self, lookup: &DnsLookup) -> Vec<IpAddr> {
        let endpoints = self.list();
        let mut found: Vec<IpAddr> = endpoints.iter().filter_map(NodeEndpoint::ip).collect();
        let names: std::collections::BTreeSet<&String> = endpoints
            .iter()
            .filter(|endpoint| !endpoint.is_load_balancer)
            .filter_map(NodeEndpoint::name)
            .collect();
        let resolved = join_all(names.into_iter().map(|name| self.look_up(name, lookup))).await;
        found.extend(resolved.into_iter().flatten());
        found
    }

    async fn look_up(&self, name: &str, lookup: &DnsLookup) -> Vec<IpAddr> {
        match tokio::time::timeout(LOOKUP_TIMEOUT, lookup(name.to_owned())).await {
            Ok(Ok(found)) => {
                self.cache.lock().known.insert(name.to_owned(), found.clone());
                found
            }
            _ => self.cache.lock().known.get(name).cloned().unwrap_or_default(),
        }
    }

    fn list(&self) -> Arc<Vec<NodeEndpoint>> {
        let mut cache = self.cache.lock();
        if cache.read_at.is_none_or(|at| at.elapsed() > CACHE_TTL) {
            cache.endpoints = Arc::new((self.members)().iter().filter_map(|text| endpoint(text)).collect());
            cache.read_at = Some(Instant::now());
        }
        Arc::clone(&cache.endpoints)
    }
}

impl NodeEndpoint {
    fn ip(&self) -> Option<IpAddr> {
        match self.host {
            Host::Domain(_) => None,
            Host::Ipv4(ip) => Some(ip.into()),
            Host::Ipv6(ip) => Some(IpAddr::from(ip).to_canonical()),
        }
    }

    fn name(&self) -> Option<&String> {
        match &self.host {
            Host::Domain(name) => Some(name),
            _ => None,
        }
    }
}

/// Returns true for the addresses of nodes, and for every address of this machine, because the local node may listen on
/// all of them.
pub(super) fn is_among(ip: IpAddr, nodes: &[IpAddr]) -> bool {
    let inside = embedded_ipv4(ip).into_iter().map(IpAddr::V4);
    std::iter::once(ip.to_canonical()).chain(inside).any(|ip| nodes.contains(&ip) || is_local_address(ip))
}

/// Tries to bind the address, which works only for addresses of this machine. Sends nothing.
fn is_local_address(ip: IpAddr) -> bool {
    ip.is_unspecified() || ip.is_loopback() || UdpSocket::bind((ip, 0)).is_ok()
}

fn endpoint(text: &str) -> Option<NodeEndpoint> {
    let url =
        if text.contains("://") { Url::parse(text) } else { Url::parse(&format!("http://{text}")) }.ok()?;
    let host = match url.host()?.to_owned() {
        Host::Domain(name) => Host::Domain(super::normalize_host(&name)),
        address => address,
    };
    let is_shared = url.scheme() == "https" && url.port().is_none() && matches!(host, Host::Domain(_));
    Some(NodeEndpoint { host, port: url.port_or_known_default()?, is_load_balancer: is_shared })
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    #[test]
    fn members_can_be_addresses_or_urls() {
        for (text, host, port, is_shared) in [
            ("10.0.0.1:7701", "10.0.0.1", 7701, false),
            ("[fd00::1]:7701", "[fd00::1]", 7701, false),
            ("Node1.example.:7701", "node1.example", 7701, false),
            ("http://node1.example:7700", "node1.example", 7700, false),
            ("https://node1.example:7700", "node1.example", 7700, false),
            ("https://node1.example", "node1.example", 443, true),
            ("https://10.0.0.1", "10.0.0.1", 443, false),
            ("node1.example:80", "node1.example", 80, false),
        ] {
            let host = Host::parse(host).unwrap();
            assert_eq!(
                endpoint(text),
                Some(NodeEndpoint { host, port, is_load_balancer: is_shared }),
                "{text}"
            );
        }
    }

    #[test]
    fn a_load_balancer_is_matched_by_name_and_its_address_stays_allowed() {
        let endpoints = ClusterEndpoints::new(Arc::new(|| {
            vec!["https://campanile.example".into(), "10.0.0.1:7701".into()]
        }));
        for (host, port, is_endpoint) in [
            ("campanile.example", 443, true),
            ("CAMPANILE.example.", 443, true),
            ("jobs.example", 443, false),
            ("10.0.0.1", 443, false),
            ("localhost", 443, false),
            ("10.0.0.1", 7701, true),
            ("localhost", 7701, true),
        ] {
            let parsed = Host::parse(host).unwrap();
            let borrowed = match &parsed {
                Host::Domain(name) => Host::Domain(name.as_str()),
                Host::Ipv4(ip) => Host::Ipv4(*ip),
                Host::Ipv6(ip) => Host::Ipv6(*ip),
            };
            assert_eq!(endpoints.is_cluster_endpoint(&borrowed, port), is_endpoint, "{host}:{port}");
        }
        assert!(endpoints.is_cluster_port(7701) && !endpoints.is_cluster_port(443));
    }

    #[tokio::test]
    async fn a_member_keeps_its_last_address_if_its_name_no_longer_resolves() {
        let endpoints = ClusterEndpoints::new(Arc::new(|| vec!["node1.example:7701".into()]));
        let found: DnsLookup = Arc::new(|_| Box::pin(async { Ok(vec![IpAddr::from([10, 0, 0, 1])]) }));
        let lost: DnsLookup = Arc::new(|_| Box::pin(async { Err(std::io::Error::other("no DNS")) }));
        assert_eq!(endpoints.addresses(&lost).await, Vec::<IpAddr>::new());
        assert_eq!(endpoints.addresses(&found).await, [IpAddr::from([10, 0, 0, 1])]);
        assert_eq!(endpoints.addresses(&lost).await, [IpAddr::from([10, 0, 0, 1])]);
    }
}
