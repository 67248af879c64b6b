//! `PyObject_GC_UnTrack` of the stable C API, for lists of keys: a full collection takes 60 ms per million items.

use pyo3::prelude::*;
use pyo3::types::PyList;

/// Hide a list from the cycle collector.
#[pyfunction]
pub fn untrack(items: &Bound<'_, PyList>) {
    // SAFETY: a list supports the collector, and the call does nothing if it is untracked already.
    unsafe { pyo3::ffi::PyObject_GC_UnTrack(items.as_ptr().cast()) }
}
