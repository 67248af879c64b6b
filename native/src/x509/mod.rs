//! Parses and verifies X.509 certificates.

mod allowed;
mod authorities;
mod certificate;
mod chains;
mod constraints;
mod extensions;
mod hosts;
mod layout;
mod names;
mod networks;
mod public_key;
mod revocations;
mod signatures;
mod time;

pub use allowed::Allowed;
pub use authorities::{authorities, authority_certificates};
pub use certificate::Certificate;
pub(crate) use chains::handshake_checks;
pub use chains::{Trusted, Usage, certificate_words, check_handshake};
pub use hosts::is_host_name;
pub use layout::EcPrivateKey;
pub use public_key::{KeyKind, RSA_BITS_MIN};
pub use revocations::{RevocationList, check_not_revoked, revoked};

/// Bytes as Go prints a number in hexadecimal.
pub fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}
