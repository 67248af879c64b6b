//! A read-only memory map of the database file.
//!
//! The loop must never wait for the disk, so this map offers four things that Python's `mmap` lacks:
//! * It grows without resizing the file, which would block behind a writer.
//! * It reports which pages are resident, so another thread can load the rest.
//! * That thread reads without the GIL, and without the kernel's 128 KiB of read-around for each page fault.
//! * A large map is released by a thread of its own.

use std::fs::File;
use std::mem::ManuallyDrop;
use std::os::fd::{FromRawFd, OwnedFd, RawFd};
use std::os::raw::c_int;
use std::os::unix::fs::FileExt;

use pyo3::buffer::PyBuffer;
use pyo3::exceptions::{PyBufferError, PyOSError, PyValueError};
use pyo3::ffi;
use pyo3::prelude::*;
use pyo3::types::{PyBytes, PySlice};

use crate::forks::Local;
use crate::pages::overflow_of;
use crate::system;

/// One system call covers pages that are this close. It costs as much as asking about this many more pages.
const ASKED_GAP_PAGES: usize = 32;
/// Pages that are this close are read together, because a disk limits requests sooner than bytes.
const READ_GAP_BYTES: usize = 128 << 10;
/// Of one request. The kernel reads no further ahead than the disk's limit, which is at least this.
const READ_BYTES_MAX: usize = 128 << 10;
/// Releasing this much of a map takes about a millisecond. It is a multiple of every page size.
const RELEASED_BYTES: usize = 32 << 20;

/// The first `length` bytes of a file. `grow` may move the map, but never while a buffer is exported.
#[pyclass(subclass, module = "pyetcd._native")]
pub struct Map {
    file: ManuallyDrop<File>,
    /// A forked child does not inherit the mapping.
    address: Local<usize>,
    length: usize,
    exports: usize,
    /// Found out when the file is opened, because that may take a fork, which is slow once the keys are loaded.
    may_call_mincore: bool,
}

#[pymethods]
impl Map {
    #[new]
    fn new(fd: RawFd, length: usize) -> PyResult<Self> {
        // SAFETY: a plain system call; the result is checked before it is owned.
        let copy = unsafe { libc::fcntl(fd, libc::F_DUPFD_CLOEXEC, 0) };
        if copy < 0 {
            return Err(os_error(std::io::Error::last_os_error()));
        }
        // SAFETY: `copy` was just returned by the kernel and belongs to nobody else.
        let file = File::from(unsafe { OwnedFd::from_raw_fd(copy) });
        check_length(&file, length)?;
        let address = Local::new(system::map(&file, length).map_err(os_error)?);
        let may_call_mincore = system::may_call_mincore();
        Ok(Self { file: ManuallyDrop::new(file), address, length, exports: 0, may_call_mincore })
    }

    fn __len__(&self) -> usize {
        self.length
    }

    fn __getitem__<'py>(&self, py: Python<'py>, part: &Bound<'py, PySlice>) -> PyResult<Bound<'py, PyBytes>> {
        let found = part.indices(self.length as isize)?;
        if found.step != 1 {
            return Err(PyValueError::new_err("a map is read in one piece"));
        }
        Ok(PyBytes::new(py, &self.bytes()?[found.start as usize..][..found.slicelength]))
    }

    /// Extend the map. The file must already be that long. Pages touched earlier stay mapped.
    fn grow(&mut self, length: usize) -> PyResult<()> {
        if self.exports > 0 {
            return Err(PyBufferError::new_err("somebody looks at the map"));
        }
        let address = self.address()?;
        check_length(&self.file, length)?;
        // SAFETY: nobody holds the old address: there are no exports, and all else reads with the GIL held.
        self.address =
            Local::new(unsafe { system::remap(&self.file, address, self.length, length) }.map_err(os_error)?);
        self.length = length;
        Ok(())
    }

    /// The `pages` that are not resident. If the system cannot tell, they count as resident.
    fn absent(&self, pages: Vec<usize>, page_bytes: usize) -> Vec<usize> {
        let mut sorted = pages.clone();
        sorted.sort_unstable();
        let unit = system_page_bytes();
        let mut missing: Vec<usize> = Vec::new();
        for run in sorted.chunk_by(|one, next| next - one <= ASKED_GAP_PAGES) {
            let offset = |page: usize| page.saturating_mul(page_bytes);
            let (start, end) = (offset(run[0]), offset(run[run.len() - 1]).saturating_add(page_bytes));
            let found = self.residents(start, end - start);
            missing.extend(run.iter().filter(|&&page| {
                let units = offset(page) / unit..offset(page).saturating_add(page_bytes).div_ceil(unit);
                units.into_iter().any(|at| found.get(at - start / unit) == Some(&0))
            }));
        }
        pages.into_iter().filter(|page| missing.binary_search(page).is_ok()).collect()
    }

    /// The overflow pages that the headers of `pages` claim, as far as the map reaches. `pages` should be resident.
    /// A claim ends at the next of `pages`, so that corrupt headers cannot list the same pages again and again.
    fn tails(&self, mut pages: Vec<usize>, page_bytes: usize) -> PyResult<Vec<usize>> {
        let bytes = self.bytes()?;
        let end = self.length.checked_div(page_bytes).unwrap_or(0);
        pages.retain(|page| *page < end);
        pages.push(end);
        pages.sort_unstable();
        let tail = |pair: &[usize]| {
            let (page, next) = (pair[0], pair[1]);
            let overflow = overflow_of(&bytes[page * page_bytes..]).unwrap_or(0);
            page + 1..next.min(page + 1 + overflow)
        };
        Ok(pages.windows(2).flat_map(tail).collect())
    }

    /// Whether `count` pages from `first` on are resident. Pages marked in `free` (one byte each) are ignored.
    fn has(&self, first: usize, count: usize, page_bytes: usize, free: PyBuffer<u8>) -> PyResult<bool> {
        let free = free.as_slice_ptr().ok_or_else(|| PyBufferError::new_err("a contiguous buffer is needed"))?;
        // SAFETY: The buffer stays exported, and the GIL is held, so that no Python code writes to it.
        let free = unsafe { free.as_ref() };
        let last = (first + count).min(free.len()).min(self.length / page_bytes);
        if first >= last {
            return Ok(true);
        }
        let found = self.residents(first * page_bytes, (last - first) * page_bytes);
        let unit = system_page_bytes();
        let offset = first * page_bytes / unit * unit;
        Ok((first..last).all(|page| {
            let begin = (page * page_bytes - offset) / unit;
            let end = ((page + 1) * page_bytes - offset).div_ceil(unit);
            free[page] != 0 || found.get(begin..end).is_none_or(|part| !part.contains(&0))
        }))
    }

    /// Read up to `length` bytes without the GIL. Call this from a worker thread.
    fn read<'py>(slf: &Bound<'py, Self>, offset: usize, length: usize) -> PyResult<Bound<'py, PyBytes>> {
        let file = slf.borrow().file.try_clone()?;
        let (py, mut got) = (slf.py(), 0);
        let data = PyBytes::new_with(py, length, |data| {
            got = py.detach(|| read_at(&file, offset, data))?;
            Ok(())
        })?;
        Ok(if got == length { data } else { PyBytes::new(py, &data.as_bytes()[..got]) })
    }

    /// Load `pages` into memory without the GIL. Call this from a worker thread.
    fn fetch(slf: &Bound<'_, Self>, pages: Vec<usize>, page_bytes: usize) -> PyResult<()> {
        let file = slf.borrow().file.try_clone()?;
        slf.py().detach(|| {
            let reads = reads_of(pages, page_bytes);
            for &(offset, length) in &reads {
                // Start all reads before waiting for the first.
                system::read_ahead(&file, offset, length);
            }
            reads.iter().try_for_each(|&(offset, length)| read_at(&file, offset, &mut vec![0; length]).map(drop))
        })?;
        Ok(())
    }

    /// # Safety
    /// Called by Python, which gives valid pointers, and `__releasebuffer__` in the end.
    unsafe fn __getbuffer__(slf: Bound<'_, Self>, view: *mut ffi::Py_buffer, flags: c_int) -> PyResult<()> {
        let (address, length) = {
            let mut this = slf.borrow_mut();
            let address = this.address()?;
            this.exports += 1;
            (address, this.length as isize)
        };
        // SAFETY: the map lives as long as the view, which holds a reference to it, and does not move meanwhile.
        let code = unsafe { ffi::PyBuffer_FillInfo(view, slf.as_ptr(), address as *mut _, length, 1, flags) };
        if code < 0 {
            slf.borrow_mut().exports -= 1;
            return Err(PyErr::fetch(slf.py()));
        }
        Ok(())
    }

    /// # Safety
    /// Called by Python, once for each view.
    unsafe fn __releasebuffer__(&mut self, _view: *mut ffi::Py_buffer) {
        self.exports -= 1;
    }
}

impl Map {
    fn address(&self) -> PyResult<usize> {
        self.address.get().copied().ok_or_else(|| PyValueError::new_err("a forked child does not inherit the map"))
    }

    fn bytes(&self) -> PyResult<&[u8]> {
        let address = self.address()?;
        // SAFETY: the mapping is `length` bytes long and stays where it is while `self` is borrowed. Others write to the
        // file, but never to pages that a reader can reach.
        Ok(unsafe { std::slice::from_raw_parts(address as *const u8, self.length) })
    }

    /// One byte for each system page of this range, 0 if it is not resident. Empty if the system cannot tell.
    fn residents(&self, offset: usize, length: usize) -> Vec<u8> {
        let Some(address) = self.address.get().filter(|_| self.may_call_mincore) else { return Vec::new() };
        let unit = system_page_bytes();
        let begin = offset / unit * unit;
        let Some(length) = offset.saturating_add(length).min(self.length).checked_sub(begin) else { return Vec::new() };
        let mut found = vec![0u8; length.div_ceil(unit)];
        // SAFETY: the range lies within the mapping, and there is a byte for each page of it.
        let code = unsafe { libc::mincore((address + begin) as *mut _, length, found.as_mut_ptr().cast()) };
        if code != 0 {
            return Vec::new();
        }
        found.iter_mut().for_each(|page| *page &= 1);
        found
    }
}

impl Drop for Map {
    fn drop(&mut self) {
        // SAFETY: the field is not used again.
        let file = unsafe { ManuallyDrop::take(&mut self.file) };
        let Some(&address) = self.address.get() else { return };
        let mapping = Unused { address, length: self.length, _file: file };
        if mapping.length > RELEASED_BYTES {
            // If no thread can be started, the closure is dropped here.
            let _ = std::thread::Builder::new().name("pyetcd-unmap".into()).spawn(move || drop(mapping));
        }
    }
}

/// The mapping of a dropped `Map`. Its descriptor may be the last of a deleted file, whose closing takes long too.
struct Unused {
    address: usize,
    length: usize,
    _file: File,
}

impl Drop for Unused {
    /// It is released in parts, because no other thread can allocate memory from the system meanwhile.
    fn drop(&mut self) {
        for offset in (0..self.length).step_by(RELEASED_BYTES) {
            // SAFETY: every view holds a reference to the `Map`, so no view is left.
            unsafe { libc::munmap((self.address + offset) as *mut _, RELEASED_BYTES.min(self.length - offset)) };
        }
    }
}

/// Touching a page past the file's end would kill the process.
fn check_length(file: &File, length: usize) -> PyResult<()> {
    if file.metadata()?.len() < length as u64 || length == 0 {
        return Err(PyValueError::new_err("the file is shorter than what is to be mapped"));
    }
    Ok(())
}

/// The offsets and lengths of few reads that cover `pages`.
fn reads_of(mut pages: Vec<usize>, page_bytes: usize) -> Vec<(usize, usize)> {
    pages.sort_unstable();
    let mut reads = Vec::new();
    for run in pages.chunk_by(|one, next| (next - one).saturating_mul(page_bytes) <= READ_GAP_BYTES) {
        let (start, end) = (run[0] * page_bytes, (run[run.len() - 1] + 1) * page_bytes);
        reads.extend((start..end).step_by(READ_BYTES_MAX).map(|offset| (offset, READ_BYTES_MAX.min(end - offset))));
    }
    reads
}

/// Fill `data` as far as the file reaches, and return how far that is.
fn read_at(file: &File, offset: usize, data: &mut [u8]) -> std::io::Result<usize> {
    let mut got = 0;
    while got < data.len() {
        match file.read_at(&mut data[got..], (offset + got) as u64) {
            Ok(0) => break,
            Ok(count) => got += count,
            Err(error) if error.kind() == std::io::ErrorKind::Interrupted => {}
            Err(error) => return Err(error),
        }
    }
    Ok(got)
}

fn system_page_bytes() -> usize {
    // SAFETY: `sysconf` takes no pointers.
    usize::try_from(unsafe { libc::sysconf(libc::_SC_PAGESIZE) }).unwrap_or(4096)
}

fn os_error(error: std::io::Error) -> PyErr {
    PyOSError::new_err((error.raw_os_error(), error.to_string()))
}

#[cfg(test)]
mod tests {
    use super::reads_of;

    #[test]
    fn near_pages_are_read_together() {
        let reads = reads_of(vec![1000, 12, 1, 23, 34], 4096);
        let in_pages: Vec<_> = reads.iter().map(|(offset, length)| (offset / 4096, length / 4096)).collect();
        assert_eq!(in_pages, [(1, 32), (33, 2), (1000, 1)]);
    }
}
