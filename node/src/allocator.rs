//! The allocator of the binary: mimalloc, behind a cache of the small blocks that each thread has freed last.
//!
//! These blocks are still in the processor's cache. mimalloc reuses a freed block only after all other free blocks of its
//! page. It also needs atomic operations to free a block that another thread has allocated.
//!
//! The crate `mimalloc` always asks for aligned memory. mimalloc 3 then reserves a few bytes more, mostly from the next
//! larger size, and takes longer. But all its memory is aligned to 16 bytes, which is enough for almost every type.
#![expect(unsafe_code, reason = "an allocator is unsafe, and mimalloc is written in C")]

use std::{
    alloc::{GlobalAlloc, Layout},
    cell::Cell,
    ffi::{c_long, c_void},
    ptr, thread,
    time::Duration,
};

use libmimalloc_sys as ffi;

/// The alignment of all memory that is at least as large.
const ALIGNED: usize = 16;

/// The size of the largest block that is kept. The sizes of kept blocks are multiples of [`ALIGNED`].
const LARGEST_KEPT: usize = 1_024;

/// The maximum number of bytes that a thread keeps in blocks of one size. All sizes together take at most 2 MiB.
/// Further blocks return to mimalloc.
const KEPT_BYTES: usize = 32 << 10;

/// How often freed memory is returned to the system.
const RETURN_EVERY: Duration = Duration::from_secs(1);

/// mimalloc's option `arena_max_object_size`, in KiB. The crate has no constant for it.
const ARENA_MAX_OBJECT_SIZE: ffi::mi_option_t = 45;

/// Larger allocations come directly from the system. Must be at least mimalloc's largest page, because it reuses
/// partly free pages only inside its arenas.
const LARGEST_REUSED_KIB: c_long = 4 << 10;

/// mimalloc as the allocator of Rust.
pub(crate) struct MiMalloc;

/// Returns true if `size` bytes are aligned for this layout without asking for it.
const fn is_aligned(layout: Layout, size: usize) -> bool {
    layout.align() <= ALIGNED && layout.align() <= size
}

/// Returns the size of the block for a layout.
#[inline]
fn block_size(layout: Layout) -> usize {
    SizeClass::of(layout).map_or(layout.size(), SizeClass::size)
}

/// Allocates with the function that suits the layout.
#[inline]
unsafe fn allocate(
    layout: Layout,
    plain: unsafe extern "C" fn(usize) -> *mut c_void,
    aligned: unsafe extern "C" fn(usize, usize) -> *mut c_void,
) -> *mut u8 {
    let size = block_size(layout);
    // SAFETY: The layout is valid.
    unsafe { if is_aligned(layout, size) { plain(size) } else { aligned(size, layout.align()) } }.cast()
}

// SAFETY: All memory comes from mimalloc, which keeps the contract of `malloc`. It is aligned as the layout requires: by
// itself if `is_aligned`, otherwise by the functions for aligned memory. A block has at least the `block_size` of its
// layout, so it suits every other layout of the same size class.
unsafe impl GlobalAlloc for MiMalloc {
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        let recent = SizeClass::of(layout).and_then(SizeClass::take);
        // SAFETY: The layout is valid.
        recent.unwrap_or_else(|| unsafe { allocate(layout, ffi::mi_malloc, ffi::mi_malloc_aligned) })
    }

    unsafe fn alloc_zeroed(&self, layout: Layout) -> *mut u8 {
        // SAFETY: The layout is valid.
        unsafe { allocate(layout, ffi::mi_zalloc, ffi::mi_zalloc_aligned) }
    }

    unsafe fn dealloc(&self, memory: *mut u8, layout: Layout) {
        // SAFETY: The memory is from this allocator, and has the size of its class.
        unsafe {
            if !SizeClass::of(layout).is_some_and(|class| class.keep(memory)) {
                ffi::mi_free(memory.cast());
            }
        }
    }

    unsafe fn realloc(&self, memory: *mut u8, layout: Layout, size: usize) -> *mut u8 {
        // SAFETY: The memory is from this allocator, and the old and the new layout are valid.
        unsafe {
            let new = Layout::from_size_align_unchecked(size, layout.align());
            if SizeClass::of(new).is_some() {
                if block_size(new) == block_size(layout) {
                    return memory;
                }
                let moved = self.alloc(new);
                if !moved.is_null() {
                    moved.copy_from_nonoverlapping(memory, size.min(layout.size()));
                    self.dealloc(memory, layout);
                }
                moved
            } else if is_aligned(layout, size) {
                ffi::mi_realloc(memory.cast(), size).cast()
            } else {
                ffi::mi_realloc_aligned(memory.cast(), size, layout.align()).cast()
            }
        }
    }
}

thread_local! {
    static STACKS: [Stack; LARGEST_KEPT / ALIGNED] = const { [const { Stack::new() }; LARGEST_KEPT / ALIGNED] };
}

/// The size of a block that can be kept. It is large enough, and aligned, for every layout of this size class.
#[derive(Clone, Copy)]
struct SizeClass(usize);

impl SizeClass {
    /// Returns `None` if the layout is too large, or needs more alignment.
    #[inline]
    fn of(layout: Layout) -> Option<Self> {
        let index = layout.size().wrapping_sub(1) / ALIGNED;
        (index < LARGEST_KEPT / ALIGNED && layout.align() <= ALIGNED).then_some(Self(index))
    }

    /// Returns the size in bytes.
    #[inline]
    fn size(self) -> usize {
        (self.0 + 1) * ALIGNED
    }

    /// Removes and returns the block that this thread has kept last.
    #[inline]
    fn take(self) -> Option<*mut u8> {
        STACKS.try_with(|stacks| stacks[self.0].pop()).ok().flatten()
    }

    /// Keeps a block for this thread. Returns false if the limit is reached, or if the thread is exiting.
    ///
    /// # Safety
    /// The block must be from mimalloc, have this size, and not be used any more.
    #[inline]
    unsafe fn keep(self, block: *mut u8) -> bool {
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

    #[test]
    fn memory_is_aligned_as_its_layout_requires() {
        for align in (0..13).map(|bits| 1_usize << bits) {
            for size in (1..200).chain([1000, 5000, 70_000, 3 << 20]) {
                let layout = Layout::from_size_align(size, align).expect("a valid layout");
                // SAFETY: The memory is only used and freed while it is allocated, with its layout.
                unsafe {
                    let (first, second) = (MiMalloc.alloc(layout), MiMalloc.alloc_zeroed(layout));
                    assert!(second.add(size - 1).read() == 0);
                    first.write(7);
                    let larger = MiMalloc.realloc(first, layout, size * 3);
                    assert_eq!(larger.read(), 7);
                    for memory in [second, larger] {
                        assert_eq!(memory.addr() % align, 0, "size {size}, alignment {align}");
                    }
                    MiMalloc.dealloc(second, layout);
                    let layout = Layout::from_size_align(size * 3, align).expect("a valid layout");
                    MiMalloc.dealloc(larger, layout);
                }
            }
        }
    }

    /// Any other layout of the class can get the block later, and would write beyond a smaller one.
    #[test]
    fn a_resized_block_keeps_its_content_and_fills_its_size_class() {
        let sizes = [1, 8, 9, 16, 17, 40, 48, 49, 1_009, 1_024, 1_025, 5_000];
        for (old, new) in sizes.into_iter().flat_map(|old| sizes.map(|new| (old, new))) {
            let layouts = [old, new].map(|size| Layout::array::<u8>(size).expect("a valid layout"));
            // SAFETY: The memory is only used and freed while it is allocated, with its layout.
            unsafe {
                let first = MiMalloc.alloc_zeroed(layouts[0]);
                assert!(ffi::mi_usable_size(first.cast()) >= block_size(layouts[0]), "{old}");
                first.write_bytes(7, old);
                let resized = MiMalloc.realloc(first, layouts[0], new);
                assert!(ffi::mi_usable_size(resized.cast()) >= block_size(layouts[1]), "{old} to {new}");
                assert_eq!(std::slice::from_raw_parts(resized, old.min(new)), vec![7; old.min(new)]);
                MiMalloc.dealloc(resized, layouts[1]);
            }
        }
    }

    #[test]
    fn a_thread_reuses_the_block_that_it_has_freed_last() {
        let (freed, wanted) = (Layout::new::<[u8; 690]>(), Layout::new::<[u64; 88]>());
        // SAFETY: The memory is only freed while it is allocated, with its layout.
        unsafe {
            let block = MiMalloc.alloc(freed);
            MiMalloc.dealloc(block, freed);
            assert_eq!(MiMalloc.alloc(wanted), block);
            MiMalloc.dealloc(block, wanted);
        }
    }

    #[test]
    fn a_stack_returns_the_last_block_first_and_keeps_no_more_than_its_limit() {
        // SAFETY: The size is valid.
        let allocate = |_| unsafe { ffi::mi_malloc(LARGEST_KEPT) }.cast::<u8>();
        let mut blocks: Vec<_> = (0..=KEPT_BYTES / LARGEST_KEPT).map(allocate).collect();
        let stack = Stack::new();
        // SAFETY: The blocks are from mimalloc, and unused.
        blocks.retain(|block| unsafe { stack.push(*block, LARGEST_KEPT) });
        assert_eq!(blocks.len(), KEPT_BYTES / LARGEST_KEPT);
        assert!(std::iter::from_fn(|| stack.pop()).eq(blocks.into_iter().rev()));
    }
}
