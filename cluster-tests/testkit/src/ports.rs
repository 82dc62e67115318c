//! Ports for nodes that no other process takes, also while their node is down.
//!
//! A port that the kernel chooses (bind to 0) is in the range of outgoing connections, so one of those could take it
//! while its node is down. Therefore ports come from below that range. A test reserves a TCP port by
//! binding the UDP port with the same number, as a lock that other tests respect. It cannot hold the TCP port itself:
//! macOS would then refuse to let a node listen on it, and let connections to it hang.

use std::mem::ManuallyDrop;
use std::net::{Ipv4Addr, SocketAddr, TcpStream, UdpSocket};
use std::sync::atomic::{AtomicU16, Ordering};

/// Below what Linux gives to outgoing connections (32768 and up), above most services.
const FIRST: u16 = 15_000;
const LAST: u16 = 32_000;

/// A port that is reserved while this lives.
#[derive(Debug)]
pub struct Reserved {
    _lock: UdpSocket,
    /// The port on loopback.
    pub address: SocketAddr,
}

impl Reserved {
    /// Reserves the next free port of loopback.
    pub fn take() -> Self {
        (0..LAST - FIRST).find_map(|_| Self::lock(next())).expect("a free port below 32768")
    }

    fn lock(port: u16) -> Option<Self> {
        let address = SocketAddr::from((Ipv4Addr::LOCALHOST, port));
        let lock = UdpSocket::bind(address).ok()?;
        // A trial bind would be a race: a child process that is just starting would inherit the listener.
        let is_free = TcpStream::connect(address).is_err();
        is_free.then_some(Self { _lock: lock, address })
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
    use std::net::TcpListener;

    use super::*;

    #[test]
    fn a_free_port_stays_reserved() {
        assert!(Reserved::lock(free_port()).is_none());
    }

    #[test]
    fn the_port_of_another_program_is_not_reserved() {
        let other = TcpListener::bind("127.0.0.1:0").unwrap();
        assert!(Reserved::lock(other.local_addr().unwrap().port()).is_none());
    }

    #[test]
    fn a_reserved_port_can_be_bound_repeatedly_but_not_reserved_twice() {
        let port = Reserved::take();
        assert!(Reserved::lock(port.address.port()).is_none());
        for _ in 0..2 {
            let node = TcpListener::bind(port.address).expect("the node listens");
            assert!(Reserved::lock(port.address.port()).is_none());
            drop((TcpStream::connect(port.address).expect("the node accepts a connection"), node));
            assert!(TcpStream::connect(port.address).is_err(), "nothing listens while the node is down");
        }
    }
}
