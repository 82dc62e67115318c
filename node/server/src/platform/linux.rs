//! The code for Linux.

use std::time::Duration;

use hyper_util::client::legacy::connect::HttpConnector;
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
