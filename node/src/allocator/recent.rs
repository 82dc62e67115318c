//! Reuses the small blocks that a thread has freed last, because they are still in the processor's cache.
//!
//! mimalloc reuses a freed block only after all other free blocks of its page, so most allocations begin with a cache
//! miss. It also needs atomic operations to free a block that another thread has allocated.

use std::{alloc::Layout, cell::Cell, ptr};

use libmimalloc_sys as ffi;

use super::ALIGNED;

/// The size of the largest block that is kept. The sizes of all blocks are multiples of [`ALIGNED`].
const LARGEST: usize = 1_024;

/// The maximum number of bytes that a thread keeps in blocks of one size, which is 2 MiB for all sizes. Further blocks
/// return to mimalloc.
const KEPT_BYTES: usize = 32 << 10;

thread_local! {
    static STACKS: [Stack; LARGEST / ALIGNED] = const { [const { Stack::new() }; LARGEST / ALIGNED] };
}

/// The size of a block that can be kept. It is large enough, and aligned, for every layout of this size class.
#[derive(Clone, Copy)]
pub(super) struct SizeClass(usize);

impl SizeClass {
    /// Returns `None` if the layout is too large, or needs more alignment.
    #[inline]
    pub(super) fn of(layout: Layout) -> Option<Self> {
        let index = layout.size().wrapping_sub(1) / ALIGNED;
        (index < LARGEST / ALIGNED && layout.align() <= ALIGNED).then_some(Self(index))
    }

    /// Returns the size in bytes.
    #[inline]
    pub(super) fn size(self) -> usize {
        (self.0 + 1) * ALIGNED
    }

    /// Removes and returns the block that this thread has kept last.
    #[inline]
    pub(super) fn take(self) -> Option<*mut u8> {
        STACKS.try_with(|stacks| stacks[self.0].pop()).ok().flatten()
    }

    /// Keeps a block for this thread. Returns false if the limit is reached, or if the thread is exiting.
    ///
    /// # Safety
    /// The block must be from mimalloc, have this size, and not be used any more.
    #[inline]
    pub(super) unsafe fn keep(self, block: *mut u8) -> bool {
        // SAFETY: The caller guarantees the same.
        STACKS.try_with(|stacks| unsafe { stacks[self.0].push(block, self.size()) }).unwrap_or(false)
    }
}

/// Free blocks of one size. Each begins with a pointer to the next.
struct Stack {
    top: Cell<*mut u8>,
    count: Cell<usize>,
}

impl Stack {
    const fn new() -> Self {
        Self { top: Cell::new(ptr::null_mut()), count: Cell::new(0) }
    }

    /// # Safety
    /// As [`SizeClass::keep`].
    #[inline]
    unsafe fn push(&self, block: *mut u8, size: usize) -> bool {
        let count = self.count.get() + 1;
        if count * size > KEPT_BYTES {
            return false;
        }
        // SAFETY: The block is unused, and every block is large and aligned enough for a pointer.
        unsafe { block.cast::<*mut u8>().write(self.top.replace(block)) };
        self.count.set(count);
        true
    }

    #[inline]
    fn pop(&self) -> Option<*mut u8> {
        let block = Some(self.top.get()).filter(|top| !top.is_null())?;
        // SAFETY: The stack owns the block, and `push` has written this pointer.
        self.top.set(unsafe { block.cast::<*mut u8>().read() });
        self.count.set(self.count.get() - 1);
        Some(block)
    }
}

impl Drop for Stack {
    fn drop(&mut self) {
        while let Some(block) = self.pop() {
            // SAFETY: The block is from mimalloc, and unused.
            unsafe { ffi::mi_free(block.cast()) };
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_stack_returns_the_last_block_first_and_keeps_no_more_than_its_limit() {
        // SAFETY: The size is valid.
        let allocate = |_| unsafe { ffi::mi_malloc(LARGEST) }.cast::<u8>();
        let mut blocks: Vec<_> = (0..=KEPT_BYTES / LARGEST).map(allocate).collect();
        let stack = Stack::new();
        // SAFETY: The blocks are from mimalloc, and unused.
        blocks.retain(|block| unsafe { stack.push(*block, LARGEST) });
        assert_eq!(blocks.len(), KEPT_BYTES / LARGEST);
        assert!(std::iter::from_fn(|| stack.pop()).eq(blocks.into_iter().rev()));
    }
}
