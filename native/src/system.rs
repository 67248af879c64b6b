//! The system calls on files that differ between Linux and macOS.

#[cfg(not(any(target_os = "linux", target_os = "macos")))]
compile_error!("pyetcd needs Linux or macOS. On Windows, use WSL.");

use std::fs::File;
use std::io;
use std::os::fd::{AsRawFd, RawFd};
use std::ptr::null_mut;

use libc::{c_int, c_void};

pub use calls::{may_call_mincore, read_ahead, remap, reserve, start_writing, sync_data};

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
fn uninterrupted(mut call: impl FnMut() -> c_int) -> io::Result<()> {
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
        unsafe { mapped(libc::mremap(address as *mut _, old, new, libc::MREMAP_MAYMOVE)) }
    }

    pub unsafe fn keep_from_children(address: *mut c_void, length: usize) {
        unsafe {
            libc::madvise(address, length, libc::MADV_DONTFORK);
        }
    }

    /// Whether this process survives `mincore`. systemd's `SystemCallFilter=@system-service` kills the caller.
    /// A filter cannot be read, so a child tries the call, once.
    pub fn may_call_mincore() -> bool {
        static MAY: std::sync::OnceLock<bool> = std::sync::OnceLock::new();
        // SAFETY: the call takes numbers alone.
        *MAY.get_or_init(|| unsafe { libc::prctl(libc::PR_GET_SECCOMP) } <= 0 || child_survives_mincore())
    }

    fn child_survives_mincore() -> bool {
        const NONE: libc::c_long = 0;
        // SAFETY: the child has its own copy of the memory, and makes only system calls. `status` outlives the wait.
        unsafe {
            // Unlike `fork`, this runs no handlers and sends no SIGCHLD, so a program that embeds us notices nothing.
            let child = libc::syscall(libc::SYS_clone, NONE, NONE, NONE, NONE, NONE) as libc::pid_t;
            if child == 0 {
                libc::prctl(libc::PR_SET_DUMPABLE, NONE); // no core file
                libc::mincore(null_mut(), 0, null_mut());
                libc::_exit(0);
            }
            let mut status = 0;
            child > 0 && uninterrupted(|| libc::waitpid(child, &mut status, libc::__WALL)).is_ok() && status == 0
        }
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
        // SAFETY: the caller owns this mapping, and no longer uses it.
        unsafe { libc::munmap(address as *mut _, old) };
        Ok(moved)
    }

    /// Here a mapping does not hold the file's lock.
    pub unsafe fn keep_from_children(_: *mut c_void, _: usize) {}

    pub fn may_call_mincore() -> bool {
        true
    }
}
