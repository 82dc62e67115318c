//! Ports that no other test gets.
//!
//! The kernel can hand out a released port again immediately, so each port stays bound, without listening, until the
//! process ends.

use std::mem::ManuallyDrop;
use std::net::{Ipv4Addr, SocketAddr};

use tokio::net::TcpSocket;

/// Returns a loopback address that refuses connections until a node listens on it.
pub(crate) fn free_address() -> SocketAddr {
    let socket = ManuallyDrop::new(TcpSocket::new_v4().unwrap());
    socket.bind((Ipv4Addr::LOCALHOST, 0).into()).unwrap();
    socket.set_reuseaddr(true).unwrap();
    socket.local_addr().unwrap()
}

pub(crate) fn free_port() -> u16 {
    free_address().port()
}
