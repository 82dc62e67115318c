//! Keeps a static program from loading the name modules of its host.
//!
//! A static glibc has only `files` and `dns`. For another entry of `/etc/nsswitch.conf`, such as `myhostname`, it loads the
//! module and the C library of the host. The process crashes unless that library has the version of the build.
#![expect(unsafe_code, reason = "glibc has no other way to select the sources, and no crate wraps it")]

use std::ffi::{c_char, c_int};

unsafe extern "C" {
    fn __nss_configure_lookup(database: *const c_char, sources: *const c_char) -> c_int;
}

/// Resolves host names with `/etc/hosts` and DNS only. Call it before any thread starts.
pub(crate) fn use_built_in_sources() {
    // SAFETY: Both texts are static and end with a zero. No other thread exists.
    unsafe { __nss_configure_lookup(c"hosts".as_ptr(), c"files dns".as_ptr()) };
}
