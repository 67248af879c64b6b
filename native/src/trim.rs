//! Shortens or leaves out nested fields of a protobuf message, without knowing the message's type.

use pyo3::exceptions::PyValueError;
use pyo3::prelude::*;
use pyo3::types::{PyBytes, PyDict};

use crate::decode::take_varint;
use crate::encode::put_field;

/// Bounds the stack. Protobuf's libraries for Python stop at 100 levels.
const DEPTH_MAX: usize = 1000;

/// Copy `message`, and treat its length-delimited fields by `rules`, which has their numbers as keys. A dictionary has
/// the rules for a nested message. `True` drops the field's first `count` bytes, and `False` the whole field.
#[pyfunction]
pub fn trimmed<'py>(message: &[u8], rules: &Bound<'py, PyDict>, count: usize) -> PyResult<Bound<'py, PyBytes>> {
    Ok(PyBytes::new(rules.py(), &trim(message, rules, count, 0)?))
}

fn trim(mut rest: &[u8], rules: &Bound<'_, PyDict>, count: usize, depth: usize) -> PyResult<Vec<u8>> {
    if depth > DEPTH_MAX {
        return Err(PyValueError::new_err("the message is nested too deeply"));
    }
    let mut out = Vec::with_capacity(rest.len());
    while let field @ [_, ..] = rest {
        let number = take_varint(&mut rest).ok_or_else(malformed)?;
        let tag = &field[..field.len() - rest.len()];
        let content = take_content(&mut rest, number & 7).ok_or_else(malformed)?;
        let rule = if content.is_some() { rules.get_item(number >> 3)? } else { None };
        match rule.zip(content) {
            None => out.extend_from_slice(&field[..field.len() - rest.len()]),
            Some((rule, content)) => match rule.cast::<PyDict>() {
                Ok(inner) => put_field(&mut out, tag, &trim(content, inner, count, depth + 1)?),
                Err(_) if rule.is_truthy()? => put_field(&mut out, tag, content.get(count..).unwrap_or_default()),
                Err(_) => {}
            },
        }
    }
    Ok(out)
}

/// Take what follows a tag, and return it if it is length-delimited. No message of etcd has groups.
fn take_content<'a>(rest: &mut &'a [u8], wire_type: u64) -> Option<Option<&'a [u8]>> {
    match wire_type {
        0 => take_varint(rest).map(|_| None),
        1 => rest.split_off(..8).map(|_| None),
        2 => take_varint(rest).and_then(|length| rest.split_off(..usize::try_from(length).ok()?)).map(Some),
        5 => rest.split_off(..4).map(|_| None),
        _ => None,
    }
}

fn malformed() -> PyErr {
    PyValueError::new_err("the bytes are not a protobuf message")
}
