//! The bytes of a connection below HTTP: listening sockets, TLS and buffers.

pub mod door;
pub mod io;
pub mod tls;
