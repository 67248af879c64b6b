//! Converts numbers to and from keys that sort as they do (`store/mvcc/revision.py`).
//!
//! A key is the big-endian word of the bits from `shift` up, a separator, and the word of the bits below `shift`
//! without the lowest. Python converts whatever does not fit this form or 64 bits.

use pyo3::prelude::*;
use pyo3::types::{PyBytes, PyList};

const WORD_BYTES: usize = 8;
const KEY_BYTES: usize = 2 * WORD_BYTES + 1;

/// A number that fits 64 bits. Python converts to a signed one much faster.
pub fn word_of(number: &Bound<'_, PyAny>) -> Option<u64> {
    number.extract::<i64>().map_or_else(|_| number.extract().ok(), |signed| signed.try_into().ok())
}

/// The key of each number, or None if one does not fit.
#[pyfunction]
pub fn split_numbers<'py>(numbers: &Bound<'py, PyList>, shift: u32, separator: u8) -> Option<Vec<Bound<'py, PyBytes>>> {
    let low_bits = 1u64.checked_shl(shift)? - 1;
    let split = |number: Bound<'py, PyAny>| {
        let number = word_of(&number)?;
        let mut key = [separator; KEY_BYTES];
        key[..WORD_BYTES].copy_from_slice(&(number >> shift).to_be_bytes());
        key[WORD_BYTES + 1..].copy_from_slice(&((number & low_bits) >> 1).to_be_bytes());
        Some(PyBytes::new(numbers.py(), &key))
    };
    numbers.iter().map(split).collect()
}

/// The number of each key, with 0 for those that do not fit.
#[pyfunction]
pub fn joined_numbers(keys: Vec<Bound<'_, PyBytes>>, shift: u32, separator: u8) -> Vec<u64> {
    keys.iter().map(|key| join(key.as_bytes(), shift, separator).unwrap_or(0)).collect()
}

fn join(key: &[u8], shift: u32, separator: u8) -> Option<u64> {
    let (high, rest) = key.split_first_chunk::<WORD_BYTES>()?;
    let low = u64::from_be_bytes(rest.strip_prefix(&[separator])?.try_into().ok()?).checked_mul(2)?;
    let unit = 1u64.checked_shl(shift)?;
    (low < unit).then_some(u64::from_be_bytes(*high).checked_mul(unit)? | low)
}
