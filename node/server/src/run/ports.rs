//! Opens the API port and the peer port of a node.

use std::io;

use campanile_raft::transport::handshake::Credentials;
use campanile_raft::transport::network::{Handler, Listener};
use campanile_raft::transport::server::FilteredListener;
use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use tokio::net::{TcpListener, TcpStream};
use tokio_util::sync::CancellationToken;

use super::ServeError;
use crate::config::ListenAddress;
use crate::local_user::ClientSocket;

/// Listens on an address.
///
/// The error is one line with the address, the configuration key, and what to do.
pub(super) async fn bind(listen: &ListenAddress, key: &str, flag: &str) -> Result<TcpListener, ServeError> {
    let taken = TcpListener::bind((listen.host(), listen.port())).await;
    taken.map_err(|error| ServeError::Usage(refused(listen, key, flag, &error)))
}

/// The port on which the other nodes reach this one.
pub(super) enum PeerPort {
    /// Peers show a certificate or the secret of the cluster.
    Open(TcpListener),
    /// The cluster has neither, so only the user of this process can connect.
    OwnUser(TcpListener),
    /// A single node without peers. It accepts no connections.
    None,
}

impl Listener for PeerPort {
    fn serve(
        self: Box<Self>,
        credentials: Credentials,
        handler: Handler,
        stop: CancellationToken,
    ) -> BoxFuture<'static, ()> {
        match *self {
            Self::Open(listener) => Box::new(listener).serve(credentials, handler, stop),
            Self::OwnUser(listener) => {
                Box::new(FilteredListener(listener, is_own)).serve(credentials, handler, stop)
            }
            Self::None => stop.cancelled_owned().boxed(),
        }
    }
}

fn is_own(stream: &TcpStream) -> bool {
    let addresses = stream.local_addr().ok().zip(stream.peer_addr().ok());
    addresses.is_some_and(|(local, remote)| ClientSocket::new(local, remote).is_own())
}

fn refused(listen: &ListenAddress, key: &str, flag: &str, error: &io::Error) -> String {
    let choose = format!("set {key} or {flag} to");
    match error.kind() {
        io::ErrorKind::AddrInUse => {
            format!("{listen} is in use by another process: stop that one, or {choose} a free port")
        }
        io::ErrorKind::AddrNotAvailable => {
            format!(
                "{listen} is not an address of this machine: {choose} one that is, or to 0.0.0.0 for all of them"
            )
        }
        io::ErrorKind::PermissionDenied => {
            format!("this user may not listen on {listen}: {choose} a port above 1023")
        }
        _ => format!("cannot listen on {listen} ({error}): {choose} an address of this machine"),
    }
}
