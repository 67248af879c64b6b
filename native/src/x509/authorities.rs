//! Loads trusted certificate authorities from a file, or from the system locations that Go searches.

use std::borrow::Cow;
use std::collections::HashSet;
use std::path::{Path, PathBuf};
use std::{env, fs};

use pyo3::prelude::*;

use super::certificate::Certificate;
use crate::pem::{blocks, certificates};

/// The CA bundles of the distributions. The first readable one is used.
const FILES: [&str; 6] = [
    "/etc/ssl/certs/ca-certificates.crt",
    "/etc/pki/tls/certs/ca-bundle.crt",
    "/etc/ssl/ca-bundle.pem",
    "/etc/pki/tls/cacert.pem",
    "/etc/pki/ca-trust/extracted/pem/tls-ca-bundle.pem",
    "/etc/ssl/cert.pem",
];
/// Directories with one authority in each file. All of them are read in addition to the bundle.
const DIRECTORIES: &str = "/etc/ssl/certs:/etc/pki/tls/certs";

/// The authorities of a PEM file, or the system's without one.
pub fn authorities(file: Option<&[u8]>) -> Result<Vec<Certificate>, String> {
    let Some(file) = file else { return Ok(of_the_system()) };
    let found: Result<Vec<_>, _> = authority_certificates(file).iter().map(|der| Certificate::parse(der)).collect();
    if found.as_ref().is_ok_and(Vec::is_empty) {
        let cause = match blocks(file).iter().any(|block| has_trust_attributes(&block.der)) {
            true => "no certificate without OpenSSL's trust attributes was found",
            false => "no certificate was found",
        };
        return Err(cause.to_owned());
    }
    found
}

/// The certificates of a CA file, in DER.
///
/// As in etcd, a certificate counts under any label. Other blocks, such as keys, are skipped. One that is labelled
/// CERTIFICATE always counts, so that its damage is reported.
#[pyfunction(name = "_authority_certificates")]
pub fn authority_certificates(file: &[u8]) -> Vec<Cow<'static, [u8]>> {
    blocks(file)
        .into_iter()
        .filter(|block| block.kind == "CERTIFICATE" || Certificate::parse(&block.der).is_ok())
        .map(|block| block.der.into())
        .collect()
}

/// Whether something follows a certificate in its block. OpenSSL lists the trusted and the rejected uses there. We do
/// not apply them, so such a block must not count.
fn has_trust_attributes(der: &[u8]) -> bool {
    asn1::strip_tlv(der).is_ok_and(|(first, rest)| !rest.is_empty() && Certificate::parse(first.full_data()).is_ok())
}

/// `SSL_CERT_FILE` overrides `FILES`, and the colon-separated `SSL_CERT_DIR` overrides `DIRECTORIES`. Unreadable files
/// are skipped, as in other TLS libraries.
fn of_the_system() -> Vec<Certificate> {
    let named = |name: &str| env::var(name).ok().filter(|value| !value.is_empty());
    let file = match named("SSL_CERT_FILE") {
        Some(file) => fs::read(file).ok(),
        None => FILES.iter().find_map(|file| fs::read(file).ok()),
    };
    let directories = named("SSL_CERT_DIR").unwrap_or_else(|| DIRECTORIES.to_owned());
    let single = directories.split(':').flat_map(|directory| files_in(Path::new(directory)));
    let mut seen = HashSet::new();
    let all = file.into_iter().chain(single.filter_map(|file| fs::read(file).ok()));
    let all = all.flat_map(|pem| certificates(&pem)).filter(|der| seen.insert(der.clone()));
    all.filter_map(|der| Certificate::parse(&der).ok()).collect()
}

/// The files of a directory, without links to others of them: `c_rehash` makes one for each.
fn files_in(directory: &Path) -> Vec<PathBuf> {
    let entries = fs::read_dir(directory).into_iter().flatten().flatten().map(|entry| entry.path());
    let is_other_name = |path: &PathBuf| {
        fs::read_link(path).is_ok_and(|target| target.parent().is_some_and(|parent| parent.as_os_str().is_empty()))
    };
    entries.filter(|path| !is_other_name(path)).collect()
}
