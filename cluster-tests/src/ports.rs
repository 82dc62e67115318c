//! Ports for nodes that no other process takes, also while their node is down.
//!
//! A port that the kernel chooses (bind to 0) is in the range of outgoing connections, so one of those could take it
//! while its node is down. Therefore ports come from below that range. Each stays bound by this process, without
//! listening and with `SO_REUSEADDR`: a node can then listen on it, and no process that looks for a free port gets it.

use std::io;
use std::mem::ManuallyDrop;
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::atomic::{AtomicU16, Ordering};

use tokio::net::TcpSocket;

/// Below what Linux gives to outgoing connections (32768 and up), above most services.
const FIRST: u16 = 15_000;
const LAST: u16 = 32_000;

/// A port that is reserved while this lives.
#[derive(Debug)]
pub struct Reserved {
    _socket: TcpSocket,
    /// The port on loopback.
    pub address: SocketAddr,
}

impl Reserved {
    /// Reserves the next free port of loopback.
    pub fn take() -> Self {
        (0..LAST - FIRST).find_map(|_| Self::bind(next()).ok()).expect("a free port below 32768")
    }

    fn bind(port: u16) -> io::Result<Self> {
        let (socket, address) = (TcpSocket::new_v4()?, SocketAddr::from((Ipv4Addr::LOCALHOST, port)));
        socket.bind(address)?;
        // Set after the bind, so that the bind fails if another socket has the port.
        socket.set_reuseaddr(true)?;
        Ok(Self { _socket: socket, address })
    }
}

/// Returns a loopback address at which nothing listens. It stays reserved until this process ends.
pub fn free_address() -> SocketAddr {
    ManuallyDrop::new(Reserved::take()).address
}

/// Returns the port of a new [`free_address`].
pub fn free_port() -> u16 {
    free_address().port()
}

/// Each process starts at another port, so that two of them rarely try the same one.
fn next() -> u16 {
    static NEXT: AtomicU16 = AtomicU16::new(0);
    let ports = u32::from(LAST - FIRST);
    let start = std::process::id().wrapping_mul(101) % ports;
    let offset = (start + u32::from(NEXT.fetch_add(1, Ordering::Relaxed))) % ports;
    FIRST + offset as u16
}

#[cfg(test)]
mod tests {
    use std::net::{TcpListener, TcpStream};

    use super::*;

    #[test]
    fn a_free_port_stays_reserved() {
        assert!(Reserved::bind(free_port()).is_err());
    }

    #[test]
    fn a_reserved_port_can_be_bound_repeatedly_but_not_reserved_twice() {
        let port = Reserved::take();
        assert!(Reserved::bind(port.address.port()).is_err());
        for _ in 0..2 {
            let node = TcpListener::bind(port.address).expect("the node listens");
            assert!(Reserved::bind(port.address.port()).is_err());
            drop((TcpStream::connect(port.address).expect("the node accepts a connection"), node));
            assert!(TcpStream::connect(port.address).is_err(), "nothing listens while the node is down");
        }
    }
}
