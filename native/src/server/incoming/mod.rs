//! Accepts connections, and turns their requests into calls.

pub mod accept;
mod driver;
mod http1;
pub mod requests;
mod upgrade;
