//! Decides whether a connection on loopback comes from the user of this process, or from root. Nobody else is served
//! without a token, like the `peer` method of PostgreSQL: the kernel knows who owns the other socket.

use std::net::{Ipv4Addr, SocketAddr, TcpListener, TcpStream};
use std::sync::OnceLock;

use crate::platform;

/// An accepted connection. The kernel is asked once, when the answer is first needed.
#[derive(Debug)]
pub struct ClientSocket {
    local: SocketAddr,
    pub(crate) remote: SocketAddr,
    is_own: OnceLock<bool>,
}

impl ClientSocket {
    pub const fn new(local: SocketAddr, remote: SocketAddr) -> Self {
        Self { local, remote, is_own: OnceLock::new() }
    }

    /// Returns true if the user of this process or root has the other end, and has not closed it.
    pub fn is_own(&self) -> bool {
        *self.is_own.get_or_init(|| {
            let owner = platform::socket_owner(self.remote, self.local);
            owner.is_ok_and(|owner| {
                owner.is_some_and(|uid| uid == 0 || uid == rustix::process::geteuid().as_raw())
            })
        })
    }
}

/// Returns true if this system tells who owns a socket. Tries it with a connection of this process to itself.
pub fn can_identify() -> bool {
    let test = || {
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0))?;
        let client = TcpStream::connect(listener.local_addr()?)?;
        platform::socket_owner(client.local_addr()?, client.peer_addr()?)
    };
    let own = rustix::process::geteuid().as_raw();
    // A kernel that only emulates Linux can report root for every socket, so the exact user must come back.
    own != overflow_user() && test().is_ok_and(|owner| owner == Some(own))
}

/// Returns the id that the kernel reports for every user who is not mapped into the user namespace of this process.
fn overflow_user() -> u32 {
    let configured = std::fs::read_to_string("/proc/sys/kernel/overflowuid");
    configured.ok().and_then(|text| text.trim().parse().ok()).unwrap_or(65_534)
}

#[cfg(all(test, target_os = "linux", not(feature = "portable")))]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    #[test]
    fn a_socket_has_an_owner_only_while_it_is_open() {
        assert!(can_identify());
        for (listen, connect) in
            [("127.0.0.1", "127.0.0.1"), ("127.0.0.1", "::ffff:127.0.0.1"), ("::1", "::1")]
        {
            // A machine can lack IPv6.
            let Ok(listener) = TcpListener::bind((listen, 0)) else { continue };
            let Ok(client) = TcpStream::connect((connect, listener.local_addr().unwrap().port())) else {
                continue;
            };
            let (accepted, remote) = listener.accept().unwrap();
            let local = accepted.local_addr().unwrap();
            assert!(ClientSocket::new(local, remote).is_own(), "{connect}");
            assert!(!ClientSocket::new(remote, SocketAddr::new(local.ip(), 1)).is_own(), "{connect}");
            // The kernel answers with the listener if the pair is unknown.
            assert!(!ClientSocket::new(SocketAddr::new(local.ip(), 1), local).is_own(), "{connect}");
            drop(client);
            assert!(!ClientSocket::new(local, remote).is_own(), "{connect}");
        }
    }
}
