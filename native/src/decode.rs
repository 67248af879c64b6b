//! Decodes a repeated protobuf field of flat messages: those that hold only bytes and varints.

use pyo3::IntoPyObjectExt;
use pyo3::prelude::*;
use pyo3::types::{PyBytes, PyTuple};

const WIRE_TYPE: u8 = 7;
const VARINT: u8 = 0;

/// A field's varint and, if that is a length, its bytes.
pub type Value<'a> = (u64, &'a [u8]);

/// Decode the messages that follow `tag`, from `at` on. Each becomes a tuple of the fields with the tags `columns`.
/// Stops before another field or a message with an unknown or malformed field. Returns the tuples and that position.
#[pyfunction]
pub fn flat_messages<'py>(
    py: Python<'py>,
    data: &[u8],
    mut at: usize,
    tag: u8,
    columns: &[u8],
) -> PyResult<(Vec<Bound<'py, PyTuple>>, usize)> {
    let mut rest = data.get(at..).unwrap_or_default();
    let (mut rows, mut cells) = (Vec::new(), Vec::new());
    let mut values = vec![Value::default(); columns.len()];
    while take_message(&mut rest, tag, columns, &mut values).is_some() {
        for (column, &(number, bytes)) in columns.iter().zip(&values) {
            cells.push(match column & WIRE_TYPE {
                VARINT => (number as i64).into_bound_py_any(py)?,
                _ => PyBytes::new(py, bytes).into_any(),
            });
        }
        rows.push(PyTuple::new(py, cells.drain(..))?);
        at = data.len() - rest.len();
    }
    Ok((rows, at))
}

fn take_message<'a>(rest: &mut &'a [u8], tag: u8, columns: &[u8], values: &mut [Value<'a>]) -> Option<()> {
    let (_, (_, mut message)) = take_field(rest, &[tag])?;
    values.fill(Value::default());
    while !message.is_empty() {
        let (column, value) = take_field(&mut message, columns)?;
        values[column] = value;
    }
    Some(())
}

/// Take a field with one of the one-byte `tags`, and return the index of its tag and its value.
pub fn take_field<'a>(rest: &mut &'a [u8], tags: &[u8]) -> Option<(usize, Value<'a>)> {
    let tag = rest.split_off_first()?;
    let index = tags.iter().position(|known| known == tag)?;
    let number = take_varint(rest)?;
    let length = if tag & WIRE_TYPE == VARINT { 0 } else { usize::try_from(number).ok()? };
    Some((index, (number, rest.split_off(..length)?)))
}

pub fn take_varint(rest: &mut &[u8]) -> Option<u64> {
    let last = rest.iter().take(10).position(|byte| *byte < 0x80)?;
    Some(rest.split_off(..=last)?.iter().rev().fold(0, |sum, byte| sum << 7 | u64::from(byte & 0x7f)))
}
