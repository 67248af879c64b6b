//! Look-ups of many keys in memory. Their time goes to cache misses, which overlap only in tight loops.

use pyo3::exceptions::{PyKeyError, PyValueError};
use pyo3::prelude::*;
use pyo3::types::{PyBytes, PyDict, PyList};
use rustc_hash::FxHashMap;

use crate::numbers::word_of;

/// `[parts[hash(key) % len(parts)][key] for key in keys]`, where `keys` are plain bytes.
#[pyfunction]
pub fn sharded_values<'py>(parts: &Bound<'py, PyList>, keys: &Bound<'py, PyList>) -> PyResult<Vec<Bound<'py, PyAny>>> {
    let parts: Vec<Bound<'py, PyDict>> = parts.iter().map(|part| Ok(part.cast_into()?)).collect::<PyResult<_>>()?;
    if parts.is_empty() {
        return Err(PyValueError::new_err("there are no parts"));
    }
    let keys: Vec<_> = keys.iter().map(|key| Ok(key.cast_into_exact::<PyBytes>()?)).collect::<PyResult<_>>()?;
    let hashes: Vec<isize> = keys.iter().map(|key| key.hash()).collect::<PyResult<_>>()?;
    let mut values = Vec::with_capacity(keys.len());
    for (key, hash) in keys.iter().zip(hashes) {
        let part = &parts[hash.rem_euclid(parts.len() as isize) as usize];
        values.push(part.get_item(key)?.ok_or_else(|| PyKeyError::new_err(key.clone().unbind()))?);
    }
    Ok(values)
}

/// `sorted(items)`. Comparing the first bytes behind the common prefix as numbers avoids most cache misses.
#[pyfunction]
pub fn sorted_bytes(items: Vec<Bound<'_, PyBytes>>) -> Vec<Bound<'_, PyBytes>> {
    let contents: Vec<&[u8]> = items.iter().map(|item| item.as_bytes()).collect();
    let mut prefix = contents.first().copied().unwrap_or_default();
    for content in &contents {
        prefix = &prefix[..prefix.iter().zip(*content).take_while(|(ours, theirs)| ours == theirs).count()];
    }
    let head = |content: &[u8]| {
        let (mut head, rest) = ([0; 16], &content[prefix.len()..]);
        let length = rest.len().min(head.len());
        head[..length].copy_from_slice(&rest[..length]);
        u128::from_be_bytes(head)
    };
    let mut order: Vec<_> = contents.iter().enumerate().map(|(at, content)| (head(content), *content, at)).collect();
    order.sort();
    order.into_iter().map(|(_, _, at)| items[at].clone()).collect()
}

/// The bytes object and the table's entry beside each value.
const OVERHEAD_BYTES: usize = 160;

/// Bytes by number, in two generations (`store/mvcc/record_cache.py`). Numbers beyond 64 bits are never cached.
#[pyclass(module = "pyetcd._native")]
pub struct Cache {
    young: FxHashMap<u64, Py<PyBytes>>,
    old: FxHashMap<u64, Py<PyBytes>>,
    young_bytes: usize,
    old_bytes: usize,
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
        Self { young: FxHashMap::default(), old: FxHashMap::default(), young_bytes: 0, old_bytes: 0, generation_bytes }
    }

    fn put(&mut self, number: &Bound<'_, PyAny>, value: Bound<'_, PyBytes>) {
        let Some(number) = word_of(number) else { return };
        self.young_bytes += value.as_bytes().len() + OVERHEAD_BYTES;
        self.young.insert(number, value.unbind());
        if self.young_bytes > self.generation_bytes {
            std::mem::swap(&mut self.young, &mut self.old);
            self.young.clear();
            self.old_bytes = std::mem::take(&mut self.young_bytes);
        }
    }

    fn get(&self, number: &Bound<'_, PyAny>) -> Option<&Py<PyBytes>> {
        self.find(word_of(number)?)
    }

    fn get_many(&self, numbers: &Bound<'_, PyList>) -> Vec<Option<&Py<PyBytes>>> {
        let numbers: Vec<Option<u64>> = numbers.iter().map(|number| word_of(&number)).collect();
        numbers.into_iter().map(|number| self.find(number?)).collect()
    }

    fn size_bytes(&self) -> usize {
        self.young_bytes + self.old_bytes
    }

    fn clear(&mut self) {
        *self = Self::new(self.generation_bytes);
    }
}
