//! What a node does differently on Linux and on macOS.

#[cfg_attr(all(target_os = "linux", not(feature = "portable")), path = "platform/linux.rs")]
#[cfg_attr(not(all(target_os = "linux", not(feature = "portable"))), path = "platform/portable.rs")]
mod system;

pub(crate) use system::{BOOT_CLOCK, disable_huge_pages, limit_unacknowledged_time, socket_owner};
