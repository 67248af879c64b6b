//! Checks that a peer connects from an address that its certificate names, as etcd's client/pkg/transport does.

use std::net::IpAddr;

use tokio::net::lookup_host;
use tokio::task::spawn_blocking;

use super::reverse_names::reverse_names;
use crate::x509::{Certificate, is_host_name};

/// If a certificate lists addresses or hosts, the client must connect from one of them.
pub async fn check_address(certificate: &Certificate, address: IpAddr) -> Result<(), String> {
    let host = address.to_string();
    let names = &certificate.dns_names;
    // Some tools write an address as a DNS name.
    if certificate.addresses.is_empty() && names.is_empty() || certificate.names(&host) || names.contains(&host) {
        return Ok(());
    }
    if names.is_empty() {
        return Err(certificate.not_named(&host));
    }
    let called = spawn_blocking(move || reverse_names(address)).await.unwrap_or_default();
    if called.iter().any(|called| names.iter().any(|name| covers(name, called))) {
        return Ok(());
    }
    let mut unknown = called.is_empty().then_some(&host);
    for name in names.iter().filter(|name| !name.starts_with("*.") && name.parse::<IpAddr>().is_err()) {
        match addresses_of(name).await {
            Some(found) if found.contains(&address) => return Ok(()),
            Some(_) => {}
            None => unknown = Some(name),
        }
    }
    let trouble = unknown.map(|name| format!(" (lookup {name}: no such host)")).unwrap_or_default();
    let names: Vec<_> = names.iter().map(|name| format!("{name:?}")).collect();
    Err(format!("tls: {host:?} does not match any of DNSNames [{}]{trouble}", names.join(" ")))
}

/// Whether a certificate's name matches a reverse name. Here a wildcard matches any number of labels.
fn covers(name: &str, called: &str) -> bool {
    match name.strip_prefix('*').filter(|rest| rest.starts_with('.')) {
        Some(domain) => called.ends_with(domain),
        None => called == name,
    }
}

async fn addresses_of(name: &str) -> Option<Vec<IpAddr>> {
    // The system's resolver would read `127.1` or `0x7f000001` as an address. Go's does not.
    let is_number = |label: &str| match label.strip_prefix("0x") {
        Some(digits) => digits.bytes().all(|byte| byte.is_ascii_hexdigit()),
        None => label.bytes().all(|byte| byte.is_ascii_digit()),
    };
    if !is_host_name(name.strip_suffix('.').unwrap_or(name)) || name.to_ascii_lowercase().split('.').all(is_number) {
        return None;
    }
    Some(lookup_host((name, 0)).await.ok()?.map(|found| found.ip().to_canonical()).collect())
}
