//! Verifies certificate signatures and rejects weak keys and algorithms.

use rustls::pki_types::SignatureVerificationAlgorithm;

use super::certificate::Certificate;
use super::der::{Reader, INTEGER, SEQUENCE};

/// Shorter keys are insecure. Go accepts 1024 bits, but ring and most OpenSSL installations do not.
pub const RSA_BITS_MIN: usize = 2048;

const RSA_KEY: &[u8] = b"\x06\x09\x2a\x86\x48\x86\xf7\x0d\x01\x01\x01";
/// Algorithms that Go knows and refuses, with its names for them.
const INSECURE: [(&[u8], &str); 3] = [
    (b"\x06\x09\x2a\x86\x48\x86\xf7\x0d\x01\x01\x04", "MD5-RSA"),
    (b"\x06\x09\x2a\x86\x48\x86\xf7\x0d\x01\x01\x05", "SHA1-RSA"),
    (b"\x06\x07\x2a\x86\x48\xce\x3d\x04\x01", "ECDSA-SHA1"),
];

pub enum BadSignature {
    /// This key did not make the signature.
    Wrong,
    /// The algorithm or key is unknown or insecure. Holds the error text.
    Unsupported(String),
}

/// Check that `signer`'s key has signed `message` with `algorithm`.
pub fn check_signature(
    known: &[&dyn SignatureVerificationAlgorithm],
    algorithm: &[u8],
    signer: &Certificate,
    message: &[u8],
    signature: &[u8],
) -> Result<(), BadSignature> {
    if let Some((_, name)) = INSECURE.iter().find(|(id, _)| algorithm.starts_with(id)) {
        let words = format!("x509: cannot verify signature: insecure algorithm {name}");
        return Err(BadSignature::Unsupported(words));
    }
    if let Some(weakness) = weakness(signer) {
        return Err(BadSignature::Unsupported(weakness));
    }
    let named: Vec<_> = known.iter().filter(|each| each.signature_alg_id().as_ref() == algorithm).collect();
    if named.is_empty() {
        let words = "x509: cannot verify signature: algorithm unimplemented";
        return Err(BadSignature::Unsupported(words.to_owned()));
    }
    let fitting = named.iter().find(|each| each.public_key_alg_id().as_ref() == signer.key_algorithm);
    match fitting.map(|each| each.verify_signature(&signer.key, message, signature)) {
        Some(Ok(())) => Ok(()),
        _ => Err(BadSignature::Wrong),
    }
}

/// The size of an RSA key in bits, or None for another kind of key.
pub fn rsa_bits(certificate: &Certificate) -> Option<usize> {
    if !certificate.key_algorithm.starts_with(RSA_KEY) {
        return None;
    }
    let modulus = Reader(&certificate.key).inner(SEQUENCE)?.number(INTEGER)?;
    Some(modulus.len() * 8 - modulus.first()?.leading_zeros() as usize)
}

/// An error text with a remedy, if the certificate's key is too weak.
pub fn weakness(certificate: &Certificate) -> Option<String> {
    let bits = rsa_bits(certificate).filter(|bits| *bits < RSA_BITS_MIN)?;
    Some(format!(
        "the certificate's RSA key has only {bits} bits; make a key of at least {RSA_BITS_MIN} and a certificate for it"
    ))
}
