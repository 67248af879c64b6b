//! The HTTP/2 protocol of one connection. It knows nothing of calls; `incoming::driver` feeds it.

mod admission;
mod answers;
mod budget;
pub mod flow;
pub mod frames;
pub mod head;
pub mod hpack;
mod huffman;
mod pings;
pub mod reader;
pub mod session;
