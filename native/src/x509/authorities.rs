//! Loads trusted certificate authorities from a file, or from the system locations that Go searches.

use std::collections::HashSet;
use std::path::{Path, PathBuf};
use std::{env, fs};

use super::certificate::Certificate;
use crate::pem::certificates;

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
    let found = certificates(file).iter().map(|der| Certificate::parse(der)).collect::<Result<Vec<_>, _>>()?;
    if found.is_empty() {
        return Err("no certificate was found".to_owned());
    }
    Ok(found)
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
