//! Extracts from a certificate what verification needs, and refuses what Go's crypto/x509 cannot parse.

use std::net::IpAddr;

use asn1::{BigInt, BitString, ObjectIdentifier, parse_single};

use super::constraints::Constraints;
use super::layout::{Algorithm, Parsed, Signed, TbsCertificate, Validity, require};
use super::names::last_common_name;
use super::public_key::PublicKey;
use super::time::unix;

#[derive(Clone, Debug, Default)]
pub struct Certificate {
    pub der: Vec<u8>,
    pub version: u8,
    /// Without leading zeros.
    pub serial: Vec<u8>,
    /// The signed bytes (TBSCertificate).
    pub signed: Vec<u8>,
    /// The whole AlgorithmIdentifier.
    pub signature_algorithm: Vec<u8>,
    pub signature: Vec<u8>,
    /// Names are compared as they are encoded.
    pub issuer: Vec<u8>,
    pub subject: Vec<u8>,
    /// The subject's last common name, or empty. It names the user, and allowed names are compared with it.
    pub common_name: String,
    /// The first and last second of validity, in Unix time.
    pub begin: i64,
    pub end: i64,
    pub key: PublicKey,
    /// The CA flag, or None if the certificate has no basic constraints.
    pub is_authority: Option<bool>,
    pub path_length: Option<usize>,
    /// The certificate lists key usages, and signing certificates is not among them.
    pub may_not_sign: bool,
    /// The extended key usages. An empty list permits every usage.
    pub usages: Vec<ObjectIdentifier>,
    pub dns_names: Vec<String>,
    pub addresses: Vec<IpAddr>,
    pub emails: Vec<String>,
    pub uris: Vec<String>,
    /// The encoded subject alternative names.
    pub names: Option<Vec<u8>>,
    pub constraints: Option<Constraints>,
    pub has_policies: bool,
    /// It maps a policy to or from anyPolicy, which RFC 5280 forbids.
    pub maps_any_policy: bool,
    /// The certificate has policy constraints, or a critical extension that we do not implement.
    pub has_unknown_demands: bool,
}

impl Certificate {
    pub fn parse(der: &[u8]) -> Result<Self, String> {
        let signed: Signed<'_> = parse_single(der).map_err(|_| "x509: malformed certificate")?;
        let tbs: TbsCertificate<'_> = signed.content.parse().map_err(invalid("encoding"))?;
        let version = tbs.version.unwrap_or(0);
        require(version < 3).map_err(invalid("version"))?;
        require(!tbs.serial.is_negative()).map_err(invalid("serial number"))?;
        require(tbs.algorithm == signed.algorithm).map_err(invalid("signature algorithm"))?;
        tbs.algorithm.parse::<Algorithm<'_>>().map_err(invalid("signature algorithm"))?;
        last_common_name(tbs.issuer).map_err(invalid("issuer"))?;
        let validity: Validity = tbs.validity.parse().map_err(invalid("validity"))?;
        let mut found = Self {
            der: der.to_vec(),
            version: version + 1,
            serial: magnitude(tbs.serial),
            signed: signed.content.full_data().to_vec(),
            signature_algorithm: signed.algorithm.full_data().to_vec(),
            signature: whole_bytes(&signed.signature).map_err(invalid("signature"))?.to_vec(),
            issuer: tbs.issuer.full_data().to_vec(),
            subject: tbs.subject.full_data().to_vec(),
            common_name: last_common_name(tbs.subject).map_err(invalid("subject"))?.unwrap_or_default(),
            begin: unix(&validity.begin),
            end: unix(&validity.end),
            key: PublicKey::read(tbs.key).map_err(invalid("public key"))?,
            ..Self::default()
        };
        // Go ignores the extensions of earlier versions.
        if let (3, Some(extensions)) = (found.version, tbs.extensions) {
            let extensions = extensions.parse().map_err(invalid("extensions"))?;
            found.extend(extensions).map_err(|id| format!("x509: malformed certificate: invalid extension {id}"))?;
        }
        Ok(found)
    }
}

fn invalid<E>(part: &str) -> impl Fn(E) -> String + '_ {
    move |_| format!("x509: malformed certificate: invalid {part}")
}

/// A number without its sign and leading zeros. etcd compares serial numbers in this form.
pub fn magnitude(number: BigInt<'_>) -> Vec<u8> {
    let mut bytes = number.as_bytes().to_vec();
    if number.is_negative() {
        let mut carry = true;
        for byte in bytes.iter_mut().rev() {
            (*byte, carry) = (!*byte).overflowing_add(carry.into());
        }
    }
    bytes.into_iter().skip_while(|byte| *byte == 0).collect()
}

pub fn whole_bytes<'a>(bits: &BitString<'a>) -> Parsed<&'a [u8]> {
    require(bits.padding_bits() == 0).map(|()| bits.as_bytes())
}
