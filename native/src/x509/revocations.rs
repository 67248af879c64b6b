//! Extracts the serial numbers from a file of revocation lists. The error texts are Go's.
//!
//! Like etcd, we read only version 2, and check neither a list's issuer nor its signature nor its dates.

use std::collections::HashSet;

use rustls::pki_types::CertificateDer;

use asn1::{BigInt, Enumerated, ObjectIdentifier, Sequence, oid, parse_single, strip_tlv};

use super::certificate::magnitude;
use super::extensions::{AUTHORITY_KEY_ID, check_hint};
use super::layout::{Algorithm, AuthorityKeyId, Parsed, Signed, TbsCertList, require};
use super::names::last_common_name;
use crate::pem;

const MALFORMED: &str = "x509: malformed crl";
const LIST_NUMBER: ObjectIdentifier = oid!(2, 5, 29, 20);
const REASON: ObjectIdentifier = oid!(2, 5, 29, 21);

/// The serial numbers of all lists in a file. etcd reads only the first list, and only DER, but openssl writes PEM by
/// default. Text after a list is ignored. A damaged list is an error, because skipping it would admit its certificates.
pub fn revoked(file: &[u8]) -> Result<HashSet<Vec<u8>>, String> {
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
    let mut found = HashSet::new();
    for list in lists {
        let signed: Signed<'_> = parse_single(list).map_err(|_| MALFORMED)?;
        let tbs: TbsCertList<'_> = signed.content.parse().map_err(|_| MALFORMED)?;
        match tbs.version {
            Some(1) => found.extend(serials(&signed, tbs).map_err(|_| MALFORMED)?),
            Some(version) => return Err(format!("x509: unsupported crl version: {version}")),
            None => return Err("x509: unsupported crl version".to_owned()),
        }
    }
    Ok(found)
}

fn serials(signed: &Signed<'_>, tbs: TbsCertList<'_>) -> Parsed<Vec<Vec<u8>>> {
    require(tbs.algorithm == signed.algorithm)?;
    tbs.algorithm.parse::<Algorithm<'_>>()?;
    last_common_name(tbs.issuer)?;
    for extension in tbs.extensions.into_iter().flatten() {
        match extension.id.0 {
            AUTHORITY_KEY_ID => check_hint::<AuthorityKeyId<'_>>(&extension)?,
            LIST_NUMBER => _ = parse_single::<BigInt<'_>>(extension.value)?,
            _ => {}
        }
    }
    let mut serials = Vec::new();
    for entry in tbs.revoked.into_iter().flatten() {
        for reason in entry.extensions.into_iter().flatten().filter(|extension| extension.id.0 == REASON) {
            parse_single::<Enumerated>(reason.value)?;
        }
        serials.push(magnitude(entry.serial));
    }
    Ok(serials)
}

/// Fail with Go's text if the list names a certificate of the chain.
pub fn check_not_revoked(listed: &HashSet<Vec<u8>>, chain: &[CertificateDer<'_>]) -> Result<(), String> {
    let mut certificates = chain.iter().filter_map(|each| super::Certificate::parse(each).ok());
    match certificates.find(|each| listed.contains(&each.serial)) {
        Some(named) => Err(format!("transport: certificate serial {} revoked", super::hex(&named.serial))),
        None => Ok(()),
    }
}
