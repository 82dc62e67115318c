//! DNS resolver for webhook connections. Returns only addresses that the egress policy allows. The client connects to
//! these, so a DNS change between check and connection has no effect.

use std::io;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::task::{Context, Poll};

use futures_util::future::BoxFuture;
use hyper_util::client::legacy::connect::dns::Name;
use tower::Service;

use super::{EgressPolicy, ResolveError};

/// Resolves a name to all its current addresses.
pub type DnsLookup = Arc<dyn Fn(String) -> BoxFuture<'static, io::Result<Vec<IpAddr>>> + Send + Sync>;

/// Returns the resolver of the system, with its hosts file and DNS settings.
pub(super) fn system() -> DnsLookup {
    Arc::new(|host| {
        Box::pin(async move {
            let found = tokio::net::lookup_host((host.as_str(), 0)).await?;
            Ok(found.map(|address| address.ip()).collect())
        })
    })
}

/// The purpose of an HTTP client. Needed because a resolver does not get the port.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum ClientKind {
    /// For ports that no node of the cluster uses.
    Default,
    /// For ports that a node uses, on other addresses.
    SharesClusterPort,
}

/// The resolver of one HTTP client.
#[derive(Clone)]
pub(crate) struct FilteringResolver {
    pub(crate) egress: Arc<EgressPolicy>,
    pub(crate) way: ClientKind,
}

impl Service<Name> for FilteringResolver {
    type Response = std::vec::IntoIter<SocketAddr>;
    type Error = ResolveError;
    type Future = BoxFuture<'static, Result<Self::Response, ResolveError>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), ResolveError>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, name: Name) -> Self::Future {
        let Self { egress, way } = self.clone();
        Box::pin(async move {
            let allowed = egress.resolve(name.as_str(), way).await?;
            // The client sets the port.
            let addresses: Vec<_> = allowed.into_iter().map(|ip| SocketAddr::new(ip, 0)).collect();
            Ok(addresses.into_iter())
        })
    }
}
