//! Two settings of the interpreter's memory that Python cannot reach.

use pyo3::prelude::*;
use pyo3::types::PyList;

/// Hide a list from the cycle collector.
#[pyfunction]
pub fn untrack(items: &Bound<'_, PyList>) {
    // SAFETY: a list supports the collector, and the call does nothing if it is untracked already.
    unsafe { pyo3::ffi::PyObject_GC_UnTrack(items.as_ptr().cast()) }
}

/// Ask for huge pages for the memory that a start fills. Page faults would take a sixth of its time.
///
/// One chunk of the frame stack is kept too, because the interpreter maps and unmaps one each time that a call
/// crosses the end of the last.
#[pyfunction]
pub fn use_huge_pages() {
    #[cfg(target_os = "linux")]
    huge::install();
}

#[cfg(target_os = "linux")]
mod huge {
    use std::hint::black_box;
    use std::ptr::null_mut;
    use std::sync::atomic::Ordering::{AcqRel, Relaxed};
    use std::sync::atomic::{AtomicPtr, AtomicUsize};

    use libc::{c_void, MAP_ANONYMOUS, MAP_FAILED, MAP_PRIVATE, PROT_READ, PROT_WRITE};

    const HUGE_PAGE_BYTES: usize = 2 << 20;
    const ARENA_BYTES: usize = 1 << 20;
    const CHUNK_BYTES: usize = 16 << 10;
    /// An empty member fills this many arenas, and this much of the C heap.
    const ARENAS: usize = 14;
    const HEAP_BYTES: usize = 7 << 20;

    static ARENAS_TAKEN: AtomicUsize = AtomicUsize::new(0);
    static SPARE_CHUNK: AtomicPtr<c_void> = AtomicPtr::new(null_mut());

    /// `PyObjectArenaAllocator`. It is public, but not part of the stable ABI that pyo3 declares.
    #[repr(C)]
    struct Allocator {
        first_arena: *mut c_void,
        allocate: unsafe extern "C" fn(*mut c_void, usize) -> *mut c_void,
        free: unsafe extern "C" fn(*mut c_void, *mut c_void, usize),
    }

    extern "C" {
        fn PyObject_SetArenaAllocator(allocator: *const Allocator);
    }

    pub fn install() {
        // SAFETY: the advice covers memory that was just allocated. The interpreter copies the struct. It has mapped
        // its earlier arenas too, so `free` can unmap them.
        unsafe {
            // glibc maps a large block separately, unless it has freed a larger one before.
            libc::free(black_box(libc::malloc(HEAP_BYTES + ARENA_BYTES)));
            let heap = libc::malloc(HEAP_BYTES);
            advise(heap, HEAP_BYTES);
            libc::free(heap);

            let bytes = ARENAS * ARENA_BYTES + HUGE_PAGE_BYTES;
            let region = map(bytes);
            if !region.is_null() {
                ARENAS_TAKEN.store(0, Relaxed);
                PyObject_SetArenaAllocator(&Allocator { first_arena: advise(region, bytes), allocate, free });
            }
        }
    }

    /// Ask for huge pages wherever they fit into a block, and return the address of the first.
    unsafe fn advise(block: *mut c_void, bytes: usize) -> *mut c_void {
        let skipped = (block as usize).wrapping_neg() % HUGE_PAGE_BYTES;
        let first = block.wrapping_byte_add(skipped);
        libc::madvise(first, (bytes - skipped) / HUGE_PAGE_BYTES * HUGE_PAGE_BYTES, libc::MADV_HUGEPAGE);
        first
    }

    unsafe fn map(bytes: usize) -> *mut c_void {
        match libc::mmap(null_mut(), bytes, PROT_READ | PROT_WRITE, MAP_PRIVATE | MAP_ANONYMOUS, -1, 0) {
            MAP_FAILED => null_mut(),
            address => address,
        }
    }

    unsafe extern "C" fn allocate(first_arena: *mut c_void, bytes: usize) -> *mut c_void {
        let ready = match bytes {
            CHUNK_BYTES => SPARE_CHUNK.swap(null_mut(), AcqRel),
            ARENA_BYTES => match ARENAS_TAKEN.fetch_add(1, Relaxed) {
                taken @ ..ARENAS => first_arena.byte_add(taken * ARENA_BYTES),
                _ => null_mut(),
            },
            _ => null_mut(),
        };
        if ready.is_null() {
            map(bytes)
        } else {
            ready
        }
    }

    unsafe extern "C" fn free(_: *mut c_void, address: *mut c_void, bytes: usize) {
        let unused = if bytes == CHUNK_BYTES { SPARE_CHUNK.swap(address, AcqRel) } else { address };
        if !unused.is_null() {
            libc::munmap(unused, bytes);
        }
    }
}
