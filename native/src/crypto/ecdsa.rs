//! Verifies ECDSA signatures for the pairs of curve and hash that ring lacks. They occur because `openssl` signs with
//! SHA-256 by default, whatever the curve.

use p256::ecdsa::signature::hazmat::PrehashVerifier;
use rustls::SignatureScheme;
use rustls::crypto::WebPkiSupportedAlgorithms;
use rustls::pki_types::{AlgorithmIdentifier, InvalidSignature, SignatureVerificationAlgorithm, alg_id};
use sha2::{Digest, Sha256, Sha384, Sha512};

#[derive(Clone, Copy, Debug)]
enum Curve {
    P256,
    P384,
    P521,
}

#[derive(Clone, Copy, Debug)]
enum Hash {
    Sha256,
    Sha384,
    Sha512,
}

#[derive(Debug)]
struct Pair(Curve, Hash);

type Verification = &'static dyn SignatureVerificationAlgorithm;

const P256_SHA512: Verification = &Pair(Curve::P256, Hash::Sha512);
const P384_SHA512: Verification = &Pair(Curve::P384, Hash::Sha512);
const P521_SHA256: Verification = &Pair(Curve::P521, Hash::Sha256);
const P521_SHA384: Verification = &Pair(Curve::P521, Hash::Sha384);
const P521_SHA512: Verification = &Pair(Curve::P521, Hash::Sha512);

/// Add our algorithms to ring's. This leaks its slices, so call it only once.
pub fn added_to(known: WebPkiSupportedAlgorithms) -> WebPkiSupportedAlgorithms {
    // TLS 1.3 takes the first of each list, whose curve belongs to the hash.
    let added: [(SignatureScheme, &[Verification]); 3] = [
        (SignatureScheme::ECDSA_NISTP256_SHA256, &[P521_SHA256]),
        (SignatureScheme::ECDSA_NISTP384_SHA384, &[P521_SHA384]),
        (SignatureScheme::ECDSA_NISTP521_SHA512, &[P521_SHA512, P384_SHA512, P256_SHA512]),
    ];
    let all = known.all.iter().chain(added.iter().flat_map(|(_, algorithms)| *algorithms)).copied().collect();
    let mut mapping: Vec<(SignatureScheme, &'static [Verification])> = known.mapping.to_vec();
    for (scheme, algorithms) in added {
        match mapping.iter_mut().find(|(known, _)| *known == scheme) {
            Some((_, known)) => *known = Vec::leak([known, algorithms].concat()),
            None => mapping.push((scheme, Vec::leak(algorithms.to_vec()))),
        }
    }
    WebPkiSupportedAlgorithms { all: Vec::leak(all), mapping: Vec::leak(mapping) }
}

/// Verify a signature on one curve. A hash shorter than the field is padded with leading zeros, which keeps its value.
/// A longer one is truncated.
macro_rules! verify {
    ($curve:ident, $bytes:literal, $key:expr, $hash:expr, $signature:expr) => {{
        let key = $curve::ecdsa::VerifyingKey::from_sec1_bytes($key).map_err(|_| InvalidSignature)?;
        let signature = $curve::ecdsa::Signature::from_der($signature).map_err(|_| InvalidSignature)?;
        let hash = [vec![0; usize::saturating_sub($bytes, $hash.len())], $hash].concat();
        key.verify_prehash(&hash, &signature).map_err(|_| InvalidSignature)
    }};
}

impl SignatureVerificationAlgorithm for Pair {
    fn verify_signature(&self, public_key: &[u8], message: &[u8], signature: &[u8]) -> Result<(), InvalidSignature> {
        let hash = match self.1 {
            Hash::Sha256 => Sha256::digest(message).to_vec(),
            Hash::Sha384 => Sha384::digest(message).to_vec(),
            Hash::Sha512 => Sha512::digest(message).to_vec(),
        };
        match self.0 {
            Curve::P256 => verify!(p256, 32, public_key, hash, signature),
            Curve::P384 => verify!(p384, 48, public_key, hash, signature),
            Curve::P521 => verify!(p521, 66, public_key, hash, signature),
        }
    }

    fn public_key_alg_id(&self) -> AlgorithmIdentifier {
        match self.0 {
            Curve::P256 => alg_id::ECDSA_P256,
            Curve::P384 => alg_id::ECDSA_P384,
            Curve::P521 => alg_id::ECDSA_P521,
        }
    }

    fn signature_alg_id(&self) -> AlgorithmIdentifier {
        match self.1 {
            Hash::Sha256 => alg_id::ECDSA_SHA256,
            Hash::Sha384 => alg_id::ECDSA_SHA384,
            Hash::Sha512 => alg_id::ECDSA_SHA512,
        }
    }
}
