//! Parses and verifies X.509 certificates.

mod allowed;
mod authorities;
mod certificate;
mod chains;
mod constraints;
mod der;
mod hosts;
mod revocations;
mod signatures;
mod time;

pub use allowed::Allowed;
pub use authorities::authorities;
pub use certificate::Certificate;
pub use chains::{certificate_words, check_handshake, Trusted, Usage};
pub use der::{Reader, INTEGER, OCTETS, SEQUENCE};
pub use revocations::revoked;
pub use signatures::{rsa_bits, RSA_BITS_MIN};

/// Bytes as Go prints a number in hexadecimal.
pub fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}
