//! The fuzz targets that need the server's private parts. `crate::fuzz` runs them.

mod application;
mod client;
pub mod hpack;
pub mod http2;
