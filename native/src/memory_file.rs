//! `memfd_create`, which a Python lacks if it was built for an old C library, as conda-forge's and the tarball's are.

use std::io;
use std::os::fd::RawFd;

use pyo3::prelude::*;

/// Open a new file that lives in memory, and return its descriptor.
#[pyfunction]
pub fn memory_file() -> io::Result<RawFd> {
    // SAFETY: the name is a C string.
    match unsafe { libc::memfd_create(c"pyetcd".as_ptr(), libc::MFD_CLOEXEC) } {
        -1 => Err(io::Error::last_os_error()),
        fd => Ok(fd),
    }
}
