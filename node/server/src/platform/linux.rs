//! The code for Linux.

use std::io;
use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use hyper_util::client::legacy::connect::HttpConnector;
use rustix::net::{
    AddressFamily, RecvFlags, SendFlags, SocketFlags, SocketType, netlink, recv, send, socket_with,
};
use rustix::time::ClockId;

/// The clock that starts with the machine, and continues while it sleeps.
pub(crate) const BOOT_CLOCK: ClockId = ClockId::Boottime;

/// Disables transparent huge pages. With them, an idle node takes 137 MB instead of 83, and one with 100,000
/// schedules 340 MB instead of 250.
pub(crate) fn disable_huge_pages() {
    if let Err(refused) = rustix::thread::disable_transparent_huge_pages(true) {
        tracing::debug!(%refused, "cannot disable huge pages");
    }
}

/// Lets a connection fail if its receiver does not acknowledge data or probes for this long.
pub(crate) fn limit_unacknowledged_time<R>(tcp: &mut HttpConnector<R>, limit: Duration) {
    tcp.set_tcp_user_timeout(Some(limit));
}

/// Returns the user who has the established TCP socket from `local` to `remote` on this machine, if there is one.
///
/// This asks for the one socket, with sock_diag(7). `/proc/net/tcp` lists all, which takes 15 ms even on an idle machine, and it
/// can skip a line while connections come and go.
pub(crate) fn socket_owner(local: SocketAddr, remote: SocketAddr) -> io::Result<Option<u32>> {
    const SOCK_DIAG_BY_FAMILY: u16 = 20;
    const NLM_F_REQUEST: u16 = 1;
    const IPPROTO_TCP: u8 = 6;
    const TCP_ESTABLISHED: u8 = 1;
    // A lookup for IPv4 also finds a socket of IPv6 that has a mapped address.
    let family = if local.ip().to_canonical().is_ipv4() { AddressFamily::INET } else { AddressFamily::INET6 };
    let address = |socket: SocketAddr| match socket.ip().to_canonical() {
        IpAddr::V4(ip) => [&ip.octets()[..], &[0; 12]].concat(),
        IpAddr::V6(ip) => ip.octets().to_vec(),
    };
    let request = [
        // nlmsghdr: the length, the type, the flags, and neither a sequence number nor a port
        &72_u32.to_ne_bytes()[..],
        &SOCK_DIAG_BY_FAMILY.to_ne_bytes(),
        &NLM_F_REQUEST.to_ne_bytes(),
        &[0; 8],
        // inet_diag_req_v2, for any state
        &[family.as_raw() as u8, IPPROTO_TCP, 0, 0, 0xff, 0xff, 0xff, 0xff],
        // inet_diag_sockid, with any interface and no cookie
        &local.port().to_be_bytes(),
        &remote.port().to_be_bytes(),
        &address(local),
        &address(remote),
        &[0; 4],
        &[0xff; 8],
    ];
    let kernel = socket_with(
        AddressFamily::NETLINK,
        SocketType::DGRAM,
        SocketFlags::CLOEXEC,
        Some(netlink::SOCK_DIAG),
    )?;
    send(&kernel, &request.concat(), SendFlags::empty())?;
    // nlmsghdr and inet_diag_msg. The kernel has queued its reply during the send.
    let mut reply = [0; 88];
    recv(&kernel, &mut reply, RecvFlags::DONTWAIT)?;
    let number = |at: usize| u32::from_ne_bytes([reply[at], reply[at + 1], reply[at + 2], reply[at + 3]]);
    let (is_socket, state, uid, inode) =
        (reply[4..6] == SOCK_DIAG_BY_FAMILY.to_ne_bytes(), reply[17], number(80), number(84));
    // What its owner has closed has no inode, and is reported as root's. An unknown pair finds the listener of its port.
    Ok((is_socket && state == TCP_ESTABLISHED && inode != 0).then_some(uid))
}
