//! An allocator that counts the bytes of each thread, so that tests which run side by side can each measure their heap.
//!
//! It is internal, and only for tests.

use std::alloc::{GlobalAlloc, Layout, System};
use std::cell::Cell;

/// Allocators hand out whole words.
const WORD_BYTES: usize = 8;

thread_local! {
    // It has no destructor and a constant initializer, so using it never allocates or panics.
    static HELD: Cell<isize> = const { Cell::new(0) };
}

/// The system's allocator, with a count. Install it with `#[global_allocator]`.
pub struct CountingAllocator;

/// The bytes that this thread has allocated, less those that it has freed.
#[must_use]
pub fn held_bytes() -> isize {
    HELD.get()
}

fn bytes_of(layout: Layout) -> isize {
    layout.size().next_multiple_of(WORD_BYTES).cast_signed()
}

// SAFETY: both methods pass their arguments to `System` unchanged, and neither unwinds.
#[expect(unsafe_code)]
unsafe impl GlobalAlloc for CountingAllocator {
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        HELD.set(HELD.get().wrapping_add(bytes_of(layout)));
        unsafe { System.alloc(layout) }
    }

    unsafe fn dealloc(&self, pointer: *mut u8, layout: Layout) {
        HELD.set(HELD.get().wrapping_sub(bytes_of(layout)));
        unsafe { System.dealloc(pointer, layout) }
    }
}
