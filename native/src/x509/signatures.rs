//! Verifies certificate signatures and rejects weak algorithms.

use asn1::{ObjectIdentifier, oid, parse_single};
use rustls::pki_types::{AlgorithmIdentifier, SignatureVerificationAlgorithm, alg_id};

use super::certificate::Certificate;
use super::layout::{Algorithm, PssParameters};
use super::public_key::PublicKey;

/// Algorithms that Go knows and refuses, with its names for them.
const INSECURE: [(ObjectIdentifier, &str); 3] = [
    (oid!(1, 2, 840, 113549, 1, 1, 4), "MD5-RSA"),
    (oid!(1, 2, 840, 113549, 1, 1, 5), "SHA1-RSA"),
    (oid!(1, 2, 840, 10045, 4, 1), "ECDSA-SHA1"),
];
/// Algorithms whose parameters Go ignores.
const PLAIN: [(ObjectIdentifier, AlgorithmIdentifier); 6] = [
    (oid!(1, 2, 840, 113549, 1, 1, 11), alg_id::RSA_PKCS1_SHA256),
    (oid!(1, 2, 840, 113549, 1, 1, 12), alg_id::RSA_PKCS1_SHA384),
    (oid!(1, 2, 840, 113549, 1, 1, 13), alg_id::RSA_PKCS1_SHA512),
    (oid!(1, 2, 840, 10045, 4, 3, 2), alg_id::ECDSA_SHA256),
    (oid!(1, 2, 840, 10045, 4, 3, 3), alg_id::ECDSA_SHA384),
    (oid!(1, 2, 840, 10045, 4, 3, 4), alg_id::ECDSA_SHA512),
];
/// The hashes of RSA-PSS, each with its length of salt.
const PSS_HASHES: [(ObjectIdentifier, u8, AlgorithmIdentifier); 3] = [
    (oid!(2, 16, 840, 1, 101, 3, 4, 2, 1), 32, alg_id::RSA_PSS_SHA256),
    (oid!(2, 16, 840, 1, 101, 3, 4, 2, 2), 48, alg_id::RSA_PSS_SHA384),
    (oid!(2, 16, 840, 1, 101, 3, 4, 2, 3), 64, alg_id::RSA_PSS_SHA512),
];
const PSS: ObjectIdentifier = oid!(1, 2, 840, 113549, 1, 1, 10);
const MGF1: ObjectIdentifier = oid!(1, 2, 840, 113549, 1, 1, 8);
const ED25519: ObjectIdentifier = oid!(1, 3, 101, 112);

pub enum BadSignature {
    /// This key did not make the signature.
    Wrong,
    /// The algorithm or key is unknown or insecure. Holds the error text.
    Unsupported(String),
}

/// Check that `key` has signed the certificate.
pub fn check_signature(
    known: &[&dyn SignatureVerificationAlgorithm],
    certificate: &Certificate,
    key: &PublicKey,
) -> Result<(), BadSignature> {
    let cannot = |why: &str| BadSignature::Unsupported(format!("x509: cannot verify signature: {why}"));
    let unimplemented = || cannot("algorithm unimplemented");
    let algorithm: Algorithm<'_> = parse_single(&certificate.signature_algorithm).map_err(|_| unimplemented())?;
    if let Some((_, name)) = INSECURE.iter().find(|(id, _)| *id == algorithm.id.0) {
        return Err(cannot(&format!("insecure algorithm {name}")));
    }
    if let Some(why) = key.unusable() {
        return Err(BadSignature::Unsupported(why));
    }
    let id = canonical(algorithm).ok_or_else(unimplemented)?;
    let mut named = known.iter().filter(|each| each.signature_alg_id() == id);
    let fitting = named.find(|each| each.public_key_alg_id().as_ref() == key.algorithm).ok_or(BadSignature::Wrong)?;
    fitting.verify_signature(&key.bytes, &certificate.signed, &certificate.signature).map_err(|_| BadSignature::Wrong)
}

/// The one encoding by which rustls knows an algorithm. Tools differ in whether they write NULL for no parameters.
fn canonical(Algorithm { id, parameters }: Algorithm<'_>) -> Option<AlgorithmIdentifier> {
    match id.0 {
        PSS => canonical_pss(parameters?.0.parse().ok()?),
        ED25519 => parameters.is_none().then_some(alg_id::ED25519),
        id => PLAIN.iter().find(|(plain, _)| *plain == id).map(|(_, found)| *found),
    }
}

fn canonical_pss(pss: PssParameters<'_>) -> Option<AlgorithmIdentifier> {
    let (hash, salt_length, found) = PSS_HASHES.iter().find(|(hash, ..)| *hash == pss.hash.id.0)?;
    let is_hash = |each: Algorithm<'_>| {
        each.id.0 == *hash && each.parameters.is_none_or(|parameters| parameters.0.parse::<asn1::Null>().is_ok())
    };
    let has_mask = pss.mask.id.0 == MGF1 && is_hash(pss.mask.hash);
    (is_hash(pss.hash) && has_mask && pss.salt_length == *salt_length && pss.trailer.unwrap_or(1) == 1)
        .then_some(*found)
}
