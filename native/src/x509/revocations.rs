//! Parses certificate revocation lists.

use std::collections::HashSet;

use super::der::{Reader, GENERAL_TIME, INTEGER, SEQUENCE, UTC_TIME};

/// The serial numbers in a revocation list. Like Go, this accepts only version 2 in DER. The error texts are Go's.
///
/// CertificateList ::= SEQUENCE { tbs SEQUENCE { version, algorithm, issuer, this update, next update?,
/// SEQUENCE OF SEQUENCE { serial, … }?, [0] extensions? } … }
pub fn revoked(der: &[u8]) -> Result<HashSet<Vec<u8>>, String> {
    let mut input = Reader(der);
    let mut list = input.inner(SEQUENCE).filter(|_| input.is_empty()).ok_or("x509: malformed crl")?;
    let mut tbs = list.inner(SEQUENCE).ok_or("x509: malformed tbs crl")?;
    match tbs.content(INTEGER).ok_or("x509: unsupported crl version")? {
        [1] => entries(tbs).ok_or_else(|| "x509: malformed crl".to_owned()),
        version => Err(format!("x509: unsupported crl version: {}", version.last().copied().unwrap_or(0))),
    }
}

fn entries(mut tbs: Reader<'_>) -> Option<HashSet<Vec<u8>>> {
    tbs.any()?;
    tbs.any()?;
    tbs.any().filter(|update| matches!(update.tag, UTC_TIME | GENERAL_TIME))?;
    let mut serials = HashSet::new();
    while !tbs.is_empty() {
        let element = tbs.any()?;
        let mut entries = Reader(if element.tag == SEQUENCE { element.content } else { &[] });
        while !entries.is_empty() {
            serials.insert(entries.inner(SEQUENCE)?.number(INTEGER)?.to_vec());
        }
    }
    Some(serials)
}
