//! The checksums of the files. The hardware instruction for CRC-32C does 10-20 GB/s; Python does not offer it.

use std::num::NonZeroUsize;

use pyo3::buffer::PyBuffer;
use pyo3::exceptions::PyBufferError;
use pyo3::prelude::*;
use pyo3::types::PyBytes;

const RUN_BYTES: usize = 8 << 10;

/// CRC-32C (Castagnoli) of `data`, continued from `crc`.
#[pyfunction]
#[pyo3(signature = (data, crc = 0))]
pub fn crc32c(data: &Bound<'_, PyAny>, crc: u32) -> PyResult<u32> {
    if let Ok(bytes) = data.cast::<PyBytes>() {
        return Ok(::crc32c::crc32c_append(crc, bytes.as_bytes()));
    }
    let buffer = PyBuffer::<u8>::get(data)?;
    let bytes = buffer.as_slice_ptr().ok_or_else(|| PyBufferError::new_err("crc32c needs a contiguous buffer"))?;
    // SAFETY: The buffer stays exported, and the GIL is held, so that no Python code writes to it.
    Ok(::crc32c::crc32c_append(crc, unsafe { bytes.as_ref() }))
}

/// CRC-32C of the keys and values of `rows`, one after the other, continued from `crc`.
#[pyfunction]
pub fn crc_of_rows(rows: Vec<(Bound<'_, PyBytes>, Bound<'_, PyBytes>)>, mut crc: u32) -> u32 {
    // The instruction reaches its speed only on long runs of bytes, so short items are joined.
    let mut joined = Vec::with_capacity(RUN_BYTES);
    for item in rows.iter().flat_map(|(key, value)| [key.as_bytes(), value.as_bytes()]) {
        if joined.len() + item.len() < RUN_BYTES {
            joined.extend_from_slice(item);
        } else {
            crc = ::crc32c::crc32c_append(::crc32c::crc32c_append(crc, &joined), item);
            joined.clear();
        }
    }
    ::crc32c::crc32c_append(crc, &joined)
}

/// The CRC-32C of each page in `data`.
#[pyfunction]
pub fn sums_of(data: &[u8], page_size: NonZeroUsize) -> Vec<u32> {
    data.chunks(page_size.get()).map(::crc32c::crc32c).collect()
}

/// FNV-1a with 64 bits, the checksum of a database's meta pages.
#[pyfunction]
pub fn fnv64a(data: &[u8]) -> u64 {
    data.iter().fold(0xCBF2_9CE4_8422_2325, |sum, byte| (sum ^ u64::from(*byte)).wrapping_mul(0x100_0000_01B3))
}
