//! Reserves disk space for a file, and starts writing to it.

use std::os::fd::RawFd;

use pyo3::exceptions::PyOSError;
use pyo3::prelude::*;

use crate::system;

/// Reserve the first `length` bytes of a file. Raises OSError if the file system cannot, whereas Python's
/// `posix_fallocate` would fall back to writing a byte into each block.
#[pyfunction]
pub fn fallocate(py: Python<'_>, fd: RawFd, length: i64) -> PyResult<()> {
    let reserved = py.detach(|| system::reserve(fd, length));
    reserved.map_err(|error| {
        // Keep errno: callers use it to tell a full disk from missing support.
        let text = error.to_string();
        let words = text.split(" (os error").next().unwrap_or_default().to_owned();
        PyOSError::new_err((error.raw_os_error(), words))
    })
}

/// Advise the system to start writing a range to disk. A failed write is reported by the next fsync.
#[pyfunction]
pub fn write_back(py: Python<'_>, fd: RawFd, offset: i64, length: i64) {
    py.detach(|| system::start_writing(fd, offset, length));
}
