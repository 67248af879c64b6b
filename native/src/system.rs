//! The system calls on files that differ between Linux and macOS.

#[cfg(not(any(target_os = "linux", target_os = "macos")))]
compile_error!("pyetcd needs Linux or macOS. On Windows, use WSL.");

use std::fs::File;
use std::io;
use std::os::fd::{AsRawFd, RawFd};
use std::ptr::null_mut;

use libc::{c_int, c_void};

pub use calls::{read_ahead, remap, reserve, start_writing, sync_data};

/// Map the first `length` bytes of a file for reading, and return their address.
///
/// A forked child does not inherit the mapping, because the mapping would keep the file locked.
pub fn map(file: &File, length: usize) -> io::Result<usize> {
    // SAFETY: a new mapping at an address of the kernel's choice, and advice about that mapping.
    unsafe {
        let address = mapped(libc::mmap(null_mut(), length, libc::PROT_READ, libc::MAP_SHARED, file.as_raw_fd(), 0))?;
        calls::keep_from_children(address as *mut _, length);
        Ok(address)
    }
}

fn mapped(address: *mut c_void) -> io::Result<usize> {
    if address == libc::MAP_FAILED {
        return Err(io::Error::last_os_error());
    }
    Ok(address as usize)
}

/// Repeat a system call while signals interrupt it.
fn uninterrupted(call: impl Fn() -> c_int) -> io::Result<()> {
    while call() == -1 {
        let error = io::Error::last_os_error();
        if error.kind() != io::ErrorKind::Interrupted {
            return Err(error);
        }
    }
    Ok(())
}

#[cfg(target_os = "linux")]
mod calls {
    use super::*;

    pub fn sync_data(fd: RawFd) -> io::Result<()> {
        // SAFETY: the call takes numbers alone.
        uninterrupted(|| unsafe { libc::fdatasync(fd) })
    }

    /// `POSIX_FADV_DONTNEED` would start the writes too, but it evicts the pages that are clean.
    pub fn start_writing(fd: RawFd, offset: i64, length: i64) {
        // SAFETY: the call takes numbers alone.
        unsafe { libc::sync_file_range(fd, offset, length, libc::SYNC_FILE_RANGE_WRITE) };
    }

    pub fn reserve(fd: RawFd, length: i64) -> io::Result<()> {
        // SAFETY: the call takes numbers alone.
        uninterrupted(|| unsafe { libc::fallocate(fd, 0, 0, length) })
    }

    pub fn read_ahead(file: &File, offset: usize, length: usize) {
        // SAFETY: the call takes numbers alone.
        unsafe { libc::posix_fadvise(file.as_raw_fd(), offset as _, length as _, libc::POSIX_FADV_WILLNEED) };
    }

    /// Resize a mapping from `map`. After a success, nobody may use the old address.
    pub unsafe fn remap(_: &File, address: usize, old: usize, new: usize) -> io::Result<usize> {
        mapped(libc::mremap(address as *mut _, old, new, libc::MREMAP_MAYMOVE))
    }

    pub unsafe fn keep_from_children(address: *mut c_void, length: usize) {
        libc::madvise(address, length, libc::MADV_DONTFORK);
    }
}

#[cfg(target_os = "macos")]
mod calls {
    use super::*;

    /// fsync would leave the data in the drive's cache.
    pub fn sync_data(fd: RawFd) -> io::Result<()> {
        // SAFETY: the call takes numbers alone.
        uninterrupted(|| unsafe { libc::fcntl(fd, libc::F_FULLFSYNC) })
    }

    pub fn start_writing(_: RawFd, _: i64, _: i64) {}

    /// The caller sets the file's length instead.
    pub fn reserve(_: RawFd, _: i64) -> io::Result<()> {
        Err(io::Error::from_raw_os_error(libc::EOPNOTSUPP))
    }

    pub fn read_ahead(file: &File, offset: usize, length: usize) {
        let range = libc::radvisory { ra_offset: offset as _, ra_count: length as _ };
        // SAFETY: `range` outlives the call.
        unsafe { libc::fcntl(file.as_raw_fd(), libc::F_RDADVISE, &range) };
    }

    pub unsafe fn remap(file: &File, address: usize, old: usize, new: usize) -> io::Result<usize> {
        let moved = map(file, new)?;
        libc::munmap(address as *mut _, old);
        Ok(moved)
    }

    /// Here a mapping does not hold the file's lock.
    pub unsafe fn keep_from_children(_: *mut c_void, _: usize) {}
}
