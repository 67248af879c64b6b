//! Parses and verifies X.509 certificates.

mod certificate;
mod chains;
mod constraints;
mod der;
mod hosts;
mod revocations;
mod time;

pub use certificate::Certificate;
pub use chains::{certificate_words, check_handshake, Trusted, Usage};
pub use der::{Reader, INTEGER, OCTETS, SEQUENCE};
pub use revocations::revoked;

/// Bytes as Go prints a number in hexadecimal.
pub fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}
