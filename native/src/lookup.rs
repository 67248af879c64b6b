//! Look-ups of many keys in memory. Their time goes to cache misses, which overlap only in tight loops.

use pyo3::exceptions::PyValueError;
use pyo3::prelude::*;
use pyo3::types::{PyBytes, PyList};
use rustc_hash::FxHashMap;

/// `[parts[hash(key) % len(parts)][key] for key in keys]`.
#[pyfunction]
pub fn sharded_values<'py>(parts: &Bound<'py, PyList>, keys: &Bound<'py, PyList>) -> PyResult<Vec<Bound<'py, PyAny>>> {
    let count = parts.len() as isize;
    if count == 0 {
        return Err(PyValueError::new_err("there are no parts"));
    }
    let hashes: Vec<isize> = keys.iter().map(|key| key.hash()).collect::<PyResult<_>>()?;
    keys.iter().zip(hashes).map(|(key, hash)| parts.get_item(hash.rem_euclid(count) as usize)?.get_item(key)).collect()
}

/// The bytes object and the table's entry beside each value.
const OVERHEAD_BYTES: usize = 160;

/// Bytes by number, in two generations (`mvcc/record_cache.py`). Numbers beyond 64 bits are never cached.
#[pyclass(module = "pyetcd._native")]
pub struct Cache {
    young: FxHashMap<u64, Py<PyBytes>>,
    old: FxHashMap<u64, Py<PyBytes>>,
    young_bytes: usize,
    generation_bytes: usize,
}

impl Cache {
    fn find(&self, number: u64) -> Option<&Py<PyBytes>> {
        self.young.get(&number).or_else(|| self.old.get(&number))
    }
}

#[pymethods]
impl Cache {
    #[new]
    fn new(generation_bytes: usize) -> Self {
        Self { young: FxHashMap::default(), old: FxHashMap::default(), young_bytes: 0, generation_bytes }
    }

    fn put(&mut self, number: &Bound<'_, PyAny>, value: Bound<'_, PyBytes>) {
        let Ok(number) = number.extract() else { return };
        self.young_bytes += value.as_bytes().len() + OVERHEAD_BYTES;
        self.young.insert(number, value.unbind());
        if self.young_bytes > self.generation_bytes {
            std::mem::swap(&mut self.young, &mut self.old);
            self.young.clear();
            self.young_bytes = 0;
        }
    }

    fn get(&self, number: &Bound<'_, PyAny>) -> Option<&Py<PyBytes>> {
        self.find(number.extract().ok()?)
    }

    fn get_many(&self, numbers: &Bound<'_, PyList>) -> Vec<Option<&Py<PyBytes>>> {
        let numbers: Vec<Option<u64>> = numbers.iter().map(|number| number.extract().ok()).collect();
        numbers.into_iter().map(|number| self.find(number?)).collect()
    }

    fn clear(&mut self) {
        *self = Self::new(self.generation_bytes);
    }
}
