//! Encoders over whole batches of bytes objects. The Python callers document the layouts.

use pyo3::exceptions::PyValueError;
use pyo3::prelude::*;
use pyo3::types::PyBytes;

use crate::decode::take_field;
use crate::pages::{BRANCH, ELEMENT_BYTES, HEADER_BYTES, Items, LEAF};

const VARINT_BYTES_MAX: usize = 10;
const WORD_BYTES: usize = 8;

/// Join `items` as a repeated protobuf field: each follows `tag` and its length.
#[pyfunction]
pub fn delimited<'py>(py: Python<'py>, tag: &[u8], items: Items<'py>) -> Bound<'py, PyBytes> {
    let mut out = Vec::with_capacity(size(&items, tag.len() + VARINT_BYTES_MAX));
    for item in &items {
        put_field(&mut out, tag, item.as_bytes());
    }
    PyBytes::new(py, &out)
}

/// Like `delimited`, but leave the field `omitted` out of each item. Returns None if an item is malformed or has a field
/// whose tag is not among `columns`.
#[pyfunction]
pub fn delimited_without<'py>(
    py: Python<'py>,
    tag: &[u8],
    items: Items<'py>,
    columns: &[u8],
    omitted: u8,
) -> Option<Bound<'py, PyBytes>> {
    let (mut out, mut kept) = (Vec::new(), Vec::new());
    for item in &items {
        let mut rest = item.as_bytes();
        kept.clear();
        while let field @ [first, ..] = rest {
            take_field(&mut rest, columns)?;
            if *first != omitted {
                kept.extend_from_slice(&field[..field.len() - rest.len()]);
            }
        }
        put_field(&mut out, tag, &kept);
    }
    Some(PyBytes::new(py, &out))
}

/// Frame each of `bodies` for the log (`storage/wal/frames.py`). A record is `head`, the rolling checksum, `tag`, the
/// body's length and the body. Returns the frames and the last checksum.
#[pyfunction]
pub fn log_frames<'py>(
    py: Python<'py>,
    head: &[u8],
    tag: &[u8],
    bodies: Items<'py>,
    mut crc: u32,
) -> (Bound<'py, PyBytes>, u32) {
    let mut out = Vec::with_capacity(size(&bodies, head.len() + tag.len() + 2 * (WORD_BYTES + VARINT_BYTES_MAX)));
    for body in &bodies {
        let body = body.as_bytes();
        crc = ::crc32c::crc32c_append(crc, body);
        out.extend([0; WORD_BYTES]);
        let start = out.len();
        out.extend_from_slice(head);
        put_varint(&mut out, crc.into());
        put_field(&mut out, tag, body);
        let length = out.len() - start;
        let padding = length.next_multiple_of(WORD_BYTES) - length;
        let top = if padding == 0 { 0 } else { 0x80 | padding as u64 };
        out[start - WORD_BYTES..start].copy_from_slice(&(length as u64 | top << 56).to_le_bytes());
        out.resize(out.len() + padding, 0);
    }
    (PyBytes::new(py, &out), crc)
}

/// Encode a leaf page without padding (`store/storage/bolt/page.py`). If `flags` is None, all flags are 0.
#[pyfunction]
pub fn leaf_page<'py>(
    py: Python<'py>,
    page_id: u64,
    keys: Items<'py>,
    values: Items<'py>,
    flags: Option<Vec<u32>>,
    overflow: u32,
) -> PyResult<Bound<'py, PyBytes>> {
    let flags = flags.unwrap_or_else(|| vec![0; keys.len()]);
    if values.len() != keys.len() || flags.len() != keys.len() {
        return Err(PyValueError::new_err("each key needs one value and one flag"));
    }
    let mut out = page_header(page_id, LEAF, &keys, overflow, size(&values, 0))?;
    let rows = || keys.iter().zip(&values).map(|(key, value)| (key.as_bytes(), value.as_bytes()));
    let mut start = HEADER_BYTES + ELEMENT_BYTES * keys.len();
    for ((key, value), flag) in rows().zip(flags) {
        for number in [flag as usize, start - out.len(), key.len(), value.len()] {
            out.extend(u32::try_from(number)?.to_le_bytes());
        }
        start += key.len() + value.len();
    }
    for (key, value) in rows() {
        out.extend_from_slice(key);
        out.extend_from_slice(value);
    }
    Ok(PyBytes::new(py, &out))
}

/// Encode a branch page without padding.
#[pyfunction]
pub fn branch_page<'py>(
    py: Python<'py>,
    page_id: u64,
    keys: Items<'py>,
    children: Vec<u64>,
    overflow: u32,
) -> PyResult<Bound<'py, PyBytes>> {
    if children.len() != keys.len() {
        return Err(PyValueError::new_err("each key needs one child"));
    }
    let mut out = page_header(page_id, BRANCH, &keys, overflow, 0)?;
    let mut start = HEADER_BYTES + ELEMENT_BYTES * keys.len();
    for (key, child) in keys.iter().zip(children) {
        let key_bytes = key.as_bytes().len();
        for number in [start - out.len(), key_bytes] {
            out.extend(u32::try_from(number)?.to_le_bytes());
        }
        out.extend(child.to_le_bytes());
        start += key_bytes;
    }
    for key in &keys {
        out.extend_from_slice(key.as_bytes());
    }
    Ok(PyBytes::new(py, &out))
}

/// Begin a page, with room for all that follows.
fn page_header(page_id: u64, kind: u16, keys: &Items<'_>, overflow: u32, value_bytes: usize) -> PyResult<Vec<u8>> {
    let mut out = Vec::with_capacity(HEADER_BYTES + size(keys, ELEMENT_BYTES) + value_bytes);
    out.extend(page_id.to_le_bytes());
    out.extend(kind.to_le_bytes());
    out.extend(u16::try_from(keys.len())?.to_le_bytes());
    out.extend(overflow.to_le_bytes());
    Ok(out)
}

fn size(items: &Items<'_>, extra_each: usize) -> usize {
    items.iter().map(|item| item.as_bytes().len() + extra_each).sum()
}

pub fn put_field(out: &mut Vec<u8>, tag: &[u8], content: &[u8]) {
    out.extend_from_slice(tag);
    put_varint(out, content.len() as u64);
    out.extend_from_slice(content);
}

fn put_varint(out: &mut Vec<u8>, mut number: u64) {
    while number >= 0x80 {
        out.push(number as u8 | 0x80);
        number >>= 7;
    }
    out.push(number as u8);
}
