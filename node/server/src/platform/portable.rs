//! The code for macOS.

use std::io;
use std::net::SocketAddr;
use std::time::Duration;

use hyper_util::client::legacy::connect::HttpConnector;
use rustix::time::ClockId;

/// On macOS, this clock continues while the machine sleeps.
pub(crate) const BOOT_CLOCK: ClockId = ClockId::Monotonic;

pub(crate) fn disable_huge_pages() {}

/// Does nothing. The keepalive probes and the timeout of a request still end a dead connection.
pub(crate) fn limit_unacknowledged_time<R>(_: &mut HttpConnector<R>, _: Duration) {}

/// Fails, because macOS does not tell who has a TCP socket.
pub(crate) fn socket_owner(_: SocketAddr, _: SocketAddr) -> io::Result<Option<u32>> {
    Err(io::ErrorKind::Unsupported.into())
}
