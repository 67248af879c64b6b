//! Loads our own certificate chain and its private key.

use std::sync::Arc;

use ::ring::signature::RsaKeyPair;
use p256::pkcs8::EncodePrivateKey;
use p521::ecdsa::signature::Signer as _;
use p521::ecdsa::{DerSignature, Signature, SigningKey as Secret, VerifyingKey};
use p521::pkcs8::DecodePrivateKey;
use rustls::crypto::{CryptoProvider, KeyProvider, ring};
use rustls::pki_types::{PrivateKeyDer, PrivatePkcs8KeyDer, SubjectPublicKeyInfoDer, alg_id};
use rustls::sign::{CertifiedKey, Signer, SigningKey, public_key_to_spki};
use rustls::{Error, SignatureAlgorithm, SignatureScheme};

use crate::pem::{self, Block};
use crate::x509::{Certificate, EcPrivateKey, KeyKind, RSA_BITS_MIN};

const SCHEME: SignatureScheme = SignatureScheme::ECDSA_NISTP521_SHA512;
/// ring cannot sign with longer keys.
const RSA_BITS_MAX: usize = 4096;
const RSA_EXPONENT_MIN: i64 = 65537;
const MISMATCH: &str = "tls: private key does not match public key";
const REMEDY: &str =
    "make a key of 2048, 3072 or 4096 bits, as `openssl genrsa 3072` does, or of a curve, and a certificate for it";

const CERTIFICATE: &str = "CERTIFICATE";
const KEY: &str = "PRIVATE KEY";

/// Load a PEM chain and its key, and check that they match. Errors that Go also reports use Go's texts.
pub fn identity(certificate: &[u8], key: &[u8], provider: &CryptoProvider) -> Result<Arc<CertifiedKey>, String> {
    let chain = pem::certificates(certificate);
    let Some(own) = chain.first() else { return Err(no_certificate(&pem::blocks(certificate))) };
    let keys = pem::blocks(key);
    let Some(key) = keys.iter().find(|block| is_key(block)) else { return Err(no_key(&keys)) };
    let own = Certificate::parse(own)?.key;
    let kind = match own.kind {
        // ring needs primes of a multiple of 512 bits. Their product may be one bit short.
        KeyKind::Rsa { bits, .. } if !(RSA_BITS_MIN..=RSA_BITS_MAX).contains(&bits) || bits.div_ceil(2) % 512 != 0 => {
            return Err(format!("tls: the certificate's RSA key has {bits} bits; {REMEDY}"));
        }
        KeyKind::Rsa { exponent, .. } if exponent < RSA_EXPONENT_MIN => {
            return Err(format!(
                "tls: the certificate's RSA key has the exponent {exponent}, below {RSA_EXPONENT_MIN}; {REMEDY}"
            ));
        }
        KeyKind::Rsa { .. } => SignatureAlgorithm::RSA,
        KeyKind::Ecdsa => SignatureAlgorithm::ECDSA,
        KeyKind::Ed25519 => SignatureAlgorithm::ED25519,
        KeyKind::Obsolete => return Err(format!("tls: DSA and P-224 keys are not supported; {REMEDY}")),
        KeyKind::Unknown => return Err("tls: unknown public key algorithm".to_owned()),
    };
    let unread = || match key.is_encrypted {
        true => "tls: failed to parse private key: it is encrypted; write it to a file without a password".to_owned(),
        false => "tls: failed to parse private key".to_owned(),
    };
    let der = PrivateKeyDer::try_from(key.der.clone()).map_err(|_| unread())?;
    let key = provider.key_provider.load_private_key(der.clone_key());
    let key = key.map_err(|_| rsa_refusal(&der).unwrap_or_else(unread))?;
    if key.algorithm() != kind {
        return Err("tls: private key type does not match public key type".to_owned());
    }
    if key.public_key().is_none_or(|public| public.as_ref() != own.info) {
        return Err(MISMATCH.to_owned());
    }
    Ok(Arc::new(CertifiedKey::new(chain, key)))
}

/// Explain why ring refuses a well-formed RSA key. Returns None for any other key.
fn rsa_refusal(der: &PrivateKeyDer<'_>) -> Option<String> {
    let rejected = match der {
        PrivateKeyDer::Pkcs1(key) => RsaKeyPair::from_der(key.secret_pkcs1_der()).err()?,
        PrivateKeyDer::Pkcs8(key) => RsaKeyPair::from_pkcs8(key.secret_pkcs8_der()).err()?,
        _ => return None,
    };
    // ring tells its reasons only as text.
    match rejected.to_string().as_str() {
        "VersionNotSupported" => Some(format!("tls: the RSA key has more than two primes; {REMEDY}")),
        "InconsistentComponents" => {
            Some(format!("tls: the RSA key is damaged, or its primes differ in length; {REMEDY}"))
        }
        // The certificate's key has a size and an exponent that ring accepts.
        "TooSmall" | "TooLarge" | "PrivateModulusLenNotMultipleOf512Bits" => Some(MISMATCH.to_owned()),
        _ => None,
    }
}

fn is_key(block: &Block) -> bool {
    block.kind == KEY || block.kind.ends_with(" PRIVATE KEY")
}

fn kinds(blocks: &[Block]) -> String {
    blocks.iter().map(|block| block.kind.as_str()).collect::<Vec<_>>().join(" ")
}

fn no_certificate(found: &[Block]) -> String {
    match found {
        [] => "tls: failed to find any PEM data in certificate input".to_owned(),
        [one] if one.kind.ends_with(KEY) => {
            "tls: failed to find certificate PEM data in certificate input, but did find \
                                             a private key; PEM inputs may have been switched"
                .to_owned()
        }
        _ => format!(
            "tls: failed to find {CERTIFICATE:?} PEM block in certificate input after skipping PEM blocks of the \
             following types: [{}]",
            kinds(found)
        ),
    }
}

fn no_key(found: &[Block]) -> String {
    match found {
        [] => "tls: failed to find any PEM data in key input".to_owned(),
        [one] if one.kind == CERTIFICATE => {
            "tls: found a certificate rather than a key in the PEM for the private key".to_owned()
        }
        _ => format!(
            "tls: failed to find PEM block with type ending in {KEY:?} in key input after skipping PEM blocks of the \
             following types: [{}]",
            kinds(found)
        ),
    }
}

#[derive(Debug)]
pub struct Keys;

impl KeyProvider for Keys {
    fn load_private_key(&self, der: PrivateKeyDer<'static>) -> Result<Arc<dyn SigningKey>, Error> {
        let secret = match &der {
            PrivateKeyDer::Sec1(sec1) if secret_bytes(sec1.secret_sec1_der()) > 48 => {
                p521::SecretKey::from_sec1_der(sec1.secret_sec1_der()).ok()
            }
            PrivateKeyDer::Pkcs8(pkcs8) => p521::SecretKey::from_pkcs8_der(pkcs8.secret_pkcs8_der()).ok(),
            _ => None,
        };
        if let Some(secret) = secret.and_then(|secret| Secret::from_slice(&secret.to_bytes()).ok()) {
            return Ok(Arc::new(Key(Arc::new(secret))));
        }
        let ring = ring::default_provider().key_provider;
        ring.load_private_key(der.clone_key()).or_else(|error| match with_public_key(&der) {
            Some(whole) => ring.load_private_key(whole),
            None => Err(error),
        })
    }
}

/// Re-encode an EC private key with its public key, which ring requires and some tools omit.
fn with_public_key(der: &PrivateKeyDer<'_>) -> Option<PrivateKeyDer<'static>> {
    let encoded = match der {
        PrivateKeyDer::Sec1(sec1) => {
            let der = sec1.secret_sec1_der();
            match secret_bytes(der) > 32 {
                true => p384::SecretKey::from_sec1_der(der).ok()?.to_pkcs8_der().ok(),
                false => p256::SecretKey::from_sec1_der(der).ok()?.to_pkcs8_der().ok(),
            }
        }
        PrivateKeyDer::Pkcs8(pkcs8) => {
            let der = pkcs8.secret_pkcs8_der();
            let p256 = p256::SecretKey::from_pkcs8_der(der).ok().and_then(|key| key.to_pkcs8_der().ok());
            p256.or_else(|| p384::SecretKey::from_pkcs8_der(der).ok()?.to_pkcs8_der().ok())
        }
        _ => None,
    };
    Some(PrivatePkcs8KeyDer::from(encoded?.as_bytes().to_vec()).into())
}

/// The length of a key's secret, which identifies its curve. The libraries would also accept a smaller curve's secret.
fn secret_bytes(sec1: &[u8]) -> usize {
    asn1::parse_single::<EcPrivateKey<'_>>(sec1).map_or(0, |key| key.secret.len())
}

struct Key(Arc<Secret>);

impl std::fmt::Debug for Key {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("a P-521 key")
    }
}

impl SigningKey for Key {
    fn choose_scheme(&self, offered: &[SignatureScheme]) -> Option<Box<dyn Signer>> {
        offered.contains(&SCHEME).then(|| Box::new(Self(self.0.clone())) as Box<dyn Signer>)
    }

    fn public_key(&self) -> Option<SubjectPublicKeyInfoDer<'_>> {
        let point = VerifyingKey::from(&*self.0).to_encoded_point(false);
        Some(public_key_to_spki(&alg_id::ECDSA_P521, point.as_bytes()))
    }

    fn algorithm(&self) -> SignatureAlgorithm {
        SignatureAlgorithm::ECDSA
    }
}

impl Signer for Key {
    fn sign(&self, message: &[u8]) -> Result<Vec<u8>, Error> {
        let signature: Signature = self.0.sign(message);
        Ok(DerSignature::from(signature).as_bytes().to_vec())
    }

    fn scheme(&self) -> SignatureScheme {
        SCHEME
    }
}
