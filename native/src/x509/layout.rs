//! Declares the structures of certificates, revocation lists and keys. The `asn1` crate decodes them.
//!
//! They accept at most what Go's crypto/x509 accepts. Like Go, and unlike strict DER, they allow a default value to be
//! written out and a name's attributes to come in any order. A field is a `Tlv` where its exact bytes matter.

#![allow(clippy::result_large_err)] // the derived code returns the library's error

use asn1::{
    Asn1Read, Asn1Readable, BigInt, BigUint, BitString, Depth, Implicit, ObjectIdentifier, ParseError, ParseErrorKind,
    ParseResult, Parser, Sequence, SequenceOf, Set, SimpleAsn1Readable, Tag, Tlv, UtcTime, X509GeneralizedTime,
};

pub struct Malformed;

pub type Parsed<T> = Result<T, Malformed>;

impl From<ParseError> for Malformed {
    fn from(_: ParseError) -> Self {
        Self
    }
}

pub fn require(holds: bool) -> Parsed<()> {
    holds.then_some(()).ok_or(Malformed)
}

const INVALID: ParseError = ParseError::new(ParseErrorKind::InvalidValue);

/// A certificate or a revocation list.
#[derive(Asn1Read)]
pub struct Signed<'a> {
    pub content: Tlv<'a>,
    pub algorithm: Tlv<'a>,
    pub signature: BitString<'a>,
}

#[derive(Asn1Read)]
pub struct TbsCertificate<'a> {
    #[explicit(0)]
    pub version: Option<u8>,
    pub serial: BigInt<'a>,
    pub algorithm: Tlv<'a>,
    pub issuer: Tlv<'a>,
    pub validity: Tlv<'a>,
    pub subject: Tlv<'a>,
    pub key: Tlv<'a>,
    #[implicit(1)]
    _issuer_id: Option<&'a [u8]>,
    #[implicit(2)]
    _subject_id: Option<&'a [u8]>,
    #[explicit(3)]
    pub extensions: Option<Tlv<'a>>,
}

#[derive(Asn1Read)]
pub struct TbsCertList<'a> {
    pub version: Option<i64>,
    pub algorithm: Tlv<'a>,
    pub issuer: Tlv<'a>,
    _this_update: Time,
    _next_update: Option<Time>,
    pub revoked: Option<SequenceOf<'a, Revoked<'a>>>,
    #[explicit(0)]
    pub extensions: Option<Extensions<'a>>,
}

#[derive(Asn1Read)]
pub struct Revoked<'a> {
    pub serial: BigInt<'a>,
    _date: Time,
    pub extensions: Option<Extensions<'a>>,
}

#[derive(Asn1Read)]
pub struct Algorithm<'a> {
    pub id: Oid,
    pub parameters: Option<Any<'a>>,
}

#[derive(Asn1Read)]
pub struct PssParameters<'a> {
    #[explicit(0, required)]
    pub hash: Algorithm<'a>,
    #[explicit(1, required)]
    pub mask: MaskGeneration<'a>,
    #[explicit(2, required)]
    pub salt_length: u8,
    #[explicit(3)]
    pub trailer: Option<u8>,
}

#[derive(Asn1Read)]
pub struct MaskGeneration<'a> {
    pub id: Oid,
    pub hash: Algorithm<'a>,
}

#[derive(Asn1Read)]
pub struct PublicKeyInfo<'a> {
    pub algorithm: Tlv<'a>,
    pub key: BitString<'a>,
}

#[derive(Asn1Read)]
pub struct RsaKey<'a> {
    pub modulus: BigInt<'a>,
    pub exponent: i64,
}

#[derive(Asn1Read)]
pub struct DsaParameters<'a> {
    pub p: BigInt<'a>,
    pub q: BigInt<'a>,
    pub g: BigInt<'a>,
}

#[derive(Asn1Read)]
pub struct EcPrivateKey<'a> {
    _version: u8,
    pub secret: &'a [u8],
    #[explicit(0)]
    _curve: Option<Tlv<'a>>,
    #[explicit(1)]
    _public_key: Option<Tlv<'a>>,
}

#[derive(Asn1Read)]
pub struct Validity {
    pub begin: Time,
    pub end: Time,
}

#[derive(Asn1Read)]
pub enum Time {
    Utc(UtcTime),
    Generalized(X509GeneralizedTime),
}

pub type Name<'a> = SequenceOf<'a, Attributes<'a>>;

#[derive(Asn1Read)]
pub struct Attribute<'a> {
    pub id: Oid,
    pub value: Tlv<'a>,
}

pub type Extensions<'a> = SequenceOf<'a, Extension<'a>>;

#[derive(Asn1Read)]
pub struct Extension<'a> {
    pub id: Oid,
    pub is_critical: Option<bool>,
    pub value: &'a [u8],
}

#[derive(Asn1Read)]
pub struct BasicConstraints {
    pub is_authority: Option<bool>,
    pub path_length: Option<i64>,
}

/// The texts are not yet checked.
#[derive(Asn1Read)]
pub enum GeneralName<'a> {
    #[implicit(1)]
    Email(&'a [u8]),
    #[implicit(2)]
    Dns(&'a [u8]),
    #[implicit(6)]
    Uri(&'a [u8]),
    #[implicit(7)]
    Address(&'a [u8]),
    Other(#[allow(dead_code)] Any<'a>),
}

#[derive(Asn1Read)]
pub struct NameConstraints<'a> {
    #[implicit(0)]
    pub permitted: Option<SequenceOf<'a, Subtree<'a>>>,
    #[implicit(1)]
    pub excluded: Option<SequenceOf<'a, Subtree<'a>>>,
}

#[derive(Asn1Read)]
pub struct Subtree<'a> {
    pub base: GeneralName<'a>,
    #[implicit(0)]
    _minimum: Option<BigUint<'a>>,
    #[implicit(1)]
    _maximum: Option<BigUint<'a>>,
}

#[derive(Asn1Read)]
pub struct AuthorityKeyId<'a> {
    #[implicit(0)]
    _id: Option<&'a [u8]>,
    #[implicit(1)]
    _issuer: Option<Sequence<'a>>,
    #[implicit(2)]
    _serial: Option<&'a [u8]>,
}

#[derive(Asn1Read)]
pub struct DistributionPoint<'a> {
    #[explicit(0)]
    _full_name: Option<Implicit<SequenceOf<'a, Any<'a>>, 0>>,
    #[implicit(1)]
    _reasons: Option<&'a [u8]>,
    #[implicit(2)]
    _issuer: Option<Sequence<'a>>,
}

#[derive(Asn1Read)]
pub struct AccessDescription<'a> {
    _method: Oid,
    _location: Tlv<'a>,
}

#[derive(Asn1Read)]
pub struct Policy<'a> {
    pub id: ObjectIdentifier,
    _qualifiers: Option<Tlv<'a>>,
}

#[derive(Asn1Read)]
pub struct PolicyMapping {
    pub from: ObjectIdentifier,
    pub to: ObjectIdentifier,
}

#[derive(Asn1Read)]
pub struct PolicyConstraints {
    #[implicit(0)]
    _require_explicit: Option<i64>,
    #[implicit(1)]
    _inhibit_mapping: Option<i64>,
}

/// An object identifier whose numbers fit into 31 bits. Go allows larger ones only for policies.
pub struct Oid(pub ObjectIdentifier);

impl SimpleAsn1Readable<'_> for Oid {
    const TAG: Tag = ObjectIdentifier::TAG;

    fn parse_data(data: &[u8], depth: Depth) -> ParseResult<Self> {
        // Each byte holds seven bits, and a number's last byte is below 0x80.
        let fits = |number: &[u8]| number.len() < 5 || number.len() == 5 && number[0] < 0x88;
        if !data.split_inclusive(|byte| *byte < 0x80).all(fits) {
            return Err(INVALID);
        }
        ObjectIdentifier::parse_data(data, depth).map(Self)
    }
}

/// Any element whose tag has one byte. Go reads no others.
pub struct Any<'a>(pub Tlv<'a>);

impl<'a> Asn1Readable<'a> for Any<'a> {
    fn parse(parser: &mut Parser<'a>) -> ParseResult<Self> {
        let element: Tlv<'a> = parser.read_element()?;
        Self::can_parse(element.tag()).then_some(Self(element)).ok_or(INVALID)
    }

    fn can_parse(tag: Tag) -> bool {
        tag.as_u8().is_some()
    }
}

/// A set of attributes in the order in which they were written, which decides the last common name.
pub struct Attributes<'a>(pub SequenceOf<'a, Attribute<'a>>);

impl<'a> SimpleAsn1Readable<'a> for Attributes<'a> {
    const TAG: Tag = Set::TAG;

    fn parse_data(data: &'a [u8], depth: Depth) -> ParseResult<Self> {
        SequenceOf::parse_data(data, depth).map(Self)
    }
}
