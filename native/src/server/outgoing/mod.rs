//! Sends the HTTP/1.1 requests that Python makes of other members.

pub mod dials;
mod links;
