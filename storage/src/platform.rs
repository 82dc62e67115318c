//! Hints to the file system that only Linux takes. Without them, reads and writes are only slower.

pub(crate) use system::{prefetch, reserve};

#[cfg(all(target_os = "linux", not(feature = "portable")))]
mod system {
    use std::fs::File;
    use std::io;
    use std::num::NonZeroU64;

    use rustix::fs::{Advice, FallocateFlags, fadvise, fallocate};

    /// Lets the system read `len` bytes from `offset`, without waiting for them.
    pub(crate) fn prefetch(file: &File, offset: u32, len: usize) {
        // A file system without this advice reads them later.
        let _advised = fadvise(file, offset.into(), NonZeroU64::new(len as u64), Advice::WillNeed);
    }

    /// Reserves space on the disk, and keeps the length of the file.
    pub(crate) fn reserve(file: &File, bytes: u64) -> io::Result<()> {
        Ok(fallocate(file, FallocateFlags::KEEP_SIZE, 0, bytes)?)
    }
}

#[cfg(not(all(target_os = "linux", not(feature = "portable"))))]
mod system {
    use std::fs::File;
    use std::io;

    pub(crate) fn prefetch(_: &File, _: u32, _: usize) {}

    /// On macOS, `fallocate` of rustix would extend the file.
    pub(crate) fn reserve(_: &File, _: u64) -> io::Result<()> {
        Err(io::ErrorKind::Unsupported.into())
    }
}
