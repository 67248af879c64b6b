//! A `try` around the whole of a Python function, including its start, where Python runs pending signal handlers.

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
        let py = arguments.py();
        self.0.call(py, arguments, options).or_else(|error| self.1.call1(py, arguments.get_slice(0, 1)).and(Err(error)))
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
