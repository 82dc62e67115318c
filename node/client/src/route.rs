//! The connections to one endpoint.
//!
//! A name can have an address for each node. All connections of a route go to the same one, so that a health check tests the
//! node for which the requests wait. To leave that node, the client replaces the route together with its idle connections.

use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;

use parking_lot::{Mutex, MutexGuard};
use reqwest::dns::{Addrs, Name, Resolve, Resolving};
use rustls::ClientConfig;

use super::health_check::HealthCheck;
use super::{Error, client_error, http_client};

/// An HTTP client that prefers one address. Clones share the connections.
#[derive(Debug, Clone)]
pub(super) struct Route {
    pub(super) http: reqwest::Client,
    pub(super) last_check: Arc<tokio::sync::Mutex<Option<HealthCheck>>>,
    addresses: Addresses,
    tls: Option<Arc<ClientConfig>>,
}

/// The addresses that the name had at the last lookup, in the order in which they are tried.
#[derive(Debug, Clone, Default)]
struct Addresses(Arc<Mutex<Vec<IpAddr>>>);

impl Route {
    pub(super) fn new(tls: Option<ClientConfig>) -> Result<Self, Error> {
        Self::with_addresses(tls.map(Arc::new), Vec::new())
    }

    /// Returns a route with the same settings, for another endpoint.
    pub(super) fn sibling(&self) -> Self {
        // The same settings have been accepted before.
        Self::with_addresses(self.tls.clone(), Vec::new()).unwrap_or_else(|_| self.clone())
    }

    /// Returns a route to each other address of the name, the next one first.
    pub(super) fn alternatives(&self) -> impl Iterator<Item = Self> {
        let addresses = self.addresses.lock().clone();
        (1..addresses.len()).filter_map(move |first| {
            let mut order = addresses.clone();
            order.rotate_left(first);
            Self::with_addresses(self.tls.clone(), order).ok()
        })
    }

    /// Keeps to the address that has responded. It is not the first one if that refused the connection.
    pub(super) fn record_response(&self, from: Option<SocketAddr>) {
        let mut addresses = self.addresses.lock();
        if let Some(position) = from.and_then(|from| addresses.iter().position(|it| *it == from.ip())) {
            addresses.rotate_left(position);
        }
    }

    /// Returns the address that it tries first, if its name has been resolved.
    pub(super) fn address(&self) -> Option<IpAddr> {
        self.addresses.lock().first().copied()
    }

    /// Makes a route that has no connection yet begin with this address.
    pub(super) fn begin_with(&self, address: Option<IpAddr>) {
        *self.addresses.lock() = Vec::from_iter(address);
    }

    pub(super) fn is_same(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.addresses.0, &other.addresses.0)
    }

    fn with_addresses(tls: Option<Arc<ClientConfig>>, addresses: Vec<IpAddr>) -> Result<Self, Error> {
        let addresses = Addresses(Arc::new(Mutex::new(addresses)));
        // With HTTP/2, all requests to a node would wait for one connection, also after the node has lost its power.
        let mut builder = http_client(tls.is_some()).no_proxy().http1_only().dns_resolver(addresses.clone());
        if let Some(tls) = &tls {
            builder = builder.tls_backend_preconfigured(ClientConfig::clone(tls));
        }
        Ok(Self {
            http: builder.build().map_err(|error| client_error(&error))?,
            last_check: Arc::default(),
            addresses,
            tls,
        })
    }
}

impl Addresses {
    /// Takes the result of a lookup. Known addresses keep their order, because DNS servers shuffle them.
    fn update(&self, found: &[IpAddr]) -> Vec<IpAddr> {
        let mut addresses = self.lock();
        addresses.retain(|address| found.contains(address));
        for address in found {
            if !addresses.contains(address) {
                addresses.push(*address);
            }
        }
        addresses.clone()
    }

    fn lock(&self) -> MutexGuard<'_, Vec<IpAddr>> {
        self.0.lock()
    }
}

impl Resolve for Addresses {
    fn resolve(&self, name: Name) -> Resolving {
        let addresses = self.clone();
        Box::pin(async move {
            let found: Vec<IpAddr> =
                tokio::net::lookup_host((name.as_str(), 0)).await?.map(|it| it.ip()).collect();
            // The client sets the port.
            Ok(Box::new(addresses.update(&found).into_iter().map(|ip| SocketAddr::new(ip, 0))) as Addrs)
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_route_keeps_its_address_when_the_name_is_resolved_again() {
        let [one, two, three] = [1, 2, 3].map(|last| IpAddr::from([127, 0, 0, last]));
        let route = Route::with_addresses(None, vec![one, two, three]).expect("valid settings");
        let firsts =
            |route: &Route| route.alternatives().map(|it| it.addresses.lock()[0]).collect::<Vec<_>>();
        assert_eq!(firsts(&route), [two, three]);
        route.record_response(Some(SocketAddr::new(two, 7700)));
        assert_eq!(route.addresses.update(&[three, one, two]), [two, three, one]);
        assert_eq!(route.addresses.update(&[one, three]), [three, one]);
        assert_eq!(firsts(&route), [one]);

        let of_other_process = route.sibling();
        of_other_process.begin_with(route.address());
        assert_eq!(of_other_process.addresses.update(&[one, two, three]), [three, one, two]);
    }
}
