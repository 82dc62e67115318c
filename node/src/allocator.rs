//! The allocator of the binary: mimalloc, and a thread that returns freed memory to the system.
#![expect(unsafe_code, reason = "the crate `mimalloc` has no safe functions for options and for purging")]

use std::{ffi::c_long, thread, time::Duration};

use libmimalloc_sys as ffi;
use mimalloc::MiMalloc;

#[global_allocator]
static ALLOCATOR: MiMalloc = MiMalloc;

/// How often freed memory is returned to the system.
const RETURN_EVERY: Duration = Duration::from_secs(1);

/// mimalloc's option `arena_max_object_size`, in KiB. The crate has no constant for it.
const ARENA_MAX_OBJECT_SIZE: ffi::mi_option_t = 45;

/// Larger allocations come directly from the system. Must be at least mimalloc's largest page, because it reuses
/// partly free pages only inside its arenas.
const LARGEST_REUSED_KIB: c_long = 4 << 10;

/// Returns freed memory to the system every second. By itself, mimalloc does so only when more is freed, so a node
/// would keep a third of its memory unused after its start.
///
/// Large buffers, such as snapshots, are returned at once. If mimalloc reuses them, a node keeps about 30 MB more.
pub(crate) fn return_freed_memory() {
    // SAFETY: The function is not thread-safe, but the node has not started a thread yet.
    unsafe { ffi::mi_option_set(ARENA_MAX_OBJECT_SIZE, LARGEST_REUSED_KIB) };
    let thread = thread::Builder::new().name("allocator".into()).spawn(|| {
        loop {
            thread::sleep(RETURN_EVERY);
            // SAFETY: The function may be called at any time.
            unsafe { ffi::mi_collect(true) };
        }
    });
    // Without this thread, the node only needs more memory.
    drop(thread);
}

#[cfg(test)]
mod tests {
    use super::*;

    /// An update of mimalloc can renumber its options. No other option has this default.
    #[test]
    fn the_number_of_the_option_matches_mimalloc() {
        // SAFETY: No test changes an option.
        let default_kib = unsafe { ffi::mi_option_get(ARENA_MAX_OBJECT_SIZE) };
        assert_eq!(default_kib, 2 << 20);
    }
}
