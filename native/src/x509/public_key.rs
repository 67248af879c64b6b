//! Checks that a certificate's public key is well-formed, and tells whether we use keys of its kind and size.

use asn1::{BigInt, ObjectIdentifier, Tlv, oid, parse_single};

use super::certificate::whole_bytes;
use super::layout::{Algorithm, DsaParameters, Malformed, Oid, Parsed, PublicKeyInfo, RsaKey, require};

/// Shorter keys are insecure. Go accepts 1024 bits, but ring and most OpenSSL installations do not.
pub const RSA_BITS_MIN: usize = 2048;
/// The most that ring verifies with, and that Go accepts in a handshake.
const RSA_BITS_VERIFIED_MAX: usize = 8192;

const RSA: ObjectIdentifier = oid!(1, 2, 840, 113549, 1, 1, 1);
const DSA: ObjectIdentifier = oid!(1, 2, 840, 10040, 4, 1);
const ECDSA: ObjectIdentifier = oid!(1, 2, 840, 10045, 2, 1);
const ED25519: ObjectIdentifier = oid!(1, 3, 101, 112);
const P224: ObjectIdentifier = oid!(1, 3, 132, 0, 33);
const P256: ObjectIdentifier = oid!(1, 2, 840, 10045, 3, 1, 7);
const P384: ObjectIdentifier = oid!(1, 3, 132, 0, 34);
const P521: ObjectIdentifier = oid!(1, 3, 132, 0, 35);
/// The first byte of an uncompressed point, the only form that Go reads.
const UNCOMPRESSED: u8 = 4;

#[derive(Clone, Debug, Default)]
pub struct PublicKey {
    /// The whole SubjectPublicKeyInfo.
    pub info: Vec<u8>,
    /// The content of its AlgorithmIdentifier.
    pub algorithm: Vec<u8>,
    pub bytes: Vec<u8>,
    pub kind: KeyKind,
}

#[derive(Clone, Copy, Debug, Default)]
pub enum KeyKind {
    Rsa {
        bits: usize,
        exponent: i64,
    },
    Ecdsa,
    Ed25519,
    /// DSA and P-224, with which we cannot verify. They may lie unused in a file of authorities.
    Obsolete,
    #[default]
    Unknown,
}

impl PublicKey {
    pub(super) fn read(info: Tlv<'_>) -> Parsed<Self> {
        let PublicKeyInfo { algorithm, key } = info.parse()?;
        let bytes = whole_bytes(&key)?;
        let kind = kind(algorithm.parse()?, bytes)?;
        Ok(Self { info: info.full_data().to_vec(), algorithm: algorithm.data().to_vec(), bytes: bytes.to_vec(), kind })
    }

    /// An error text, if the other side may not even send a certificate with this key.
    pub fn unwelcome(&self) -> Option<String> {
        match self.kind {
            KeyKind::Rsa { bits, .. } if bits > RSA_BITS_VERIFIED_MAX => {
                Some(format!("the certificate's RSA key has more than {RSA_BITS_VERIFIED_MAX} bits"))
            }
            KeyKind::Obsolete => Some("DSA and P-224 keys are not supported".to_owned()),
            _ => None,
        }
    }

    /// An error text, if we verify no signature with this key.
    pub fn unusable(&self) -> Option<String> {
        match self.kind {
            KeyKind::Rsa { bits, .. } if bits < RSA_BITS_MIN => Some(format!(
                "the certificate's RSA key has only {bits} bits; make a key of at least {RSA_BITS_MIN} and a \
                 certificate for it"
            )),
            KeyKind::Rsa { exponent, .. } if exponent > i32::MAX.into() => {
                Some("crypto/rsa: public exponent too large".to_owned())
            }
            _ => self.unwelcome(),
        }
    }
}

fn kind(Algorithm { id, parameters }: Algorithm<'_>, key: &[u8]) -> Parsed<KeyKind> {
    let parameters = parameters.map(|parameters| parameters.0);
    match id.0 {
        RSA => {
            parameters.ok_or(Malformed)?.parse::<asn1::Null>()?;
            let RsaKey { modulus, exponent } = parse_single(key)?;
            let bits = modulus.bit_length();
            require(!modulus.is_negative() && bits > 0 && exponent > 0).map(|()| KeyKind::Rsa { bits, exponent })
        }
        ECDSA => {
            require(key.first() == Some(&UNCOMPRESSED))?;
            let is_on_curve = match parameters.ok_or(Malformed)?.parse::<Oid>()?.0 {
                P224 => return require(p224::PublicKey::from_sec1_bytes(key).is_ok()).map(|()| KeyKind::Obsolete),
                P256 => p256::PublicKey::from_sec1_bytes(key).is_ok(),
                P384 => p384::PublicKey::from_sec1_bytes(key).is_ok(),
                P521 => p521::PublicKey::from_sec1_bytes(key).is_ok(),
                _ => false,
            };
            require(is_on_curve).map(|()| KeyKind::Ecdsa)
        }
        ED25519 => require(parameters.is_none() && key.len() == 32).map(|()| KeyKind::Ed25519),
        DSA => {
            let DsaParameters { p, q, g } = parameters.ok_or(Malformed)?.parse()?;
            let is_positive = |number: &BigInt<'_>| !number.is_negative() && number.bit_length() > 0;
            require([p, q, g, parse_single(key)?].iter().all(is_positive)).map(|()| KeyKind::Obsolete)
        }
        _ => Ok(KeyKind::Unknown),
    }
}
