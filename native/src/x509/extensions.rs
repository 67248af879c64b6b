//! Interprets a certificate's extensions. Those that do not affect verification must still be well-formed, as in Go.

use std::collections::HashSet;

use asn1::{BitString, ObjectIdentifier, SequenceOf, oid, parse_single};

use super::certificate::Certificate;
use super::constraints::Constraints;
use super::layout::{
    AccessDescription, AuthorityKeyId, BasicConstraints, DistributionPoint, Extension, Extensions, GeneralName,
    Malformed, Oid, Parsed, Policy, PolicyConstraints, PolicyMapping, require,
};
use super::names::{address, ascii, uri_host};

const SUBJECT_KEY_ID: ObjectIdentifier = oid!(2, 5, 29, 14);
const KEY_USAGE: ObjectIdentifier = oid!(2, 5, 29, 15);
const ALTERNATIVE_NAMES: ObjectIdentifier = oid!(2, 5, 29, 17);
const BASIC_CONSTRAINTS: ObjectIdentifier = oid!(2, 5, 29, 19);
const NAME_CONSTRAINTS: ObjectIdentifier = oid!(2, 5, 29, 30);
const DISTRIBUTION_POINTS: ObjectIdentifier = oid!(2, 5, 29, 31);
const POLICIES: ObjectIdentifier = oid!(2, 5, 29, 32);
const POLICY_MAPPINGS: ObjectIdentifier = oid!(2, 5, 29, 33);
pub const AUTHORITY_KEY_ID: ObjectIdentifier = oid!(2, 5, 29, 35);
const POLICY_CONSTRAINTS: ObjectIdentifier = oid!(2, 5, 29, 36);
const EXTENDED_KEY_USAGE: ObjectIdentifier = oid!(2, 5, 29, 37);
const INHIBIT_ANY_POLICY: ObjectIdentifier = oid!(2, 5, 29, 54);
const INFORMATION_ACCESS: ObjectIdentifier = oid!(1, 3, 6, 1, 5, 5, 7, 1, 1);

const ANY_POLICY: ObjectIdentifier = oid!(2, 5, 29, 32, 0);
const KEY_USAGE_BITS: usize = 9;
const SIGNS_CERTIFICATES: usize = 5;

impl Certificate {
    /// Take in the extensions. The error names the first one that is malformed or repeated.
    pub(super) fn extend(&mut self, extensions: Extensions<'_>) -> Result<(), String> {
        let mut seen = HashSet::new();
        for extension in extensions {
            let id = &extension.id.0;
            let is_understood =
                require(seen.insert(id.clone())).and_then(|()| self.take(&extension)).map_err(|_| id.to_string())?;
            self.has_unknown_demands |= extension.is_critical == Some(true) && !is_understood;
        }
        Ok(())
    }

    /// Return whether we understand the extension.
    fn take(&mut self, extension: &Extension<'_>) -> Parsed<bool> {
        let value = extension.value;
        match extension.id.0 {
            KEY_USAGE => {
                let bits: BitString<'_> = parse_single(value)?;
                let has_any = (0..KEY_USAGE_BITS).any(|bit| bits.has_bit_set(bit));
                self.may_not_sign = has_any && !bits.has_bit_set(SIGNS_CERTIFICATES);
            }
            EXTENDED_KEY_USAGE => {
                self.usages = parse_single::<SequenceOf<'_, Oid>>(value)?.map(|usage| usage.0).collect();
            }
            BASIC_CONSTRAINTS => {
                let basic: BasicConstraints = parse_single(value)?;
                self.is_authority = Some(basic.is_authority == Some(true));
                self.path_length = basic.path_length.map(usize::try_from).transpose().map_err(|_| Malformed)?;
            }
            ALTERNATIVE_NAMES => {
                self.names = Some(value.to_vec());
                return self.take_names(parse_single(value)?);
            }
            NAME_CONSTRAINTS => {
                return Ok(self.constraints.insert(Constraints::read(parse_single(value)?)?).are_understood());
            }
            POLICIES => {
                let mut seen = HashSet::new();
                require(parse_single::<SequenceOf<'_, Policy<'_>>>(value)?.all(|policy| seen.insert(policy.id)))?;
                self.has_policies = !seen.is_empty();
            }
            POLICY_MAPPINGS => {
                let mut mappings: SequenceOf<'_, PolicyMapping> = parse_single(value)?;
                self.maps_any_policy = mappings.any(|mapping| [mapping.from, mapping.to].contains(&ANY_POLICY));
            }
            // Policies matter only under policy constraints. We do not evaluate them, so we reject the certificate.
            POLICY_CONSTRAINTS => {
                parse_single::<PolicyConstraints>(value)?;
                self.has_unknown_demands = true;
            }
            INHIBIT_ANY_POLICY => _ = parse_single::<i64>(value)?,
            DISTRIBUTION_POINTS => _ = parse_single::<SequenceOf<'_, DistributionPoint<'_>>>(value)?,
            SUBJECT_KEY_ID => check_hint::<&[u8]>(extension)?,
            AUTHORITY_KEY_ID => check_hint::<AuthorityKeyId<'_>>(extension)?,
            INFORMATION_ACCESS => check_hint::<SequenceOf<'_, AccessDescription<'_>>>(extension)?,
            _ => return Ok(false),
        }
        Ok(true)
    }

    /// Return whether any of the names is of a kind that we know.
    fn take_names(&mut self, names: SequenceOf<'_, GeneralName<'_>>) -> Parsed<bool> {
        let mut is_any_known = false;
        for name in names {
            match name {
                GeneralName::Dns(name) => self.dns_names.push(ascii(name)?),
                GeneralName::Address(bytes) => self.addresses.push(address(bytes).ok_or(Malformed)?),
                GeneralName::Email(email) => self.emails.push(ascii(email)?),
                GeneralName::Uri(uri) => {
                    let uri = ascii(uri)?;
                    uri_host(&uri).ok_or(Malformed)?;
                    self.uris.push(uri);
                }
                GeneralName::Other(_) => continue,
            }
            is_any_known = true;
        }
        Ok(is_any_known)
    }
}

/// Check an extension that only helps to find an issuer. It must not be critical.
pub fn check_hint<'a, T: asn1::Asn1Readable<'a>>(extension: &Extension<'a>) -> Parsed<()> {
    parse_single::<T>(extension.value)?;
    require(extension.is_critical != Some(true))
}
