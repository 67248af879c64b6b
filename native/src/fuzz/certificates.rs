//! Fuzzes PEM files, certificate chains, revocation lists and private keys.
//!
//! The first byte of the input says what it is. Then come a host name, and the content in the notation of `der`.

use std::sync::LazyLock;
use std::time::Duration;

use rustls::crypto::WebPkiSupportedAlgorithms;
use rustls::pki_types::{
    AlgorithmIdentifier, CertificateDer, InvalidSignature, PrivateKeyDer, SignatureVerificationAlgorithm, UnixTime,
};

use super::{Cost, FuzzTarget, Input, certificate_seeds, der};
use crate::crypto::{identity, provider};
use crate::pem;
use crate::x509::{Allowed, Certificate, Trusted, Usage, authorities, certificate_words, revoked};

/// The constant time covers the arithmetic for one private key, or for the signatures of one chain.
pub const TARGET: FuzzTarget = FuzzTarget {
    name: "certificates",
    run,
    seeds: certificate_seeds::all,
    bytes: Cost { constant: 64 << 10, per_byte: 64 },
    microseconds: Cost { constant: 200_000, per_byte: 10 },
};

pub const PEM: u8 = 0;
pub const REVOCATIONS: u8 = 1;
pub const PRIVATE_KEY: u8 = 2;
pub const SIGNED_CHAIN: u8 = 3;
/// The fuzzer cannot sign. In this chain, any signature counts that is not empty.
pub const FORGED_CHAIN: u8 = 4;

/// A day in 2030.
const NOW: Duration = Duration::from_secs(1_900_000_000);

fn run(input: &[u8]) {
    let mut input = Input(input);
    let (kind, host) = (input.byte(), String::from_utf8_lossy(input.piece()));
    let content = der::from_notation(input.0);
    match kind {
        PEM => {
            pem::plain_pem(&content);
            let _ = authorities(Some(&content));
            let _ = identity(&content, &content, &provider());
        }
        REVOCATIONS => drop(revoked(&content)),
        PRIVATE_KEY => drop(PrivateKeyDer::try_from(content).map(|key| provider().key_provider.load_private_key(key))),
        SIGNED_CHAIN => verify(&content, &host, provider().signature_verification_algorithms),
        _ => verify(&content, &host, *CREDULOUS),
    }
}

/// Verify a chain that ends with its authority. Without a host, it is a client's.
fn verify(mut rest: &[u8], host: &str, algorithms: WebPkiSupportedAlgorithms) {
    let mut chain = Vec::new();
    while let Ok((certificate, after)) = asn1::strip_tlv(rest) {
        chain.push(CertificateDer::from(certificate.full_data()));
        rest = after;
    }
    let Some(Ok(authority)) = chain.last().map(|last| Certificate::parse(last)) else { return };
    let between = chain.get(1..chain.len() - 1).unwrap_or_default();
    let (usage, host) = if host.is_empty() { (Usage::Client, None) } else { (Usage::Server, Some(host)) };
    let trusted = Trusted::new(vec![authority], algorithms);
    match trusted.verify(&chain[0], between, usage, host, UnixTime::since_unix_epoch(NOW)) {
        Ok(leaf) => {
            let allowed = Allowed { common_names: Vec::new(), hosts: host.into_iter().map(str::to_owned).collect() };
            allowed.check(&leaf).expect("the host for which it was verified");
        }
        Err(rustls::Error::InvalidCertificate(error)) => drop(certificate_words(&error)),
        Err(other) => panic!("{other}"),
    }
}

static CREDULOUS: LazyLock<WebPkiSupportedAlgorithms> = LazyLock::new(|| {
    let real = provider().signature_verification_algorithms;
    let all = real.all.iter().map(|each| Box::leak(Box::new(Credulous(*each))) as &dyn SignatureVerificationAlgorithm);
    WebPkiSupportedAlgorithms { all: Vec::leak(all.collect()), ..real }
});

#[derive(Debug)]
struct Credulous(&'static dyn SignatureVerificationAlgorithm);

impl SignatureVerificationAlgorithm for Credulous {
    fn verify_signature(&self, _key: &[u8], _message: &[u8], signature: &[u8]) -> Result<(), InvalidSignature> {
        signature.first().map(drop).ok_or(InvalidSignature)
    }

    fn public_key_alg_id(&self) -> AlgorithmIdentifier {
        self.0.public_key_alg_id()
    }

    fn signature_alg_id(&self) -> AlgorithmIdentifier {
        self.0.signature_alg_id()
    }
}
