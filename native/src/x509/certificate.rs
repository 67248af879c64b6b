//! Parses X.509 certificates.
//!
//! The parser follows Go's crypto/x509. It also accepts versions 1 and 2, which have no extensions.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use super::constraints::{Constraints, Names};
use super::der::{
    Reader, BMP_STRING, DNS_NAME, EMAIL_NAME, INTEGER, IP_ADDRESS, OBJECT_ID, OCTETS, SEQUENCE, SET, T61_STRING,
    URI_NAME,
};
use super::time;

const VERSION: u8 = 0xa0;
const ISSUER_ID: u8 = 0x81;
const SUBJECT_ID: u8 = 0x82;
const EXTENSIONS: u8 = 0xa3;

const COMMON_NAME: &[u8] = &[0x55, 0x04, 0x03];
/// The OID prefix of the standard extensions (2.5.29). The next byte identifies the extension.
const STANDARD: [u8; 2] = [0x55, 0x1d];
const INFORMATION_ACCESS: &[u8] = &[0x2b, 0x06, 0x01, 0x05, 0x05, 0x07, 0x01, 0x01];
/// The key usage bit that permits signing certificates.
const CERT_SIGN: u8 = 0x04;

#[derive(Clone, Debug, Default)]
pub struct Certificate {
    pub der: Vec<u8>,
    pub version: u32,
    /// Without leading zeros.
    pub serial: Vec<u8>,
    /// The signed bytes (TBSCertificate). Each algorithm field holds the content of its DER sequence.
    pub signed: Vec<u8>,
    pub signature_algorithm: Vec<u8>,
    pub signature: Vec<u8>,
    /// Names are compared as they are encoded.
    pub issuer: Vec<u8>,
    pub subject: Vec<u8>,
    pub common_names: Vec<String>,
    /// The first and last second of validity, in Unix time.
    pub begin: i64,
    pub end: i64,
    /// The whole SubjectPublicKeyInfo. The next two fields are its parts.
    pub public_key_info: Vec<u8>,
    pub key_algorithm: Vec<u8>,
    pub key: Vec<u8>,
    /// The CA flag, or None if the certificate has no basic constraints.
    pub is_authority: Option<bool>,
    pub path_length: Option<u32>,
    /// Whether the key may sign certificates. True if the certificate has no key usage extension.
    pub signs_certificates: bool,
    /// The OIDs of the extended key usages. An empty list permits every usage.
    pub usages: Vec<Vec<u8>>,
    pub dns_names: Vec<String>,
    pub addresses: Vec<IpAddr>,
    pub emails: Vec<String>,
    pub uris: Vec<String>,
    /// The encoded subject alternative names.
    pub names: Option<Vec<u8>>,
    pub constraints: Option<Constraints>,
    /// The certificate has policy constraints, or a critical extension that we do not implement.
    pub has_unknown_demands: bool,
}

impl Certificate {
    pub fn parse(der: &[u8]) -> Result<Self, String> {
        let mut found = Self { der: der.to_vec(), signs_certificates: true, ..Self::default() };
        found.fill(der).ok_or("x509: malformed certificate")?;
        Ok(found)
    }

    /// Certificate ::= SEQUENCE { tbs SEQUENCE { [0] version?, serial, algorithm, issuer, validity, subject, key,
    /// [1]?, [2]?, [3] extensions? }, algorithm, signature }
    fn fill(&mut self, der: &[u8]) -> Option<()> {
        let mut input = Reader(der);
        let mut outer = input.inner(SEQUENCE).filter(|_| input.is_empty())?;
        let signed = outer.element(SEQUENCE)?;
        self.signed = signed.whole.to_vec();
        let mut tbs = Reader(signed.content);
        self.version = match tbs.optional(VERSION)? {
            None => 1,
            Some(version) => Reader(version).small_number(INTEGER).filter(|version| *version < 3)? + 1,
        };
        self.serial = tbs.number(INTEGER)?.to_vec();
        self.signature_algorithm = tbs.content(SEQUENCE)?.to_vec();
        if outer.content(SEQUENCE)? != self.signature_algorithm {
            return None;
        }
        self.signature = outer.whole_bits()?.to_vec();
        self.issuer = tbs.element(SEQUENCE)?.whole.to_vec();
        let mut validity = tbs.inner(SEQUENCE)?;
        (self.begin, self.end) = (time::read(&mut validity)?, time::read(&mut validity)?);
        let subject = tbs.element(SEQUENCE)?;
        self.subject = subject.whole.to_vec();
        self.common_names = common_names(Reader(subject.content))?;
        let key = tbs.element(SEQUENCE)?;
        self.public_key_info = key.whole.to_vec();
        let mut key = Reader(key.content);
        self.key_algorithm = key.content(SEQUENCE)?.to_vec();
        self.key = key.whole_bits()?.to_vec();
        if self.version > 1 {
            tbs.optional(ISSUER_ID)?;
            tbs.optional(SUBJECT_ID)?;
        }
        if self.version == 3 {
            if let Some(extensions) = tbs.optional(EXTENSIONS)? {
                self.extensions(Reader(extensions).inner(SEQUENCE)?)?;
            }
        }
        Some(())
    }

    fn extensions(&mut self, mut extensions: Reader<'_>) -> Option<()> {
        let mut seen = Vec::new();
        while !extensions.is_empty() {
            let mut extension = extensions.inner(SEQUENCE)?;
            let kind = extension.content(OBJECT_ID)?;
            let is_critical = extension.flag()?;
            let value = Reader(extension.content(OCTETS)?);
            if seen.contains(&kind) {
                return None;
            }
            seen.push(kind);
            let is_understood = self.extension(kind, value)?;
            self.has_unknown_demands |= is_critical && !is_understood;
        }
        Some(())
    }

    /// Parse one extension and return whether we understand it, or None if it is malformed.
    fn extension(&mut self, kind: &[u8], mut value: Reader<'_>) -> Option<bool> {
        match kind.strip_prefix(&STANDARD) {
            Some([15]) => {
                let (bits, _) = value.bits()?;
                self.signs_certificates = bits.iter().all(|byte| *byte == 0) || bits[0] & CERT_SIGN != 0;
            }
            Some([17]) => {
                self.names = Some(value.0.to_vec());
                return self.alternative_names(value.inner(SEQUENCE)?);
            }
            Some([19]) => {
                let mut constraints = value.inner(SEQUENCE)?;
                self.is_authority = Some(constraints.flag()?);
                if constraints.next_is(INTEGER) {
                    self.path_length = Some(constraints.small_number(INTEGER)?);
                }
            }
            Some([30]) => {
                let constraints = Constraints::read(value)?;
                let is_understood = constraints.are_understood;
                self.constraints = Some(constraints);
                return Some(is_understood);
            }
            // Policies matter only under policy constraints. We do not evaluate them, so we reject the certificate.
            Some([36]) => self.has_unknown_demands = true,
            Some([37]) => {
                let mut usages = value.inner(SEQUENCE)?;
                while !usages.is_empty() {
                    self.usages.push(usages.content(OBJECT_ID)?.to_vec());
                }
            }
            // Key identifiers, CRL distribution points and policies do not affect verification.
            Some([14 | 31 | 32 | 33 | 35 | 54]) => {}
            _ => return Some(kind == INFORMATION_ACCESS),
        }
        Some(true)
    }

    fn alternative_names(&mut self, mut names: Reader<'_>) -> Option<bool> {
        let mut are_understood = false;
        while !names.is_empty() {
            let name = names.any()?;
            let text = || String::from_utf8(name.content.to_vec()).ok().filter(|text| text.is_ascii());
            match name.tag {
                DNS_NAME => self.dns_names.push(text()?),
                IP_ADDRESS => self.addresses.push(address(name.content)?),
                EMAIL_NAME => self.emails.push(text()?),
                URI_NAME => self.uris.push(text()?),
                _ => continue,
            }
            are_understood = true;
        }
        Some(are_understood)
    }

    /// The alternative names that an issuer's name constraints apply to.
    pub fn constrained_names(&self) -> Names<'_> {
        Names { addresses: &self.addresses, dns_names: &self.dns_names, uris: &self.uris, emails: &self.emails }
    }

    /// The subject's common name. Like Go, we take the last one if there are several.
    pub fn common_name(&self) -> &str {
        self.common_names.last().map_or("", String::as_str)
    }
}

pub fn address(bytes: &[u8]) -> Option<IpAddr> {
    if let Ok(four) = <[u8; 4]>::try_from(bytes) {
        return Some(Ipv4Addr::from(four).into());
    }
    let sixteen = <[u8; 16]>::try_from(bytes).ok()?;
    Some(IpAddr::from(Ipv6Addr::from(sixteen)).to_canonical())
}

fn common_names(mut subject: Reader<'_>) -> Option<Vec<String>> {
    let mut names = Vec::new();
    while !subject.is_empty() {
        let mut attributes = subject.inner(SET)?;
        while !attributes.is_empty() {
            let mut attribute = attributes.inner(SEQUENCE)?;
            let kind = attribute.content(OBJECT_ID)?;
            let value = attribute.any()?;
            if kind == COMMON_NAME {
                names.push(text(value.tag, value.content)?);
            }
        }
    }
    Some(names)
}

/// Decode a common name, or return None if it is malformed. It names a user, so decoding must never be lossy.
fn text(encoding: u8, value: &[u8]) -> Option<String> {
    match encoding {
        // Go and OpenSSL read T.61 as Latin-1.
        T61_STRING => Some(value.iter().copied().map(char::from).collect()),
        BMP_STRING => {
            value.chunks(2).map(|unit| char::from_u32(u16::from_be_bytes(unit.try_into().ok()?).into())).collect()
        }
        _ => String::from_utf8(value.to_vec()).ok(),
    }
}
