//! Reads a file of revocation lists, and tells whether they revoke a certificate. The error texts are Go's.
//!
//! Like etcd, we check neither a list's signature nor its dates. Unlike etcd, we also read version 1, and apply a list
//! only to the certificates of its issuer, because each authority has its own serial numbers.

use std::collections::HashSet;

use rustls::pki_types::CertificateDer;

use asn1::{BigInt, Enumerated, ObjectIdentifier, Sequence, oid, parse_single, strip_tlv};

use super::certificate::{Certificate, magnitude};
use super::extensions::{AUTHORITY_KEY_ID, check_hint};
use super::layout::{Algorithm, AuthorityKeyId, Parsed, Signed, TbsCertList, require};
use super::names::folded_attributes;
use crate::pem;

const MALFORMED: &str = "x509: malformed crl";
const LIST_NUMBER: ObjectIdentifier = oid!(2, 5, 29, 20);
const REASON: ObjectIdentifier = oid!(2, 5, 29, 21);
const CERTIFICATE_ISSUER: ObjectIdentifier = oid!(2, 5, 29, 29);

#[derive(Clone, Debug)]
pub struct RevocationList {
    /// Empty for an indirect list, which has the certificates of other issuers too.
    issuer: Vec<(ObjectIdentifier, String)>,
    serials: HashSet<Vec<u8>>,
}

impl RevocationList {
    fn revokes(&self, certificate: &Certificate) -> bool {
        self.serials.contains(&certificate.serial) && !self.is_of_another_issuer(certificate)
    }

    /// Whether both issuers have an attribute, and no value of it in common. Comparing the encoded names would admit
    /// revoked certificates, because tools such as cfssl encode the name anew for a list, and drop some attributes.
    fn is_of_another_issuer(&self, certificate: &Certificate) -> bool {
        let Ok(Ok(other)) = parse_single(&certificate.issuer).map(folded_attributes) else { return false };
        self.issuer.iter().any(|(id, _)| {
            let of_kind = || other.iter().filter(|(kind, _)| kind == id);
            of_kind().next().is_some() && !of_kind().any(|attribute| self.issuer.contains(attribute))
        })
    }
}

/// All lists in a file. etcd reads only the first list, and only DER, but openssl writes PEM by
/// default. Text after a list is ignored. A damaged list is an error, because skipping it would admit its certificates.
pub fn revoked(file: &[u8]) -> Result<Vec<RevocationList>, String> {
    let mut lists = Vec::new();
    let mut rest = file;
    while let Some((list, after)) = strip_tlv(rest).ok().filter(|(list, _)| list.parse::<Sequence<'_>>().is_ok()) {
        lists.push(list.full_data());
        rest = after.trim_ascii_start();
    }
    let blocks = pem::all_or_none(rest, "X509 CRL").ok_or(MALFORMED)?;
    lists.extend(blocks.iter().map(Vec::as_slice));
    if lists.is_empty() {
        return Err(MALFORMED.to_owned());
    }
    let mut found = Vec::new();
    for list in lists {
        let signed: Signed<'_> = parse_single(list).map_err(|_| MALFORMED)?;
        let tbs: TbsCertList<'_> = signed.content.parse().map_err(|_| MALFORMED)?;
        match tbs.version {
            None | Some(1) => found.push(read(&signed, tbs).map_err(|_| MALFORMED)?),
            Some(version) => return Err(format!("x509: unsupported crl version: {version}")),
        }
    }
    Ok(found)
}

fn read(signed: &Signed<'_>, tbs: TbsCertList<'_>) -> Parsed<RevocationList> {
    require(tbs.algorithm == signed.algorithm)?;
    tbs.algorithm.parse::<Algorithm<'_>>()?;
    let mut issuer = folded_attributes(tbs.issuer)?;
    for extension in tbs.extensions.into_iter().flatten() {
        match extension.id.0 {
            AUTHORITY_KEY_ID => check_hint::<AuthorityKeyId<'_>>(&extension)?,
            LIST_NUMBER => _ = parse_single::<BigInt<'_>>(extension.value)?,
            _ => {}
        }
    }
    let mut serials = HashSet::new();
    for entry in tbs.revoked.into_iter().flatten() {
        for extension in entry.extensions.into_iter().flatten() {
            match extension.id.0 {
                REASON => _ = parse_single::<Enumerated>(extension.value)?,
                CERTIFICATE_ISSUER => issuer.clear(),
                _ => {}
            }
        }
        serials.insert(magnitude(entry.serial));
    }
    Ok(RevocationList { issuer, serials })
}

/// Fail with Go's text if a certificate of the chain is on a list of its issuer.
pub fn check_not_revoked(lists: &[RevocationList], chain: &[CertificateDer<'_>]) -> Result<(), String> {
    let mut certificates = chain.iter().filter_map(|each| Certificate::parse(each).ok());
    match certificates.find(|each| lists.iter().any(|list| list.revokes(each))) {
        Some(named) => Err(format!("transport: certificate serial {} revoked", super::hex(&named.serial))),
        None => Ok(()),
    }
}
