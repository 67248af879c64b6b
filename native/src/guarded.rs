//! A `try` around the whole of a Python function, including its start, where Python runs pending signal handlers.

use pyo3::ffi::PyObject;
use pyo3::prelude::*;
use pyo3::sync::PyOnceLock;
use pyo3::types::{PyDict, PyTuple, PyType};
use pyo3::{PyTraverseError, PyVisit};

/// A method that calls the first function. If that raises, it calls the second with the instance, and raises too.
#[pyclass(frozen, module = "pyetcd._native")]
pub struct Guarded(Py<PyAny>, Py<PyAny>);

#[pymethods]
impl Guarded {
    #[new]
    fn new(function: Py<PyAny>, on_error: Py<PyAny>) -> Self {
        Self(function, on_error)
    }

    #[pyo3(signature = (*arguments, **options))]
    fn __call__(&self, arguments: &Bound<'_, PyTuple>, options: Option<&Bound<'_, PyDict>>) -> PyResult<Py<PyAny>> {
        call(&self.0, arguments, options)
            .or_else(|error| call(&self.1, &arguments.get_slice(0, 1), None).and(Err(error)))
    }

    fn __get__(this: Bound<'_, Self>, instance: &Bound<'_, PyAny>, _class: &Bound<'_, PyAny>) -> PyResult<Py<PyAny>> {
        static METHOD: PyOnceLock<Py<PyType>> = PyOnceLock::new();
        let bind = METHOD.import(this.py(), "types", "MethodType")?;
        Ok(if instance.is_none() { this.into_any() } else { bind.call1((this, instance))? }.unbind())
    }

    fn __traverse__(&self, visit: PyVisit<'_>) -> Result<(), PyTraverseError> {
        visit.call(&self.0).and(visit.call(&self.1))
    }
}

/// Call Python. Before 3.14, it ends a daemon thread at exit by unwinding its stack, which would abort the process in
/// PyO3's frames. Such a thread stops here instead, as it does in later versions.
fn call(
    function: &Py<PyAny>,
    arguments: &Bound<'_, PyTuple>,
    options: Option<&Bound<'_, PyDict>>,
) -> PyResult<Py<PyAny>> {
    extern "C-unwind" {
        // The stable ABI's other name for `PyObject_Call`, which PyO3 links as a function that never unwinds.
        fn PyEval_CallObjectWithKeywords(_: *mut PyObject, _: *mut PyObject, _: *mut PyObject) -> *mut PyObject;
    }
    struct StopsThread;
    impl Drop for StopsThread {
        fn drop(&mut self) {
            loop {
                std::thread::park();
            }
        }
    }
    let (options, stop) = (options.map_or(std::ptr::null_mut(), Bound::as_ptr), StopsThread);
    // SAFETY: the thread is attached, and the objects are alive.
    let result = unsafe { PyEval_CallObjectWithKeywords(function.as_ptr(), arguments.as_ptr(), options) };
    std::mem::forget(stop);
    // SAFETY: the call returns a new reference, or null with an exception set.
    unsafe { Bound::from_owned_ptr_or_err(arguments.py(), result) }.map(Bound::unbind)
}
