//! The native half of pyetcd: the wire (gRPC and HTTP), the log thread, CRC-32C, lookups in pages, and a small
//! gRPC client.
//!
//! It knows etcd's log frames, bbolt's pages and revision keys, and holds the record cache. It knows nothing of Raft,
//! transactions, leases or users. Only `guarded` calls back into Python: the loop watches one descriptor (`wake`),
//! drains events and hands back answers. `src/pyetcd/_native.pyi` says the same to Python.

#![cfg_attr(fuzzing, no_main)]

mod appender;
mod client;
mod crc;
mod crypto;
mod decode;
mod dial;
mod encode;
mod error_text;
mod fallocate;
mod forks;
#[cfg(any(test, fuzzing))]
mod fuzz;
mod grpc;
mod guarded;
mod lookup;
mod map;
#[cfg(target_os = "linux")]
mod memory_file;
mod numbers;
mod pages;
mod pem;
mod scans;
mod server;
mod socket;
mod system;
mod trim;
mod untrack;
mod variant_name;
mod wake;
mod x509;

use pyo3::exceptions::PyException;
use pyo3::panic::PanicException;
use pyo3::prelude::*;

#[pymodule]
fn _native(module: &Bound<'_, PyModule>) -> PyResult<()> {
    let py = module.py();
    module.add("FAILURES", (py.get_type::<PyException>(), py.get_type::<PanicException>()))?;
    module.add("UNARY", server::UNARY)?;
    module.add("OPEN", server::OPEN)?;
    module.add("MESSAGE", server::MESSAGE)?;
    module.add("HALF_CLOSE", server::HALF_CLOSE)?;
    module.add("CANCEL", server::CANCEL)?;
    module.add("WRITABLE", server::WRITABLE)?;
    module.add("HTTP", server::HTTP)?;
    module.add("RESPONSE", server::RESPONSE)?;
    module.add("FAILED", server::FAILED)?;
    module.add("REJECTED", server::REJECTED)?;
    module.add("PANICKED", server::PANICKED)?;
    module.add_class::<wake::Wake>()?;
    module.add_class::<appender::Appender>()?;
    module.add_class::<lookup::Cache>()?;
    module.add_class::<map::Map>()?;
    module.add_class::<server::Limits>()?;
    module.add_class::<server::Tls>()?;
    module.add_class::<server::Meta>()?;
    module.add_class::<server::HttpRequest>()?;
    module.add_class::<server::HttpResponse>()?;
    module.add_class::<dial::ClientTls>()?;
    module.add_class::<server::Server>()?;
    module.add_class::<client::Channel>()?;
    module.add_class::<client::ClientStream>()?;
    module.add_class::<client::Calls>()?;
    module.add_class::<guarded::Guarded>()?;
    module.add("RpcError", py.get_type::<client::RpcError>())?;
    module.add_function(wrap_pyfunction!(crc::crc32c, module)?)?;
    module.add_function(wrap_pyfunction!(crc::crc_of_rows, module)?)?;
    module.add_function(wrap_pyfunction!(crc::fnv64a, module)?)?;
    module.add_function(wrap_pyfunction!(crc::sums_of, module)?)?;
    module.add_function(wrap_pyfunction!(decode::flat_messages, module)?)?;
    module.add_function(wrap_pyfunction!(encode::delimited, module)?)?;
    module.add_function(wrap_pyfunction!(encode::delimited_without, module)?)?;
    module.add_function(wrap_pyfunction!(encode::branch_page, module)?)?;
    module.add_function(wrap_pyfunction!(encode::leaf_page, module)?)?;
    module.add_function(wrap_pyfunction!(encode::log_frames, module)?)?;
    module.add_function(wrap_pyfunction!(fallocate::fallocate, module)?)?;
    module.add_function(wrap_pyfunction!(fallocate::write_back, module)?)?;
    #[cfg(target_os = "linux")]
    module.add_function(wrap_pyfunction!(memory_file::memory_file, module)?)?;
    module.add_function(wrap_pyfunction!(server::check_revocation_file, module)?)?;
    module.add_function(wrap_pyfunction!(server::usable_cores, module)?)?;
    module.add_function(wrap_pyfunction!(trim::trimmed, module)?)?;
    module.add_function(wrap_pyfunction!(untrack::untrack, module)?)?;
    module.add_function(wrap_pyfunction!(lookup::sharded_values, module)?)?;
    module.add_function(wrap_pyfunction!(lookup::sorted_bytes, module)?)?;
    module.add_function(wrap_pyfunction!(numbers::joined_numbers, module)?)?;
    module.add_function(wrap_pyfunction!(numbers::split_numbers, module)?)?;
    module.add_function(wrap_pyfunction!(pem::plain_pem, module)?)?;
    module.add_function(wrap_pyfunction!(x509::authority_certificates, module)?)?;
    module.add_function(wrap_pyfunction!(pages::find_many, module)?)?;
    module.add_function(wrap_pyfunction!(pages::is_plain_leaf, module)?)?;
    module.add_function(wrap_pyfunction!(pages::branch_items, module)?)?;
    module.add_function(wrap_pyfunction!(pages::leaf_items, module)?)?;
    module.add_function(wrap_pyfunction!(scans::scan_joined, module)?)?;
    module.add_function(wrap_pyfunction!(scans::scan_rows, module)?)?;
    module.add_function(wrap_pyfunction!(scans::take_leaves, module)?)?;
    Ok(())
}
