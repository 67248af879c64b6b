//! `PyObject_GC_UnTrack` of the stable C API, for containers of keys: a full collection takes 60 ms per million items.

use pyo3::prelude::*;
use pyo3::types::{PyDict, PyList};

/// Hide a list or a dictionary from the cycle collector.
#[pyfunction]
pub fn untrack(items: &Bound<'_, PyAny>) -> PyResult<()> {
    if !items.is_instance_of::<PyDict>() {
        items.cast::<PyList>()?;
    }
    // SAFETY: both types support the collector, and the call does nothing if the object is untracked already.
    unsafe { pyo3::ffi::PyObject_GC_UnTrack(items.as_ptr().cast()) };
    Ok(())
}
